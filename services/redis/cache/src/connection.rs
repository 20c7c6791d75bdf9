//! A client's connection, on the member that has its socket. It outlives the cache's leaders.
//!
//! The connection sends the requests that have gathered to the leader, one call at a time. It keeps a copy of
//! the session as of the last answer, and *attaches* to each new leader by presenting that copy.
//!
//! | when the leader | an unanswered call | a subscription |
//! |---|---|---|
//! | steps down, and says so | goes to the next leader | moves to the next leader, or closes if it is late |
//! | is lost | the same if it only reads; otherwise the connection is closed | closes the connection |

mod abandoning;
mod routed;

use alloc::collections::VecDeque;
use alloc::format;
use alloc::vec::Vec;

use bytes::{Buf, Bytes, BytesMut};
use quorate_commands::{
    Answer, ClientId, LocalCall, Pops, Reason, Response, SessionUpdate, has_only_reads, is_repeatable,
    may_block, may_remove,
};
use quorate_resp::{Framer, Reply, split_request};

use crate::contract::{Call, LEADER_TIMEOUT_MS, Request};

/// The pause before a member that has declined a call is asked again.
const RETRY_MS: u64 = 10;
const IDLE_RETRY_MS: u64 = 250;

/// The most input that is buffered for a client that has not logged in.
const MAX_STRANGER_BYTES: usize = 16 << 10;

/// No call is started while this much output waits for the client. Input is still read, because many clients
/// write a whole pipeline before they read.
const PAUSE_OUTPUT_BYTES: usize = 1 << 20;

/// Input pauses once this much of it is buffered, but only while the client keeps reading its replies.
const PAUSE_INPUT_BYTES: usize = 1 << 20;

/// A client that leaves this many bytes of pushed messages unread is closed.
const MAX_PUSHED_BYTES: usize = 32 << 20;

/// Requests are searched for removals only if the buffers have this size. The host ignores smaller ones.
const LARGE_BYTES: usize = 32 << 10;

/// What the host must do for a connection.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Send a request to the cache's replica on a member, and poll again.
    Send { member: u64, attachment: u32, request: Request },
    /// Poll again after input, output, a response or a change of the leader, or at this time.
    Wait(Option<u64>),
    /// Write the remaining output, and close the socket.
    Close,
}

#[derive(Debug, Default)]
pub struct Connection {
    framer: Framer,
    /// Whole requests that have not been answered.
    requests: Bytes,
    output: VecDeque<Bytes>,
    output_bytes: usize,
    /// The part of the first output that has been written. It stays allocated until the rest has been.
    written_bytes: usize,
    /// The requests or the output may belong to a command that removes what it returns.
    has_removals: bool,
    pops: Pops,
    /// The client gets no further output.
    is_abandoned: bool,
    /// The client's input is discarded, and the connection closes after the call in progress.
    is_winding_down: bool,
    is_congested: bool,
    /// An upper bound on how many of `output_bytes` are pushed messages, as opposed to replies.
    pushed_bytes: usize,
    session: Vec<u8>,
    /// The flags of the last answer; `None` before the first.
    last: Option<Answer>,
    /// The member to which the connection is attached.
    member: Option<u64>,
    attachment: u32,
    /// A local read on a follower has changed the session, so the copy at `member` is out of date.
    is_attachment_outdated: bool,
    is_calling: bool,
    called_ms: u64,
    /// When the connection was first seen to be quiet after its last answered request.
    quiet_since_ms: Option<u64>,
    is_closed: bool,
    /// The connection closes as soon as the call in progress, if any, has ended.
    is_cancelled: bool,
    /// The time at which the first unanswered request became due.
    due_ms: Option<u64>,
    /// The time since which the connection has been looking for a leader that executes its call.
    searching_ms: Option<u64>,
    /// The time since which the attached member is not known to lead.
    deposed_ms: Option<u64>,
    /// The member that last declined a call, when, and why.
    declined: Option<(u64, u64, Reason)>,
}

impl Connection {
    /// Creates a connection with a session from [`quorate_commands::new_session`].
    pub fn new(session: Bytes) -> Self {
        Connection { session: session.into(), ..Connection::default() }
    }

    /// Returns the buffer to which the host appends the client's bytes.
    pub fn input(&mut self) -> &mut BytesMut {
        self.framer.input()
    }

    /// Returns the requests of the call in progress.
    pub fn unanswered(&self) -> &[u8] {
        &self.requests
    }

