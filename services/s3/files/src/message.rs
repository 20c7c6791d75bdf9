//! Requests between members, and their responses. Every request except [`Request::Execute`] is safe to
//! repeat.
//!
//! Only `Query`, `Execute` and `Dates` concern buckets. The other requests mirror the variants of
//! [`quorate_volumes::Request`]: they are documented there, and have the same encoding.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_kv::Move;
use quorate_protocol::layout;
use quorate_volumes::{self as volumes, BlobId, BlockId, CodingReport, Health, Report};

use crate::command::{Command, Outcome};
use crate::query::{Answer, Query};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// A query from a member that has no replica of the bucket.
    Query {
        bucket: u32,
        query: Query,
    },
    Execute {
        bucket: u32,
        command: Command,
    },
    Store {
        block: BlockId,
        data: Bytes,
    },
    Read {
        block: BlockId,
        offset: u32,
        length: u32,
    },
    Lacks(Vec<BlockId>),
    Moved {
        joining: Vec<u32>,
        leaving: Vec<u32>,
    },
    Full {
        member: u64,
        for_records: bool,
        for_blocks: bool,
    },
    Report,
    Repair,
    Scrub,
    /// Asks for the member's health as an operator sees it: `disk_failure` also names disks that have failed
    /// while others work. Needs level 7.
    Status,
    Clock,
    /// Asks for the creation times of these buckets, as far as the member's replicas know them. Needs cluster
    /// level 6.
    Dates(Vec<u32>),
    Heartbeat {
        missed: Vec<u32>,
    },
    PrepareRemoval {
        attempt: u64,
    },
    CancelRemoval {
        attempt: u64,
    },
    Blocks(BlockId),
    Retain {
        bucket: u32,
        blobs: Vec<BlobId>,
    },
    Derive {
        block: BlockId,
        block_bytes: u32,
        source: Bytes,
    },
    UploadWeights(BTreeMap<u32, u8>),
    Checksums(Vec<BlockId>),
    Emptied(Vec<Move>),
    Coding,
    Convert,
    DeepScrub,
    Compare {
        owner: u32,
        volume: u32,
    },
    StoreInReserve {
        block: BlockId,
        data: Bytes,
    },
}

impl Request {
    /// Returns true if the request or its answer carries a block. Other requests should not queue behind such
    /// a large message.
    pub fn is_bulk(&self) -> bool {
        matches!(self, Request::Store { .. } | Request::StoreInReserve { .. } | Request::Read { .. })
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
    /// The Unix time on the member's clock.
    Clock {
        wall_ms: u64,
    },
    /// Bucket ids, each with its creation time in milliseconds since the Unix epoch.
    Dates(Vec<(u32, u64)>),
    Health(Health),
    Checksums(BTreeMap<BlockId, u32>),
    Coding(CodingReport),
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
    2 => Answer(answer),
    3 => Outcome(outcome),
    4 => Data(data),
    5 => Blocks(blocks),
    6 => Volumes(volumes),
    7 => Report(report),
    8 => Clock { wall_ms },
    9 => Dates(dates),
    11 => Health(health),
    70 => Checksums(checksums),
    71 => Coding(report),
});

/// Implements the conversions between a message enum of `quorate-volumes` and this crate's enum of the same
/// name, for the variants that both have.
macro_rules! conversions {
    ($Type:ident { $($Variant:ident $({ $($theirs:ident: $ours:ident),* })? $(($item:ident))?),* $(,)? }) => {
        impl From<volumes::$Type> for $Type {
            fn from(message: volumes::$Type) -> Self {
                match message {
                    $(volumes::$Type::$Variant $({ $($theirs: $ours),* })? $(($item))? => {
                        $Type::$Variant $({ $($ours),* })? $(($item))?
                    })*
                }
            }
        }

        /// Fails for a message that concerns buckets, and returns that message as the error.
        impl TryFrom<$Type> for volumes::$Type {
            type Error = $Type;

            fn try_from(message: $Type) -> Result<Self, $Type> {
                match message {
                    $($Type::$Variant $({ $($ours),* })? $(($item))? => {
                        Ok(volumes::$Type::$Variant $({ $($theirs: $ours),* })? $(($item))?)
                    })*
                    other => Err(other),
                }
            }
        }
    };
}

conversions!(Request {
    Store { block: block, data: data },
    Read { block: block, offset: offset, length: length },
    Lacks(blocks),
    Moved { joining: joining, leaving: leaving },
    Full { member: member, for_records: for_records, for_blocks: for_blocks },
    Report,
    Repair,
    Scrub,
    Status,
    Clock,
    Heartbeat { missed: missed },
    PrepareRemoval { attempt: attempt },
    CancelRemoval { attempt: attempt },
    Blocks(from),
    Retain { owner: bucket, blobs: blobs },
    Derive { block: block, block_bytes: block_bytes, source: source },
    UploadWeights(weights),
    Checksums(blocks),
    Emptied(moves),
    Coding,
    Convert,
    DeepScrub,
    Compare { owner: owner, volume: volume },
    StoreInReserve { block: block, data: data },
});
conversions!(Response {
    Done,
    Data(data),
    Blocks(blocks),
    Volumes(ids),
    Report(report),
    Clock { wall_ms: wall_ms },
    Health(health),
    Checksums(checksums),
    Coding(report),
});
