//! The kinds of anomaly, named as in the literature.

use alloc::string::String;
use core::fmt;

/// The kinds of anomaly, the most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The history cannot be checked: a value is written twice, or a key is used both as a list and as a
    /// register.
    Unusable,
    /// A transaction's reads contradict each other or its own writes.
    Internal,
    /// A read saw a value that was never written.
    Garbage,
    /// A read of a list saw the same appended value twice.
    Duplicate,
    /// Two reads saw the same key's writes in different orders.
    IncompatibleOrder,
    /// Adya's G0, dirty write: a cycle of write-write dependencies between transactions.
    G0,
    /// Adya's G1a, aborted read: a transaction saw a write of one that aborted.
    G1a,
    /// Adya's G1b, intermediate read: a transaction saw a write that was not its writer's last to that key.
    G1b,
    /// Adya's G1c, circular information flow: a cycle of write-write and write-read dependencies.
    G1c,
    /// Two transactions read the same version of a key, and both wrote that key. So neither saw the other's
    /// write. This is a case of G-single.
    LostUpdate,
    /// Adya's G-single, read skew: a dependency cycle with exactly one read-write edge (anti-dependency).
    GSingle,
    /// Long fork: a dependency cycle with two or more read-write edges (anti-dependencies), no two of which
    /// are adjacent. Snapshot isolation forbids it.
    LongFork,
    /// Adya's G2-item, write skew: a dependency cycle with two or more read-write edges (anti-dependencies).
    G2Item,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Unusable => "unusable history",
            Self::Internal => "internal inconsistency",
            Self::Garbage => "garbage read",
            Self::Duplicate => "duplicate element",
            Self::IncompatibleOrder => "incompatible order",
            Self::G0 => "G0 (dirty write)",
            Self::G1a => "G1a (aborted read)",
            Self::G1b => "G1b (intermediate read)",
            Self::G1c => "G1c (circular information flow)",
            Self::LostUpdate => "lost update (G-single)",
            Self::GSingle => "G-single (read skew)",
            Self::LongFork => "long fork (G-nonadjacent)",
            Self::G2Item => "G2-item (write skew)",
        }
    }
}

/// The ordering constraint that closes a cycle of transactions, in addition to their data dependencies
/// (write-write, write-read and read-write).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Time {
    /// The cycle has only data dependencies: no serial order at all explains the reads.
    None,
    /// The cycle exists only if the order of each client process's own transactions is included.
    Process,
    /// The cycle exists only if real-time order is included: a transaction that started after another had
    /// ended must be ordered after it.
    Realtime,
}

/// An observation that no serial order of the transactions explains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    pub kind: Kind,
    pub time: Time,
    /// A description of the transactions involved and the dependencies between them. It may have several
    /// lines.
    pub detail: String,
}

impl Anomaly {
    pub(super) fn new(kind: Kind, detail: String) -> Self {
        Self { kind, time: Time::None, detail }
    }
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = match self.time {
            Time::None => "",
            Time::Process => "-process",
            Time::Realtime => "-realtime",
        };
        write!(f, "{}{suffix}: {}", self.kind.name(), self.detail)
    }
}
