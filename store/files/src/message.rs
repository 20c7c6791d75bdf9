//! What members ask of each other. Repeating a request is harmless, except [`Request::Execute`].

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;

use crate::blob::{BlobId, BlockId};
use crate::command::{Command, Outcome};
use crate::query::{Answer, Query};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// From a member without a replica of the bucket.
    Query {
        bucket: u32,
        query: Query,
    },
    Execute {
        bucket: u32,
        command: Command,
    },
    /// Answered once it is durable.
    Store {
        block: BlockId,
        data: Bytes,
    },
    /// Less comes if the block ends before.
    Read {
        block: BlockId,
        offset: u32,
        length: u32,
    },
    /// Which of these blocks, all of one volume, does the member lack? For the others the sender may rely on it.
    Lacks(Vec<BlockId>),
    /// For which of these volumes has the member done its part of a move?
    Moved {
        joining: Vec<u32>,
        leaving: Vec<u32>,
    },
    /// Says that a disk of the sender is nearly full. It is repeated while that lasts.
    Full {
        member: u64,
        for_records: bool,
        for_blocks: bool,
    },
    Report,
    /// Begin a round of repair soon. This and the next are answered with the report.
    Repair,
    /// Read and verify all blocks.
    Scrub,
    /// What does the member's own clock show? Level 6.
    Clock,
    /// When were these buckets created, as far as the member's replicas know? Level 6.
    Dates(Vec<u32>),
    /// Answered with the health. `missed`: buckets of which uploads have left the receiver out. This and the following need level 6.
    Heartbeat {
        missed: Vec<u32>,
    },
    /// Take and confirm no blocks for a while, and have all that are there confirmed by the replicas that stay.
    PrepareRemoval {
        attempt: u64,
    },
    CancelRemoval {
        attempt: u64,
    },
    /// A page of the member's blocks from this one on, as far as they are of its volume and bucket.
    Blocks(BlockId),
    /// A download still needs these blobs: if they are garbage, their grace begins anew.
    Retain {
        bucket: u32,
        blobs: Vec<BlobId>,
    },
}

impl Request {
    /// Returns true if it or its answer carries a block, behind which other requests should not wait.
    pub fn is_bulk(&self) -> bool {
        matches!(self, Request::Store { .. } | Request::Read { .. })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    Done,
    Answer(Answer),
    Outcome(Outcome),
    Data(Bytes),
    Blocks(Vec<BlockId>),
    Volumes(Vec<u32>),
    Report(Report),
    /// Since 1970.
    Clock {
        wall_ms: u64,
    },
    /// Buckets, each with its time since 1970.
    Dates(Vec<(u32, u64)>),
    Health(Health),
}

/// How a member is. Counts of events begin when it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// On its disk.
    pub blocks: u64,
    pub bytes: u64,
    pub is_full: bool,
    /// Blocks that it ought to have and has not, as far as its rounds of repair have found.
    pub missing: u64,
    pub fetched: u64,
    /// Removed after other members had them.
    pub handed_over: u64,
    /// Removed as garbage.
    pub swept: u64,
    /// Blocks that failed their checksum.
    pub damaged: u64,
    /// Rounds of repair that have begun, and those that have ended.
    pub repairs_begun: u64,
    pub repairs_ended: u64,
    /// Blocks verified by the scrub that was asked for last.
    pub scrubbed: u64,
    pub is_scrubbing: bool,
}

/// A member's [`Report`], and what else it knows of itself. Level 6.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    pub report: Report,
    /// Reads of blocks that its disk has failed since it started.
    pub unreadable: u64,
    /// This and the next: see [`DiskState`](crate::DiskState).
    pub used_bytes: u64,
    pub disk_failure: Option<String>,
    /// Some of the buckets that did not answer its last round of repair.
    pub silent_buckets: Vec<String>,
    /// Members that its uploads have left out, and that have not been told yet. Their counts are too low.
    pub left_out: Vec<u64>,
    /// By how much its clock is ahead of the cluster's time; 0 if that is not known.
    pub clock_offset_ms: i64,
    /// All buckets were compared since it last had a reason to doubt the number of missing blocks. Otherwise that is a lower bound.
    pub is_counted: bool,
    /// Its disk has not finished a write for a second.
    pub is_stalled: bool,
}

layout!(enum Request "request: unknown kind" {
    1 => Query { bucket, query },
    2 => Execute { bucket, command },
    3 => Store { block, data },
    4 => Read { block, offset, length },
    5 => Lacks(blocks),
    6 => Moved { joining, leaving },
    7 => Full { member, for_records, for_blocks },
    8 => Report,
    9 => Repair,
    10 => Scrub,
    11 => Clock,
    12 => Dates(buckets),
    15 => Heartbeat { missed },
    16 => PrepareRemoval { attempt },
    17 => CancelRemoval { attempt },
    18 => Blocks(from),
    19 => Retain { bucket, blobs },
});
layout!(enum Response "response: unknown kind" {
    1 => Done,
    2 => Answer(answer),
    3 => Outcome(outcome),
    4 => Data(data),
    5 => Blocks(blocks),
    6 => Volumes(volumes),
    7 => Report(report),
    8 => Clock { wall_ms },
    9 => Dates(dates),
    11 => Health(health),
});
layout!(struct Report {
    blocks, bytes, missing, fetched, handed_over, swept, damaged, repairs_begun, repairs_ended, scrubbed;
    flags is_full, is_scrubbing
});
layout!(struct Health {
    report, unreadable, used_bytes, disk_failure, silent_buckets, left_out, clock_offset_ms;
    flags is_counted, is_stalled
});
