//! Client operations and their results.
//!
//! An [`Operation`] is one request of one client, with the times of invocation and response, and the result.
//! Three outcomes must be distinguished:
//!
//! - [`Completion::Ok`]: the response arrived; the operation took effect once, at one instant between the two
//!   times.
//! - [`Completion::Failed`]: the store refused the request and guarantees that nothing happened. The checks
//!   require only that the operation's effect is never seen.
//! - [`Completion::Ambiguous`]: a timeout, a lost connection, or an error without any guarantee. The
//!   operation may take effect at any time after its invocation, even after the client's later operations, or
//!   never.
//!
//! If unsure, record `Ambiguous`: the checks remain sound, only weaker.
//!
//! Times may be in any unit, but must come from a monotonic clock. Operation `a` precedes `b` if `a.answered
//! < b.invoked`. Equal times count as concurrent. So if a host's clock stands still during a step, the host
//! should use a counter instead, as [`Recorder`] does.
//!
//! Record only linearizable reads. A serializable read may be stale: check it with [`crate::replay`]. If a
//! key has a lease, leave it out of the linearizability check, since the lease's expiry deletes the key
//! without a client's operation.

use alloc::vec::Vec;
use bytes::Bytes;
use core::fmt;

/// The value, revisions and version of an existing key, as a read returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub value: Bytes,
    /// The revision of the put that last created the key.
    pub create_revision: u64,
    /// Revision of the newest put.
    pub mod_revision: u64,
    /// The number of puts since the key was created, including the put that created it.
    pub version: u64,
}

/// A request on one key. A transaction over several keys is recorded as one operation per key, all with the
/// same client and times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    Put {
        key: Bytes,
        value: Bytes,
    },
    Get {
        key: Bytes,
    },
    Delete {
        key: Bytes,
    },
    /// A compare-and-swap: it acts as a put if the key's `mod_revision` equals `expect`, and as a get
    /// otherwise. An `expect` of 0 requires that the key does not exist.
    Cas {
        key: Bytes,
        /// The `mod_revision` that the key must have for the put to happen.
        expect: u64,
        value: Bytes,
    },
}

impl Call {
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Put { key, .. } | Self::Get { key } | Self::Delete { key } | Self::Cas { key, .. } => key,
        }
    }

    /// Returns the value that the call writes, if any.
    pub fn value(&self) -> Option<&Bytes> {
        match self {
            Self::Put { value, .. } | Self::Cas { value, .. } => Some(value),
            Self::Get { .. } | Self::Delete { .. } => None,
        }
    }
}

/// The result of a call. `revision` comes from the response header: it is the store's revision when the
/// operation took effect. For a write, that is the revision that the write created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Return {
    Put {
        revision: u64,
    },
    Get {
        revision: u64,
        record: Option<Record>,
    },
    Delete {
        revision: u64,
        /// Keys deleted: 0 or 1.
        deleted: u64,
    },
    Cas {
        revision: u64,
        succeeded: bool,
        /// The key's current record, which is returned if the comparison failed and the key exists.
        found: Option<Record>,
    },
}

impl Return {
    pub fn revision(&self) -> u64 {
        match self {
            Self::Put { revision }
            | Self::Get { revision, .. }
            | Self::Delete { revision, .. }
            | Self::Cas { revision, .. } => *revision,
        }
    }

    /// Returns true if the response acknowledges a change, so that `revision` is that of the change.
    pub fn wrote(&self) -> bool {
        match self {
            Self::Put { .. } => true,
            Self::Get { .. } => false,
            Self::Delete { deleted, .. } => *deleted > 0,
            Self::Cas { succeeded, .. } => *succeeded,
        }
    }
}

/// How an operation ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Completion {
    Ok(Return),
    /// The operation did not take effect, and never will.
    Failed,
    /// The operation may have taken effect, or may yet do so.
    Ambiguous,
}

/// One request of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    pub client: u64,
    pub invoked: u64,
    /// When the outcome was known. Ignored for an ambiguous operation.
    pub answered: u64,
    pub call: Call,
    pub outcome: Completion,
}

