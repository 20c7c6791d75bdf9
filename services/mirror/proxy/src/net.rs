//! What the connections to clients, origins and peers have in common: tasks, timeouts, and pools.

use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::pin::Pin;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinHandle;

/// How long a pool keeps a connection that is not used.
pub const POOL_IDLE: Duration = Duration::from_secs(30);
const POOL_CONNECTIONS: usize = 64;

/// All tasks have this one type, so that the runtime's code is compiled once.
pub type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A task that ends when this is dropped.
pub struct Task(JoinHandle<()>);

impl Task {
    pub fn spawn(work: Work) -> Task {
        Task(tokio::spawn(work))
    }

    pub async fn stop(mut self) {
        self.0.abort();
        _ = (&mut self.0).await;
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Runs a function on a thread that may block.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = oneshot::channel();
    let work: Box<dyn FnOnce() + Send> = Box::new(move || _ = sender.send(work()));
    tokio::task::spawn_blocking(work);
    result.await.map_err(io::Error::other)?
}

/// Looks a name up on a thread of its own: a DNS server that hangs must not take the threads of the disk.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    static THREADS: Semaphore = Semaphore::const_new(8);
    if let Ok(address) = host.parse() {
        return Ok(vec![SocketAddr::new(address, port)]);
    }
    let permit = THREADS.acquire().await;
    let name = (host.to_string(), port);
    let (sender, addresses) = oneshot::channel();
    std::thread::Builder::new().name("mirror-dns".into()).spawn(move || {
        _ = sender.send(name.to_socket_addrs().map(Vec::from_iter));
        drop(permit);
    })?;
    addresses.await.map_err(io::Error::other)?
}

pub async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(limit, work).await?
}

/// Idle connections, the oldest first.
pub struct Pool<K, C>(Mutex<VecDeque<(K, C, Instant)>>);

impl<K: PartialEq, C> Pool<K, C> {
    pub fn new() -> Self {
        Pool(Mutex::default())
    }

    pub fn take(&self, key: &K) -> Option<C> {
        let mut idle = self.0.lock();
        let newest = idle.iter().rposition(|(other, ..)| other == key)?;
        idle.remove(newest).map(|(_, connection, _)| connection)
    }

    pub fn put(&self, key: K, connection: C) {
        let mut idle = self.0.lock();
        if idle.len() == POOL_CONNECTIONS {
            idle.pop_front();
        }
        idle.push_back((key, connection, Instant::now()));
    }

    pub fn close_old(&self) {
        let mut idle = self.0.lock();
        while idle.pop_front_if(|(.., since)| since.elapsed() > POOL_IDLE).is_some() {}
    }
}
