//! Builds a node's *view*: the part of its state on which properties are checked. In the view, entries are
//! replaced by interned numbers.

use bytes::Bytes;
use quorate_protocol::codec::Writer;
use quorate_protocol::{Ballot, Entry, Index, NodeId, Role};

use crate::history::View;
use crate::intern::Interner;
use crate::node::{Core, Node, describe_entry, rank};
use crate::world::NODES;

/// Interns an entry, and returns its number. If the log may have holes, as in Paxos, the entry's ballot is
/// ignored.
pub(crate) fn entry_number<C: Core>(entries: &mut Interner<Bytes, Entry>, entry: &Entry) -> u32 {
    let mut entry = entry.clone();
    if C::CAPS.sparse_log {
        entry.id.ballot = Ballot::default();
    }
    entries.number(Writer::whole(&entry), || entry)
}

pub(crate) fn view_of<C: Core>(node: &Node<C>, id: u64, entries: &mut Interner<Bytes, Entry>) -> View {
    let status = node.core.status();
    let log = node.core.entries(Index(1), status.last.index);
    let mut number =
        |log: &[Entry]| -> Vec<u32> { log.iter().map(|entry| entry_number::<C>(entries, entry)).collect() };
    let numbers = number(&log);
    let accepted = log.iter().zip(&numbers);
    let accepted = accepted.map(|(entry, &number)| (entry.id.index.0, rank::<C>(entry.id.ballot), number));
    let bits = |holds: &dyn Fn(NodeId) -> bool| -> u32 {
        (1..=NODES as u64).filter(|id| holds(NodeId(*id))).map(|id| 1u32 << id).sum()
    };
    let membership = &status.membership;
    let mut quorums = vec![bits(&|node| membership.voters().contains(node))];
    if membership.is_joint() {
        quorums.push(bits(&|node| membership.is_voter(node) && membership.outgoing().contains(node)));
    }
    let entries: Vec<String> = log.iter().map(describe_entry).collect();
    let role = match (status.role, status.leader) {
        (Role::Follower, Some(leader)) => format!("follows {leader}"),
        (role, _) => format!("{role:?}").to_lowercase(),
    };
    let text = format!(
        "{role}, round {}, votes for {}, log [{}], commit {}, {} writes pending",
        status.promised.round,
        status.promised.node,
        entries.join(" "),
        status.commit,
        node.pending()
    );
    View {
        id,
        disk: number(&node.disk.entries),
        accepted: if C::CAPS.sparse_log { accepted.collect() } else { Vec::new() },
        log: numbers,
        leads: node.leads(),
        acts_as_leader: status.role == Role::Leader,
        round: rank::<C>(status.promised),
        round_number: status.promised.round,
        quorums,
        pending: node.pending(),
        text,
    }
}
