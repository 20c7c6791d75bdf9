//! The interface through which [`Volumes`](crate::Volumes) reaches its environment.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::pin::Pin;

use bytes::Bytes;
use quorate_directory::{Directory, DirectoryChange, GroupKind};
use quorate_group::cluster::placement::Fitness;
use quorate_kv::Members;
use quorate_protocol::layout;

use crate::blob::BlockId;
use crate::error::Error;
use crate::message::{Request, Response};
use crate::owner::Owner;
use crate::state::MemberState;

pub type Task<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A request in flight: see [`Host::call`].
pub type Call = Task<'static, Result<Response, Error>>;

/// Whether a member has free disk space for records (its log and state files), and for blocks. Both may be on
/// the same disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FreeSpace {
    pub for_records: bool,
    pub for_blocks: bool,
}

/// The state of the disk that holds a member's blocks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskState {
    /// Why the disk accepts no blocks at present, other than lack of space: it is read-only, or its folder is
    /// gone.
    pub failure: Option<String>,
    /// The disk space that the block files use. It exceeds the blocks' size where the file system cannot
    /// punch holes.
    pub used_bytes: u64,
    /// True if the disk may have blocks whose entries could not be read. [`Host::blocks`] omits such blocks.
    pub has_unlisted: bool,
}

/// The progress of a member's background scrub. `turn` is the time slot whose volumes it is reading, and
/// `next` is the next block to read.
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

/// A member's clock, disk, connections and directory. Every `Task` that a method returns ends in bounded
/// time.
pub trait Host: Send + Sync {
    /// Returns this member's id.
    fn member(&self) -> u64;

    /// Returns the cluster's members, from this member's applied state. Like the directory,
    /// the list can be stale.
    fn members(&self) -> Arc<Members>;

    /// Returns this member's copy of the directory. The host must call
    /// [`Volumes::on_directory`](crate::Volumes::on_directory) when it has changed.
    fn directory(&self) -> Arc<Directory>;

    /// Waits until the local directory has every change that was complete before the call.
    fn confirm_directory(&self) -> Task<'_, Result<(), Error>>;

    /// Changes the directory, and waits until the change is applied locally. If the directory refuses the
    /// change, fails with [`Error::NameTaken`] or [`Error::TooManyGroups`].
    fn change_directory(&self, change: DirectoryChange) -> Task<'_, Result<(), Error>>;

    /// Returns the cluster's [level](quorate_protocol::level), as far as this member knows. Messages and
    /// commands that need a higher level must not be sent or proposed.
    fn level(&self) -> u32;

    /// Returns the write quorum with which new groups are created.
    fn write_quorum(&self) -> u32;

    /// Returns true if this member believes that it leads a group.
    fn leads(&self, group: u32) -> bool;

    /// Returns a handle to a group whose kind [owns blobs](GroupKind::owns_blobs). `name` does not
    /// include the kind's prefix. If the result is `None`, the group is treated as unreachable, and its
    /// blocks are not removed.
    fn owner(&self, kind: GroupKind, name: &str, id: u32) -> Option<Box<dyn Owner>>;

    fn is_connected(&self, member: u64) -> bool;

    /// Returns how well a member, which may be this one, suits a new group or volume.
    fn fitness_of(&self, member: u64) -> Fitness {
        if member == self.member() || self.is_connected(member) { Fitness::Fit } else { Fitness::Down }
    }

    /// Asks a member, which may be this one, to [`serve`](crate::Volumes::serve) a request. The call starts
    /// at once, and continues whether or not the task is polled. Fails with [`Error::Unavailable`] if the
    /// request was not sent, and with [`Error::OutcomeUnknown`] if no answer came.
    fn call(&self, member: u64, request: Request) -> Call;

    /// Like `call` with a [`Request::Read`], for a download. The bytes may come from a cache, so they do not
    /// show that the member's disk has the block.
    fn download(&self, member: u64, block: BlockId, offset: u32, length: u32) -> Call {
        self.call(member, Request::Read { block, offset, length })
    }

    /// Writes a block, and waits until it is durable. Fails with [`Error::Full`] if the disk is full, or with
    /// [`Error::Unavailable`] if the disk fails.
    fn write_block(&self, block: BlockId, data: Bytes) -> Task<'_, Result<(), Error>>;

