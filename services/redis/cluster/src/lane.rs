//! A client's connection to one shard, with the parts that wait for that shard.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_cache::Connection;
use quorate_commands::resubscriptions;
use quorate_resp::split_request;

use crate::frames::{is_error, take_frame};
use crate::round::{Finish, Round, Shape};
use crate::topology::ShardId;

/// A call is larger only if it has a single request.
const CALL_BYTES: usize = 64 << 10;

pub const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";

#[derive(Default)]
pub struct Lane {
    pub shard: ShardId,
    pub connection: Connection,
    /// The unanswered parts, as indexes into the round.
    pub queue: VecDeque<usize>,
    /// The length of the first part's requests that have been answered.
    pub offset: usize,
    /// The first error among the replies to those requests.
    pub first_error: Option<Bytes>,
    /// The last `MULTI` has succeeded. Otherwise its reply is awaited, because the commands after a refused
    /// `MULTI` would be executed one by one.
    pub can_pipeline_multi: bool,
    /// The latest job that the shard has answered, counted over all rounds.
    pub last_job: Option<u64>,
    /// The lane needs no poll while its queue is empty.
    pub is_settled: bool,
    /// The shard has left the topology.
    pub is_retired: bool,
    /// When the shard began to decline the first part.
    pub declined_since_ms: Option<u64>,
    /// When a declined part is offered again.
    pub retry_ms: Option<u64>,
    pub submitted_ms: u64,
    pub shard_channels: i64,
}

impl Lane {
    pub fn has_subscriptions(&self) -> bool {
        let connection = &self.connection;
        connection.is_subscribed()
            || connection.gets_pushes() && !resubscriptions(connection.session()).is_empty()
    }

    /// Returns the requests of the next call. The queue must not be empty.
    pub fn gather(&self, round: &Round) -> Bytes {
        let is_gated = |shape| matches!(shape, Shape::Transaction { .. }) && !self.can_pipeline_multi;
        let first = &round.parts[self.queue[0]];
        let requests = first.request.slice(self.offset..);
        if is_gated(first.shape) {
            return leading_requests(&requests, 0);
        }
        if requests.len() > CALL_BYTES && first.shape != Shape::Single {
            return leading_requests(&requests, CALL_BYTES);
        }
        let later = || self.queue.iter().skip(1).map(|part| &round.parts[*part]);
        let mut bytes = requests.len();
        let mut count = 0;
        for part in later() {
            let is_separate = first.shape == Shape::Confirmed || part.shape == Shape::Confirmed;
            if is_separate || is_gated(part.shape) || bytes + part.request.len() > CALL_BYTES {
                break;
            }
            bytes += part.request.len();
            count += 1;
        }
        if count == 0 {
            return requests;
        }
        let mut joined = Vec::with_capacity(bytes);
        joined.extend_from_slice(&requests);
        later().take(count).for_each(|part| joined.extend_from_slice(&part.request));
        joined.into()
    }

    /// Gives the replies to their parts. Returns `None` if they do not match the `consumed` requests.
    pub fn distribute(&mut self, mut consumed: usize, mut replies: Bytes, round: &mut Round) -> Option<()> {
        while consumed > 0 {
            let at = *self.queue.front()?;
            let part = &round.parts[at];
            let rest = &part.request[self.offset..];
            let is_sequence = matches!(part.shape, Shape::Prefixed | Shape::Transaction { .. });
            let later_bytes = if is_sequence { split_request(rest, &mut Vec::new())?.len() } else { 0 };
            consumed = consumed.checked_sub(rest.len() - later_bytes)?;
            let len = if consumed == 0 { replies.len() } else { take_frame(&mut &replies[..])?.len() };
            let mut reply = replies.split_to(len);
            if later_bytes > 0 {
                let is_multi = rest.starts_with(MULTI);
                if is_multi {
                    self.can_pipeline_multi = !is_error(&reply);
                }
                if !(is_multi && is_error(&reply) && consumed == 0) {
                    self.first_error = self.first_error.take().or(is_error(&reply).then_some(reply));
                    self.offset = part.request.len() - later_bytes;
                    continue;
                }
                reply = aborted_by(&reply);
            }
            if let Some(cause) = self.first_error.take().filter(|_| reply.starts_with(b"-EXECABORT")) {
                reply = aborted_by(&cause);
            }
            if !matches!(round.jobs[part.job].finish, Finish::Internal { .. }) {
                self.last_job = self.last_job.max(Some(round.earlier_jobs + part.job as u64));
            }
            self.offset = 0;
            self.declined_since_ms = None;
            self.queue.pop_front();
            round.answer(at, reply);
        }
        Some(())
    }
}

/// Returns as many whole requests as fit into `max_bytes`, but at least one.
fn leading_requests(requests: &Bytes, max_bytes: usize) -> Bytes {
    let mut args = Vec::new();
    let mut len = 0;
    while let Some(rest) = split_request(&requests[len..], &mut args)
        && (len == 0 || requests.len() - rest.len() <= max_bytes)
    {
        len = requests.len() - rest.len();
    }
    requests.slice(..len)
}

fn aborted_by(error: &[u8]) -> Bytes {
    let cause = error.strip_prefix(b"-ERR ").unwrap_or(&error[1..]);
    [&b"-EXECABORT Transaction discarded because of: "[..], cause].concat().into()
}
