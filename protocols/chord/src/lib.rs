//! The Chord protocol, as a pure state machine. It finds the node that is responsible for a key, although no
//! node knows all the others.
//!
//! Sources: Stoica, Morris, Karger, Kaashoek and Balakrishnan, "Chord: A Scalable Peer-to-peer Lookup Service
//! for Internet Applications" (SIGCOMM 2001), cited as §n; its journal version in IEEE/ACM Transactions on
//! Networking (2003), cited as TON; Zave, "Reasoning about Identifier Spaces: How to Make Chord Correct"
//! (IEEE Transactions on Software Engineering, 2017), cited as Zave. Where they differ, this crate follows
//! Zave, because the original protocol can break the ring.
//!
//! # How the papers' terms map to types
//!
//! | papers | here |
//! |---|---|
//! | identifier | [`Id`]: a place on a circle of 2^64 |
//! | node, with its address | [`Peer`] |
//! | successor list, predecessor (succList, prdc) | [`View`], returned by [`Chord::view`] |
//! | finger\[i\].node | `fingers`: the successor of the node's own identifier plus 2^i |
//! | find_successor, find_predecessor, closest_preceding_finger | [`Event::Lookup`]; [`Message::Step`], [`Message::Route`] |
//! | join | [`Event::Join`] |
//! | stabilize; notify (Zave: rectify) | [`Event::Stabilise`], also periodic; [`Message::Notify`] |
//! | fix_fingers | a lookup that the node starts every `finger_ticks` |
//! | keys that move | [`Effect::Gained`], [`Effect::Given`] |
//! | "query" and its time-out | [`Message::Query`], sent up to `tries` times, `timeout_ticks` apart |
//!
//! | module | content |
//! |---|---|
//! | `id` | identifiers and peers |
//! | `contract` | configuration, events, effects |
//! | `message` | messages between nodes, and their encoding |
//! | `rules` | the rules that a test can break |
//! | `fingers`, `pending` | the finger table; requests that wait for an answer |
//! | `core` | the node: its state, timers, and the dispatch of events |
//! | `ring` | join, stabilise, rectify, leave |
//! | `lookup` | lookups, iterative and recursive |
//! | [`overlay`] | a node for real networks: forms a ring from seeds, handles mass joins, merges rings |
//!
//! # Invariants
//!
//! Zave's two invariants concern the ring as a whole, and hold as long as failures stay within the limits
//! that her proof assumes. First, every member has a live successor. Second, there are at least r + 1
//! *principals*, where r is the length of a successor list. A principal is a member that is not skipped by
//! any successor list. It follows that there is one ring, ordered by identifier, and that every member can
//! reach it. The invariants of a single node are:
//!
//! 1. Its successor list is in ring order from the node on, has no duplicates, never contains the node
//!    itself, and has at most r entries.
//! 2. It adopts another node as first successor or predecessor only after that node has answered.
//! 3. While it waits for an answer that may change its pointers (predecessor and successors), it does not
//!    reveal them: queries are answered with [`Message::Busy`]. So, to all observers, a change appears to
//!    happen at the moment when the answer that caused it was sent.
//!
//! # Caveats
//!
//! * A node that does not answer in time is considered dead. If it is alive, it can drop out of the ring
//!   until it notifies its successor again. Zave's proof assumes that no live node is considered dead.
//! * While pointers converge, two nodes may both consider themselves responsible for a key. Data placed by
//!   Chord must tolerate that, as a cache does. Do not use Chord to place a lock.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod contract;
mod core;
mod fingers;
mod id;
mod lookup;
mod message;
pub mod overlay;
mod pending;
mod ring;
mod rules;

pub use crate::core::{Chord, Phase, View};
pub use crate::pending::Reason;
pub use contract::{Config, Effect, Effects, Event, LookupId, Manner, Refusal};
pub use id::{Id, Peer};
pub use message::{Message, Token};
pub use rules::{Corrected, Rules};
