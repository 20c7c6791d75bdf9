//! Formats transcripts, with one line per effect.

use quorate_protocol::{Ballot, ClientMessage, Entry, EntryKind, ForwardId, Membership, NodeId, WriteOp};

/// The level of detail of a transcript.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// The transcript stays empty.
    Silent,
    /// Shows only what all cores have in common: the leader, the applied commands, and the reads served. The
    /// output of each script command is sorted by node.
    Neutral,
    /// Also shows rounds, indexes, writes and messages.
    Full,
}

pub fn show_data(entry: &Entry) -> String {
    match entry.kind {
        EntryKind::Noop => "noop".into(),
        EntryKind::Config => match Membership::from_bytes(entry.data.clone()) {
            Ok(membership) => format!("({})", show_membership(&membership)),
            Err(malformed) => malformed.to_string(),
        },
        EntryKind::Command => String::from_utf8_lossy(&entry.data).into_owned(),
    }
}

/// Returns the kind and the content of a message that carries a client's proposal or read between members.
pub fn show_client_message(message: &ClientMessage) -> (&'static str, String) {
    match message {
        ClientMessage::Forward { id: ForwardId { number, .. }, proposals } => {
            let shown: Vec<_> = proposals.iter().map(|data| String::from_utf8_lossy(data)).collect();
            ("Forward", format!("number={number} [{}]", shown.join(" ")))
        }
        ClientMessage::ReadIndex { .. } => ("ReadIndex", String::new()),
        ClientMessage::ReadIndexReply { index, .. } => ("ReadIndexReply", format!("index={index}")),
        ClientMessage::ForwardReply { upto, is_over } => {
            ("ForwardReply", format!("upto={}{}", upto.number, if *is_over { " over" } else { "" }))
        }
    }
}

/// Formats a membership: `1 2 3`, `1 2 4 from 1 2 3` while joint, `1 2 3 learners 4`, `nobody`.
pub fn show_membership(membership: &Membership) -> String {
    let list = |nodes: Vec<NodeId>| nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(" ");
    let mut shown = match membership.is_empty() {
        true => "nobody".into(),
        false => list(membership.voters().nodes().to_vec()),
    };
    if membership.is_joint() {
        shown.push_str(&format!(" from {}", list(membership.outgoing().nodes().to_vec())));
    }
    if !membership.learners().is_empty() {
        shown.push_str(&format!(" learners {}", list(membership.learners().iter().copied().collect())));
    }
    shown
}

/// Formats an entry as `index:round=content`.
pub fn show_entry(entry: &Entry) -> String {
    format!("{}:{}={}", entry.id.index, entry.id.ballot.round, show_data(entry))
}

fn show_entries(entries: &[Entry]) -> String {
    let shown: Vec<String> = entries.iter().map(show_entry).collect();
    shown.join(" ")
}

pub fn show_op(op: &WriteOp) -> String {
    match op {
        WriteOp::Meta { promised, joined } if *joined == Ballot::default() => format!("promise {promised}"),
        WriteOp::Meta { promised, joined } => format!("promise {promised} joined {joined}"),
        WriteOp::Append(entries) => format!("append {}", show_entries(entries)),
        WriteOp::Put(entries) => format!("put {}", show_entries(entries)),
        WriteOp::Truncate(index) => format!("truncate after {index}"),
        WriteOp::Reset { id } => format!("reset {}:{}", id.index, id.ballot.round),
        WriteOp::Purge { id } => format!("purge {}:{}", id.index, id.ballot.round),
    }
}

/// Sorts the lines of a [`Detail::Neutral`] report, so that it does not depend on the order in which messages
/// were delivered. The lines are grouped by node. Each node has, in this order: the leader that it last
/// reported, the entries that it applied, and its clients' results.
pub(crate) fn neutral(lines: Vec<String>) -> Vec<String> {
    let place = |line: &String| {
        let mut words = line.split_whitespace();
        let node: u64 = words.next().and_then(|word| word.parse().ok()).unwrap_or(u64::MAX);
        let kind = match words.next() {
            Some("leads" | "follows") => 0,
            Some("applies" | "takes") => 1,
            _ => 2,
        };
        (node, kind)
    };
    let mut lines = lines;
    lines.sort_by_key(place);
    let last_of_its_kind = |at: usize| lines.get(at + 1).is_none_or(|next| place(next) != place(&lines[at]));
    let kept: Vec<bool> =
        (0..lines.len()).map(|at| place(&lines[at]).1 != 0 || last_of_its_kind(at)).collect();
    lines.into_iter().zip(kept).filter(|(_, kept)| *kept).map(|(line, _)| line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neutral_lines_are_sorted_by_node_with_its_last_leader() {
        let told = [
            "  2 applies b",
            "  1 follows 3",
            "  2 leads",
            "  1 applies b",
            "  1 follows 2",
            "  1 serves read 7",
        ];
        let expected = ["  1 follows 2", "  1 applies b", "  1 serves read 7", "  2 leads", "  2 applies b"];
        assert_eq!(neutral(told.map(String::from).to_vec()), expected);
    }
}