    /// Like `write_block`, but may use half of the space that a full disk keeps free. It is for the fragments
    /// of a conversion, which frees more than it takes.
    fn write_block_into_reserve(&self, block: BlockId, data: Bytes) -> Task<'_, Result<(), Error>> {
        self.write_block(block, data)
    }

    /// Reads a range of a block. Fails with [`Error::NotHere`] if the block is missing, [`Error::Damaged`] if
    /// it fails its checksum, and [`Error::Unavailable`] if the disk fails. After either of the last two the
    /// block is *in doubt*: its bytes are kept and can be asked for again, but [`has_block`](Self::has_block)
    /// returns false until it has been read whole or written again.
    fn read_block(&self, block: BlockId, offset: u32, length: u32) -> Task<'_, Result<Bytes, Error>>;

    fn remove_blocks(&self, blocks: Vec<BlockId>) -> Task<'_, Result<(), Error>>;

    /// Returns true if the block is durable here, and not in doubt after a failed read (see `read_block`).
    fn has_block(&self, block: BlockId) -> bool;

    /// Like `has_block`, which returns false at a damaged page of the disk's index. This fails there,
    /// with [`Error::IndexDamaged`].
    fn try_has_block(&self, block: BlockId) -> Result<bool, Error> {
        Ok(self.has_block(block))
    }

    /// Returns the durable blocks from `from` on, in ascending order. This includes blocks that are in doubt
    /// after a failed read (see `read_block`). It omits those of a damaged page of the disk's index. The host
    /// requests a repair once it has rebuilt that page.
    fn blocks(&self, from: BlockId, limit: usize) -> Vec<BlockId>;

    /// Like `blocks`, but fails at a damaged page. It is for callers that conclude that no block is left.
    fn try_blocks(&self, from: BlockId, limit: usize) -> Result<Vec<BlockId>, Error> {
        Ok(self.blocks(from, limit))
    }

    /// Compares what a saved index says of these blocks with the disk. A block that fails this is in doubt.
    fn verify_listed<'a>(&'a self, _blocks: &'a [BlockId]) -> Task<'a, Result<(), Error>> {
        Box::pin(async { Ok(()) })
    }

    /// Returns true while a page of the disk's index is known to be damaged.
    fn is_index_damaged(&self) -> bool {
        false
    }

    /// Tries at once to find the blocks that read errors have hidden from [`blocks`](Self::blocks).
    fn reload_blocks(&self) -> Task<'_, ()> {
        Box::pin(async {})
    }

    /// Returns the number of blocks and their total bytes.
    fn usage(&self) -> (u64, u64);

    /// Returns the total bytes of the blocks of each volume, if the host counts them.
    fn bytes_by_volume(&self) -> BTreeMap<u32, u64> {
        BTreeMap::new()
    }

    fn free_space(&self) -> FreeSpace;

    /// Returns the last known state of the disk. Does not block on I/O.
    fn disk(&self) -> DiskState;

    /// Returns why some disks cannot be used, or not be read completely. With several disks,
    /// [`DiskState::failure`] is set only if all of them have failed.
    fn disk_failures(&self) -> Option<String> {
        self.disk().failure
    }

    /// Returns the scrub position that this member saved last, possibly before a restart. If the position is
    /// lost, the scrub merely starts afresh.
    fn scrub_position(&self) -> Task<'_, Option<ScrubPosition>>;

    fn save_scrub_position(&self, position: ScrubPosition) -> Task<'_, ()>;

    /// Writes a line to the member's diagnostic log.
    fn log(&self, severity: Severity, message: fmt::Arguments<'_>);

    /// Returns a task that completes `ms` milliseconds after this call.
    fn sleep(&self, ms: u64) -> Task<'static, ()>;

    /// Returns the pause of a periodic task. A host may end it earlier, to wake several tasks at once.
    fn next_period(&self, ms: u64) -> Task<'static, ()> {
        self.sleep(ms)
    }

    fn now(&self) -> quorate_group::Now;

    /// Returns a random number that no member has drawn before, not even before a restart, except with
    /// negligible probability.
    fn nonce(&self) -> u64;

    /// Takes note of how far this member's clock is ahead of the time that a majority has reached. The lead
    /// is negative if it is behind.
    fn on_clocks_read(&self, _lead_us: i64) {}

    /// Calls `change` on the member's shared state, under a lock. `change` must not call the host.
    fn with_state(&self, change: &mut dyn FnMut(&mut MemberState));
}
