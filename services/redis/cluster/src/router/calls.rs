//! Runs the lanes: their calls, the responses, and what follows when a shard declines or fails.
//!
//! | when a shard | its unanswered parts | the client's connection |
//! |---|---|---|
//! | declines | are offered again, to the shard that then has their slot | stays |
//! | has no leader in time | fail, without effect | stays, unless it gets messages from that shard |
//! | loses its leader during a write | fail, with an unknown outcome | stays, unless it is subscribed |
//! | closes the client | get no reply | closes |

use alloc::vec::Vec;
use core::mem::take;
use core::task::Poll;

use bytes::Bytes;
use quorate_cache::Step;
use quorate_commands::{Answer, Response, is_irreversible, may_remove};
use quorate_resp::Reply;

use super::{Host, PAUSE_BYTES, Router, Status, TRY_AGAIN, retry_ms};
use crate::frames::{build, error};
use crate::round::{Finish, Shape};
use crate::topology::{ShardId, TIMEOUT_MS};

/// A client that leaves this many bytes of pushed messages unread is closed.
const MAX_PUSHED_BYTES: usize = 32 << 20;

/// A reply that is merged from several may be as large as the cache's memory, within these bounds.
const MIN_MERGED_BYTES: u64 = 64 << 20;
const MAX_MERGED_BYTES: u64 = 512 << 20;

/// Requests are searched for removals only if the buffers have this size.
const LARGE_BYTES: usize = 32 << 10;

/// A call that is declined after this time had been accepted, and was blocked.
const BLOCKED_MS: u64 = 1_000;

/// Without a leader, a call is offered again to a busy follower after this time.
const BUSY_RETRY_MS: u64 = 2;

/// Clients repeat requests after `TRYAGAIN` and `CLUSTERDOWN`, so this error has a code of its own.
const UNCERTAIN: &str =
    "UNCERTAIN The shard's leader was lost. The command may or may not have been executed";

const CLOSING: &str = "UNCERTAIN The connection is closing. The command may or may not have been executed";

const UNKNOWN_USERS: &str =
    "TRYAGAIN No shard that this member can reach is sure to have the newest passwords";

impl Router {
    pub fn on_response(&mut self, shard: ShardId, attachment: u32, response: Response, now_ms: u64) {
        let Ok(at) = self.find_lane(shard) else { return };
        if !self.lanes[at].connection.is_current(attachment) {
            return;
        }
        self.now_ms = now_ms;
        self.lanes[at].is_settled = false;
        match response {
            Response::Answer(answer) => self.on_answer(at, Some(attachment), answer),
            Response::Push(message) => self.on_push(at, message),
            Response::Declined { rewritten } => self.on_declined(at, rewritten),
            Response::Detached(_) => self.lanes[at].connection.on_response(attachment, response, now_ms),
            Response::Closed => {
                // A deposed leader closes the clients whose writes it cannot settle.
                let connection = &mut self.lanes[at].connection;
                self.is_closing |= connection.is_idle() || connection.member() == self.topology.leader(shard);
                connection.close();
            }
            Response::Idle { timeout_ms } => {
                let is_quiet = self.is_idle() && self.output.bytes == 0 && self.framer.buffered() == 0;
                let is_due = now_ms.saturating_sub(self.active_ms) > timeout_ms;
                self.is_closing |= is_quiet && is_due && self.subscribed_at.is_none();
            }
        }
        self.deliver();
    }

    /// Reports that the link to a member is broken.
    pub fn on_lost(&mut self, member: u64, now_ms: u64) {
        for lane in self.lanes.iter_mut().filter(|lane| lane.connection.member() == Some(member)) {
            lane.connection.on_lost(now_ms);
            lane.is_settled = false;
        }
    }

    /// Reports that a shard has been deleted, so that no further response comes from it.
    pub fn on_deleted(&mut self, shard: ShardId, now_ms: u64) {
        if let Ok(at) = self.find_lane(shard) {
            self.lanes[at].connection.on_lost(now_ms);
        }
    }

    /// Reports that a member's replica of a shard has forgotten its clients. Their calls are not repeated.
    pub fn on_reset(&mut self, shard: ShardId, member: u64) {
        for lane in
            self.lanes.iter_mut().filter(|it| it.shard == shard && it.connection.member() == Some(member))
        {
            lane.connection.close();
            lane.is_settled = false;
        }
    }

    /// `attachment` is `None` for the answer of this member's follower.
    fn on_answer(&mut self, at: usize, attachment: Option<u32>, mut answer: Answer) {
        let lane = &mut self.lanes[at];
        let replies = take(&mut answer.replies);
        let consumed = answer.consumed as usize;
        let connection = &mut lane.connection;
        let answered = connection.unanswered().get(..consumed).unwrap_or_default();
        self.round.has_expiring_pop |= answer.has_expiring_pop && !self.round.jobs.is_empty();
        self.round.is_owed |=
            self.round.has_expiring_pop || !answer.is_large_read && is_irreversible(answered);
        if self.output.bytes + self.round.held_bytes + replies.len() >= LARGE_BYTES
            && self.removed_from.is_none()
            && !answer.is_large_read
            && may_remove(connection.session(), answered)
        {
            self.removed_from = Some(lane.shard);
        }
        self.is_closing |= answer.closes;
        self.session_bytes -= connection.session().len();
        match attachment {
            Some(attachment) => connection.on_response(attachment, Response::Answer(answer), self.now_ms),
            None => connection.on_local_answer(answer),
        }
        self.session_bytes += connection.session().len();
        connection.withdraw();
        self.is_closing |= lane.distribute(consumed, replies, &mut self.round).is_none();
    }

