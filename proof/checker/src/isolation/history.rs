//! The operations and results of transactions, from which isolation is checked.
//!
//! A [`Transaction`] records one client's single attempt at a transaction. Each of its keys is a list or a
//! register. A *list* is appended to, and is read as a whole. A *register* is overwritten and read. Every
//! value is written at most once to a key in a whole history, so a read identifies its writer. A list reveals
//! more than a register, since a read shows the order of all earlier writes; prefer lists in a workload.
//!
//! A transaction that is not known to have committed has one of two outcomes. [`Status::Aborted`]: it
//! certainly did not happen. [`Status::Unknown`]: it may have happened, at any time after its start, or may
//! yet happen, or never. If unsure, record `Unknown`: the checks remain sound, only weaker. Leave out a read
//! if its result is unknown.
//!
//! Times may be in any unit, but must come from a monotonic clock. A transaction precedes another if it was
//! completed *before* the other was invoked; equal times count as concurrent.

use alloc::vec::Vec;
use bytes::Bytes;
use core::fmt;

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Committed,
    /// The transaction did not commit, and never will.
    Aborted,
    /// The transaction may have committed, or may yet do so.
    Unknown,
}

/// An operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Append a value to a list.
    Append {
        key: Bytes,
        /// The value, which must be unique for its key.
        value: u64,
    },
    /// A read of a list.
    List {
        key: Bytes,
        /// The whole list, including earlier appends of the same transaction. Empty if the key was never
        /// written.
        values: Vec<u64>,
    },
    Write {
        key: Bytes,
        /// The value, which must be unique for its key.
        value: u64,
        /// The position of this value among all values of the key, if the store reports it. A later write of
        /// the key has a greater number.
        version: Option<u64>,
    },
    /// A read of a register.
    Read {
        key: Bytes,
        /// The value read, which reflects earlier writes of the same transaction. `None` if the key was never
        /// written.
        value: Option<u64>,
        /// The position of the returned value among all values of the key, as in [`Op::Write`].
        version: Option<u64>,
    },
}

impl Op {
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Append { key, .. }
            | Self::List { key, .. }
            | Self::Write { key, .. }
            | Self::Read { key, .. } => key,
        }
    }

    /// Returns true if the operation's key is a list.
    pub(super) fn of_list(&self) -> bool {
        matches!(self, Self::Append { .. } | Self::List { .. })
    }

    /// Returns the value that the operation writes, if any.
    pub(super) fn written(&self) -> Option<u64> {
        match self {
            Self::Append { value, .. } | Self::Write { value, .. } => Some(*value),
            Self::List { .. } | Self::Read { .. } => None,
        }
    }
}

/// One attempt of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    pub id: u64,
    pub process: u64,
    pub invoked: u64,
    /// The time of completion. Ignored if the outcome is unknown.
    pub completed: u64,
    pub status: Status,
    /// The operations, in execution order.
    pub ops: Vec<Op>,
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Append { key, value } => write!(f, "append {value} to {}", Name(key)),
            Self::List { key, values } => write!(f, "read {} of {}", Values(values), Name(key)),
            Self::Write { key, value, .. } => write!(f, "write {value} to {}", Name(key)),
            Self::Read { key, value: Some(value), .. } => write!(f, "read {value} of {}", Name(key)),
            Self::Read { key, value: None, .. } => write!(f, "read nothing of {}", Name(key)),
        }
    }
}

impl fmt::Display for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "T{} of process {} [{}..", self.id, self.process, self.invoked)?;
        match self.status {
            Status::Committed => write!(f, "{}]", self.completed)?,
            Status::Aborted => write!(f, "{}] aborted", self.completed)?,
            Status::Unknown => write!(f, "?]")?,
        }
        for (at, op) in self.ops.iter().enumerate() {
            write!(f, "{} {op}", if at == 0 { ":" } else { "," })?;
        }
        Ok(())
    }
}

pub(super) struct Name<'a>(pub &'a [u8]);

impl fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.escape_ascii())
    }
}

/// Displays a list, or only its end if it is long.
struct Values<'a>(&'a [u64]);

impl fmt::Display for Values<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN: usize = 8;
        let hidden = self.0.len().saturating_sub(SHOWN);
        write!(f, "[")?;
        if hidden > 0 {
            write!(f, "({hidden} more) ")?;
        }
        for (at, value) in self.0.iter().skip(hidden).enumerate() {
            write!(f, "{}{value}", if at == 0 { "" } else { " " })?;
        }
        write!(f, "]")
    }
}
