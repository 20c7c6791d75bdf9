//! What the experiments need from a consensus core, whatever its protocol.

use quorate_protocol::{
    Ballot, Config, Consensus, Entry, EntryKind, Index, LogId, NodeId, Random, Recovered,
};

/// What the experiments need from a core in addition to [`Consensus`].
pub(crate) trait ExperimentCore: Consensus {
    /// Returns the heartbeat that the leader of round 1 (Raft's term 1) sends.
    fn heartbeat() -> Self::Message;

    /// Returns true if a message is a request and not a reply.
    fn is_request(message: &Self::Message) -> bool;
}

/// Creates a node that followed node 1 in round 1 and has `entries` entries of that round.
pub(crate) fn node<C: Consensus>(config: Config, entries: u64, random: Random) -> C {
    let ballot = Ballot { round: 1, node: NodeId(1) };
    let entry = |index| Entry {
        id: LogId { ballot, index: Index(index) },
        kind: EntryKind::Noop,
        data: bytes::Bytes::new(),
    };
    let durable =
        Recovered { promised: ballot, entries: (1..=entries).map(entry).collect(), ..Recovered::default() };
    C::recover(config, durable, random)
}
