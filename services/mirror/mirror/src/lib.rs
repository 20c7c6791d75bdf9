//! What a node of a mirror decides, as a pure value: [`Event`]s go in and [`Effect`]s come out.
//!
//! # Files
//!
//! A file is cut into *pieces*. The *home* of a piece is the successor of its key on a Chord ring. A home
//! has no bytes: it knows some *holders* of the piece, and the *waiters* for it. If there is no holder, it
//! grants one waiter the *claim* to fetch the piece from the origin. Otherwise it tells the holders that the
//! piece is wanted. A holder with a free upload slot *offers* the wanted piece that it has uploaded least,
//! and the home passes the offer to a waiter. Rare pieces thus spread first, and all links are used. A node
//! in no ring is the home of every piece, so one machine runs the same code as a thousand.
//!
//! # Values
//!
//! A value of the store is a file without an origin. Its [`Record`] and its pieces lie with the writer and
//! with the *keepers*, the first three successors of its name that answer. Values need no homes, because
//! a node that shows a record has the whole value.
//!
//! # Faults
//!
//! Datagrams are lost, duplicated and reordered. A node that needs something therefore repeats its whole
//! request, and the others forget what is not repeated. Ticks repeat and expire; without faults, no request
//! waits for one. Disagreement about a home costs a second fetch, never a wrong byte.
//!
//! # Invariants
//!
//! [`Mirror::check`] tests the first three.
//!
//! 1. What is cached and what is reserved fit into [`Config::max_bytes`] together.
//! 2. A piece is pinned once for each request or copy that uses it. Eviction spares pinned pieces.
//! 3. A wanted piece is not cached, has a user, has its room reserved, and has at most one transfer.
//! 4. Nothing waits while it holds a slot: a claim or an offer that cannot be used at once is given back.
//!    Nothing waits for room either. So there is no deadlock.
//! 5. Every wait for a peer has a limit, after which a read goes to the origin.
//! 6. Every table has a bound. A tick visits the work in progress, and a bounded part of the cache.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod cache;
mod contract;
mod holder;
mod home;
mod link;
mod message;
mod mirror;
mod neighbours;
mod piece;
mod roles;
mod routes;
mod rules;

pub use cache::value_cost;
pub use contract::*;
pub use message::{MAX_MESSAGE_BYTES, Message, Reason, Stance, Verdict};
pub use mirror::Mirror;
pub use piece::*;
pub use quorate_chord::Id;
pub use quorate_chord::overlay::Peer;
pub use rules::{Correct, Rules};