    fn on_push(&mut self, at: usize, message: Bytes) {
        // A new session is told to drop all cached keys, but the client has none of this shard yet.
        let is_new = !self.lanes[at].connection.is_authenticated();
        if is_new || self.is_abandoned || self.is_winding_down {
            return;
        }
        if self.is_foreign_event(at, &message) {
            // The client may not listen at the node to which the slot has moved.
            self.is_closing |= self.has_lost_slots || self.topology.is_own(self.lanes[at].shard);
            return;
        }
        if self.pushed_bytes > MAX_PUSHED_BYTES {
            return if self.owes_reply() { self.wind_down() } else { self.abandon() };
        }
        self.pushed_bytes += message.len();
        let round = &mut self.round;
        let job = self.lanes[at].last_job.and_then(|job| job.checked_sub(round.earlier_jobs));
        match job.map(|job| job as usize).filter(|job| *job >= round.head) {
            Some(job) => {
                round.held_bytes += message.len();
                round.jobs[job].pushes.push(message);
            }
            None => self.output.write(message),
        }
    }

    fn on_declined(&mut self, at: usize, rewritten: Option<Bytes>) {
        let lane = &mut self.lanes[at];
        lane.connection.withdraw();
        if self.round.guarded.is_some() {
            self.round.is_declined = true;
            return lane.queue.drain(..).for_each(|part| self.round.answer(part, Bytes::new()));
        }
        if let Some((rewritten, part)) = rewritten.zip(lane.queue.front()) {
            let request = &mut self.round.parts[*part].request;
            *request = [&request[..lane.offset], &rewritten[..]].concat().into();
        }
        lane.declined_since_ms
            .take_if(|_| self.round.can_block && self.now_ms >= lane.submitted_ms + BLOCKED_MS);
        lane.retry_ms = Some(retry_ms(*lane.declined_since_ms.get_or_insert(self.now_ms), self.now_ms));
    }

    pub(super) fn poll_lane(&mut self, at: usize, host: &mut dyn Host) -> Status {
        let now_ms = self.now_ms;
        if !self.lanes[at].connection.is_calling()
            && !self.lanes[at].connection.is_closed()
            && self.prepare_call(at)
        {
            return Status::Busy;
        }
        let lane = &mut self.lanes[at];
        let shard = lane.shard;
        let leader = host.leader(shard);
        let mut until_ms = lane.retry_ms;
        let is_leading = leader == Some(self.topology.layout.member);
        let call = if is_leading { None } else { lane.connection.local_call(self.id, leader.is_some()) };
        match call.map(|call| host.read_locally(shard, call)) {
            Some(Poll::Ready(Some(answer))) => {
                self.on_answer(at, None, answer);
                return Status::Busy;
            }
            Some(Poll::Pending) => until_ms = Some(now_ms + BUSY_RETRY_MS),
            Some(Poll::Ready(None)) if leader.is_none() && self.topology.is_down(shard, now_ms) => {
                self.fail_lane(at, &self.no_leader());
                return Status::Busy;
            }
            _ => {}
        }
        let cancellation = if self.is_closing { lane.connection.cancel_blocking() } else { None };
        match cancellation.unwrap_or_else(|| lane.connection.poll(leader, now_ms)) {
            Step::Send { attachment, request, .. } => host.send(shard, attachment, request),
            Step::Wait(own_ms) => return Status::Waiting(until_ms.into_iter().chain(own_ms).min()),
            Step::Close if self.is_closing => {
                self.cut_lane(at);
                return Status::Waiting(None);
            }
            Step::Close => self.on_lane_closed(at),
        }
        Status::Busy
    }

    /// Gives the connection its next requests. Returns true if the lanes have changed instead.
    fn prepare_call(&mut self, at: usize) -> bool {
        let now_ms = self.now_ms;
        if self.is_closing {
            self.cut_lane(at);
            return false;
        }
        let is_paused = self.is_paused();
        let lane = &mut self.lanes[at];
        let is_leaving = lane.is_retired && (!lane.queue.is_empty() || lane.connection.is_authenticated());
        if lane.retry_ms.take_if(|retry_ms| *retry_ms <= now_ms).is_some() || is_leaving {
            self.relocate(at);
            return true;
        }
        let limit = self.topology.layout.memory_bytes.clamp(MIN_MERGED_BYTES, MAX_MERGED_BYTES);
        if self.round.held_bytes as u64 > limit
            && lane.connection.is_idle()
            && lane.offset == 0
            && self.round.refuse_excess(&mut lane.queue, limit as usize)
        {
            return true;
        }
        let round = &self.round;
        let is_awaited = || lane.queue.iter().any(|part| round.parts[*part].job == round.head);
        let is_ready = !lane.queue.is_empty() && lane.retry_ms.is_none() && lane.connection.is_idle();
        if is_ready && !is_paused && (round.held_bytes < PAUSE_BYTES || is_awaited()) {
            let requests = lane.gather(round);
            lane.connection.submit(requests, round.began_ms);
            lane.submitted_ms = now_ms;
        }
        false
    }

