//! Accepts connections, and keeps their number within the descriptors of the process.
//!
//! At the limit, a new connection replaces the least recently used one of the user with the most, if possible
//! one without an open answer. All that have not logged in count as one. The server keeps no state about a
//! client, so its driver merely connects again.
//!
//! Closing a connection is also the only way to free what HTTP/2 has buffered of an answer that is not read.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::{Shutdown, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::{Stream, stream};
use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::server::{Connected, TcpConnectInfo};

use crate::open_answer::OpenAnswer;
use crate::owner::{self, Direction};

const MAX_CONNECTIONS: u64 = 1024;
/// The limit for the unread answers of queries that have ended. `--max-queries` bounds those of the others.
const MAX_UNREAD_BYTES: usize = 256 << 20;
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);

struct Entry {
    /// A second descriptor of the socket, with which it can be shut down.
    socket: std::net::TcpStream,
    /// When it was accepted, or has last had a call of its user.
    used: Instant,
    user: Option<String>,
    answers: Vec<Weak<OpenAnswer>>,
}

impl Entry {
    fn answers(&self) -> impl Iterator<Item = Arc<OpenAnswer>> {
        self.answers.iter().filter_map(Weak::upgrade)
    }

    fn unread(&self) -> impl Iterator<Item = (usize, Instant)> {
        self.answers().filter_map(|answer| answer.unread.get().copied())
    }

    fn close(self) {
        // If this fails, the connection has ended already.
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}

#[derive(Default)]
pub struct Connections(Mutex<HashMap<SocketAddr, Entry>>);

impl Connections {
    pub fn accept(self: Arc<Self>, listener: TcpListener) -> impl Stream<Item = io::Result<Connection>> {
        // Each connection takes two descriptors, and half of all are left to the queries.
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let limit = MAX_CONNECTIONS.min(descriptors / 4) as usize;
        stream::unfold((self, listener), move |(all, listener)| async move {
            loop {
                match listener.accept().await.and_then(|(socket, peer)| all.add(socket, peer, limit)) {
                    Ok(connection) => {
                        // A replaced connection frees its descriptor only when its task has run.
                        tokio::task::yield_now().await;
                        return Some((Ok(connection), (all, listener)));
                    }
                    Err(_) => tokio::time::sleep(PAUSE_AFTER_ERROR).await,
                }
            }
        })
    }

    /// Returns true if a connection over loopback comes from this process's user, or from root.
    pub fn is_of_own_user(&self, peer: SocketAddr) -> bool {
        let entries = self.0.lock();
        peer.ip().to_canonical().is_loopback()
            && entries.get(&peer).is_some_and(|it| owner::check(&it.socket, Direction::Accepted).is_ok())
    }

    /// Notes a call of a user who has logged in.
    pub fn note_call(&self, peer: SocketAddr, user: String) {
        if let Some(entry) = self.0.lock().get_mut(&peer) {
            entry.user = Some(user);
            entry.used = Instant::now();
        }
    }

    pub fn open_answer(&self, peer: Option<SocketAddr>) -> Arc<OpenAnswer> {
        let answer = Arc::default();
        let mut entries = self.0.lock();
        if let Some(entry) = peer.and_then(|peer| entries.get_mut(&peer)) {
            entry.answers.retain(|answer| answer.strong_count() > 0);
            entry.answers.push(Arc::downgrade(&answer));
        }
        answer
    }

    /// Notes that an answer's query has ended. Beyond the limit, closes the connections that have left the
    /// most bytes unread for the longest time.
    pub fn note_end(&self, answer: &OpenAnswer, unread_bytes: usize) {
        answer.unread.get_or_init(|| (unread_bytes, Instant::now()));
        let neglect = |entry: &Entry| -> u128 {
            entry.unread().map(|(bytes, since)| bytes as u128 * since.elapsed().as_micros()).sum()
        };
        let mut entries = self.0.lock();
        while entries.values().flat_map(Entry::unread).map(|(bytes, _)| bytes).sum::<usize>()
            > MAX_UNREAD_BYTES
        {
            let worst = entries.iter().max_by_key(|(_, entry)| neglect(entry)).map(|(peer, _)| *peer);
            worst.and_then(|peer| entries.remove(&peer)).into_iter().for_each(Entry::close);
        }
    }

    fn add(self: &Arc<Self>, socket: TcpStream, peer: SocketAddr, limit: usize) -> io::Result<Connection> {
        socket.set_nodelay(true)?;
        let socket = socket.into_std()?;
        let entry = Entry { socket: socket.try_clone()?, used: Instant::now(), user: None, answers: vec![] };
        let socket = TcpStream::from_std(socket)?;
        let mut entries = self.0.lock();
        if entries.len() >= limit
            && let Some(replaced) = to_replace(&entries).and_then(|peer| entries.remove(&peer))
        {
            replaced.close();
        }
        entries.insert(peer, entry);
        Ok(Connection { socket, peer, all: self.clone() })
    }
}

fn to_replace(entries: &HashMap<SocketAddr, Entry>) -> Option<SocketAddr> {
    let mut by_user = BTreeMap::<_, Vec<_>>::new();
    for (peer, entry) in entries {
        by_user.entry(&entry.user).or_default().push((entry.answers().next().is_some(), entry.used, *peer));
    }
    let most = by_user.into_values().rev().max_by_key(Vec::len)?;
    most.into_iter().min().map(|(.., peer)| peer)
}

pub struct Connection {
    socket: TcpStream,
    peer: SocketAddr,
    all: Arc<Connections>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.peer);
    }
}

impl Connected for Connection {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.socket.connect_info()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
