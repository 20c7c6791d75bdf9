//! The consensus protocols, by name.

use std::fmt;
use std::str::FromStr;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Protocol {
    #[default]
    Raft,
    /// Multi-Paxos.
    Paxos,
    Zab,
}

impl Protocol {
    /// All protocols, the default first.
    pub const ALL: [Protocol; 3] = [Protocol::Raft, Protocol::Paxos, Protocol::Zab];

    /// The names of [`Protocol::ALL`].
    pub const NAMES: [&str; 3] = [Protocol::Raft.name(), Protocol::Paxos.name(), Protocol::Zab.name()];

    pub const fn name(self) -> &'static str {
        match self {
            Protocol::Raft => "raft",
            Protocol::Paxos => "paxos",
            Protocol::Zab => "zab",
        }
    }

    /// Returns true if the protocol allows a write quorum other than a majority.
    pub const fn has_flexible_quorums(self) -> bool {
        matches!(self, Protocol::Paxos)
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Protocol {
    type Err = String;

    fn from_str(name: &str) -> Result<Protocol, String> {
        let found = Protocol::ALL.into_iter().find(|protocol| protocol.name() == name);
        found.ok_or_else(|| format!("one of {}", Protocol::NAMES.join(", ")))
    }
}