    /// Moves the parts whose slots have left a lane's shard, and fails those that it has declined for too
    /// long.
    fn relocate(&mut self, at: usize) {
        let lane = &mut self.lanes[at];
        let front = lane.queue.front().copied();
        let is_overdue = lane.declined_since_ms.is_some_and(|since_ms| self.now_ms >= since_ms + TIMEOUT_MS);
        let is_late = self.now_ms >= self.round.began_ms + TIMEOUT_MS;
        let mut is_stale = lane.is_retired;
        let mut moved = Vec::new();
        for index in take(&mut lane.queue) {
            let part = &mut self.round.parts[index];
            let finish = &self.round.jobs[part.job].finish;
            let is_for_shard = matches!(
                finish,
                Finish::Merge(_) | Finish::Internal { .. } | Finish::Subscription | Finish::RepeatedLogin
            );
            // A shard declines logins until it has the users of the first.
            let is_login = matches!(finish, Finish::Probe | Finish::Identity { .. });
            let target = match part.slot {
                Some(slot) => Some(self.topology.shard_of(slot)),
                None if lane.is_retired => (!is_for_shard).then(|| self.topology.home()),
                None if is_login && is_late => {
                    self.round.answer(index, error(UNKNOWN_USERS));
                    continue;
                }
                None if is_login => Some(self.topology.login_shard_after(lane.shard)),
                None => Some(lane.shard),
            };
            match target {
                Some(shard) if shard == lane.shard => lane.queue.push_back(index),
                Some(_) if part.shape == (Shape::Transaction { is_watched: true }) => {
                    is_stale = true;
                    self.round.answer(index, build(self.identity.is_resp3(), Reply::null_array));
                }
                Some(shard) => {
                    part.shard = shard;
                    moved.push((shard, index));
                }
                None => {
                    self.round.is_declined |= self.round.guarded.is_some();
                    self.round.answer(index, Bytes::new());
                }
            }
        }
        if lane.queue.front().copied() != front {
            lane.declined_since_ms = None;
            is_stale |= lane.offset > 0 || self.round.can_block;
        } else if is_overdue {
            self.fail_lane(at, &error(TRY_AGAIN));
        }
        if is_stale {
            self.restart_lane(at);
            self.abort_watched(at);
        }
        moved.into_iter().for_each(|(shard, part)| self.lane(shard).queue.push_back(part));
    }

    /// Fails the queued transactions whose watches have been lost with the lane's session.
    fn abort_watched(&mut self, at: usize) {
        self.lanes[at].queue.retain(|part| {
            let is_watched = self.round.parts[*part].shape == Shape::Transaction { is_watched: true };
            if is_watched {
                self.round.answer(*part, build(self.identity.is_resp3(), Reply::null_array));
            }
            !is_watched
        });
    }

    fn no_leader(&self) -> Bytes {
        let code = if self.is_proxy { "MASTERDOWN" } else { "CLUSTERDOWN" };
        error([code, "The shard has no leader that this member can reach"].join(" "))
    }

    /// The connection has either written an error, because it found no leader, or has lost its leader.
    fn on_lane_closed(&mut self, at: usize) {
        let lane = &self.lanes[at];
        let connection = &lane.connection;
        let is_uncertain = connection.output().is_empty() && !connection.unanswered().is_empty();
        let reply = match connection.output().front() {
            Some(reply) if reply.starts_with(b"-LOADING") => reply.clone(),
            _ if is_uncertain => error(UNCERTAIN),
            _ => self.no_leader(),
        };
        let misses_messages = connection.is_subscribed() || connection.gets_pushes() && !is_uncertain;
        self.is_closing |= misses_messages && !lane.is_retired;
        self.fail_lane(at, &reply);
    }

    fn fail_lane(&mut self, at: usize, reply: &Bytes) {
        let lane = &mut self.lanes[at];
        lane.queue.drain(..).for_each(|part| self.round.answer(part, reply.clone()));
        lane.declined_since_ms = None;
        lane.retry_ms = None;
        self.restart_lane(at);
    }

    /// Gives up a lane's parts. The connection closes after the replies that precede them, unless a later
    /// reply may be owed.
    fn cut_lane(&mut self, at: usize) {
        self.lanes[at].connection.close();
        let must_answer = !self.lanes[at].queue.is_empty() && self.must_finish_round();
        let lane = &mut self.lanes[at];
        if must_answer {
            lane.queue.drain(..).for_each(|part| self.round.answer(part, error(CLOSING)));
        }
        let jobs = lane.queue.drain(..).map(|part| self.round.parts[part].job);
        self.round.cut = jobs.chain(self.round.cut).min();
        lane.retry_ms = None;
    }
}
