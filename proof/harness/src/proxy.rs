//! Proxies between members. They inject network faults, and need no special privileges to do so.
//!
//! The advertised peer address of every member is that of a proxy, which forwards to the member's port. A
//! member sends its messages over the connections it dialled itself, so each connection belongs to one
//! *link*: one direction between two members. The proxy reads the first frame, the
//! [`Hello`], to learn the sender, and then forwards that frame like all other bytes.
//!
//! Each link has a [`Rule`], whose fields determine what happens to the bytes:
//!
//! - *cut*: nothing passes, and new connections are accepted and left hanging, as with lost packets. Bytes
//!   sent before and during the cut arrive after it, if the connection lasts that long.
//! - *epoch*: a counter; when it changes, the link's existing connections are closed. Together with a cut,
//!   this gives a partition that also loses the messages in flight.
//! - *delay*: every chunk is forwarded this much later, in order.
//! - *bytes per second*: limits the bandwidth.
//!
//! Caveat: a member that is down refuses connections, but its proxy accepts them and then closes them. So
//! tests with proxies do not cover how peers react to a refused connection.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_wire::{FrameDecoder, Hello};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::Cluster;

/// Maximum number of bytes forwarded at a time.
const CHUNK_BYTES: usize = 16 << 10;

/// Maximum number of chunks in flight on a link.
const CHUNKS: usize = 256;

/// Timeout for the first frame of a connection, which names the sender.
const GREETING: Duration = Duration::from_secs(5);

/// Maximum size of the first frame of a connection, which names the sender.
const MAX_HELLO_BYTES: usize = 1024;

/// The faults that a proxy applies to the traffic from one member to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    pub cut: bool,
    /// Changing this number closes all connections of the link that were made before.
    pub epoch: u64,
    pub delay: Duration,
    /// The bandwidth limit; 0 means none.
    pub bytes_per_second: u64,
}

/// A directed link: the sender's member id, and the receiver's index in the cluster.
pub type Link = (u64, usize);

type Rules = BTreeMap<Link, Rule>;

/// One proxy in front of each member; closed on drop.
pub struct Proxies {
    rules: watch::Sender<Rules>,
    bytes: Arc<AtomicU64>,
    _runtime: Runtime,
}

impl Proxies {
    /// Starts a proxy for every member of a cluster. The cluster must have been prepared with
    /// [`Setup::proxied`](crate::Setup::proxied), and its members must not have been started.
    ///
    /// # Errors
    /// Fails if a proxy's port is already in use.
    pub fn start(cluster: &Cluster) -> io::Result<Proxies> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let (rules, _) = watch::channel(Rules::new());
        let bytes = Arc::<AtomicU64>::default();
        for at in 0..cluster.len() {
            let listener = runtime.block_on(TcpListener::bind(("127.0.0.1", cluster.proxy_port(at))))?;
            runtime.spawn(accept(listener, at, cluster.peer_port(at), rules.subscribe(), bytes.clone()));
        }
        Ok(Proxies { rules, bytes, _runtime: runtime })
    }

    /// Returns the bytes that all members have sent each other so far.
    pub fn sent_bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub fn set(&self, link: Link, change: impl FnOnce(&mut Rule)) {
        self.rules.send_modify(|rules| change(rules.entry(link).or_default()));
    }

    /// Removes all rules. Connections stay open.
    pub fn heal(&self) {
        self.rules.send_modify(|rules| {
            for rule in rules.values_mut() {
                *rule = Rule { epoch: rule.epoch, ..Rule::default() };
            }
        });
    }
}

