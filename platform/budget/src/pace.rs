//! Ends transfers that stall or trickle.
//!
//! The time that the member spends waiting for a client accumulates as that client's *debt*. Each byte
//! transferred reduces the debt by the time that it would take at the minimum rate, but never below zero. A
//! transfer is aborted when the debt reaches the stall timeout. So a client can make up for a pause by
//! transferring faster afterwards, but cannot keep a transfer alive by sending a byte now and then. The
//! member's own delays never add to the debt.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use crate::bulk::BulkWrites;
use crate::client::{Client, Standing};

/// The maximum size of one read from an unauthenticated client. This keeps its buffers small, since libraries
/// enlarge a buffer when a read fills it.
const STRANGER_READ_BYTES: usize = 12 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    FromClient,
    ToClient,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the transfer has stalled, or is slower than {least_bytes_per_second} bytes a second, for {stall:?}")]
pub struct TooSlow {
    stall: Duration,
    least_bytes_per_second: u32,
}

/// Tracks the transfer rate in one direction of a connection.
#[derive(Debug)]
pub struct Pace {
    client: Client,
    direction: Direction,
    debt: Duration,
    waiting_since: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl Pace {
    pub fn new(client: &Client, direction: Direction) -> Pace {
        Pace { client: client.clone(), direction, debt: Duration::ZERO, waiting_since: None, timer: None }
    }

    /// Becomes ready when the client is too slow. Call it whenever a read or write returns `Pending`. Needs a
    /// runtime with timers.
    pub fn poll_wait(&mut self, context: &mut Context) -> Poll<TooSlow> {
        let timeouts = *self.client.timeouts();
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(timeouts.stall)));
        if self.waiting_since.is_none() {
            let now = *self.waiting_since.insert(Instant::now());
            self.client.set_behind_since(self.direction, now.checked_sub(self.debt));
            if let Some(deadline) = now.checked_add(timeouts.stall.saturating_sub(self.debt)) {
                timer.as_mut().reset(deadline.into());
            }
        }
        ready!(timer.as_mut().poll(context));
        Poll::Ready(TooSlow {
            stall: timeouts.stall,
            least_bytes_per_second: timeouts.least_bytes_per_second,
        })
    }

    /// Records that the client was ready and that `bytes` were transferred.
    pub fn advance(&mut self, bytes: usize) {
        if let Some(since) = self.waiting_since.take() {
            self.debt += since.elapsed();
            self.client.set_behind_since(self.direction, None);
        }
        let paid = Duration::from_secs(bytes as u64) / self.client.timeouts().least_bytes_per_second.max(1);
        self.debt = self.debt.saturating_sub(paid);
    }
}

impl Drop for Pace {
    fn drop(&mut self) {
        if self.waiting_since.is_some() {
            self.client.set_behind_since(self.direction, None);
        }
    }
}

/// A socket whose writes fail if the client reads too slowly. Reads have no such timeout, because only
/// the protocol knows when the client ought to be sending. The protocol's code must use its own
/// [`Pace`] for reads.
#[derive(Debug)]
pub struct Paced<S> {
    socket: S,
    pace: Pace,
    bulk: BulkWrites,
}

impl<S: Unpin> Paced<S> {
    pub fn new(socket: S, client: &Client) -> Self {
        Paced { socket, pace: Pace::new(client, Direction::ToClient), bulk: BulkWrites::default() }
    }

    fn write<T>(
        &mut self,
        context: &mut Context,
        attempt: impl FnOnce(Pin<&mut S>, &mut Context) -> Poll<io::Result<T>>,
        bytes: impl FnOnce(&T) -> usize,
    ) -> Poll<io::Result<T>> {
        match attempt(Pin::new(&mut self.socket), context) {
            Poll::Ready(result) => {
                let written = result.as_ref().map_or(0, bytes);
                self.pace.advance(written);
                self.bulk.on_written(written);
                Poll::Ready(result)
            }
            Poll::Pending => {
                self.pace.poll_wait(context).map(|slow| Err(io::Error::new(io::ErrorKind::TimedOut, slow)))
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Paced<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context,
        buffer: &mut ReadBuf,
    ) -> Poll<io::Result<()>> {
        if buffer.remaining() <= STRANGER_READ_BYTES || self.pace.client.standing() == Standing::Known {
            return Pin::new(&mut self.socket).poll_read(context, buffer);
        }
        let mut front = ReadBuf::new(buffer.initialize_unfilled_to(STRANGER_READ_BYTES));
        ready!(Pin::new(&mut self.socket).poll_read(context, &mut front))?;
        let length = front.filled().len();
        buffer.advance(length);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Paced<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.bulk.poll_turn(bytes.len(), context));
        self.write(context, |socket, context| socket.poll_write(context, bytes), |written| *written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context,
        slices: &[io::IoSlice],
    ) -> Poll<io::Result<usize>> {
        ready!(self.bulk.poll_turn(slices.iter().map(|slice| slice.len()).sum(), context));
        self.write(context, |socket, context| socket.poll_write_vectored(context, slices), |written| *written)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context) -> Poll<io::Result<()>> {
        self.write(context, S::poll_flush, |()| 0)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context) -> Poll<io::Result<()>> {
        self.write(context, S::poll_shutdown, |()| 0)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::Timeouts;

    /// Returns `Pace::debt`, in seconds, after each step. A step is a wait in seconds, followed by a transfer
    /// of some bytes.
    fn debts(steps: &[(u64, usize)]) -> Vec<u64> {
        let mut pace = Pace::new(&Client::default(), Direction::FromClient);
        let step = |&(seconds, bytes): &(u64, usize)| {
            pace.debt += Duration::from_secs(seconds);
            pace.advance(bytes);
            pace.debt.as_secs()
        };
        steps.iter().map(step).collect()
    }

    #[test]
    fn a_trickle_adds_up_and_a_burst_earns_no_credit() {
        assert_eq!(debts(&[(30, 1024), (30, 1024)]), [29, 58]);
        assert_eq!(debts(&[(50, 1 << 30), (50, 0)]), [0, 50]);
    }

    #[tokio::test]
    async fn a_write_that_nobody_reads_fails() {
        let client = Client::new(Timeouts { stall: Duration::from_millis(20), ..Timeouts::default() });
        let (near, _far) = tokio::io::duplex(16);
        let failure = Paced::new(near, &client).write_all(&[0; 17]).await.expect_err("it stalls");
        assert_eq!(failure.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn a_client_is_behind_only_while_the_member_waits() {
        let client = Client::default();
        let is_stalled = || client.condition(Instant::now() + Duration::from_secs(30)).is_stalled;
        let mut pace = Pace::new(&client, Direction::FromClient);
        assert!(pace.poll_wait(&mut Context::from_waker(Waker::noop())).is_pending() && is_stalled());
        pace.advance(1);
        assert!(!is_stalled());
    }

    #[tokio::test]
    async fn a_stranger_cannot_fill_a_large_buffer() {
        let (client, (near, mut far)) = (Client::default(), tokio::io::duplex(1 << 20));
        far.write_all(&[0; 100_000]).await.expect("there is room");
        let (mut socket, mut buffer) = (Paced::new(near, &client), [0; 50_000]);
        assert_eq!(socket.read(&mut buffer).await.expect("bytes"), STRANGER_READ_BYTES);
        client.set_standing(Standing::Known);
        assert_eq!(socket.read(&mut buffer).await.expect("bytes"), 50_000);
    }
}
