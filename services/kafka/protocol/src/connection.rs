//! Serves one connection: reads its requests, and answers them in their order.
//!
//! Requests are read ahead while an earlier one is served. The `Produce` requests that have gathered
//! meanwhile are then served together, with one command for each shard. That keeps a producer's order, and
//! makes the commands grow with the load.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_budget::{Busy, Client, Direction, Lease, Pace, Standing};
use quorate_streams::PartitionId;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, ReadBuf};
use tokio::sync::{mpsc, watch};

use crate::budgets::{SMALL_REQUEST_BYTES, SMALL_RESPONSE_BYTES};
use crate::calls::{self, Reply, Sasl};
use crate::fetch_session::FetchSession;
use crate::messages::{Request as _, fetch, produce};
use crate::oversized::{self, MAX_OVERSIZED_BYTES, Source};
use crate::rights::{Login, Rights};
use crate::service::Service;

/// The maximum size of a request. Until the client has logged in, `MAX_STRANGER_BYTES` applies instead.
pub const MAX_REQUEST_BYTES: usize = 16 << 20;
const MAX_STRANGER_BYTES: usize = 64 << 10;

/// The maximum number of requests that are read ahead.
const MAX_QUEUED: usize = 64;

/// The maximum total size of a connection's queued requests. A single request may exceed it.
const MAX_QUEUED_BYTES: usize = 8 << 20;

/// The maximum total size of the `Produce` requests that are served together. All consensus groups of a
/// member share one log, so any other write may have to wait behind this many bytes.
const MAX_JOINED_BYTES: usize = 2 << 20;

/// The number of producers whose transactions a connection remembers. A forgotten one repeats a request.
const MAX_PRODUCERS: usize = 1_024;

/// How long the request in progress may take once the member is stopping.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// What is known of a client from its connection.
#[derive(Clone, Debug, Default)]
pub struct Peer {
    /// The index, in `--listen-kafka-urls`, of the listener that has accepted the connection.
    pub listener: usize,
    pub ip: Option<IpAddr>,
    /// The user that the client's certificate names.
    pub certificate_name: Option<String>,
    pub client: Client,
    /// The listener asks for no certificate, although the member's other ports may rely on one.
    pub needs_password: bool,
}

/// The state of a connection.
pub(crate) struct Connection<'a> {
    pub service: &'a Service,
    pub peer: Peer,
    pub login: Mutex<Option<Login>>,
    pub sasl: Mutex<Sasl>,
    /// The first partition whose records did not fit into the last response to a fetch.
    pub unserved: Mutex<Option<PartitionId>>,
    pub fetch_session: Mutex<FetchSession>,
    /// Unique in the cluster.
    pub id: u64,
    /// For each producer id, the number of the last transaction during which a request was served.
    transactions: Mutex<BTreeMap<i64, u64>>,
    /// The size of the requests that have been read but not answered.
    queued_bytes: watch::Sender<usize>,
    /// True once the client has closed the connection.
    is_closed: watch::Sender<bool>,
}

/// A request that has been read from the socket. It counts against the member's budgets until it is dropped.
struct Received {
    data: Bytes,
    _lease: Option<Lease>,
    _busy: Busy,
}

impl Service {
    /// Serves a connection until it closes, or until shortly after the future `stopping` completes.
    ///
    /// # Errors
    /// Fails if the connection breaks, or if the client sends a request that cannot be answered.
    pub async fn serve(
        &self,
        socket: impl AsyncRead + AsyncWrite,
        peer: Peer,
        stopping: impl Future<Output = ()>,
    ) -> io::Result<()> {
        let login = peer.certificate_name.clone().map(|name| Login { name, password_revision: None });
        let connection = Connection {
            service: self,
            peer,
            login: login.into(),
            sasl: Mutex::default(),
            unserved: Mutex::default(),
            fetch_session: Mutex::default(),
            id: self.streams.volumes().host().nonce(),
            transactions: Mutex::default(),
            queued_bytes: watch::Sender::new(0),
            is_closed: watch::Sender::new(false),
        };
        let (input, output) = tokio::io::split(socket);
        let (queue, queued) = mpsc::channel(MAX_QUEUED);
        let mut answering = pin!(connection.answer_all(queued, output));
        let ended = tokio::select! {
            result = &mut answering => return result,
            () = stopping => None,
            result = connection.read_all(BufReader::new(input), queue) => Some(result),
        };
        // Still serve the queued requests: a producer with `acks=0` may disconnect right after sending.
        connection.is_closed.send_replace(true);
        match ended {
            Some(result) => answering.await.and(result),
            None => tokio::time::timeout(DRAIN_TIMEOUT, answering).await.unwrap_or(Ok(())),
        }
    }
}