async fn accept(
    listener: TcpListener,
    to: usize,
    port: u16,
    rules: watch::Receiver<Rules>,
    bytes: Arc<AtomicU64>,
) {
    loop {
        let Ok((socket, _)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let rules = rules.clone();
        let bytes = bytes.clone();
        tokio::spawn(async move {
            // Errors are ignored: both sockets are closed in any case, and the member dials again.
            let _ = connection(socket, to, port, rules, &bytes).await;
        });
    }
}

async fn connection(
    mut from: TcpStream,
    to: usize,
    port: u16,
    mut rules: watch::Receiver<Rules>,
    bytes: &AtomicU64,
) -> io::Result<()> {
    from.set_nodelay(true)?;
    let greeting = tokio::time::timeout(GREETING, greeting(&mut from)).await;
    let (sender, head) = greeting.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    let link = (sender, to);
    let rule = |rules: &Rules| rules.get(&link).copied().unwrap_or_default();
    let epoch = rule(&rules.borrow()).epoch;
    let ended = |_| io::Error::from(io::ErrorKind::BrokenPipe);
    let now = *rules
        .wait_for(|rules| !rule(rules).cut || rule(rules).epoch != epoch)
        .await
        .map_err(ended)?
        .get(&link)
        .unwrap_or(&Rule::default());
    if now.epoch != epoch {
        return Err(io::ErrorKind::ConnectionReset.into());
    }
    let mut into = TcpStream::connect(("127.0.0.1", port)).await?;
    into.set_nodelay(true)?;
    into.write_all(&head).await?;
    let (from_read, from_write) = from.into_split();
    let (into_read, into_write) = into.into_split();
    let mut watched = rules.clone();
    let there = pump(from_read, into_write, link, rules.clone(), bytes);
    let back = pump(into_read, from_write, link, rules, bytes);
    tokio::select! {
        result = async { tokio::try_join!(there, back) } => result.map(drop),
        _ = watched.wait_for(|rules| rule(rules).epoch != epoch) => Ok(()),
    }
}

/// Reads the first frame of a connection. Returns the sender and the frame's bytes.
async fn greeting(socket: &mut TcpStream) -> io::Result<(u64, Vec<u8>)> {
    let mut decoder = FrameDecoder::new(MAX_HELLO_BYTES);
    let mut head = Vec::new();
    loop {
        // Read byte by byte, so that everything after the frame stays in the socket, to be forwarded later.
        let byte = socket.read_u8().await?;
        head.push(byte);
        decoder.feed(&[byte]);
        if let Some(frame) = decoder.next_frame().map_err(io::Error::other)? {
            return Ok((Hello::from_frame(frame).map_err(io::Error::other)?.from.0, head));
        }
    }
}

/// Forwards bytes according to the rule of the link. When the sender closes its side, that is forwarded too,
/// and the opposite direction stays open.
async fn pump(
    mut from: OwnedReadHalf,
    mut into: OwnedWriteHalf,
    link: Link,
    mut rules: watch::Receiver<Rules>,
    bytes: &AtomicU64,
) -> io::Result<()> {
    let (sender, mut chunks) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS);
    let mut reading = rules.clone();
    let read = async move {
        loop {
            let mut chunk = vec![0; CHUNK_BYTES];
            let count = from.read(&mut chunk).await?;
            chunk.truncate(count);
            bytes.fetch_add(count as u64, Ordering::Relaxed);
            let delay = reading.borrow_and_update().get(&link).map_or(Duration::ZERO, |rule| rule.delay);
            if count == 0 || sender.send((Instant::now() + delay, chunk)).await.is_err() {
                return Ok::<(), io::Error>(());
            }
        }
    };
    let write = async move {
        while let Some((due, chunk)) = chunks.recv().await {
            tokio::time::sleep_until(due).await;
            let open = |rules: &Rules| rules.get(&link).is_none_or(|rule| !rule.cut);
            let rate = match rules.wait_for(open).await {
                Ok(rules) => rules.get(&link).map_or(0, |rule| rule.bytes_per_second),
                Err(_) => return Ok(()),
            };
            into.write_all(&chunk).await?;
            if rate > 0 {
                tokio::time::sleep(Duration::from_secs_f64(chunk.len() as f64 / rate as f64)).await;
            }
        }
        into.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net;

    use quorate_protocol::{Levels, NodeId};

    use super::*;
    use crate::{Setup, TIMEOUT};

    fn hello(from: u64) -> Vec<u8> {
        let hello = Hello { levels: Some(Levels::OWN), from: NodeId(from), ..Hello::stranger("raft", 1) };
        hello.to_frame().concat()
    }

    /// Connects through the proxy as the member with the id `from`. Returns both ends of the connection.
    fn connect(
        cluster: &Cluster,
        listener: &net::TcpListener,
        from: u64,
    ) -> (net::TcpStream, net::TcpStream) {
        let mut near = net::TcpStream::connect(("127.0.0.1", cluster.proxy_port(0))).expect("it listens");
        near.write_all(&hello(from)).expect("it takes");
        let (mut far, _) = listener.accept().expect("it dials");
        let mut head = hello(from);
        far.read_exact(&mut head).expect("it passes on");
        assert_eq!(head, hello(from));
        for socket in [&near, &far] {
            socket.set_read_timeout(Some(TIMEOUT)).expect("a socket");
        }
        (near, far)
    }

    fn passes(near: &mut net::TcpStream, far: &mut net::TcpStream) -> io::Result<Duration> {
        let begun = std::time::Instant::now();
        near.write_all(b"x")?;
        far.read_exact(&mut [0])?;
        Ok(begun.elapsed())
    }

    #[test]
    fn links_are_spoiled_one_by_one() {
        let cluster = Cluster::prepare(Setup::new("unused", 1).proxied());
        let proxies = Proxies::start(&cluster).expect("ports");
        let listener = net::TcpListener::bind(("127.0.0.1", cluster.peer_port(0))).expect("a port");
        let (mut one_near, mut one_far) = connect(&cluster, &listener, 1);
        let (mut two_near, mut two_far) = connect(&cluster, &listener, 2);
        passes(&mut one_near, &mut one_far).expect("whole");
        passes(&mut one_far, &mut one_near).expect("both ways");

        proxies.set((1, 0), |rule| rule.cut = true);
        one_far.set_read_timeout(Some(Duration::from_millis(300))).expect("a socket");
        passes(&mut one_near, &mut one_far).expect_err("cut");
        one_far.set_read_timeout(Some(TIMEOUT)).expect("a socket");
        passes(&mut two_near, &mut two_far).expect("the other link is whole");
        proxies.heal();
        one_far.read_exact(&mut [0]).expect("late, not lost");

        proxies.set((2, 0), |rule| rule.delay = Duration::from_millis(80));
        assert!(passes(&mut two_near, &mut two_far).expect("late") >= Duration::from_millis(80));
        proxies.set((1, 0), |rule| rule.epoch += 1);
        assert_eq!(one_near.read(&mut [0]).expect("an end"), 0);
        assert_eq!(one_far.read(&mut [0]).expect("an end"), 0);
        connect(&cluster, &listener, 1);
    }
}
