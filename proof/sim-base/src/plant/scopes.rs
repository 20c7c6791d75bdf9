//! The sets of protocols that can have a planted bug.

use crate::protocol::Protocol;

pub const ANY: &[Protocol] = &Protocol::CONSENSUS;
pub const ATOMIC: &[Protocol] = &Protocol::ATOMIC;
pub const TWO_PHASE: &[Protocol] = &[Protocol::TwoPhase];
pub const THREE_PHASE: &[Protocol] = &[Protocol::ThreePhase];
pub const RAFT: &[Protocol] = &[Protocol::Raft];
pub const PAXOS: &[Protocol] = &[Protocol::Paxos];
pub const ZAB: &[Protocol] = &[Protocol::Zab];
pub const CHORD: &[Protocol] = &[Protocol::Chord];
pub const FILES: &[Protocol] = &[Protocol::Files];
pub const TOPICS: &[Protocol] = &[Protocol::Topics];
pub const CACHES: &[Protocol] = &[Protocol::Caches];
pub const SHARDS: &[Protocol] = &[Protocol::Shards];
pub const QUEUES: &[Protocol] = &[Protocol::Queues];
pub const MIRROR: &[Protocol] = &[Protocol::Mirror];
/// The protocols that store promises separately from accepted entries.
pub const PROMISING: &[Protocol] = &[Protocol::Paxos, Protocol::Zab];
