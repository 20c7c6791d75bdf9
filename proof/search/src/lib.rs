//! Exhaustive search of small worlds.
//!
//! Simulation (`proof/sim`) visits large worlds at random. This crate visits small ones completely: three
//! nodes, a few rounds, a command or two, and every order in which messages arrive, are lost or are repeated,
//! timeouts expire, disks sync and nodes crash. So if the search finds no violation, none exists within its
//! limits. Otherwise it reports a shortest path to the violation. The search runs the production code of a
//! consensus core, not a model of that code. A *round* is Raft's term, Zab's epoch, or the number of a Paxos
//! ballot.
//!
//! | module | subject |
//! |---|---|
//! | `search` | breadth-first search of any [`System`] |
//! | `world` | three nodes and a network as such a system: states and steps |
//! | `node` | a core and a minimal host, as a value |
//! | `view` | what the properties need to know about a node |
//! | `history` | the properties, and the history variables that they need |
//! | `scenario` | the worlds, by name |
//! | `core` | the cores with correct and with broken rules, by protocol |
//!
//! # Why it is fast
//!
//! A core is a value: it reacts to the same event in the same state in the same way. So each reaction of a
//! node is computed once and cached, nodes and sets of messages are interned, and a state of the world
//! consists of six numbers. Tens of millions of steps need only tens of thousands of calls of the core. A
//! general model checker, such as Stateright, cannot know this: it keeps each state whole and runs the core
//! for each step. It would also need the cores' contract to be expressed in its own model of actors.
//!
//! # Caveats
//!
//! * Nodes are compared by a 128-bit digest of their state. A collision is possible, but extremely unlikely.
//! * Some scenarios drop a message if its receiver has moved on to a later round. The sender then gets no
//!   reply, and learns of the later round only from the nodes that campaign in it.
//! * Reads, leases, snapshots, learners and forwarded proposals do not occur. Scripts and simulation cover
//!   them.

#![forbid(unsafe_code)]

mod core;
mod history;
mod intern;
mod node;
mod scenario;
mod search;
mod view;
mod world;

pub use core::{Plant, Searched};
pub use scenario::Scenario;
pub use search::{Bounds, Counterexample, SearchReport, System, search};