impl Connection<'_> {
    pub fn rights(&self) -> Rights {
        Rights::new(&*self.service.users, self.login.lock().as_ref())
    }

    /// Notes that a request is served during a transaction. Returns true if an earlier one was, too, so that
    /// this one is not [delayed](quorate_streams::transaction) from a previous transaction.
    pub fn confirm(&self, producer_id: i64, number: u64) -> bool {
        let mut transactions = self.transactions.lock();
        if transactions.len() >= MAX_PRODUCERS && !transactions.contains_key(&producer_id) {
            transactions.pop_first();
        }
        transactions.insert(producer_id, number) == Some(number)
    }

    /// Runs a future that may wait for long. Returns `None` if the connection is closed first.
    pub async fn while_open<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut is_closed = self.is_closed.subscribe();
        tokio::select! {
            biased;
            result = future => Some(result),
            _ = is_closed.wait_for(|is_closed| *is_closed) => None,
        }
    }

    async fn read_all(
        &self,
        mut input: impl AsyncRead + Unpin,
        queue: mpsc::Sender<Received>,
    ) -> io::Result<()> {
        let client = &self.peer.client;
        let mut pace = Pace::new(client, Direction::FromClient);
        loop {
            // Between requests a client may be idle. From a request's first byte on, it must not send too
            // slowly.
            let mut length = [0; 4];
            if input.read(&mut length[..1]).await? == 0 {
                return Ok(());
            }
            let busy = client.begin_request();
            read_exact(&mut input, &mut length[1..], &mut pace).await?;
            let rights = self.rights();
            let length = self.check_length(length, rights.is_known())?;
            self.throttle(rights).await?;
            let has_room = |queued: &usize| *queued == 0 || queued + length <= MAX_QUEUED_BYTES;
            _ = self.queued_bytes.subscribe().wait_for(has_room).await;
            let key = &mut [0; 2][..length.min(2)];
            read_exact(&mut input, key, &mut pace).await?;
            if length > MAX_REQUEST_BYTES && *key != produce::Request::API.key.to_be_bytes() {
                return Err(oversized::too_large());
            }
            let lease = self.reserve(key, length.min(MAX_REQUEST_BYTES)).await?;
            let data = PacedInput { input: &mut input, pace: &mut pace }.read_request(key, length).await?;
            self.service.received_bytes.fetch_add(length as u64, Ordering::Relaxed);
            self.queued_bytes.send_modify(|queued| *queued += data.len());
            if queue.send(Received { data: data.into(), _lease: lease, _busy: busy }).await.is_err() {
                return Ok(());
            }
        }
    }

    /// Reserves the memory for a request of the call with this key. Reading ahead takes only spare memory.
    async fn reserve(&self, key: &[u8], length: usize) -> io::Result<Option<Lease>> {
        let budget = match key == fetch::Request::API.key.to_be_bytes() {
            true => &self.service.budgets.fetch_requests,
            false => &self.service.budgets.requests,
        };
        if let Some(lease) = budget.acquire_spare(&self.peer.client, length) {
            return Ok(Some(lease));
        }
        _ = self.queued_bytes.subscribe().wait_for(|queued| *queued == 0).await;
        if length <= SMALL_REQUEST_BYTES {
            return Ok(None);
        }
        budget.acquire(&self.peer.client, length).await.map(Some).map_err(io::Error::other)
    }

    /// Counts a request towards the quotas of its application, and delays it if it is over the rate.
    async fn throttle(&self, rights: Rights) -> io::Result<()> {
        let Some(application) = rights.application() else { return Ok(()) };
        let Some(tenants) = self.service.users.tenants() else { return Ok(()) };
        let tenant = self
            .peer
            .client
            .join(&tenants, (application.id, "Kafka"), application.quota.connections)
            .ok_or_else(|| {
                let why = format!("the application {} is at its quota of connections", application.name);
                io::Error::new(io::ErrorKind::InvalidData, why)
            })?;
        let pause = tenant.charge(application.quota.rate, 1, Instant::now());
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }

    fn check_length(&self, length: [u8; 4], is_known: bool) -> io::Result<usize> {
        let why = match u32::from_be_bytes(length) as usize {
            length if length <= if is_known { MAX_OVERSIZED_BYTES } else { MAX_STRANGER_BYTES } => {
                self.peer.client.set_standing(if is_known { Standing::Known } else { Standing::Stranger });
                return Ok(length);
            }
            _ if length.starts_with(&[0x16, 3]) => "the client uses TLS, but the listener's URL has http://",
            _ if length.iter().all(|byte| byte.is_ascii_graphic() || *byte == b' ') => {
                "the client does not speak Kafka's protocol"
            }
            _ if is_known => "a request exceeds 16 MiB",
            _ => "a request exceeds 64 KiB, which is the limit until the client has logged in",
        };
        Err(io::Error::new(io::ErrorKind::InvalidData, why))
    }

    async fn answer_all(
        &self,
        mut queued: mpsc::Receiver<Received>,
        mut output: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let mut received = Vec::new();
        while queued.recv_many(&mut received, MAX_QUEUED).await > 0 {
            while !received.is_empty() {
                let mut joined_bytes = 0;
                let can_join = |request: &&Received| {
                    joined_bytes += request.data.len();
                    joined_bytes <= MAX_JOINED_BYTES && calls::is_produce(self, &request.data)
                };
                let produces = received.iter().take_while(can_join).count();
                let requests: Vec<Received> = received.drain(..produces.max(1)).collect();
                let reply = calls::serve(self, requests.iter().map(|it| it.data.clone()).collect()).await?;
                let bytes: usize = requests.iter().map(|request| request.data.len()).sum();
                let _busy = self.peer.client.begin_request();
                drop(requests);
                let is_last = reply.is_last;
                self.write(&mut output, reply).await?;
                self.queued_bytes.send_modify(|queued| *queued -= bytes);
                if is_last {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    async fn write(&self, output: &mut (impl AsyncWrite + Unpin), reply: Reply) -> io::Result<()> {
        let bytes: usize = reply.pieces.iter().map(Bytes::len).sum();
        // A large response counts against the memory budget until the client has read it.
        let _lease = match reply.lease {
            None if bytes > SMALL_RESPONSE_BYTES => Some(
                self.service
                    .budgets
                    .responses
                    .acquire(&self.peer.client, bytes)
                    .await
                    .map_err(io::Error::other)?,
            ),
            lease => lease,
        };
        let mut slices: Vec<IoSlice<'_>> = reply.pieces.iter().map(|piece| IoSlice::new(piece)).collect();
        let mut rest = &mut slices[..];
        IoSlice::advance_slices(&mut rest, 0);
        while !rest.is_empty() {
            match output.write_vectored(rest).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => IoSlice::advance_slices(&mut rest, written),
            }
        }
        self.service.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        output.flush().await
    }
}

struct PacedInput<'a, R> {
    input: &'a mut R,
    pace: &'a mut Pace,
}

impl<R: AsyncRead + Unpin> Source for PacedInput<'_, R> {
    fn fill(&mut self, buffer: &mut [u8]) -> impl Future<Output = io::Result<()>> {
        read_exact(self.input, buffer, self.pace)
    }
}

