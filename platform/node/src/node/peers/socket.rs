//! Reading and writing on a blocking socket.
//!
//! A signal may interrupt a system call. On Linux, if the socket has a timeout, even a SIGCONT without a
//! handler interrupts the call. The functions here retry after such an interruption, so all reads of a peer's
//! socket must go through them.

use std::io::{self, IoSlice, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use quorate_wire::{FrameDecoder, Hello};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::time::Timespec;

use super::stream::Stream;

/// The timeout for establishing a connection, and for a write that makes no progress.
pub const TIMEOUT: Duration = Duration::from_secs(5);

const MAX_HELLO_BYTES: usize = 1024;

/// Reads the first frame of a connection. All of it has to arrive within [`TIMEOUT`]: a client that sends a
/// byte now and then must not keep its connection slot.
pub fn read_hello(socket: &mut Stream) -> io::Result<Hello> {
    let mut decoder = FrameDecoder::new(MAX_HELLO_BYTES);
    let mut byte = [0; 1];
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(frame) = decoder.next_frame().map_err(io::Error::other)? {
            return Hello::from_frame(frame).map_err(io::Error::other);
        }
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the handshake takes too long"));
        }
        socket.set_read_timeout(Some(left))?;
        // Read one byte at a time, so as not to consume any data that follows the handshake.
        match read_some(socket, &mut byte)? {
            0 => {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the peer hung up during the handshake",
                ));
            }
            _ => decoder.feed(&byte),
        }
    }
}

/// Waits for bytes and reads those that have arrived. Returns 0 at the end of the stream.
pub fn read_some(socket: &mut impl Read, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match socket.read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            read => return read,
        }
    }
}

/// Writes all buffers in `segments` with vectored writes.
pub fn write_all(socket: &mut impl Write, segments: &[bytes::Bytes]) -> io::Result<()> {
    let mut slices: Vec<IoSlice<'_>> = segments.iter().map(|segment| IoSlice::new(segment)).collect();
    let mut rest = &mut slices[..];
    while !rest.is_empty() {
        match socket.write_vectored(rest) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(n) => IoSlice::advance_slices(&mut rest, n),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Wakes another thread that is blocked in [`wait_for`] or [`Waker::wait`].
#[derive(Debug)]
pub struct Waker {
    sender: UnixStream,
    receiver: UnixStream,
}

impl Waker {
    /// Creates a waker from a pair of connected sockets.
    ///
    /// # Errors
    /// Fails if, for example, the process has too many open files.
    pub fn new() -> io::Result<Self> {
        let (sender, receiver) = UnixStream::pair()?;
        sender.set_nonblocking(true)?;
        receiver.set_nonblocking(true)?;
        Ok(Waker { sender, receiver })
    }

    pub fn wake(&self) {
        // If the buffer is full, a wake-up is already pending.
        let _ = (&self.sender).write(&[1]);
    }

    /// Waits until [`wake`](Self::wake) is called, for `timeout` at most.
    pub fn wait(&self, timeout: Duration) {
        let _ = poll(&mut [PollFd::new(&self.receiver, PollFlags::IN)], Some(&timespec(timeout)));
        self.rest();
    }

    /// Clears pending wake-ups. Only the waiting thread may call this.
    fn rest(&self) {
        let _ = (&self.receiver).read(&mut [0; 64]);
    }
}

fn timespec(time: Duration) -> Timespec {
    Timespec { tv_sec: time.as_secs() as i64, tv_nsec: time.subsec_nanos().into() }
}

/// The poll events which mean that the peer has closed its side, or that the connection is broken.
const ENDED: PollFlags = PollFlags::HUP.union(PollFlags::ERR).union(PEER_CLOSED);

#[cfg(any(target_os = "linux", target_os = "android"))]
const PEER_CLOSED: PollFlags = PollFlags::RDHUP;

#[cfg(not(any(target_os = "linux", target_os = "android")))]
const PEER_CLOSED: PollFlags = PollFlags::empty();

/// Waits until `waker` is woken or, if `to_write` is true, until the socket is writable. Returns false if
/// `timeout` passes first.
///
/// # Errors
/// Fails if the connection has ended.
pub fn wait_for(socket: &TcpStream, to_write: bool, waker: &Waker, timeout: Duration) -> io::Result<bool> {
    let wanted = if to_write { PollFlags::OUT | PEER_CLOSED } else { PEER_CLOSED };
    let mut polled = [PollFd::new(socket, wanted), PollFd::new(&waker.receiver, PollFlags::IN)];
    match poll(&mut polled, Some(&timespec(timeout))) {
        Ok(0) => return Ok(false),
        Ok(_) => {}
        Err(rustix::io::Errno::INTR) => return Ok(true),
        Err(error) => return Err(error.into()),
    }
    if polled[0].revents().intersects(ENDED) {
        return Err(io::Error::new(io::ErrorKind::ConnectionReset, "the peer has closed the connection"));
    }
    waker.rest();
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// A reader that fails with EINTR before each read.
    struct Interrupted<R>(R, bool);

    impl<R: Read> Read for Interrupted<R> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.1 = !self.1;
            if self.1 { Err(io::ErrorKind::Interrupted.into()) } else { self.0.read(buffer) }
        }
    }

    #[test]
    fn an_interrupted_read_is_repeated() {
        let mut buffer = [0; 2];
        let mut reader = Interrupted(&b"abc"[..], false);
        assert_eq!(read_some(&mut reader, &mut buffer).expect("read"), 2);
        assert_eq!(read_some(&mut reader, &mut buffer).expect("read"), 1);
        assert_eq!(read_some(&mut reader, &mut buffer).expect("the end"), 0);
    }

    #[test]
    fn the_peers_end_of_the_connection_is_noticed_without_writing() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let socket = TcpStream::connect(listener.local_addr().expect("bound")).expect("connected");
        let (peer, _) = listener.accept().expect("accepted");
        let waker = Waker::new().expect("a waker");
        assert!(!wait_for(&socket, false, &waker, Duration::from_millis(5)).expect("it is open"));
        assert!(wait_for(&socket, true, &waker, TIMEOUT).expect("it can be written to"));
        waker.wake();
        assert!(wait_for(&socket, false, &waker, TIMEOUT).expect("it is open"));
        drop(peer);
        assert!(wait_for(&socket, false, &waker, TIMEOUT).is_err());
    }
}