    pub fn wants_input(&self) -> bool {
        let buffered = self.framer.buffered();
        match self.is_authenticated() {
            _ if self.is_closed || self.is_abandoned => false,
            true if buffered < PAUSE_INPUT_BYTES || self.requests.is_empty() || self.is_paused() => true,
            // Keep reading, because only the end of its input shows that a blocked client has left.
            true => may_block(&self.requests),
            false => buffered <= MAX_STRANGER_BYTES,
        }
    }

    /// Returns the bytes that wait to be written to the client.
    pub fn output(&self) -> &VecDeque<Bytes> {
        &self.output
    }

    /// Removes the first `count` bytes of the output, which the host has written to the socket.
    pub fn on_written(&mut self, mut count: usize) {
        self.pops.on_written(count);
        self.output_bytes -= count;
        self.pushed_bytes = self.pushed_bytes.min(self.output_bytes);
        while let Some(first) = self.output.pop_front_if(|first| first.len() <= count) {
            count -= first.len();
            self.written_bytes = 0;
        }
        if let Some(first) = self.output.front_mut() {
            first.advance(count);
            self.written_bytes += count;
        }
        self.has_removals &= !self.output.is_empty() || !self.requests.is_empty();
    }

    /// Returns the size of the buffers, which the host must bound.
    pub fn memory(&self) -> usize {
        self.framer.buffered()
            + self.requests.len()
            + self.output_memory()
            + self.session.len()
            + self.pops.memory()
    }

    pub fn output_memory(&self) -> usize {
        self.output_bytes + self.written_bytes
    }

    /// Returns true if the buffers are large, and dropping them may lose data that the cache no longer has.
    pub fn has_removals(&self) -> bool {
        self.has_removals && self.pushed_bytes <= self.output_memory() / 2
    }

    /// Looks for removals in the first `request_bytes` of the requests.
    fn note_removals(&mut self, request_bytes: usize, reply_bytes: usize) {
        let requests = &self.requests[..request_bytes.min(self.requests.len())];
        self.has_removals = self.has_removals
            || self.memory() + reply_bytes >= LARGE_BYTES && may_remove(&self.session, requests);
    }

    pub fn is_authenticated(&self) -> bool {
        self.last.as_ref().is_some_and(|last| last.is_authenticated)
    }

    /// Returns true if all whole requests have been answered, as of the last poll.
    pub fn is_idle(&self) -> bool {
        self.requests.is_empty() && !self.is_calling
    }

    /// Returns true if requests wait for their answers, and all of them, sent or buffered, only read.
    pub fn awaits_only_reads(&self) -> bool {
        !self.requests.is_empty() && has_only_reads(&self.requests) && has_only_reads(self.framer.peek())
    }

    /// Returns the member to which the connection is attached.
    pub fn member(&self) -> Option<u64> {
        self.member
    }

    /// Begins to close. The host polls on until [`Step::Close`].
    pub fn close(&mut self) {
        self.is_closed = true;
    }

    /// Cancels a request that may block, because the client has left or the member is stopping. The
    /// connection closes, but first delivers what the request has popped already. The host must carry out the
    /// returned step before it polls again.
    pub fn cancel_blocking(&mut self) -> Option<Step> {
        if self.is_cancelled || !self.is_abandoned && !may_block(&self.requests) {
            return None;
        }
        self.is_cancelled = true;
        let member = self.member.filter(|_| self.is_calling)?;
        Some(Step::Send { member, attachment: self.attachment, request: Request::Cancel })
    }

    /// Closes the connection with an error for its next request. Later requests are not executed, because
    /// they may depend on that one, as on `SELECT` or `MULTI`.
    pub fn fail(&mut self, error: &str) {
        if !self.is_closed && !self.is_calling {
            let mut reply = Reply::new(false);
            reply.error(error.as_bytes());
            self.write(reply.into_bytes().into());
        }
        self.close();
    }