impl<R: AsyncRead + Unpin> PacedInput<'_, R> {
    /// Reads the rest of a request of `length` bytes, which begins with `key`.
    async fn read_request(mut self, key: &[u8], length: usize) -> io::Result<Vec<u8>> {
        if length > MAX_REQUEST_BYTES {
            return Box::pin(oversized::shrink(self, length - key.len())).await;
        }
        let mut data = vec![0; length];
        data[..key.len()].copy_from_slice(key);
        self.fill(&mut data[key.len()..]).await?;
        Ok(data)
    }
}

/// Fills `buffer` from `input`. Fails if the client sends more slowly than `pace` allows.
async fn read_exact(
    input: &mut (impl AsyncRead + Unpin),
    buffer: &mut [u8],
    pace: &mut Pace,
) -> io::Result<()> {
    let mut buffer = ReadBuf::new(buffer);
    poll_fn(|context| {
        while let left @ 1.. = buffer.remaining() {
            if Pin::new(&mut *input).poll_read(context, &mut buffer)?.is_pending() {
                return pace
                    .poll_wait(context)
                    .map(|slow| Err(io::Error::new(io::ErrorKind::TimedOut, slow)));
            }
            if buffer.remaining() == left {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
            pace.advance(left - buffer.remaining());
        }
        Poll::Ready(Ok(()))
    })
    .await
}
