//! The replication of a cache. Its leader executes commands on a table in memory, and replicates the
//! *mutations* that they make.
//!
//! ```text
//!  client ─▶ Connection ── call ─▶ Cache ── entries ─▶ consensus ─▶ Journal
//!                ▲                 │   ▲                               │
//!                └──── answer ─────┘   └────── committed entries ──────┘
//! ```
//!
//! | value | runs on | holds |
//! |---|---|---|
//! | [`Connection`] | the member that has the client's socket | the session, and the call in progress |
//! | [`Cache`] | every replica | the table; on the leader also sessions and held answers |
//! | [`Journal`] | every replica, as the group's kind | the committed entries since the last rewrite began |
//!
//! An entry is right only on the state on which it was computed, and consensus does not promise that: it may
//! lose an entry and commit the next. So a leader begins an *epoch*, and numbers its entries within it. The
//! journal skips every entry that is not the next one.
//!
//! Invariants:
//! 1. A call runs only if it arrived before the leader's lease ended. No later epoch had begun by then.
//!    If the lease ends while it runs, its responses wait for a commit. Only a client that accepts older data
//!    [reads from a follower](Cache::read_locally).
//! 2. Under the durability `sync`, a response is sent only when all that it depends on is committed.
//! 3. The mutations of a call are in one batch, which counts whole or not at all.
//! 4. A call that may write is sent again only if it has certainly had no effect.
//! 5. A replica that does not lead has exactly the table that a prefix of the journal describes.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod cache;
mod connection;
mod contract;
mod entry;
mod journal;
mod rules;

pub use cache::{Cache, Loader};
pub use connection::{Connection, Step};
pub use contract::{Address, Call, Clock, Input, Limits, Mark, Output, Request};
pub use entry::{Content, Entry};
pub use journal::export::Export;
pub use journal::{Chunk, Event, Journal, JournalState};
pub use rules::{Correct, Rules};
