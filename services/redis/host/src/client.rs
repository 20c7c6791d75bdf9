//! Moves bytes between a client's socket and its session.
//!
//! This is the path of every request. At the leader, a read costs one poll of one task: a system call that
//! receives, the command, and a system call that sends.

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BufMut;
use quorate_budget::{BulkWrites, Busy, Client, Standing};
use quorate_node::ports::socket::Socket;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, Interest};

use crate::endpoint::Endpoint;
use crate::session::Progress;
use crate::time::monotonic_ms;

/// The input buffer grows by `BUFFER_BYTES` when it has less than `MIN_READ_BYTES` of room.
const BUFFER_BYTES: usize = 16 << 10;
const MIN_READ_BYTES: usize = 4 << 10;

/// A connection gives way to others after this many rounds. Each has one read, one call and one write.
const ROUNDS: usize = 3;
const ROUND_BYTES: usize = 256 << 10;
const MAX_SLICES: usize = 128;

/// How long input is discarded after the last reply. Closing a socket with unread input resets the
/// connection, and the client might then lose that reply.
const LINGER: Duration = Duration::from_millis(200);

/// How often a closing connection checks whether the kernel has sent its output.
const UNSENT_INTERVAL_MS: u64 = 50;

struct Served<E> {
    socket: Socket,
    session: E,
    client: Client,
    bulk: BulkWrites,
    /// The client has logged in.
    is_known: bool,
    /// Keeps a known client from being evicted, however long it is idle, until it is presumed gone.
    login: Option<Busy>,
    /// The time by which the client must read more of its output.
    deadline_ms: Option<u64>,
    /// While the input has ended or pauses: when to check whether the client is gone. Progress postpones it.
    departure_ms: Option<u64>,
    /// Input has been read despite a pause, to see whether a client that has hung up has left any writes.
    is_presumed_gone: bool,
}

pub async fn serve(socket: Socket, session: impl Endpoint, client: Client) -> io::Result<()> {
    let mut served = Served::new(socket, session, client)?;
    let outcome = poll_fn(|context| served.poll(context)).await;
    served.session.end();
    // The replies that have been written count as delivered, also those to a client that is evicted.
    if outcome.is_err() && !served.is_known {
        return outcome;
    }
    let linger = async {
        served.socket.shutdown().await?;
        tokio::io::copy(&mut served.socket, &mut tokio::io::sink()).await
    };
    _ = tokio::time::timeout(LINGER, linger).await;
    outcome
}

