//! The interface through which [`Streams`](crate::Streams) reaches a member's replicas and the other members.

use alloc::sync::Arc;
use alloc::vec::Vec;

use quorate_kv::application::Applications;
use quorate_volumes::Task;

use crate::command::{Command, Outcome};
use crate::compaction::Job;
use crate::error::Error;
use crate::group::{GroupAnswer, GroupRequest};
use crate::member::SegmentCache;
use crate::message::{Request, Response};
use crate::query::{Answer, Query};
use crate::topic::PartitionId;

/// The pending response to a request that [`ShardHost::call`] has sent to another member.
pub type Call = Task<'static, Result<Response, Error>>;

/// A member's replicas of the shards and of the catalog. `shard` is the id of such a group. A method that
/// returns a `Result` fails with [`Error::NotHere`] if the member has no replica, and ends in bounded time.
pub trait ShardHost: Send + Sync {
    /// [Answers](crate::ShardState::query) a query. Unless `is_linearizable`, the answer may be stale, but
    /// only by a few seconds. Without that bound, a consumer would wait forever at a member that is cut off.
    fn query(&self, shard: u32, query: Query, is_linearizable: bool) -> Task<'_, Result<Answer, Error>>;

    /// Answers a query at once, however stale the replica is, and without waking its group.
    fn query_local(&self, shard: u32, query: &Query) -> Result<Answer, Error>;

    /// Proposes a command, without retries, and waits until it is applied here.
    fn execute(&self, shard: u32, command: Command, time_ms: u64) -> Task<'_, Result<Outcome, Error>>;

    /// Gives a consumer group's request to the replica's [kind](crate::ShardKind) with a token that is never
    /// used again, and waits for the output with that token.
    fn coordinate(&self, shard: u32, request: GroupRequest) -> Task<'_, Result<GroupAnswer, Error>>;

    /// Returns the member that the local replica believes to be the leader, if any.
    fn leader(&self, shard: u32) -> Result<Option<u64>, Error>;

    /// Returns a task that completes once the end offset of any partition differs from its value in `ends`.
    /// The task may also complete spuriously. Returns `None` if the member has no replica.
    fn appended(&self, shard: u32, ends: Vec<(PartitionId, i64)>) -> Option<Task<'static, ()>>;

    /// Asks another member to [serve](crate::Streams::serve) a request. The call starts at once, and
    /// continues whether or not the task is polled. Fails with [`Error::Unavailable`] if the request was not
    /// sent, and with [`Error::OutcomeUnknown`] if no answer came.
    fn call(&self, member: u64, request: Request) -> Call;

    /// [Runs](Job::run) a step of a compaction without blocking other tasks. Returns
    /// [`Error::MalformedBatch`] if the job fails.
    fn clean(&self, job: Job) -> Task<'_, Result<Job, Error>>;

    /// Returns a member's allowance in bytes, or `None` until the member has announced it. The allowance
    /// limits two sizes in each of the member's replicas: the tails, and the log since the last checkpoint.
    /// By default they are unlimited.
    fn allowance(&self, _member: u64) -> Option<u64> {
        Some(u64::MAX)
    }

    /// Returns true if a member's replica of a shard takes no entries for now, because of its disk.
    fn has_withdrawn(&self, _member: u64, _shard: u32) -> bool {
        false
    }

    /// Returns true if some member has reached `member` within this time, and it is not known to have ended.
    fn was_alive_within(&self, _member: u64, _grace_ms: u64) -> bool {
        false
    }

    /// Returns the size of the entries that the replica has applied since its last checkpoint.
    fn unsaved_log_bytes(&self, _shard: u32) -> u64 {
        0
    }

    /// Returns the level in the state that holds this member's directory. The member's own
    /// [level](quorate_volumes::Host::level) follows once its log has recorded it. By default it never lags.
    fn applied_level(&self) -> u32 {
        0
    }

    /// Returns the cluster's applications, as far as this member knows them.
    fn applications(&self) -> Arc<Applications> {
        Arc::default()
    }

    /// Calls `change` on the member's `SegmentCache`, under a lock. `change` must not call this `ShardHost`.
    fn with_cache(&self, change: &mut dyn FnMut(&mut SegmentCache));
}
