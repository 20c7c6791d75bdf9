//! Zab, ZooKeeper's atomic broadcast protocol, as a pure value.
//!
//! Source: Junqueira, Reed and Serafini, "Zab: High-performance broadcast for primary-backup systems" (DSN
//! 2011), cited as §n; Medeiros, "ZooKeeper's atomic broadcast protocol: theory and practice" (2012), for
//! fast leader election and for where ZooKeeper's implementation differs from the paper; Hunt and others,
//! "ZooKeeper: wait-free coordination for internet-scale systems" (2010). ZooKeeper's known bugs are cited by
//! their numbers in its issue tracker.
//!
//! `docs/learn/zab.md` maps the papers' terms to types and lists all messages. The rules on which safety
//! depends are the methods of [`Rules`].
//!
//! # Sessions
//!
//! Unlike in Raft, a follower in Zab's broadcast phase does not check that it has the preceding entry. So Zab
//! requires channels that never lose, repeat or reorder messages. Here *sessions* provide that on top of any
//! transport. Each synchronisation of a follower begins a session with a new number. The messages that the
//! leader then sends belong to that session, and are ordered by log index. A follower processes only the next
//! message of its session, and holds back early messages (module `following`). If a message stays missing,
//! the follower asks to be synchronised again, which begins a new session from where its log ends. A
//! heartbeat carries the last index that the leader has sent, so that the loss of the last message is noticed
//! too.
//!
//! A leader's bookkeeping is shared with the other protocols: [`quorate_protocol::leadership`].
//!
//! # Invariants
//!
//! 1. A node stores two epochs. acceptedEpoch is the last epoch that the node has accepted. currentEpoch is
//!    the last epoch in which it has adopted the leader's history. acceptedEpoch never decreases, a node
//!    accepts at most one leader for each epoch, and currentEpoch never exceeds acceptedEpoch.
//! 2. `base <= commit <= last`, where `base` is the index just before the log's first entry. An entry at or
//!    before `commit` never changes.
//! 3. A node sets currentEpoch to an epoch e only when its log holds all the entries that e's leader has sent
//!    before its NEWLEADER message. To keep this true across a crash, currentEpoch is written after the
//!    entries.
//! 4. Once a follower has begun a session with the leader of an epoch, its log is a prefix of that leader's
//!    history, and it is not truncated again in that epoch.
//! 5. A leader never truncates its log, and proposes nothing before its epoch e is established, that is,
//!    before it and a quorum have durably set currentEpoch to e.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod broadcast;
mod core;
mod discovery;
mod election;
mod following;
mod leader;
mod membership;
mod message;
mod reads;
mod rules;
mod synchronisation;
mod transfer;

pub use crate::core::Zab;
pub use message::{Body, History, Message, State, Vote};
pub use rules::{Paper, Rules};
