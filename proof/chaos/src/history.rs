//! What clients and the operator have observed. Times count from the start of the load.

use std::time::Duration;

use crate::faults::Target;
use crate::{Fault, MEMBERS, Role};

/// The longest time between the ends of two requests for `/readyz`.
pub const PROBE_PERIOD: Duration = Duration::from_millis(3_500);

/// Identifies a write. A write that begins later has a higher id, and none is ever sent twice.
pub type WriteId = u64;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Span {
    pub from: Duration,
    pub to: Duration,
}

/// What the checks know of a service.
#[derive(Clone, Debug)]
pub struct Description {
    pub name: &'static str,
    /// The groups without which it cannot serve, by kind and name, such as `keyspace default`.
    pub groups: Vec<String>,
    /// Each write goes to this many partitions.
    pub partitions: usize,
    pub streaming: Streaming,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Streaming {
    None,
    /// A new stream continues where the last one ended.
    Resuming,
    /// A stream has only what is written while it is open.
    Live,
}

/// One copy of a write, in a stream or in the final contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    pub partition: usize,
    pub id: WriteId,
}

/// A write, and then a read of a write that has been acknowledged to any client of the service.
#[derive(Clone, Debug)]
pub struct Operation {
    pub span: Span,
    pub id: WriteId,
    pub is_acknowledged: bool,
    /// The acknowledged write that the read did not find.
    pub missed: Option<WriteId>,
    pub error: Option<String>,
}

#[derive(Clone, Debug)]
pub enum StreamEvent {
    Opened,
    /// An attempt to open the stream, which began at this time, has failed.
    Refused(Duration, String),
    Received(Entry),
    Ended(String),
}

/// The observations of the client of one service on one member, in the order of time.
#[derive(Clone, Debug, Default)]
pub struct ClientHistory {
    pub operations: Vec<Operation>,
    pub stream: Vec<(Duration, StreamEvent)>,
}

impl ClientHistory {
    /// Returns the operations that began and ended within the span.
    pub fn operations_in(&self, span: Span) -> &[Operation] {
        let later = &self.operations[self.operations.partition_point(|it| it.span.from < span.from)..];
        &later[..later.partition_point(|it| it.span.to <= span.to)]
    }

    pub fn events_in(&self, span: Span) -> impl Iterator<Item = &StreamEvent> {
        let later = &self.stream[self.stream.partition_point(|(at, _)| *at < span.from)..];
        later.iter().take_while(move |(at, _)| *at <= span.to).map(|(_, event)| event)
    }
}

#[derive(Clone, Debug)]
pub struct ServiceHistory {
    pub description: Description,
    pub clients: [ClientHistory; MEMBERS],
}

#[derive(Clone, Debug, Default)]
pub struct History {
    /// The start of the load, since the Unix epoch.
    pub epoch: Duration,
    pub services: Vec<ServiceHistory>,
    /// For each member, the requests for `/readyz` that have failed, each from the end of the one before.
    pub unready: [Vec<Span>; MEMBERS],
}

impl History {
    pub fn is_ready(&self, member: usize, throughout: Span) -> bool {
        let failures = &self.unready[member];
        let next = failures.get(failures.partition_point(|failure| failure.to < throughout.from));
        next.is_none_or(|failure| failure.from > throughout.to)
    }

    pub fn ready_among(&self, members: &[usize], throughout: Span) -> Vec<usize> {
        members.iter().copied().filter(|&member| self.is_ready(member, throughout)).collect()
    }
}

/// An answer of `quorate status --groups`. It has no groups if the command got no answer.
#[derive(Clone, Debug)]
pub struct Status {
    pub is_success: bool,
    pub down: Vec<usize>,
    pub groups: Vec<Group>,
    /// The standard error, which is shown but not judged.
    pub findings: String,
}

#[derive(Clone, Debug)]
pub struct Group {
    /// The kind and the name.
    pub name: String,
    pub state: String,
    pub wanted: usize,
    pub current: Vec<usize>,
}

/// What was seen once the cluster had had its time to cope with a fault.
#[derive(Clone, Debug)]
pub struct Observation {
    pub window: Span,
    /// The members that must serve while they are ready.
    pub members: Vec<usize>,
    /// The status is asked a second time if it disagrees with the clients, since it may show an election.
    pub statuses: Vec<Status>,
}

/// The stop of a member that `node can-stop` has allowed during a fault.
#[derive(Clone, Debug)]
pub struct Stop {
    pub member: usize,
    pub signalled: Duration,
    /// From the end of its process until all clients were served again, or should have been.
    pub span: Span,
}

#[derive(Clone, Debug)]
pub struct Recovery {
    /// From the healing until the cluster had recovered, or should have.
    pub span: Span,
    pub status: Status,
}

#[derive(Clone, Debug)]
pub struct Episode {
    pub fault: &'static Fault,
    pub role: Role,
    pub target: Target,
    /// The leaders and followers before the fault, in words.
    pub placements: String,
    pub begun: Duration,
    pub observation: Observation,
    pub stop: Option<Stop>,
    pub recovery: Recovery,
    /// Procedures that have failed, and members that have ended without a cause.
    pub failures: Vec<String>,
}

/// Returns the names of these members, for a report.
pub fn names(members: &[usize]) -> String {
    match members {
        [] => "none".into(),
        _ => Vec::from_iter(members.iter().map(|member| format!("m{member}"))).join(","),
    }
}
