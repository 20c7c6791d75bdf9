//! The requests that a member sends to a replica of a shard or of the catalog. `shard` is the group's id.

use quorate_protocol::layout;

use crate::command::{Command, Outcome};
use crate::group::{GroupAnswer, GroupRequest};
use crate::query::{Answer, Query};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Reads from a shard's state: see [`ShardHost::query`](crate::ShardHost::query).
    Query {
        shard: u32,
        query: Query,
        is_linearizable: bool,
    },
    Execute {
        shard: u32,
        command: Command,
    },
    /// A request to the coordinator of consumer groups. Only the shard's leader serves it.
    Coordinate {
        shard: u32,
        request: GroupRequest,
    },
    /// Asks which member leads the shard, without waking a quiescent shard.
    Leader {
        shard: u32,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    Answer(Answer),
    Outcome(Outcome),
    Group(GroupAnswer),
    Leader(Option<u64>),
}

impl Request {
    /// Returns true if the request or its response may carry batches.
    pub fn is_bulk(&self) -> bool {
        matches!(
            self,
            Request::Query { query: Query::Read { .. } | Query::Seek(_), .. }
                | Request::Execute {
                    command: Command::Append(_) | Command::Import(_) | Command::Copy(_),
                    ..
                }
        )
    }
}

layout!(enum Request "shard: unknown request" {
    1 => Query { shard, query, is_linearizable },
    2 => Execute { shard, command },
    3 => Coordinate { shard, request },
    4 => Leader { shard },
});
layout!(enum Response "shard: unknown response" {
    1 => Answer(answer),
    2 => Outcome(outcome),
    3 => Group(answer),
    4 => Leader(member),
});
