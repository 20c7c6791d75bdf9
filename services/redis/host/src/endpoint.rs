//! What stands behind a client's socket: a session at one cache, or a router over the shards of one.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};

use crate::session::{Progress, Session};

const MAX_REPLY_BYTES: usize = 64 << 20;

pub trait Endpoint {
    /// Whether a client that stops reading its output is closed even while its session is open.
    const HAS_WRITE_TIMEOUT: bool = false;

    /// Returns the buffer to which the client's bytes are appended.
    fn input(&mut self) -> &mut BytesMut;
    fn wants_input(&self) -> bool;
    /// Makes the endpoint answer the requests that it has, and then close.
    fn end_input(&mut self);
    /// Returns true if no more input will be read.
    fn has_input_ended(&self) -> bool;
    fn advance(&mut self) -> Progress;
    fn output(&self) -> &VecDeque<Bytes>;
    fn on_written(&mut self, count: usize);
    /// Charges the buffers to the cache's budget, which closes a client that is presumed gone first.
    fn charge(&mut self, has_written: bool, is_presumed_gone: bool);
    /// Arranges for the task to be woken by mail, or at `until_ms`. Returns false if either has come already.
    fn park(&mut self, until_ms: Option<u64>, context: &mut Context<'_>) -> bool;
    fn is_authenticated(&self) -> bool;
    /// Returns true if all whole requests have been answered.
    fn is_idle(&self) -> bool;
    /// Returns true if requests wait for their answers, and all of them, sent or buffered, only read.
    fn awaits_only_reads(&self) -> bool;
    /// Returns true if the client must not be closed, because it is [owed](quorate_commands::Pops) a reply.
    fn owes_reply(&self) -> bool {
        false
    }
    /// Ends the session of a client that gets no further output. Pops whose replies it has not got are
    /// undone.
    fn end(self)
    where
        Self: Sized,
    {
    }
}

/// Ends the input of an operator's session, and returns its replies.
pub async fn collect_replies(mut session: impl Endpoint) -> Result<Bytes, &'static str> {
    let mut replies = Vec::new();
    session.end_input();
    poll_fn(|context| {
        let progress = session.advance();
        let before = replies.len();
        session.output().iter().for_each(|bytes| replies.extend_from_slice(bytes));
        session.on_written(replies.len() - before);
        Poll::Ready(match progress {
            _ if replies.len() > MAX_REPLY_BYTES => Err("the cache's replies are too large"),
            Progress::Closed if session.is_idle() => Ok(std::mem::take(&mut replies).into()),
            Progress::Closed => Err("the cache has no leader that serves it, or has just lost it"),
            Progress::Aborted => Err("the cache has been deleted"),
            Progress::Waiting(until_ms) if replies.len() == before && session.park(until_ms, context) => {
                return Poll::Pending;
            }
            Progress::Waiting(_) | Progress::Sent => {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
        })
    })
    .await
}

impl Endpoint for Session {
    fn input(&mut self) -> &mut BytesMut {
        self.connection.input()
    }

    fn wants_input(&self) -> bool {
        !self.has_input_ended && self.connection.wants_input() && self.paused_until_ms().is_none()
    }

    fn end_input(&mut self) {
        self.has_input_ended = true;
    }

    fn has_input_ended(&self) -> bool {
        self.has_input_ended
    }

    fn advance(&mut self) -> Progress {
        Session::advance(self)
    }

    fn output(&self) -> &VecDeque<Bytes> {
        self.connection.output()
    }

    fn on_written(&mut self, count: usize) {
        self.connection.on_written(count);
    }

    fn charge(&mut self, has_written: bool, is_presumed_gone: bool) {
        Session::charge(self, has_written, is_presumed_gone);
    }

    fn park(&mut self, until_ms: Option<u64>, context: &mut Context<'_>) -> bool {
        Session::park(self, until_ms, context)
    }

    fn is_authenticated(&self) -> bool {
        self.connection.is_authenticated()
    }

    fn is_idle(&self) -> bool {
        self.connection.is_idle()
    }

    fn awaits_only_reads(&self) -> bool {
        self.connection.awaits_only_reads()
    }

    fn owes_reply(&self) -> bool {
        self.connection.owes_reply()
    }

    fn end(self) {
        self.abandon();
    }
}
