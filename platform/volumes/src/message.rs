//! Requests between members, and their responses. Repeating a request is harmless.
//!
//! The encoding must not use the tags 1, 2 and 12 for requests, or 2, 3 and 9 for responses: the S3 service
//! sends its own messages with these tags over the same connections.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_directory::Move;
use quorate_protocol::layout;

use crate::blob::{BlobId, BlockId};
use crate::coding::CodingReport;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Stores a block. The answer is sent once the block is durable.
    Store {
        block: BlockId,
        data: Bytes,
    },
    /// Reads a range of a block. The answer is shorter if the block ends earlier.
    Read {
        block: BlockId,
        offset: u32,
        length: u32,
    },
    /// Asks which of these blocks the member lacks. All must belong to one volume, and to one position. By
    /// leaving a block out of its answer, the member confirms that it stores that block.
    Lacks(Vec<BlockId>),
    /// Asks which of these volumes the member has finished moving. A volume in `joining` is finished once the
    /// member has fetched all its blocks. A volume in `leaving` is finished once the member holds none of its
    /// blocks.
    Moved {
        joining: Vec<u32>,
        leaving: Vec<u32>,
    },
    /// Says that a disk of the sender is nearly full. The message is repeated while that lasts.
    Full {
        member: u64,
        for_records: bool,
        for_blocks: bool,
    },
    Report,
    /// Starts a round of repair soon. This request and `Scrub` are answered with the member's report.
    Repair,
    /// Reads and verifies all blocks.
    Scrub,
    /// Asks for the member's health as an operator sees it: `disk_failure` also names disks that have failed
    /// while others work. Needs level 7.
    Status,
    /// Asks for the time on the member's own clock. Needs level 6.
    Clock,
    /// A heartbeat, which is answered with the member's health. `missed` lists the owners of the uploaded
    /// blocks that the receiver has missed. This and the following requests need level 6.
    Heartbeat {
        missed: Vec<u32>,
    },
    /// Asks the member to stop accepting and confirming blocks for a while, and to make sure that the
    /// remaining replicas have all its blocks.
    PrepareRemoval {
        attempt: u64,
    },
    CancelRemoval {
        attempt: u64,
    },
    /// Asks for a page of the member's blocks, starting at this block and limited to its volume and owner.
    Blocks(BlockId),
    /// Tells the member that a download still needs these blobs, so that the next sweep spares them.
    Retain {
        owner: u32,
        blobs: Vec<BlobId>,
    },
    /// Like `Store`, but the member takes the bytes from its own replica of the block's owner: see
    /// [`Owner::derive`](crate::Owner::derive). Fails with `NotHere` if that replica cannot supply the bytes.
    Derive {
        block: BlockId,
        block_bytes: u32,
        source: Bytes,
    },
    /// Replaces the member's [weights](crate::growth::Plan::weights) of volumes. Needs level 7.
    UploadWeights(BTreeMap<u32, u8>),
    /// Like `Lacks`, but the member reads the blocks that it confirms, and answers with their CRC-32C. This
    /// and the following requests need level 7.
    Checksums(Vec<BlockId>),
    /// Asks of which of these coded volumes the member has no fragment, and needs none.
    Emptied(Vec<Move>),
    /// Asks for the member's [`CodingReport`].
    Coding,
    /// Converts all committed blocks soon, whatever their age. It is answered like `Coding`.
    Convert,
    /// Like `Scrub`, and compares each fragment with what its stripe says that it should be.
    DeepScrub,
    /// Says that the member lacks pieces of this owner in this volume, and should find out which.
    Compare {
        owner: u32,
        volume: u32,
    },
    /// Like `Store`, but a member that still has blocks to convert may use half of a full disk's reserve.
    StoreInReserve {
        block: BlockId,
        data: Bytes,
    },
}