impl Operation {
    pub fn answer(&self) -> Option<&Return> {
        match &self.outcome {
            Completion::Ok(answer) => Some(answer),
            Completion::Failed | Completion::Ambiguous => None,
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client {} [{}..", self.client, self.invoked)?;
        match self.outcome {
            Completion::Ambiguous => write!(f, "?] ")?,
            _ => write!(f, "{}] ", self.answered)?,
        }
        match &self.call {
            Call::Put { key, value } => write!(f, "put {key:?}={}", Short(value))?,
            Call::Get { key } => write!(f, "get {key:?}")?,
            Call::Delete { key } => write!(f, "delete {key:?}")?,
            Call::Cas { key, expect, value } => {
                write!(f, "if mod({key:?})=={expect} put {}", Short(value))?;
            }
        }
        match &self.outcome {
            Completion::Ok(answer) => write!(f, " -> {answer}"),
            Completion::Failed => write!(f, " -> failed"),
            Completion::Ambiguous => write!(f, " -> unknown"),
        }
    }
}

impl fmt::Display for Return {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put { revision } => write!(f, "revision {revision}"),
            Self::Get { revision, record } => {
                write!(f, "{} at revision {revision}", DisplayRecord(record.as_ref()))
            }
            Self::Delete { revision, deleted } => write!(f, "deleted {deleted} at revision {revision}"),
            Self::Cas { revision, succeeded: true, .. } => write!(f, "done at revision {revision}"),
            Self::Cas { revision, found, .. } => {
                write!(f, "refused, {} at revision {revision}", DisplayRecord(found.as_ref()))
            }
        }
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} (create {}, mod {}, version {})",
            Short(&self.value),
            self.create_revision,
            self.mod_revision,
            self.version
        )
    }
}

/// Displays a key's `Record`, or that the key does not exist.
struct DisplayRecord<'a>(Option<&'a Record>);

impl fmt::Display for DisplayRecord<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(record) => write!(f, "found {record}"),
            None => write!(f, "found nothing"),
        }
    }
}

/// Displays the beginning of a value, so that reports stay readable with large values.
pub(crate) struct Short<'a>(pub &'a [u8]);

impl fmt::Display for Short<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const HEAD_BYTES: usize = 24;
        let head = self.0.get(..HEAD_BYTES).unwrap_or(self.0);
        write!(f, "\"{}\"", head.escape_ascii())?;
        if head.len() < self.0.len() { write!(f, "… ({} bytes)", self.0.len()) } else { Ok(()) }
    }
}

/// Identifies an operation between its invocation and its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(usize);

/// Records operations and stamps them with a counter, so that all times are distinct.
///
/// An operation stays ambiguous until its end is recorded, so the history is valid even if the run stops
/// while operations are in flight.
#[derive(Clone, Debug, Default)]
pub struct Recorder {
    clock: u64,
    operations: Vec<Operation>,
}

impl Recorder {
    pub fn new() -> Self {
        Self::default()
    }

    /// Records the invocation of `call` by `client`.
    pub fn invoke(&mut self, client: u64, call: Call) -> Ticket {
        let invoked = self.now();
        let outcome = Completion::Ambiguous;
        self.operations.push(Operation { client, invoked, answered: u64::MAX, call, outcome });
        Ticket(self.operations.len() - 1)
    }

    /// Records the end of an operation. Does nothing if the operation has ended already, or if `outcome` is
    /// `Ambiguous`, which is the initial outcome of every operation.
    pub fn end(&mut self, ticket: Ticket, outcome: Completion) {
        let answered = self.now();
        if outcome == Completion::Ambiguous {
            return;
        }
        if let Some(operation) = self.operations.get_mut(ticket.0)
            && operation.outcome == Completion::Ambiguous
        {
            operation.answered = answered;
            operation.outcome = outcome;
        }
    }

    /// Returns all operations recorded so far, in order of invocation.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    pub fn into_operations(self) -> Vec<Operation> {
        self.operations
    }

    fn now(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }
}
