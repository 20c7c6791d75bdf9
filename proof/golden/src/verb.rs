//! The commands of a test script.
//!
//! Nodes are given as positional arguments, and optional arguments as `key=value`. A node is a number from 1;
//! an empty list of nodes means all running ones.
//!
//! `deliver`, `drop` and `dup` act on messages that are in flight when the command begins, oldest first on
//! each link. These arguments select the messages: `from=1`, `to=2`, `kind=Vote` (the core's name for a kind
//! of message), `n=1` (at most this many on each link), `at=2` (on each link, only the message at this
//! position among the selected messages, counting from 0).

use goldenscript::Command;

#[derive(Debug, Command)]
pub enum Verb {
    /// Set up a cluster with empty disks, and start all nodes.
    Cluster {
        #[arg(key)]
        nodes: u64,
        /// Further nodes, which are not members yet.
        #[arg(key)]
        spares: Option<u64>,
        /// Enables reads by lease, with this bound on clock drift in percent.
        #[arg(key)]
        lease: Option<u8>,
        /// The node that is preferred as leader: it gets priority 1, and the others 0.
        #[arg(key)]
        priority: Option<u64>,
        #[arg(key)]
        seed: Option<u64>,
        /// Sets `Config::election_ticks`.
        #[arg(key)]
        election_ticks: Option<u32>,
        /// Sets `Config::heartbeat_ticks`.
        #[arg(key)]
        heartbeat_ticks: Option<u32>,
        /// Sets `Config::max_message_bytes`.
        #[arg(key)]
        message_bytes: Option<usize>,
        /// Sets `Config::max_inflight`.
        #[arg(key)]
        inflight: Option<usize>,
        /// Sets `Config::max_uncommitted_bytes`.
        #[arg(key)]
        uncommitted_bytes: Option<usize>,
    },
    /// Restart a node from a prepared disk, which holds the given promised round and log entries.
    Preset {
        node: u64,
        /// The round of each log entry, starting with the entry at index 1.
        #[arg(pos, many, optional)]
        log: Vec<u64>,
        /// The promised round; by default the last entry's.
        #[arg(key)]
        round: Option<u64>,
        /// The node that was voted for in the promised round.
        #[arg(key)]
        vote: Option<u64>,
        /// The round of the last leader whose history this node has adopted (Zab's `currentEpoch`).
        #[arg(key)]
        joined: Option<u64>,
    },
    /// Set the promised round on a node's disk, and restart the node: `promise 1 5` sets round 5 on node 1.
    Promise(u64, u64),
    /// Ask a node to change the membership: `change 1 1 2 3 4 learners=5,6` asks node 1 for the voters 1 to 4
    /// and the learners 5 and 6.
    Change {
        node: u64,
        #[arg(pos, many)]
        voters: Vec<u64>,
        /// The learners, separated by commas.
        #[arg(key)]
        learners: Option<String>,
    },
    /// Ask a node to transfer its leadership: `transfer 1 2` asks node 1 to hand over to node 2.
    Transfer(u64, u64),
    /// Make a node withdraw its election priority, as it does before it stops.
    Withdraw(u64),
    /// Damage a node's log and restart the node: `damage 1 3` leaves the first 3 entries of node 1 intact.
    Damage(u64, u64),
    Tick {
        #[arg(pos, many, optional)]
        nodes: Vec<u64>,
        #[arg(key)]
        n: Option<u32>,
    },
    /// Let ticks pass at a node until its election timer runs out.
    Campaign(u64),
    /// Let a node campaign until it is elected. After each attempt, deliver all messages.
    Elect(u64),
    /// Deliver the messages in flight, oldest first. Filters such as `from=1 to=2` select some of them.
    Deliver(#[arg(key, many, optional)] Pick),
    /// Drop the messages in flight, if any.
    Drop(#[arg(key, many, optional)] Pick),
    /// Duplicate the messages in flight.
    Dup(#[arg(key, many, optional)] Pick),
    /// Show the messages in flight.
    Queue,
    /// Cut all of a node's links.
    Isolate(u64),
    /// Cut the links between two nodes, or only from the first to the second.
    Cut {
        a: u64,
        b: u64,
        /// Whether to cut only the link from `a` to `b`.
        #[arg(key)]
        oneway: Option<bool>,
    },
    /// Restore all links, or only the links of one node.
    Heal(Option<u64>),
    /// Break and restore the connection between two nodes.
    Reset(u64, u64),
    Sync {
        node: u64,
        /// How many writes to sync; by default all.
        #[arg(key)]
        n: Option<usize>,
    },
    /// Set whether writes become durable at once: `autosync off 1 2`.
    Autosync(String, #[arg(pos, many, optional)] Vec<u64>),
    /// Set whether snapshots are made at once: `autoimage off 1`.
    Autoimage(String, #[arg(pos, many, optional)] Vec<u64>),
    /// Make a snapshot that a node's core has requested: `image 1 2` makes the snapshot that node 1 wants to
    /// send to node 2.
    Image(u64, u64),
    /// Crash nodes, which lose what is not durable.
    Crash(#[arg(pos, many)] Vec<u64>),
    Restart(#[arg(pos, many)] Vec<u64>),
    Propose(u64, #[arg(pos, many)] Vec<String>),
    Read(u64, u64),
    /// Checkpoint a node's state machine and compact its log: `compact 1 5` compacts node 1 up to index 5.
    Compact(u64, u64),
    /// Deliver messages and sync writes until nothing is left to do.
    Stabilize(#[arg(pos, many, optional)] Vec<u64>, #[arg(key = "traffic")] Option<bool>),
    /// Let `n` ticks pass at all running nodes. After each tick, deliver all messages.
    Settle {
        #[arg(key)]
        n: Option<u32>,
    },
    Status(#[arg(pos, many, optional)] Vec<u64>),
    Log(u64),
    /// Show the commands that a node has applied.
    State(u64),
    /// Assert a fact about the cluster, such as `expect leader 1`. See `expect.rs` for all assertions.
    Expect(#[arg(pos, many)] Vec<String>, #[arg(key, many, optional)] Pick),
}

/// `key=value` arguments. They select messages (`from`, `to`, `at`, `n`, `kind`) or, in `expect sent`, give
/// the expected count (`n`, `max`).
pub type Pick = Vec<(String, String)>;