    pub fn on_response(&mut self, attachment: u32, response: Response, now_ms: u64) {
        let Some(member) = self.member.filter(|_| attachment == self.attachment && !self.is_closed) else {
            return;
        };
        match response {
            Response::Answer(answer) => self.on_answer(answer),
            Response::Push(_) if self.is_abandoned || self.is_winding_down => {}
            Response::Push(_) if self.pushed_bytes > MAX_PUSHED_BYTES && self.owes_reply() => {
                self.wind_down()
            }
            Response::Push(_) if self.pushed_bytes > MAX_PUSHED_BYTES => self.abandon(),
            Response::Push(bytes) => {
                self.pushed_bytes += bytes.len();
                self.write(bytes);
            }
            Response::Detached(reason) => {
                // Restart the timeout for finding a leader: the command may have been blocked for hours.
                if reason == Reason::SteppedDown {
                    self.searching_ms = None;
                }
                self.declined = Some((member, now_ms, reason));
                self.member = None;
                self.is_calling = false;
            }
            Response::Closed => self.close(),
            // The cache has become sharded since the client connected.
            Response::Declined { .. } => {
                self.is_calling = false;
                self.fail("TRYAGAIN The cache has become sharded; connect again");
            }
            Response::Idle { timeout_ms } => {
                let is_quiet = self.is_idle() && self.output.is_empty() && self.framer.buffered() == 0;
                let is_due = now_ms.saturating_sub(*self.quiet_since_ms.get_or_insert(now_ms)) > timeout_ms;
                self.is_closed = is_quiet && is_due;
            }
        }
    }

