//! Everything that [`Files`](crate::Files) needs of the world.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::pin::Pin;

use bytes::Bytes;
use quorate_kv::{Directory, KeyspaceChange, Members};
use quorate_protocol::layout;

use crate::blob::BlockId;
use crate::command::{Command, Outcome};
use crate::error::Error;
use crate::message::{Request, Response};
use crate::object::Info;
use crate::query::{Answer, Query};
use crate::shared::Shared;

pub type Task<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A request that is on its way: see [`Host::call`].
pub type Call = Task<'static, Result<Response, Error>>;

/// Whether a member's disks have room. They may be the same disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    pub for_records: bool,
    pub for_blocks: bool,
}

/// What a member knows of the disk with its blocks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskState {
    /// Why it takes no blocks at present, if that is not for lack of room: it is read-only, or its folder is gone.
    pub failure: Option<String>,
    /// What the blocks' files take on it. That is more than the blocks' size where the file system cannot punch holes.
    pub used_bytes: u64,
    /// It may have blocks that [`Host::blocks`] leaves out, since they could not be read when the member started.
    pub has_unlisted: bool,
}

/// How far a member's slow scrub has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubPosition {
    pub turn: u64,
    pub next: BlockId,
}

layout!(struct ScrubPosition { turn, next });

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    Info,
    Warning,
    Error,
}

/// A member's clock, disk, connections and replicas. Every task ends in bounded time.
pub trait Host: Send + Sync {
    /// This member's id.
    fn member(&self) -> u64;

    /// As this member has applied them; like the directory, they can be old.
    fn members(&self) -> Arc<Members>;

    /// Call [`Files::on_directory`](crate::Files::on_directory) when it has changed.
    fn directory(&self) -> Arc<Directory>;

    /// Afterwards, the directory has every change that was complete before.
    fn confirm_directory(&self) -> Task<'_, Result<(), Error>>;

    /// Ends when the change is applied here. The errors of the directory become [`Error::BucketExists`] and
    /// [`Error::TooManyBuckets`].
    fn change_directory(&self, change: KeyspaceChange) -> Task<'_, Result<(), Error>>;

    /// The cluster's [level](quorate_protocol::level), as far as this member knows. Nothing of a higher one may be sent or proposed.
    fn level(&self) -> u32 {
        5
    }

    /// That of the cluster, for new groups.
    fn write_quorum(&self) -> u32;

    /// Returns true if this member believes that it leads a group.
    fn leads(&self, group: u32) -> bool;

    /// A linearizable [`query`](crate::bucket::query) of this member's replica; [`Error::NotHere`] without one.
    fn query(&self, bucket: u32, query: Query) -> Task<'_, Result<Answer, Error>>;

    /// What this member's replica says of its bucket, which can be old. The group is not asked, and not woken. `None` without a
    /// replica, or if the bucket is closed.
    fn local_info(&self, _bucket: u32) -> Option<Info> {
        None
    }

    /// The same for its [count of changes](Query::Changes).
    fn local_changes(&self, _bucket: u32) -> Option<u64> {
        None
    }

    /// Propose a command to this member's replica, once, and wait until it is applied; [`Error::NotHere`] without one.
    fn execute(&self, bucket: u32, command: Command) -> Task<'_, Result<Outcome, Error>>;

    /// The same, with the [time of the proposal](crate::Proposal::time_ms). A host that ignores it dates records by a clock that
    /// nobody has checked.
    fn execute_at(&self, bucket: u32, command: Command, _time_ms: u64) -> Task<'_, Result<Outcome, Error>> {
        self.execute(bucket, command)
    }

    fn is_connected(&self, member: u64) -> bool;

    /// Have a member, which may be this one, [`serve`](crate::Files::serve) a request. That begins at once, and goes on whether or
    /// not the task is polled. [`Error::Unavailable`] if it was not sent, [`Error::OutcomeUnknown`] if no answer came.
    fn call(&self, member: u64, request: Request) -> Call;

    /// Ends when the block is durable. [`Error::Full`], or [`Error::Unavailable`] if the disk fails.
    fn write_block(&self, block: BlockId, data: Bytes) -> Task<'_, Result<(), Error>>;

    /// [`Error::NotHere`]; [`Error::Damaged`] if it fails its checksum; [`Error::Unavailable`] if the disk fails. After either of the
    /// last two the block is *in doubt*: its bytes are kept and can be asked for again, but [`has_block`](Self::has_block) denies it
    /// until it has been read whole or written again.
    fn read_block(&self, block: BlockId, offset: u32, length: u32) -> Task<'_, Result<Bytes, Error>>;

    fn remove_blocks(&self, blocks: Vec<BlockId>) -> Task<'_, Result<(), Error>>;

    /// Returns true if it is durable here, and not in doubt.
    fn has_block(&self, block: BlockId) -> bool;

    /// The durable blocks from this one on, ascending, with those that are in doubt.
    fn blocks(&self, from: BlockId, limit: usize) -> Vec<BlockId>;

    /// The number of blocks, and their bytes.
    fn usage(&self) -> (u64, u64);

    fn room(&self) -> Room;

    /// Never waits for the disk.
    fn disk(&self) -> DiskState {
        DiskState { failure: None, used_bytes: self.usage().1, has_unlisted: false }
    }

    /// The one that was saved last, in any life of the member. Losing it only makes a scrub begin anew.
    fn scrub_position(&self) -> Task<'_, Option<ScrubPosition>> {
        Box::pin(async { None })
    }

    fn save_scrub_position(&self, _position: ScrubPosition) -> Task<'_, ()> {
        Box::pin(async {})
    }

    /// Write a line to the member's log.
    fn log(&self, _severity: Severity, _message: fmt::Arguments<'_>) {}

    /// Counted from this call.
    fn sleep(&self, ms: u64) -> Task<'static, ()>;

    fn now(&self) -> quorate_group::Now;

    /// A number that no member has had before, in any of its lives, but for a negligible chance.
    fn nonce(&self) -> u64;

    /// Call `change` under a lock. It calls nothing of the host.
    fn with_shared(&self, change: &mut dyn FnMut(&mut Shared));
}