impl Request {
    /// Returns true if the request or its answer carries a block, so that small requests should not
    /// be queued behind it.
    pub fn is_bulk(&self) -> bool {
        matches!(self, Request::Store { .. } | Request::StoreInReserve { .. } | Request::Read { .. })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    Done,
    Data(Bytes),
    Blocks(Vec<BlockId>),
    Volumes(Vec<u32>),
    Report(Report),
    /// The Unix time on the member's clock.
    Clock {
        wall_ms: u64,
    },
    Health(Health),
    Checksums(BTreeMap<BlockId, u32>),
    Coding(CodingReport),
}

/// A member's statistics on its blocks, repair and scrub. Event counters start at 0 when the member starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The number of blocks on the member's disk.
    pub blocks: u64,
    pub bytes: u64,
    pub is_full: bool,
    /// Blocks that the member should have but lacks, as far as its rounds of repair have found.
    pub missing: u64,
    pub fetched: u64,
    /// Blocks that this member removed after other members had confirmed their own copies.
    pub handed_over: u64,
    /// Blocks removed as garbage.
    pub swept: u64,
    /// Blocks that failed their checksum.
    pub damaged: u64,
    /// The number of rounds of repair that have begun. `repairs_ended` counts those that have ended.
    pub repairs_begun: u64,
    pub repairs_ended: u64,
    /// The number of blocks verified by the most recently requested scrub.
    pub scrubbed: u64,
    pub is_scrubbing: bool,
}

/// A member's [`Report`], with further details of its state. Needs level 6.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    pub report: Report,
    /// Block reads that have failed on the member's disk since the member started.
    pub unreadable: u64,
    /// The disk space that the block files use. This field and `disk_failure` come from
    /// [`DiskState`](crate::DiskState).
    pub used_bytes: u64,
    pub disk_failure: Option<String>,
    /// Some of the owners that did not answer the member's last round of repair.
    pub silent_owners: Vec<String>,
    /// The members that have missed blocks of this member's uploads, and have not been told yet. So their own
    /// counts of missing blocks are too low.
    pub left_out: Vec<u64>,
    /// How far the member's clock is ahead of the cluster's time; 0 if that is not known.
    pub clock_offset_ms: i64,
    /// True if `report.missing` is up to date: every owner's blobs were compared with the disk since the last
    /// event that may have left blocks missing. Otherwise that count is a lower bound.
    pub is_counted: bool,
    /// True if writes are pending, and the member's disk has finished none of them for a second.
    pub is_stalled: bool,
}

layout!(enum Request "request: unknown kind" {
    3 => Store { block, data },
    4 => Read { block, offset, length },
    5 => Lacks(blocks),
    6 => Moved { joining, leaving },
    7 => Full { member, for_records, for_blocks },
    8 => Report,
    9 => Repair,
    10 => Scrub,
    11 => Clock,
    15 => Heartbeat { missed },
    16 => PrepareRemoval { attempt },
    17 => CancelRemoval { attempt },
    18 => Blocks(from),
    19 => Retain { owner, blobs },
    20 => Derive { block, block_bytes, source },
    30 => Status,
    60 => UploadWeights(weights),
    70 => Checksums(blocks),
    71 => Emptied(volumes),
    72 => Coding,
    73 => Convert,
    74 => DeepScrub,
    75 => Compare { owner, volume },
    76 => StoreInReserve { block, data },
});
layout!(enum Response "response: unknown kind" {
    1 => Done,
    4 => Data(data),
    5 => Blocks(blocks),
    6 => Volumes(volumes),
    7 => Report(report),
    8 => Clock { wall_ms },
    11 => Health(health),
    70 => Checksums(checksums),
    71 => Coding(report),
});
layout!(struct Report {
    blocks, bytes, missing, fetched, handed_over, swept, damaged, repairs_begun, repairs_ended, scrubbed;
    flags is_full, is_scrubbing
});
layout!(struct Health {
    report, unreadable, used_bytes, disk_failure, silent_owners, left_out, clock_offset_ms;
    flags is_counted, is_stalled
});
