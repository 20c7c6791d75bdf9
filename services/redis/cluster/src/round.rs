//! The requests that a router has planned, and their replies until it is their turn.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use crate::frames::error;
use crate::merge::Merge;
use crate::topology::ShardId;

/// An idle connection keeps room for this many jobs and parts.
const KEPT_CAPACITY: usize = 128;

/// How the requests of a part correspond to replies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    Single,
    /// One request with any number of replies, such as `SUBSCRIBE`. It needs a call of its own.
    Confirmed,
    /// `CLIENT CACHING` and a request. Only the last reply counts.
    Prefixed,
    /// All requests up to `EXEC`. Only the last reply counts.
    Transaction {
        is_watched: bool,
    },
    /// A check that the shard serves the slots that the topology says. Only an error counts.
    Guard,
}

pub struct Part {
    pub job: usize,
    pub shard: ShardId,
    /// A part with a slot follows it to another shard.
    pub slot: Option<u16>,
    pub shape: Shape,
    pub request: Bytes,
    /// Stays empty if the shard is removed meanwhile.
    pub reply: Bytes,
}

/// What happens once all parts of a job have been answered.
pub enum Finish {
    /// The router has answered by itself.
    Reply(Bytes),
    /// The reply of the only part is passed on.
    Forward,
    Merge(Merge),
    /// The parts check those of this split write, which is then planned again.
    Checked(Bytes),
    /// The client has not asked for the job. It is closed if a required one fails.
    Internal {
        is_required: bool,
    },
    /// The job finds out whether the client is logged in.
    Probe,
    /// A second shard checks a provisional login.
    RepeatedLogin,
    Identity {
        is_reset: bool,
    },
    Shared,
    Subscription,
    ShardSubscription,
    Watch,
}

pub struct Job {
    pub parts: Range<usize>,
    pub missing: usize,
    pub finish: Finish,
    pub is_muted: bool,
    /// The pushed messages that must follow the reply.
    pub pushes: Vec<Bytes>,
}

#[derive(Default)]
pub struct Round {
    pub jobs: Vec<Job>,
    pub parts: Vec<Part>,
    /// The first job that has not been finished.
    pub head: usize,
    /// The number of jobs in all earlier rounds.
    pub earlier_jobs: u64,
    pub began_ms: u64,
    pub request_bytes: usize,
    /// The size of the replies and messages that wait for their turn.
    pub held_bytes: usize,
    pub can_block: bool,
    /// The request of a job with guards. It is planned again as a whole if any part is declined.
    pub guarded: Option<Bytes>,
    pub is_declined: bool,
    /// The first job that will never be answered, because the connection closes.
    pub cut: Option<usize>,
    /// A reply of this round is [owed](quorate_commands::Pops). So are all that are delivered from now on.
    pub is_owed: bool,
    /// A pop of this round must not be undone, because its key has a time of expiry.
    pub has_expiring_pop: bool,
}

impl Round {
    pub fn add_job(&mut self, finish: Finish, is_muted: bool) {
        if let Finish::Reply(reply) = &finish {
            self.held_bytes += reply.len();
        }
        let parts = self.parts.len()..self.parts.len();
        self.jobs.push(Job { parts, missing: 0, finish, is_muted, pushes: Vec::new() });
    }

    /// Adds a part to the last job, and returns its index.
    pub fn add_part(&mut self, shard: ShardId, slot: Option<u16>, shape: Shape, request: Bytes) -> usize {
        let job = self.jobs.len() - 1;
        self.jobs[job].parts.end += 1;
        self.jobs[job].missing += 1;
        self.request_bytes += request.len();
        self.parts.push(Part { job, shard, slot, shape, request, reply: Bytes::new() });
        self.parts.len() - 1
    }

    pub fn answer(&mut self, part: usize, reply: Bytes) {
        let part = &mut self.parts[part];
        self.held_bytes += reply.len();
        self.jobs[part.job].missing -= 1;
        part.reply = reply;
    }

    /// Fails the first job's parts at the front of `queue`, if its replies exceed the limit already. Returns
    /// true if there were any.
    pub fn refuse_excess(&mut self, queue: &mut VecDeque<usize>, limit_bytes: usize) -> bool {
        let Some(job) = self.jobs.get(self.head) else { return false };
        let parts = job.parts.clone();
        let before = queue.len();
        if self.parts[parts.clone()].iter().map(|part| part.reply.len()).sum::<usize>() > limit_bytes {
            let refusal = error("ERR the reply is too large for this cache");
            while let Some(part) = queue.pop_front_if(|part| parts.contains(&*part)) {
                self.answer(part, refusal.clone());
            }
        }
        queue.len() < before
    }

    pub fn take_reply(&mut self, part: usize) -> Bytes {
        let reply = core::mem::take(&mut self.parts[part].reply);
        self.held_bytes -= reply.len();
        reply
    }

    /// Does not include `held_bytes`.
    pub fn memory(&self) -> usize {
        self.request_bytes + self.parts.len() * size_of::<Part>() + self.jobs.len() * size_of::<Job>()
    }

    /// Ends a round whose jobs have all been finished.
    pub fn clear(&mut self) {
        self.earlier_jobs += self.jobs.len() as u64;
        self.jobs.clear();
        self.jobs.shrink_to(KEPT_CAPACITY);
        self.parts.clear();
        self.parts.shrink_to(KEPT_CAPACITY);
        self.head = 0;
        self.request_bytes = 0;
        self.can_block = false;
        self.is_owed = false;
        self.has_expiring_pop = false;
    }
}
