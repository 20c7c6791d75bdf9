//! The contract that every consensus core implements, and the code that the cores share.
//!
//! A protocol is a value: [`Event`]s go in, [`Effect`]s come out, and the host carries them out. That is why
//! the same core runs in a server, in a seeded simulator, and anywhere else. Module [`contract`] has the
//! contract and its rules for hosts.
//!
//! | module | for every core |
//! |---|---|
//! | [`node`] | the state of the local node: election timer, sequence numbers of disk writes, pending reads, forwarded proposals |
//! | [`forward`] | proposals on their way from a follower to the leader |
//! | [`leadership`] | a leader's bookkeeping: peers, heartbeats, reads, lease, leadership transfer |
//! | [`peer`] | a peer's replication progress, and what to send next |
//! | [`Log`], [`Membership`] | the log in memory, the members and their quorums |
//! | [`level`] | compatibility between releases |
//! | [`Outbox`] | enforces "durable before sent", at the host |
//! | [`codec`] | byte layouts |
//!
//! # Example
//!
//! A host drives any core in the same way. The host below has a disk that completes every write at once.
//!
//! ```
//! use quorate_protocol::{Consensus, Effect, Event, Index, NodeId, Outbox};
//!
//! struct Host<C: Consensus> {
//!     core: C,
//!     outbox: Outbox<C::Message>,
//!     applied: Index,
//! }
//!
//! impl<C: Consensus> Host<C> {
//!     fn step(&mut self, event: Event<C::Message>, send: impl Fn((NodeId, C::Message))) {
//!         let (mut events, mut effects) = (vec![event], Vec::new());
//!         while let Some(event) = events.pop() {
//!             self.core.step(event, &mut effects);
//!             for effect in effects.drain(..) {
//!                 match effect {
//!                     Effect::Write { seq, .. } => events.insert(0, Event::Durable(seq)),
//!                     Effect::Send { to, message, after } => self.outbox.put(to, message, after).into_iter().for_each(&send),
//!                     Effect::Commit(upto) => {
//!                         println!("{:?}", self.core.entries(self.applied.next(), upto));
//!                         self.applied = upto;
//!                     }
//!                     _ => {}
//!                 }
//!             }
//!             if let Some(Event::Durable(seq)) = events.last() {
//!                 self.outbox.durable(*seq).into_iter().for_each(&send);
//!             }
//!         }
//!     }
//! }
//! # use quorate_protocol::{Config, Random, Recovered};
//! # let core: quorate_raft::Raft = Consensus::recover(Config::new(NodeId(1), vec![NodeId(1)]), Recovered::default(), Random::new(1));
//! # let mut host = Host { core, outbox: Outbox::default(), applied: Index(0) };
//! # while host.applied < Index(1) {
//! #     host.step(Event::Tick, |_| ());
//! # }
//! ```
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod client;
pub mod codec;
pub mod contract;
mod entry;
pub mod forward;
mod ids;
pub mod leadership;
pub mod lease;
pub mod level;
mod log;
mod membership;
pub mod node;
mod outbox;
pub mod peer;
mod quorum;
mod random;
pub mod reads;
mod run;
pub mod transfer;

pub use client::ClientMessage;
pub use contract::{
    Caps, Config, Consensus, DropReason, Effect, Effects, Event, PeerStatus, Role, Status, Violation,
};
pub use entry::{Entry, EntryKind, Recovered, WriteOp};
pub use forward::ForwardId;
pub use ids::{Ballot, Index, LogId, NodeId, ReadId, Seq};
pub use leadership::Leadership;
pub use level::Levels;
pub use log::Log;
pub use membership::{Membership, Memberships};
pub use node::Node;
pub use outbox::Outbox;
pub use peer::{Peer, ProgressState};
pub use quorum::Voters;
pub use random::Random;
pub use run::Run;
