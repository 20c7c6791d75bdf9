//! The outgoing side of one peer's connection.
//!
//! The sending thread writes a message to the socket at once, without blocking. On a healthy network the
//! socket takes the whole message, and no other thread has to be woken. Bytes that the socket does not take
//! become a backlog, which the connection's thread writes as the socket drains. While there is a backlog,
//! messages queue behind it, up to a bound. A thread with several messages to send can use [`cork`] to have
//! them written with one system call.
//!
//! Nothing is received on this connection. Its thread still polls the socket, to notice when the peer closes
//! it. Otherwise only the next write would reveal the closed connection, and that write's message would be
//! lost.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, IoSlice, Write};
use std::marker::PhantomData;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::pings::Pings;
use super::registry::Frame;
use super::socket::{TIMEOUT, Waker, wait_for};
use super::stream::{Seal, split};
use super::traffic::Traffic;

/// New messages to a peer are dropped while more than this many bytes are waiting to be written to it.
const MAX_BACKLOG_BYTES: usize = 64 << 20;

/// The maximum number of buffers in one vectored write.
const MAX_SLICES: usize = 512;

thread_local! {
    /// The links on which this thread has queued frames since it called `cork`. `None` if it is not corked.
    static CORKED: RefCell<Option<Vec<Arc<Link>>>> = const { RefCell::new(None) };
}

/// A guard from [`cork`]. Until it is dropped, this thread's messages to peers are queued instead of written.
pub struct Cork {
    is_outermost: bool,
    /// Makes the guard `!Send`, because the list of corked links is thread-local.
    _not_send: PhantomData<*const ()>,
}

/// Queues this thread's messages instead of writing them, until the returned guard is dropped. If another
/// thread sends to the same peer meanwhile, it writes the queued messages before its own, so the order is
/// kept and no thread waits.
pub fn cork() -> Cork {
    let is_outermost = CORKED.with_borrow_mut(|links| match links {
        Some(_) => false,
        None => {
            *links = Some(Vec::new());
            true
        }
    });
    Cork { is_outermost, _not_send: PhantomData }
}

impl Drop for Cork {
    fn drop(&mut self) {
        if self.is_outermost {
            let links = CORKED.take();
            links.into_iter().flatten().for_each(|link| link.write_queued(link.out.lock()));
        }
    }
}

#[derive(Debug)]
pub struct Link {
    /// The peer's addresses as `host:port`, resolved at each attempt to connect.
    addresses: Mutex<Vec<String>>,
    /// The addresses that the peer has announced for itself. See [`dial_addresses`](Self::dial_addresses).
    announced: Mutex<Vec<String>>,
    /// When the link connected; `None` while it is disconnected.
    connected: Mutex<Option<Instant>>,
    /// Signals each time that the calls to this peer must be aborted.
    pub(super) failures: watch::Sender<()>,
    /// Held while this member's condition is read and sent.
    pub(super) announcing: Mutex<()>,
    /// The link has been closed permanently, and its thread must end.
    closed: AtomicBool,
    out: Mutex<Out>,
    /// Wakes the connection's thread.
    waker: Waker,
    pub(super) pings: Mutex<Pings>,
    pub traffic: Traffic,
}

#[derive(Debug, Default)]
struct Out {
    socket: Option<Arc<TcpStream>>,
    seal: Seal,
    backlog: VecDeque<Bytes>,
    backlog_bytes: usize,
    /// The socket's send buffer is full, so the connection's thread writes the backlog.
    is_blocked: bool,
    /// The error that broke the connection, kept until the connection's thread takes it.
    broken: Option<io::Error>,
}

impl Link {
    /// Creates a link that is not connected yet.
    ///
    /// # Errors
    /// Fails if the process has too many open files.
    pub fn new(addresses: Vec<String>) -> io::Result<Self> {
        Ok(Link {
            addresses: Mutex::new(addresses),
            announced: Mutex::default(),
            connected: Mutex::default(),
            failures: watch::Sender::new(()),
            announcing: Mutex::default(),
            closed: AtomicBool::new(false),
            out: Mutex::default(),
            waker: Waker::new()?,
            pings: Mutex::new(Pings::new(Instant::now())),
            traffic: Traffic::default(),
        })
    }

