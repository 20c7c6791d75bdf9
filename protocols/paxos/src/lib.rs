//! Multi-Paxos as a pure value.
//!
//! Sources: Lamport, "The Part-Time Parliament" (1998) and "Paxos Made Simple" (2001), cited as PMS §n; van
//! Renesse and Altinbuken, "Paxos Made Moderately Complex" (2015); Chandra, Griesemer and Redstone, "Paxos
//! Made Live" (2007); Howard, Malkhi and Spiegelman, "Flexible Paxos" (2016). Single-decree Paxos, small
//! enough for an exhaustive search, is in `protocols/synod`.
//!
//! Each slot of the log is one instance of Paxos. A leader runs phase 1 once, for all slots after its commit
//! index. It then runs phase 2 slot by slot, until a greater ballot preempts it.
//!
//! `docs/learn/paxos.md` maps the papers' terms to types and lists all messages. The rules on which safety
//! depends are the methods of [`Rules`].
//!
//! # What is added to the papers
//!
//! * **PreVote**: a node begins a ballot only if a quorum of acceptors would promise that ballot. So a node
//!   that cannot win does not disturb a leader.
//! * **CheckQuorum**: a leader steps down if, within an election timeout, it has not heard from enough
//!   acceptors to choose a value.
//! * **Reads confirmed by a round of heartbeats**, also through followers; **read leases**; **parallel
//!   fsync** (the leader sends entries while it syncs them); forwarding of proposals; learners; joint
//!   membership; leadership transfer; election priorities. For a host, all of these behave as in
//!   `protocols/raft`, and a leader's bookkeeping is the same: [`quorate_protocol::leadership`].
//! * **Flexible quorums**: each membership sets the sizes of its write quorum and its election quorum.
//! * **CampaignInstead**: if a candidate lacks slots that other nodes have compacted, it asks one of those
//!   nodes to lead.
//! * **Damaged logs**: if an acceptor's disk has lost accepted entries, the acceptor makes no promises until
//!   it has accepted values in those slots again.
//!
//! # Invariants
//!
//! 1. The promised ballot never decreases; no slot is accepted under a lesser ballot than was promised.
//! 2. Under one ballot, at most one value is proposed for a slot, and only the ballot's node proposes it.
//! 3. Every slot up to `commit` holds the chosen value. Let b be the ballot stored in such a slot. Then that
//!    slot and all earlier slots were first chosen under b or a lesser ballot. So a proposal for an applied
//!    or compacted slot has the chosen value if its ballot is at least that of the last applied or compacted
//!    slot.
//! 4. In every slot up to `matched`, a node holds the value that its current leader proposes for that slot.
//!    Its current leader is the node of the ballot that it has promised.
//! 5. A leader's slots have no holes, and its slots after `commit` are accepted under its own ballot.
//! 6. Nothing is acknowledged before everything written so far is durable.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod acceptor;
mod change;
mod core;
mod election;
mod gateway;
mod message;
mod preparing;
mod reads;
mod replication;
mod rules;
mod slots;
mod transfer;

pub use crate::core::Paxos;
pub use message::{Body, Message};
pub use rules::{Paper, Rules};