impl<E: Endpoint> Served<E> {
    fn new(socket: Socket, session: E, client: Client) -> io::Result<Self> {
        Ok(Served {
            socket: socket.adopt()?,
            session,
            client,
            bulk: BulkWrites::default(),
            is_known: false,
            login: None,
            deadline_ms: None,
            departure_ms: None,
            is_presumed_gone: false,
        })
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        for _ in 0..ROUNDS {
            let awaits_input = self.session.wants_input() && self.read(context)?.is_pending();
            let progress = self.session.advance();
            if progress == Progress::Closed || self.session.has_input_ended() {
                // Many clients read no reply until they have written their whole pipeline.
                _ = pin!(tokio::io::copy(&mut self.socket, &mut tokio::io::sink())).poll(context);
            }
            self.update_standing();
            let had_output = !self.session.output().is_empty();
            let has_written = had_output && self.write(context)?.is_ready();
            // TLS has a buffer of its own.
            let is_flushed = Pin::new(&mut self.socket).poll_flush(context)?.is_ready();
            self.session.charge(has_written, self.is_presumed_gone);
            let has_progressed = had_output || !is_flushed || progress == Progress::Sent;
            if self.session.wants_input() {
                self.departure_ms = None;
            } else if has_progressed || self.departure_ms.is_none() {
                self.postpone_departure();
            }
            let until_ms = match progress {
                Progress::Aborted => return Poll::Ready(Err(ErrorKind::ConnectionAborted.into())),
                Progress::Closed if !had_output && is_flushed => {
                    // Input after the close would reset the connection, which drops what is unsent.
                    if !self.is_known || has_hung_up(&self.socket) || !has_unsent(&self.socket) {
                        return Poll::Ready(Ok(()));
                    }
                    Some(self.write_deadline_ms()?.min(monotonic_ms() + UNSENT_INTERVAL_MS))
                }
                Progress::Closed if self.session.owes_reply() => None,
                Progress::Closed => Some(self.write_deadline_ms()?),
                Progress::Waiting(until_ms) if E::HAS_WRITE_TIMEOUT && had_output && !has_written => {
                    Some(self.write_deadline_ms()?.min(until_ms.unwrap_or(u64::MAX)))
                }
                Progress::Waiting(until_ms) => {
                    until_ms.into_iter().chain(self.check_departure(context)?).min()
                }
                Progress::Sent => continue,
            };
            if !has_written
                && (awaits_input || !self.session.wants_input())
                && self.session.park(until_ms, context)
            {
                return Poll::Pending;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    fn read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let input = self.session.input();
        if input.capacity() - input.len() < MIN_READ_BYTES {
            input.reserve(BUFFER_BYTES);
        }
        let read = pin!(self.socket.read_buf(&mut input.limit(ROUND_BYTES))).poll(context);
        let has_ended = match std::task::ready!(read) {
            // Many clients close the socket without sending TLS's `close_notify`.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => true,
            read => read? == 0,
        };
        if has_ended {
            self.session.end_input();
        }
        Poll::Ready(Ok(()))
    }

    fn write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let output = self.session.output();
        let bytes = output.iter().take(MAX_SLICES).map(|bytes| bytes.len()).sum();
        std::task::ready!(self.bulk.poll_turn(bytes, context));
        let socket = Pin::new(&mut self.socket);
        let written = if output.len() == 1 {
            socket.poll_write(context, &output[0])
        } else {
            let slices: Vec<_> = output.iter().take(MAX_SLICES).map(|bytes| IoSlice::new(bytes)).collect();
            socket.poll_write_vectored(context, &slices)
        };
        let count = std::task::ready!(written)?;
        self.session.on_written(count);
        self.bulk.on_written(count);
        self.deadline_ms = None;
        Poll::Ready(if count == 0 { Err(ErrorKind::WriteZero.into()) } else { Ok(()) })
    }

    fn update_standing(&mut self) {
        let is_known = self.session.is_authenticated();
        if std::mem::replace(&mut self.is_known, is_known) != is_known {
            self.login = is_known.then(|| self.client.begin_request());
            self.client.set_standing(if is_known { Standing::Known } else { Standing::Stranger });
        }
    }

    fn postpone_departure(&mut self) {
        self.departure_ms = Some(monotonic_ms() + self.client.timeouts().contended_known.as_millis() as u64);
        if self.is_known && self.login.is_none() {
            self.login = Some(self.client.begin_request());
        }
    }

    /// Gives up a client that is presumed gone, or else returns when to check again.
    ///
    /// A client that has closed its socket looks like one that has half-closed it and waits for its answers.
    /// If clients time out and reconnect while the cache is overloaded, their old connections would pile up.
    /// So one that waits only for reads is closed. One with writes stays, but a full port may evict it,
    /// unless it is owed a reply.
    fn check_departure(&mut self, context: &mut Context<'_>) -> io::Result<Option<u64>> {
        if self.departure_ms.is_none_or(|at_ms| monotonic_ms() < at_ms) {
            return Ok(self.departure_ms);
        }
        if self.session.has_input_ended() && self.session.owes_reply() {
            self.postpone_departure();
            return Ok(self.departure_ms);
        }
        if self.session.has_input_ended() {
            self.login = None;
            return if self.session.awaits_only_reads() { Err(ErrorKind::TimedOut.into()) } else { Ok(None) };
        }
        // The input of an idle session pauses for a quota, which a half-close must not lift.
        if self.session.is_idle() || !has_hung_up(&self.socket) {
            self.postpone_departure();
            return Ok(self.departure_ms);
        }
        // The unread input may have writes. The kernel holds all of it, so its receive buffer is the bound.
        self.is_presumed_gone = true;
        while !self.session.has_input_ended() {
            if self.read(context)?.is_pending() {
                return Ok(None);
            }
        }
        // This time has passed, so the check is repeated as soon as the session has seen the input.
        Ok(self.departure_ms)
    }

    fn write_deadline_ms(&mut self) -> io::Result<u64> {
        let now_ms = monotonic_ms();
        let deadline_ms =
            *self.deadline_ms.get_or_insert(now_ms + self.client.timeouts().stall.as_millis() as u64);
        if now_ms < deadline_ms { Ok(deadline_ms) } else { Err(ErrorKind::TimedOut.into()) }
    }
}

/// Returns true if the client has closed or half-closed its socket, even if input before that is unread.
fn has_hung_up(socket: &Socket) -> bool {
    let context = &mut Context::from_waker(Waker::noop());
    let readiness = match socket {
        Socket::Tcp(stream) => pin!(stream.ready(Interest::READABLE)).poll(context),
        Socket::Unix(stream) => pin!(stream.ready(Interest::READABLE)).poll(context),
        Socket::Tls(stream) => return has_hung_up(stream.get_ref().0),
        Socket::Gone => return true,
    };
    matches!(readiness, Poll::Ready(Ok(ready)) if ready.is_read_closed())
}

/// Returns true if the kernel holds output that it has not sent. Afterwards it takes further output only if
/// it holds none.
fn has_unsent(socket: &Socket) -> bool {
    match socket {
        Socket::Tcp(stream) => {
            socket.limit_unsent(1);
            poll(&mut [PollFd::new(stream, PollFlags::OUT)], Some(&Timespec::default())) == Ok(0)
        }
        Socket::Tls(stream) => has_unsent(stream.get_ref().0),
        Socket::Unix(_) | Socket::Gone => false,
    }
}

#[cfg(test)]
mod tests;
