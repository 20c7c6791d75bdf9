//! Raft as a pure value.
//!
//! Source: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", extended version
//! (2014), cited as §n; Ongaro's dissertation "Consensus: Bridging Theory and Practice" (2014), cited as
//! dissertation §n. The TLA+ names of the safety properties are those of the dissertation's appendix B.
//!
//! `docs/learn/raft.md` maps the paper's terms to types and lists all messages. The rules on which safety
//! depends are the methods of [`Rules`].
//!
//! # Example
//!
//! Three replicas elect a leader and commit an entry. Their network and their disks are one queue of events.
//!
//! ```
//! use quorate_protocol::{Config, Consensus, Effect, Event, Index, NodeId, Random, Recovered, Role};
//! use quorate_raft::Raft;
//!
//! let ids = [1, 2, 3].map(NodeId);
//! let start = |id| Raft::recover(Config::new(id, ids.to_vec()), Recovered::default(), Random::new(id.0));
//! let mut replicas: [Raft; 3] = ids.map(start);
//! let mut events = std::collections::VecDeque::new();
//! while replicas.iter().any(|replica| replica.status().commit < Index(2)) {
//!     let (at, event) = events.pop_front().unwrap_or_else(|| {
//!         events.extend([(1, Event::Tick), (2, Event::Tick)]);
//!         (0, Event::Tick)
//!     });
//!     let mut effects = Vec::new();
//!     replicas[at].step(event, &mut effects);
//!     events.extend(effects.into_iter().filter_map(|effect| match effect {
//!         Effect::Write { seq, .. } => Some((at, Event::Durable(seq))),
//!         Effect::Send { to, message, .. } => Some((to.0 as usize - 1, Event::Receive { from: ids[at], message })),
//!         Effect::Role { role: Role::Leader, .. } => Some((at, Event::Propose(vec!["x = 1".into()]))),
//!         _ => None,
//!     }));
//! }
//! assert_eq!(replicas[0].entries(Index(2), Index(2))[0].data, "x = 1");
//! ```
//!
//! # What is added to the paper
//!
//! * **PreVote** (dissertation §9.6): a node that cannot win does not disturb the leader.
//! * **CheckQuorum** (dissertation §6.2): a leader that hears from no quorum within an election timeout steps
//!   down, and a voter that hears from a leader ignores candidates.
//! * **Reads confirmed by a quorum** (ReadIndex, dissertation §6.4), also at followers. Many reads share one
//!   round of heartbeats.
//! * **Parallel fsync** (dissertation §10.2.1): a leader sends entries before they are on its own disk; its
//!   own copy counts towards a quorum only once it is durable.
//! * **Joint membership**, learners, leadership transfer, priority, reads by lease: modules `membership`,
//!   `transfer`, `reads`.
//! * **Damaged logs**: a node whose disk has lost entries votes as if it still had them.
//! * **Forwarding**: a follower forwards its clients' proposals to the leader, and each enters the log at
//!   most once.
//!
//! A leader's bookkeeping is shared with the other protocols: [`quorate_protocol::leadership`].
//!
//! # Invariants
//!
//! 1. The term never decreases, and at most one vote is given in each.
//! 2. `base <= commit <= last`, where `base` is the index just before the log's first entry. An entry at or
//!    before `commit` never changes.
//! 3. A leader never truncates its log.
//! 4. A follower's `matched` is the index up to which its log is known to agree with the *current* leader's
//!    log. The follower's commit index never exceeds `matched`.
//! 5. An append is acknowledged only after everything written so far is durable.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod core;
mod election;
mod membership;
mod message;
mod reads;
mod replication;
mod rules;
mod transfer;

pub use crate::core::Raft;
pub use message::{Body, Message, Term};
pub use rules::{Paper, Rules};
