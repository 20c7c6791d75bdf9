//! The protocols that can be simulated.

use quorate_protocol::Random;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// Consensus: Ongaro and Ousterhout 2014.
    #[default]
    Raft,
    /// Consensus: Lamport 2001, one instance per slot.
    Paxos,
    /// Consensus: Junqueira, Reed and Serafini 2011.
    Zab,
    /// Atomic commit: Gray 1978, with presumed abort.
    TwoPhase,
    /// Atomic commit: Skeen 1981, with quorum termination.
    ThreePhase,
    /// A ring: Stoica and others 2001, as corrected by Zave 2017.
    Chord,
    /// The object store, whose buckets use one of the consensus protocols.
    Files,
    /// Kafka topics in addition to the object store. Shards use the same consensus protocol as buckets.
    Topics,
    /// A cache with Redis's protocol, whose journal uses one of the consensus protocols.
    Caches,
    /// Mirrors on a Chord ring, which share downloads and store values by name.
    Mirror,
    /// A sharded cache that grows and shrinks.
    Shards,
    /// A virtual host with AMQP's queues, whose log uses one of the consensus protocols.
    Queues,
}

impl Protocol {
    pub const ALL: [Protocol; 12] = [
        Protocol::Raft,
        Protocol::Paxos,
        Protocol::Zab,
        Protocol::TwoPhase,
        Protocol::ThreePhase,
        Protocol::Chord,
        Protocol::Files,
        Protocol::Topics,
        Protocol::Caches,
        Protocol::Mirror,
        Protocol::Shards,
        Protocol::Queues,
    ];

    pub const CONSENSUS: [Protocol; 3] = [Protocol::Raft, Protocol::Paxos, Protocol::Zab];

    pub const ATOMIC: [Protocol; 2] = [Protocol::TwoPhase, Protocol::ThreePhase];

    pub fn name(self) -> &'static str {
        match self {
            Protocol::Raft => "raft",
            Protocol::Paxos => "paxos",
            Protocol::Zab => "zab",
            Protocol::TwoPhase => "two-phase",
            Protocol::ThreePhase => "three-phase",
            Protocol::Chord => "chord",
            Protocol::Files => "files",
            Protocol::Topics => "topics",
            Protocol::Caches => "caches",
            Protocol::Mirror => "mirror",
            Protocol::Shards => "shards",
            Protocol::Queues => "queues",
        }
    }

    /// Returns true for protocols of atomic commit.
    pub fn is_atomic(self) -> bool {
        Protocol::ATOMIC.contains(&self)
    }

    /// Returns true if the world has an object store.
    pub const fn has_files(self) -> bool {
        matches!(self, Protocol::Files | Protocol::Topics)
    }

    /// Returns true if the world runs a service on top of a protocol. Such a world cannot be run
    /// interactively, and is not a part of the lab in the browser.
    pub const fn is_service(self) -> bool {
        self.has_files()
            || matches!(self, Protocol::Caches | Protocol::Mirror | Protocol::Shards | Protocol::Queues)
    }

    /// Returns true if the size of write quorums can be configured.
    pub fn has_flexible_quorums(self) -> bool {
        self == Protocol::Paxos
    }

    pub fn named(name: &str) -> Option<Protocol> {
        Protocol::ALL.into_iter().find(|protocol| protocol.name() == name)
    }
}

/// What each site consists of in a world of atomic commit: one process, or a group of replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sites {
    /// Single processes, each with its own disk.
    Processes,
    /// Groups of three replicas that use this consensus protocol.
    Groups(Protocol),
}

impl Sites {
    pub const ALL: [Sites; 4] = [
        Sites::Processes,
        Sites::Groups(Protocol::Raft),
        Sites::Groups(Protocol::Paxos),
        Sites::Groups(Protocol::Zab),
    ];

    pub fn name(self) -> &'static str {
        match self {
            Sites::Processes => "none",
            Sites::Groups(protocol) => protocol.name(),
        }
    }

    pub fn named(name: &str) -> Option<Sites> {
        Sites::ALL.into_iter().find(|sites| sites.name() == name)
    }

    /// Chooses at random what the sites consist of. In half of the worlds, each site is a single process.
    pub fn draw(random: &mut Random) -> Self {
        let group = random.between(1, 4) as usize;
        if random.percent(50) { Sites::Processes } else { Sites::ALL[group] }
    }

    /// Returns the consensus protocol within a site. A site that is a single process runs as a group with one
    /// member.
    pub fn consensus(self) -> Protocol {
        match self {
            Sites::Processes => Protocol::Raft,
            Sites::Groups(protocol) => protocol,
        }
    }

    pub fn members(self) -> usize {
        match self {
            Sites::Processes => 1,
            Sites::Groups(_) => 3,
        }
    }
}
