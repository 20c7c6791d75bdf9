//! Finishes the jobs whose parts have been answered, in the order of their requests.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem::{replace, take};
use core::ops::Range;

use bytes::Bytes;

use super::{Retry, Router, TRY_AGAIN, retry_ms};
use crate::frames::{OK, error, is_error};
use crate::merge::Merge;
use crate::round::{Finish, Shape};
use crate::topology::TIMEOUT_MS;

impl Router {
    /// Reports the outcome of [`Host::share`](super::Host::share).
    pub fn on_shared(&mut self, outcome: Result<(), String>) {
        let Some(reply) = self.unshared.take() else { return };
        self.reply(match outcome {
            Ok(()) => reply,
            Err(why) => {
                error(format!("ERR the change is stored, but some shards will get it only later: {why}"))
            }
        });
    }

    /// Moves the replies whose turn has come to the output. Returns true if it has finished a job.
    pub(super) fn deliver(&mut self) -> bool {
        if self.is_abandoned {
            return false;
        }
        let before = self.round.head;
        while let Some(job) = self.round.jobs.get_mut(self.round.head).filter(|job| job.missing == 0) {
            let finish = replace(&mut job.finish, Finish::Forward);
            let parts = job.parts.clone();
            let pushes = take(&mut job.pushes);
            let is_muted = job.is_muted;
            self.round.head += 1;
            if !matches!(finish, Finish::Internal { .. }) {
                self.active_ms = self.now_ms;
            }
            if let Some(reply) = self.finish(finish, parts).filter(|_| !is_muted) {
                self.output.write(reply);
                if self.round.is_owed {
                    self.pops.owe(self.output.bytes);
                }
            }
            for message in pushes {
                self.round.held_bytes -= message.len();
                self.output.write(message);
            }
        }
        self.output.flush();
        let has_finished = self.round.head > before;
        if has_finished && self.round.head == self.round.jobs.len() {
            self.round.clear();
        }
        has_finished
    }

    fn finish(&mut self, finish: Finish, parts: Range<usize>) -> Option<Bytes> {
        let first = parts.start;
        match finish {
            Finish::Reply(reply) => {
                self.round.held_bytes -= reply.len();
                Some(reply)
            }
            Finish::Forward => {
                self.note_pop(first);
                Some(self.round.take_reply(first))
            }
            Finish::Checked(request) => self.finish_check(request, parts),
            Finish::Merge(merge) => self.merge(&merge, parts),
            Finish::Internal { is_required } => {
                let has_failed = self.take_replies(parts).iter().any(|reply| is_error(reply));
                self.is_closing |= is_required && has_failed;
                None
            }
            Finish::Probe => self.finish_probe(first),
            Finish::RepeatedLogin => {
                self.finish_repeated_login(first);
                None
            }
            Finish::Identity { is_reset } => self.finish_identity(first, is_reset),
            Finish::Shared => {
                let mut reply = self.round.take_reply(first);
                // Cluster clients send `FUNCTION DELETE` to every master, and only one finds the library.
                if !self.is_proxy
                    && self.topology.layout.shards.len() > 1
                    && reply.starts_with(b"-ERR Library not found")
                {
                    reply = OK;
                }
                if is_error(&reply) {
                    return Some(reply);
                }
                self.is_share_due = true;
                self.unshared = Some(reply);
                // A client that has deleted its own user cannot wait.
                self.unshared.take_if(|_| self.is_closing)
            }
            Finish::Subscription => {
                let replies = self.take_replies(parts);
                // A client that is subscribed at only some shards would miss messages without noticing.
                let errors = replies.iter().filter(|reply| is_error(reply)).count();
                self.is_closing |= errors > 0 && errors < replies.len();
                // Some clients only log a failure, but subscribe again on a new connection.
                self.is_closing |= replies.iter().any(|reply| is_unanswered(reply));
                self.note_subscriptions();
                Some(Merge::First.apply(replies, false, 0))
            }
            Finish::ShardSubscription => Some(self.confirm_shard_channels(parts)),
            Finish::Watch => {
                let reply = self.round.take_reply(first);
                self.on_watched(first, is_error(&reply));
                Some(reply)
            }
        }
    }

    /// Returns the first refusal, or else has the split write planned again.
    fn finish_check(&mut self, request: Bytes, parts: Range<usize>) -> Option<Bytes> {
        let refusal = self.take_replies(parts).into_iter().find(|reply| is_error(reply));
        let retry = Retry { is_checked: true, ..Retry::new(Some(request), self.now_ms, self.now_ms) };
        self.retry = refusal.is_none().then_some(retry);
        refusal
    }

    fn finish_probe(&mut self, part: usize) -> Option<Bytes> {
        let reply = self.round.take_reply(part);
        if is_unanswered(&reply) {
            self.is_closing = true;
            return Some(reply);
        }
        let was_provisional = self.identity.is_provisional();
        self.adopt_identity(part, false);
        // A login that the probe has made during a script needs a second probe, which waits for its end.
        self.is_probed = was_provisional || !self.identity.is_provisional();
        None
    }

    fn finish_identity(&mut self, part: usize, is_reset: bool) -> Option<Bytes> {
        let reply = self.round.take_reply(part);
        if is_unanswered(&reply) {
            // Later requests must not run with the wrong user or protocol.
            self.is_closing = true;
            return Some(reply);
        }
        let was_tracking = self.identity.is_tracking_prefixes();
        self.adopt_identity(part, is_reset);
        if self.identity.is_tracking_prefixes() && !was_tracking {
            // The reply waits until the other shards track, too.
            self.reply(reply);
            return None;
        }
        Some(self.with_mode(reply))
    }

    fn take_replies(&mut self, parts: Range<usize>) -> Vec<Bytes> {
        let mut replies = Vec::with_capacity(parts.len());
        for part in parts {
            let reply = self.round.take_reply(part);
            if is_error(&reply) || !reply.is_empty() && self.round.parts[part].shape != Shape::Guard {
                replies.push(reply);
            }
        }
        replies
    }

    fn merge(&mut self, merge: &Merge, parts: Range<usize>) -> Option<Bytes> {
        let replies = self.take_replies(parts);
        let request = self.round.guarded.take();
        let since_ms = self.retry.take().map_or(self.now_ms, |retry| retry.since_ms);
        if !take(&mut self.round.is_declined) {
            let turn =
                self.id.wrapping_add(self.round.earlier_jobs).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
            return Some(merge.apply(replies, self.identity.is_resp3(), turn as usize));
        }
        if self.now_ms >= since_ms + TIMEOUT_MS {
            return Some(error(TRY_AGAIN));
        }
        self.retry = Some(Retry::new(request, retry_ms(since_ms, self.now_ms), since_ms));
        None
    }
}

/// Returns true if the reply to a command about the session comes from the router instead of a shard.
fn is_unanswered(reply: &[u8]) -> bool {
    ["-CLUSTERDOWN", "-MASTERDOWN", "-LOADING", "-TRYAGAIN", "-UNCERTAIN"]
        .iter()
        .any(|it| reply.starts_with(it.as_bytes()))
}
