//! Kafka's transactions (KIP-98, KIP-447, KIP-890): what their coordinators and participants exchange.
//!
//! The *coordinator* of a transactional id is a [shard](crate::shard_of_group), and all its steps are
//! commands in that shard's log. The *participants* are the shards that take the transaction's batches or
//! offsets. A participant refuses a commit only if it may have lost writes:
//!
//! 1. Before each write, the member that serves it gets a [`Ticket`] from the coordinator. The coordinator
//!    has then recorded the participant.
//! 2. Before a commit, each participant says when it last lost writes. A transaction that began earlier is
//!    aborted. One entry in the coordinator's log then decides the transaction.
//! 3. A [`Marker`] ends it in each participant. The member that has asked for the decision sends the markers.
//!    If that member fails, the coordinator's leader does.
//!
//! The coordinator numbers the transactions, and a participant refuses a ticket for a transaction that has
//! already ended there. So a delayed batch never opens a transaction that nobody will end.
//!
//! # Delayed requests
//!
//! Before KIP-890, a request does not say which of its producer's transactions it belongs to. One that the
//! network or a paused member delays past its retry could decide the next transaction, or add offsets to it.
//! But a client retries on a new connection, and sends nothing more on the old one. So a connection is
//! *confirmed* for a transaction once it has been answered during that transaction. `EndTxn` needs a
//! confirmed connection, and otherwise gets an error that clients retry, which confirms it.
//!
//! Offsets go to another coordinator, where that would cost each transaction a retry. So that one remembers
//! the producer's last confirmed connection, and trusts it until another is confirmed or the producer aborts.

use alloc::collections::BTreeSet;
use alloc::string::String;

use quorate_protocol::layout;

use crate::topic::PartitionId;

/// One incarnation of a producer. A newer epoch fences the older ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// The producer has not begun a transaction since it was initialized.
    #[default]
    Empty,
    Ongoing,
    /// The transaction is decided, but some participant may lack the marker that ends it.
    Ending {
        is_commit: bool,
    },
    Ended {
        is_commit: bool,
    },
}

/// What the coordinating shard keeps of a transactional id: its producer, and its latest transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transaction {
    /// The only producer that may begin, continue or end a transaction.
    pub producer: Producer,
    /// The incarnation before `producer`, kept for as long as it is allowed to ask for the current id and
    /// epoch. It is allowed to if it may have missed the answer with that id and epoch, or if its transaction
    /// has timed out.
    pub previous: Option<Producer>,
    pub timeout_ms: u32,
    /// The transaction's number, which grows with each transaction. It also grows with the cluster's time, so
    /// a recovery never repeats it.
    pub number: u64,
    pub phase: Phase,
    /// The producer that has begun the transaction.
    pub writer: Producer,
    /// The numbers of the shards that participate.
    pub shards: BTreeSet<u8>,
    pub began_ms: u64,
    pub changed_ms: u64,
    /// How often a recovery had rebuilt the coordinating shard when the producer got its id, or below level 8
    /// when the transaction began.
    pub rebuilds: u64,
}

/// Says that a producer is about to write to these shards and partitions. A commit of offsets names only the
/// shard of its consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Enlistment {
    /// The transactional id.
    pub id: String,
    pub producer: Producer,
    pub shards: BTreeSet<u8>,
    pub partitions: BTreeSet<PartitionId>,
}

/// The coordinator's permission for `producer` to write to a shard as part of the transaction `number`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The transactional id.
    pub id: String,
    pub producer: Producer,
    pub number: u64,
}

/// Tells a participating shard to commit or abort the transaction `number` of `producer`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub producer: Producer,
    pub number: u64,
    pub is_commit: bool,
}

/// A step of the coordinator of one transactional id.
///
/// A step that needs a new producer id fails with [`Error::NoProducerId`](crate::Error::NoProducerId) unless
/// it has a `spare_id`. That happens for a new transactional id, and when a producer's epochs are used up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Starts a new incarnation of the producer, and aborts an ongoing transaction. A producer that wants a
    /// new epoch for itself passes its id and epoch in `current`.
    Init { timeout_ms: u32, current: Option<Producer>, spare_id: Option<i64> },
    /// Adds participants, and begins a transaction unless one is ongoing.
    Enlist { producer: Producer, shards: BTreeSet<u8>, partitions: BTreeSet<PartitionId> },
    /// Decides the transaction with this number. The producer keeps its epoch, so only the number keeps a
    /// delayed command from deciding the next transaction.
    End { producer: Producer, is_commit: bool, number: u64 },
    /// Decides the transaction, and gives the producer a new epoch. So no delayed request of the producer can
    /// join or decide the next transaction (KIP-890).
    EndAndRenew { producer: Producer, is_commit: bool, spare_id: Option<i64> },
    /// Aborts the transaction with this number if it is ongoing, and fences its producer.
    Expire(u64),
    /// Records that all participants have the marker of the transaction with this number.
    Complete(u64),
}

/// The offsets of an aborted transaction in one partition. Other producers' batches may lie in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted {
    pub producer: i64,
    pub first_offset: i64,
    pub marker_offset: i64,
}

/// What a partition knows of an idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    pub producer: Producer,
    pub last_sequence: i32,
    pub appended_ms: u64,
    /// The offset of the first batch of its open transaction.
    pub transaction_offset: Option<i64>,
}

impl Phase {
    /// The names of transaction states, as Kafka's tools show them. The last two states never occur in
    /// Quorate.
    pub const NAMES: [&str; 8] = [
        "Empty",
        "Ongoing",
        "PrepareAbort",
        "PrepareCommit",
        "CompleteAbort",
        "CompleteCommit",
        "PrepareEpochFence",
        "Dead",
    ];

    pub fn name(self) -> &'static str {
        Self::NAMES[match self {
            Phase::Empty => 0,
            Phase::Ongoing => 1,
            Phase::Ending { is_commit } => 2 + usize::from(is_commit),
            Phase::Ended { is_commit } => 4 + usize::from(is_commit),
        }]
    }

    /// Returns true if a participant may have an open transaction.
    pub fn is_active(self) -> bool {
        matches!(self, Phase::Ongoing | Phase::Ending { .. })
    }
}

impl Transaction {
    /// Returns the transaction's commit or abort marker, or `None` if the transaction is not decided.
    pub fn marker(&self) -> Option<Marker> {
        let (Phase::Ending { is_commit } | Phase::Ended { is_commit }) = self.phase else { return None };
        Some(Marker { producer: self.writer, number: self.number, is_commit })
    }
}

layout!(struct Producer { id, epoch });
layout!(struct Transaction { producer, previous, timeout_ms, number, phase, writer, shards, began_ms, changed_ms, rebuilds });
layout!(struct Enlistment { id, producer, shards, partitions });
layout!(struct Ticket { id, producer, number });
layout!(struct Marker { producer, number, is_commit });
layout!(struct Aborted { producer, first_offset, marker_offset });
layout!(struct ActiveProducer { producer, last_sequence, appended_ms, transaction_offset });
layout!(enum Phase "transaction: unknown phase" {
    1 => Empty,
    2 => Ongoing,
    3 => Ending { is_commit },
    4 => Ended { is_commit },
});
layout!(enum Step "transaction: unknown step" {
    1 => Init { timeout_ms, current, spare_id },
    2 => Enlist { producer, shards, partitions },
    3 => End { producer, is_commit, number },
    4 => EndAndRenew { producer, is_commit, spare_id },
    5 => Expire(number),
    6 => Complete(number),
});
