//! Atomic commit as a pure value: either all sites of a transaction carry out the transaction, or none does.
//!
//! A *site* is a replicated group, or one process with a disk. The site's *driver* is the replica that sends
//! messages and proposes records for the site. In a group, the driver is the leader.
//!
//! Sources: Gray, "Notes on Data Base Operating Systems" (1978); Rosenkrantz, Stearns and Lewis, "System
//! Level Concurrency Control for Distributed Database Systems" (1978), wait-die; Skeen, "Nonblocking Commit
//! Protocols" (1981), three phases; Mohan, Lindsay and Obermarck, "Transaction Management in the R*
//! Distributed Database Management System" (1986), presumed abort; Bernstein, Hadzilacos and Goodman,
//! "Concurrency Control and Recovery in Database Systems" (1987), chapter 7, cited as BHG; Keidar and Dolev,
//! "Increasing the Resilience of Distributed and Replicated Database Systems" (1998), E3PC; Gray and Lamport,
//! "Consensus on Transaction Commit" (2006), which uses replication to survive the failure of a coordinator.
//! Here the whole site is replicated for that purpose.
//!
//! # How the sources' terms map to types
//!
//! | sources | here |
//! |---|---|
//! | coordinator, participant (resource manager) | [`Site`]; one can be both |
//! | DT log, force-write | [`Record`], [`Effect::Propose`], [`Event::Applied`] |
//! | VOTE-REQ, YES, NO | [`Body::Prepare`], [`Vote`] |
//! | uncertain, in doubt | [`Site::in_doubt`] |
//! | cooperative termination, decision request | [`Body::Enquiry`] |
//! | presumed abort | [`Rules::fences_before_answering`] |
//! | PRE-COMMIT, termination protocols | [`Body::PreCommit`], [`Termination`] |
//! | last elected, last attempt | the ballots of [`Record::Promise`] and [`Record::Accept`] |
//! | wait-die | [`Age`], and the module `queue` |
//!
//! | module | content |
//! |---|---|
//! | `ids`, `work` | ids; the work of a transaction at a site, and the resource that carries it out |
//! | `contract` | configuration, events, effects |
//! | `record`, `message` | durable records, messages, and their encoding |
//! | `rules` | the rules that a test can break |
//! | `state`, `image` | the durable state, how records change it, its encoding |
//! | `proposals`, `volatile` | records that wait to be applied; the driver's volatile state |
//! | `driver`, `step`, `site` | the driver; its dispatch of events; state and driver as one value |
//! | `host` | queries for a host whose resource is also used outside transactions |
//! | `retirement` | the permanent removal of a site |
//! | `locks`, `queue` | locks on keys and ranges; wait-die |
//! | `coordinator`, `parallel`, `participant`, `termination`, `reads` | the roles of a site |
//!
//! # Invariants
//!
//! BHG §7.3: AC1, all sites that decide decide the same; AC2, no site reverses its decision; AC3, commit only
//! if all have voted Yes; AC4, if all vote Yes and nothing fails, the transaction commits; AC5, once failures
//! end, all sites decide. In addition: every lock belongs to a transaction that is not resolved yet; no read
//! sees the changes of an undecided transaction; an outcome reported to a client is durable.
//!
//! # Caveats
//!
//! * In a parallel commit (the module `parallel`), a transaction counts as committed once all Yes votes and
//!   the coordinator's list of participants are durable. So if a participant is down and its vote is unknown,
//!   the transaction cannot be aborted on a timeout: that participant may have voted Yes.
//! * Two-phase commit blocks while the coordinator's site is down and no participant knows the decision. A
//!   replicated site counts as down while a majority of its replicas is down.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod contract;
mod coordinator;
mod driver;
mod host;
mod ids;
mod image;
mod locks;
mod message;
mod parallel;
mod participant;
mod proposals;
mod queue;
mod reads;
mod record;
mod retirement;
mod rules;
mod site;
mod state;
mod step;
mod termination;
mod volatile;
mod work;

pub use contract::{Config, Effect, Effects, Event, InDoubt, Outcome, Refusal};
pub use driver::Driver;
pub use ids::{Age, Ballot, ReadId, Seniority, SiteId, Timestamp, TxnId};
pub use locks::Locks;
pub use message::{Body, Message, Vote};
pub use record::{Decision, Protocol, Reason, Record, Termination};
pub use retirement::{FINAL_FLOOR, Retirement, answer_for_retired};
pub use rules::{Paper, Rules};
pub use site::Site;
pub use state::State;
pub use work::{Evaluation, OPERATIONS, PARTICIPANTS, Resource, Span, Work};