    pub fn addresses(&self) -> Vec<String> {
        self.addresses.lock().clone()
    }

    /// Returns the addresses to try, in order: those from the members table, then those that the peer has
    /// announced.
    ///
    /// The table is outdated if the peer moved while this member was down. If that peer is now the leader,
    /// this member must reach it in order to catch up. An announcement cannot turn TLS off.
    pub fn dial_addresses(&self) -> Vec<String> {
        let mut addresses = self.addresses();
        let mut announced = self.announced.lock().clone();
        let has_tls = |address: &String| split(address).1.is_some();
        let needs_tls = addresses.iter().all(has_tls);
        announced.retain(|address| !addresses.contains(address) && (has_tls(address) || !needs_tls));
        addresses.append(&mut announced);
        addresses
    }

    pub fn set_announced(&self, addresses: Vec<String>) {
        *self.announced.lock() = addresses;
    }

    /// Sets the addresses to dial. If they have changed, the current connection is closed.
    pub fn set_addresses(&self, addresses: &[String]) {
        let mut known = self.addresses.lock();
        if *known != addresses {
            *known = addresses.to_vec();
            drop(known);
            self.hang_up("the members have changed");
        }
    }

    /// Closes the connection permanently.
    pub fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.hang_up("the members have changed");
    }

    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }

    pub(super) fn hang_up(&self, reason: &'static str) {
        let mut out = self.out.lock();
        if let Some(socket) = &out.socket {
            let _ = socket.shutdown(std::net::Shutdown::Both);
            out.fail(io::Error::new(io::ErrorKind::NotConnected, reason));
        }
        drop(out);
        self.waker.wake();
    }

    /// Dials at once if the link is disconnected. Called when the peer has just dialled this member, which
    /// shows that the peer is up.
    pub fn redial(&self) {
        if self.connected().is_none() {
            self.waker.wake();
        }
    }

    /// Waits for `time` between two attempts to connect, or until [`redial`](Self::redial) is called.
    pub fn pause(&self, time: Duration) {
        self.waker.wait(time);
    }

    /// Returns when the link connected, or `None` while it is disconnected.
    pub fn connected(&self) -> Option<Instant> {
        *self.connected.lock()
    }

    /// Makes the link send over `socket`, which must be non-blocking, from now on.
    pub fn connect(&self, socket: &Arc<TcpStream>, seal: Seal) {
        *self.out.lock() = Out { socket: Some(Arc::clone(socket)), seal, ..Out::default() };
        *self.connected.lock() = Some(Instant::now());
    }

    /// Records that the connection is lost. Messages are dropped until the next [`connect`](Self::connect).
    pub fn disconnect(&self) {
        count(&self.traffic.disconnects, 1);
        *self.connected.lock() = None;
        *self.out.lock() = Out::default();
    }

    /// Sends a frame, or drops it if there is no connection or the backlog is too large.
    pub fn send(self: &Arc<Self>, frame: Frame) {
        let mut out = self.out.lock();
        if out.socket.is_none() || out.backlog_bytes > MAX_BACKLOG_BYTES {
            return count(&self.traffic.dropped, 1);
        }
        let frame = match out.seal.seal(frame) {
            Ok(frame) => frame,
            Err(error) => {
                out.fail(error);
                drop(out);
                self.waker.wake();
                return;
            }
        };
        let bytes = frame.iter().map(Bytes::len).sum::<usize>();
        count(&self.traffic.sent_bytes, bytes);
        out.backlog_bytes += bytes;
        out.backlog.extend(frame);
        if !out.is_blocked && !self.is_corked() {
            self.write_queued(out);
        }
    }

    /// Returns true if the calling thread is holding back its writes (see `cork`). In that case it also
    /// registers this link to be written later.
    fn is_corked(self: &Arc<Self>) -> bool {
        CORKED.with_borrow_mut(|links| {
            let Some(links) = links else { return false };
            if !links.iter().any(|link| Arc::ptr_eq(link, self)) {
                links.push(Arc::clone(self));
            }
            true
        })
    }

    fn write_queued(&self, mut out: MutexGuard<'_, Out>) {
        if out.is_blocked {
            return;
        }
        out.write();
        let needs_thread = out.is_blocked || out.broken.is_some();
        drop(out);
        if needs_thread {
            self.waker.wake();
        }
    }

    /// Writes the backlog as the socket drains. Without a backlog, waits for at most `timeout`.
    ///
    /// # Errors
    /// Fails if the connection has ended, or if the peer has read nothing for [`TIMEOUT`].
    pub fn write_backlog(&self, socket: &TcpStream, timeout: Duration) -> io::Result<()> {
        let deadline = Instant::now() + timeout;
        loop {
            let has_backlog = self.write()?;
            let left = if has_backlog { TIMEOUT } else { deadline.saturating_duration_since(Instant::now()) };
            let is_ready = !left.is_zero() && wait_for(socket, has_backlog, &self.waker, left)?;
            if !is_ready {
                return match has_backlog {
                    true => Err(io::Error::new(io::ErrorKind::TimedOut, "the peer reads nothing")),
                    false => Ok(()),
                };
            }
        }
    }

    /// Writes as much of the backlog as the socket takes. Returns true if some remains.
    fn write(&self) -> io::Result<bool> {
        let mut out = self.out.lock();
        out.write();
        match out.broken.take() {
            Some(error) => Err(error),
            None => Ok(out.is_blocked),
        }
    }
}

