//! Keeps the offsets of a [delayed request](crate::transaction) out of its producer's next transaction.

use super::Coordinator;
use crate::group::GroupCall;
use crate::transaction::Marker;

/// A producer that is forgotten beyond this number repeats one request.
const MAX_PRODUCERS: usize = 20_000;

impl Coordinator {
    /// Turns a `CommitOnConnection` into the commit, or returns `None` if its connection is not trusted.
    pub(super) fn unless_delayed(&mut self, call: GroupCall) -> Option<GroupCall> {
        let GroupCall::CommitOnConnection { connection, is_confirmed, identity, generation, offsets, ticket } =
            call
        else {
            return Some(call);
        };
        if is_confirmed {
            if self.connections.len() >= MAX_PRODUCERS {
                self.connections.pop_first();
            }
            self.connections.insert(ticket.producer.id, connection);
        }
        (self.connections.get(&ticket.producer.id) == Some(&connection))
            .then_some(GroupCall::CommitInTransaction { identity, generation, offsets, ticket })
    }

    /// A producer that aborts may have given up a request without repeating it.
    pub fn on_marker(&mut self, marker: &Marker) {
        if !marker.is_commit {
            self.connections.remove(&marker.producer.id);
        }
    }
}
