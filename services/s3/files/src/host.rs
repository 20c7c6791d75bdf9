//! The interfaces through which an [`ObjectStore`](crate::ObjectStore) reaches its environment.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use quorate_kv::{Directory, DirectoryChange, GroupKind, Members};
use quorate_volumes::{BlockId, DiskState, FreeSpace, MemberState, Owner, ScrubPosition, Severity, Task};

use crate::command::{Command, Outcome};
use crate::error::Error;
use crate::message::{Request, Response};
use crate::object::Info;
use crate::query::{Answer, Query};

/// A request in flight: see [`Host::call`].
pub type Call = Task<'static, Result<Response, Error>>;

/// Gives access to a member's replicas of buckets, and lets it call the replicas on other members. Every
/// returned task ends in bounded time.
pub trait BucketHost: Send + Sync {
    /// Runs a [`query`](crate::bucket::query) on this member's replica, with the
    /// [consistency](Query::is_linearizable) that it asks for. Fails with [`Error::NotHere`] if there is no
    /// replica.
    fn query(&self, bucket: u32, query: Query) -> Task<'_, Result<Answer, Error>>;

    /// Proposes a command to this member's replica, without retries, and waits until it is applied. `time_ms`
    /// becomes the [time of the proposal](crate::Proposal::time_ms). Fails with [`Error::NotHere`] if there
    /// is no replica.
    fn execute_at(&self, bucket: u32, command: Command, time_ms: u64) -> Task<'_, Result<Outcome, Error>>;

    /// Returns a bucket's information from this member's replica, which can be stale. No other replica is
    /// asked, and a quiescent group is not woken. Returns `None` without a replica, or if the bucket is
    /// closed.
    fn local_info(&self, bucket: u32) -> Option<Info>;

    /// Like `local_info`, for the bucket's [count of changes](Query::Changes).
    fn local_changes(&self, bucket: u32) -> Option<u64>;

    /// Returns true if the application that owns a bucket is above its quota. `name` has the prefix of its
    /// kind.
    fn is_owner_full(&self, _name: &str) -> bool {
        false
    }

    /// Like [`quorate_volumes::Host::call`], for [`Request::Query`], [`Request::Execute`] and
    /// [`Request::Dates`], which the member's object store [serves](crate::ObjectStore::serve).
    fn call(&self, member: u64, request: Request) -> Call;
}

/// Combines [`BucketHost`] and [`quorate_volumes::Host`], which document the methods. `ObjectStore::new`
/// takes such a host, and builds both the object store and its `Volumes` on it.
pub trait Host: Send + Sync {
    fn member(&self) -> u64;

    fn members(&self) -> Arc<Members>;

    fn directory(&self) -> Arc<Directory>;

    fn confirm_directory(&self) -> Task<'_, Result<(), Error>>;

    fn change_directory(&self, change: DirectoryChange) -> Task<'_, Result<(), Error>>;

    fn level(&self) -> u32 {
        5
    }

    fn write_quorum(&self) -> u32;

    fn leads(&self, group: u32) -> bool;

    /// Like [`quorate_volumes::Host::owner`], for the groups that are not buckets.
    fn other_owner(&self, _kind: GroupKind, _name: &str, _id: u32) -> Option<Box<dyn Owner>> {
        None
    }

    fn query(&self, bucket: u32, query: Query) -> Task<'_, Result<Answer, Error>>;

    fn local_info(&self, _bucket: u32) -> Option<Info> {
        None
    }

    fn local_changes(&self, _bucket: u32) -> Option<u64> {
        None
    }

    fn execute(&self, bucket: u32, command: Command) -> Task<'_, Result<Outcome, Error>>;

    /// See [`BucketHost::execute_at`]. The default implementation ignores the given time and calls `execute`,
    /// so records get a time that was not checked against the other members' clocks.
    fn execute_at(&self, bucket: u32, command: Command, _time_ms: u64) -> Task<'_, Result<Outcome, Error>> {
        self.execute(bucket, command)
    }

    fn is_connected(&self, member: u64) -> bool;

    /// Sends a request to another member. This covers all kinds of requests, including those for blocks.
    fn call(&self, member: u64, request: Request) -> Call;

    fn write_block(&self, block: BlockId, data: Bytes) -> Task<'_, Result<(), Error>>;

    fn read_block(&self, block: BlockId, offset: u32, length: u32) -> Task<'_, Result<Bytes, Error>>;

    fn remove_blocks(&self, blocks: Vec<BlockId>) -> Task<'_, Result<(), Error>>;

    fn has_block(&self, block: BlockId) -> bool;

    fn try_has_block(&self, block: BlockId) -> Result<bool, Error> {
        Ok(self.has_block(block))
    }

    fn blocks(&self, from: BlockId, limit: usize) -> Vec<BlockId>;

    fn try_blocks(&self, from: BlockId, limit: usize) -> Result<Vec<BlockId>, Error> {
        Ok(self.blocks(from, limit))
    }

    fn verify_listed<'a>(&'a self, _blocks: &'a [BlockId]) -> Task<'a, Result<(), Error>> {
        Box::pin(async { Ok(()) })
    }

    fn is_index_damaged(&self) -> bool {
        false
    }

    fn usage(&self) -> (u64, u64);

    /// See [`quorate_volumes::Host::free_space`].
    fn room(&self) -> FreeSpace;

    fn disk(&self) -> DiskState {
        DiskState { failure: None, used_bytes: self.usage().1, has_unlisted: false }
    }

    fn scrub_position(&self) -> Task<'_, Option<ScrubPosition>> {
        Box::pin(async { None })
    }

    fn save_scrub_position(&self, _position: ScrubPosition) -> Task<'_, ()> {
        Box::pin(async {})
    }

    fn log(&self, _severity: Severity, _message: fmt::Arguments<'_>) {}

    fn sleep(&self, ms: u64) -> Task<'static, ()>;

    fn now(&self) -> quorate_group::Now;

    fn nonce(&self) -> u64;

    /// See [`quorate_volumes::Host::with_state`].
    fn with_shared(&self, change: &mut dyn FnMut(&mut MemberState));
}