    /// Returns the pending requests if the follower on this member may be able to answer them. The host calls
    /// this before `poll`.
    pub fn local_call(&mut self, client: ClientId, has_leader: bool) -> Option<LocalCall<'_>> {
        // If there is a leader, attach to it before reading locally, so that `CLIENT KILL` finds the client.
        let is_wanted = self.last.as_ref().is_some_and(|last| last.reads_locally) && self.member.is_some();
        let is_ending = self.is_cancelled || self.is_winding_down;
        if has_leader && !is_wanted || self.is_calling || is_ending || self.gets_pushes() {
            return None;
        }
        self.take_requests();
        let is_due = !self.requests.is_empty() && !self.is_closed && !self.is_paused();
        is_due.then_some(LocalCall { client, session: &self.session, requests: &self.requests, has_leader })
    }

    pub fn on_local_answer(&mut self, answer: Answer) {
        self.is_attachment_outdated |= answer.session != SessionUpdate::Keep;
        self.on_answer(answer);
    }

    /// Reports that the link to the attached member is broken, so messages may have been lost.
    pub fn on_lost(&mut self, now_ms: u64) {
        let Some(member) = self.member.take() else { return };
        let is_subscribed = self.last.as_ref().is_some_and(|last| last.is_subscribed);
        self.is_closed |= is_subscribed || self.is_calling && !is_repeatable(&self.requests);
        // The time that a read spent blocked at the old leader does not count towards the timeout for finding
        // a new one.
        self.searching_ms.take_if(|_| now_ms >= self.called_ms + LEADER_TIMEOUT_MS / 2);
        self.is_calling = false;
        self.declined = Some((member, now_ms, Reason::NotServing));
    }

    /// Returns the next step. `leader` is the member that leads the cache, if it is known and can be reached.
    pub fn poll(&mut self, leader: Option<u64>, now_ms: u64) -> Step {
        self.quiet_since_ms.get_or_insert(now_ms);
        if let Some(step) = self.continue_ending() {
            return step;
        }
        self.take_requests();
        let attachment = self.attachment;
        let detach = |member| Step::Send { member, attachment, request: Request::Detach };
        if self.is_closed {
            return self.member.take().map_or(Step::Close, detach);
        }
        if core::mem::take(&mut self.is_attachment_outdated)
            && let Some(member) = self.member.take()
        {
            return detach(member);
        }
        match self.member {
            Some(member) if Some(member) == leader => {}
            // A deposed leader still owes an answer or messages, and will detach the connection after them.
            Some(member) if self.is_calling || self.gets_pushes() => {
                let deadline_ms = *self.deposed_ms.get_or_insert(now_ms) + LEADER_TIMEOUT_MS;
                if now_ms < deadline_ms {
                    return Step::Wait(Some(deadline_ms));
                }
                self.on_lost(now_ms);
                self.searching_ms = self.deposed_ms.filter(|_| leader.is_none());
                return detach(member);
            }
            Some(member) if leader.is_some() => {
                self.member = None;
                return detach(member);
            }
            _ => {}
        }
        self.deposed_ms = None;
        if self.is_calling {
            return Step::Wait(None);
        }
        if self.needs_call() {
            return self.call(leader, now_ms);
        }
        // An idle client attaches too, so that `CLIENT KILL` finds it, but it has no deadline.
        self.searching_ms = None;
        match leader.filter(|_| self.member.is_none() && self.is_authenticated()) {
            Some(member) => self.call_member(member, IDLE_RETRY_MS, now_ms),
            None => Step::Wait(None),
        }
    }

    fn call(&mut self, leader: Option<u64>, now_ms: u64) -> Step {
        self.due_ms.get_or_insert(now_ms);
        let deadline_ms = *self.searching_ms.get_or_insert(now_ms) + LEADER_TIMEOUT_MS;
        if now_ms >= deadline_ms {
            self.is_closed = self.requests.is_empty();
            self.fail(match self.declined {
                Some((_, _, Reason::Loading)) => "LOADING Redis is loading the dataset in memory",
                _ => "MASTERDOWN The cache has no leader that this member can reach",
            });
            return self.poll(leader, now_ms);
        }
        let Some(member) = leader else { return Step::Wait(Some(deadline_ms)) };
        self.call_member(member, RETRY_MS, now_ms)
    }

    fn call_member(&mut self, member: u64, retry_ms: u64, now_ms: u64) -> Step {
        if let Some((declining, declined_ms, _)) = self.declined
            && declining == member
            && now_ms < declined_ms + retry_ms
        {
            return Step::Wait(Some(declined_ms + retry_ms));
        }
        let session = self.member.replace(member).is_none().then(|| Bytes::copy_from_slice(&self.session));
        self.attachment += u32::from(session.is_some());
        self.is_calling = true;
        self.called_ms = now_ms;
        let later = self.is_congested.then(|| split_request(&self.requests, &mut Vec::new())).flatten();
        let len = if self.is_paused() { 0 } else { self.requests.len() - later.map_or(0, <[u8]>::len) };
        let requests = self.requests.slice(..len);
        let waited_ms = self.due_ms.map_or(0, |due_ms| now_ms.saturating_sub(due_ms));
        let request = Request::Call(Call { session, requests, waited_ms });
        Step::Send { member, attachment: self.attachment, request }
    }

    fn take_requests(&mut self) {
        if !self.is_idle() || self.is_closed || self.framer.buffered() == 0 {
            return;
        }
        match self.framer.next_batch() {
            Ok(requests) => self.requests = requests,
            Err(error) => self.fail(&format!("ERR {error}")),
        }
        self.has_removals &= !self.output.is_empty();
        self.note_removals(self.requests.len(), 0);
        if self.requests.is_empty() && self.last.is_some() && !self.wants_input() {
            self.fail("NOAUTH Authentication required.");
        }
    }

    /// Returns true if a call must be sent. Even without requests, one may be needed to attach the
    /// connection, or to find out whether the client needs a password.
    fn needs_call(&self) -> bool {
        !self.requests.is_empty() && !self.is_paused()
            || self.member.is_none() && self.gets_pushes()
            || self.last.is_none() && !self.wants_input()
    }

    fn is_paused(&self) -> bool {
        self.output_bytes >= if self.is_authenticated() { PAUSE_OUTPUT_BYTES } else { MAX_STRANGER_BYTES }
            || self.is_congested && self.output_bytes > 0
    }

    pub fn gets_pushes(&self) -> bool {
        self.last.as_ref().is_some_and(|last| last.is_subscribed || last.is_tracking)
    }

    fn on_answer(&mut self, mut answer: Answer) {
        self.quiet_since_ms.take_if(|_| answer.consumed > 0);
        if self.output_bytes + answer.replies.len() >= LARGE_BYTES && !answer.is_large_read {
            self.note_removals(answer.consumed as usize, answer.replies.len());
        }
        let answered = self.requests.get(..answer.consumed as usize).unwrap_or(&self.requests);
        self.pops.note_answer(&self.session, answered, &answer, self.output_bytes);
        match answer.consumed as usize {
            consumed if consumed < self.requests.len() => self.requests.advance(consumed),
            _ => self.requests = Bytes::new(),
        }
        match core::mem::take(&mut answer.session) {
            SessionUpdate::Keep => {}
            SessionUpdate::Append(bytes) => self.session.extend_from_slice(&bytes),
            SessionUpdate::Replace(bytes) => self.session = bytes.into(),
        }
        self.write(core::mem::take(&mut answer.replies));
        self.is_calling = false;
        self.is_closed |= answer.closes;
        // A request that must be submitted again keeps its timeout.
        if answer.consumed > 0 || self.requests.is_empty() || self.is_paused() {
            self.due_ms = None;
        }
        self.searching_ms = None;
        self.declined = None;
        self.last = Some(answer);
    }

    fn write(&mut self, bytes: Bytes) {
        if !bytes.is_empty() && !self.is_abandoned {
            self.output_bytes += bytes.len();
            self.output.push_back(bytes);
        }
    }
}