fn count(counter: &AtomicU64, more: usize) {
    counter.fetch_add(more as u64, Ordering::Relaxed);
}

impl Out {
    fn write(&mut self) {
        let Some(socket) = self.socket.clone() else { return };
        self.is_blocked = false;
        while !self.backlog.is_empty() {
            let slices: Vec<IoSlice<'_>> =
                self.backlog.iter().take(MAX_SLICES).map(|segment| IoSlice::new(segment)).collect();
            match (&*socket).write_vectored(&slices) {
                Ok(0) => return self.fail(io::ErrorKind::WriteZero.into()),
                Ok(written) => self.advance(written),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.is_blocked = true;
                    return;
                }
                Err(error) => return self.fail(error),
            }
        }
    }

    fn fail(&mut self, error: io::Error) {
        *self = Out { broken: Some(error), ..Out::default() };
    }

    fn advance(&mut self, mut written: usize) {
        self.backlog_bytes -= written;
        while let Some(first) = self.backlog.front_mut() {
            if first.len() > written {
                first.advance(written);
                return;
            }
            written -= first.len();
            self.backlog.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn announced_addresses_are_dialled_last_and_do_not_turn_tls_off() {
        let link = Link::new(vec!["old:1".into()]).expect("a link");
        link.set_announced(["new:1", "old:1", "https://new:2"].map(String::from).into());
        assert_eq!(link.dial_addresses(), ["old:1", "new:1", "https://new:2"]);
        link.set_addresses(&["https://old:2".into()]);
        assert_eq!(link.dial_addresses(), ["https://old:2", "https://new:2"]);
    }

    #[test]
    fn what_is_corked_is_written_at_the_end_or_by_another_thread() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let socket = TcpStream::connect(listener.local_addr().expect("an address")).expect("connected");
        let (mut peer, _) = listener.accept().expect("a connection");
        for socket in [&socket, &peer] {
            socket.set_nonblocking(true).expect("a socket");
        }
        let link = Arc::new(Link::new(Vec::new()).expect("a link"));
        link.connect(&Arc::new(socket), Seal::default());
        let send = |text: &'static str| link.send(vec![text.into()]);
        let mut received = || {
            let mut bytes = [0; 9];
            peer.read(&mut bytes)
                .map_or(String::new(), |count| String::from_utf8_lossy(&bytes[..count]).into())
        };

        let outer = cork();
        send("a");
        drop(cork());
        send("b");
        assert_eq!(received(), "");
        drop(outer);
        assert_eq!(received(), "ab");

        let corked = cork();
        send("c");
        std::thread::scope(|scope| scope.spawn(|| send("d")).join().expect("sent"));
        assert_eq!(received(), "cd", "in this order");
        drop(corked);
        send("e");
        assert_eq!(received(), "e");
    }
}
