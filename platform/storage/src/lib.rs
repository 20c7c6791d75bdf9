//! The state machine's storage on disk.
//!
//! The log is authoritative; this crate stores a checkpoint of the state machine. A new checkpoint replaces
//! the previous one every few seconds, after which the older part of the log may be removed. After a crash
//! the last durable checkpoint is opened and the log replayed from its applied index on.
//!
//! ```text
//!   get, scan ──▶ pending ──▶ frozen ──▶ read handle          all of it behind &self, from many threads
//!                    ▲           │            ▲
//!          insert,   │           │ commit     │ finish
//!          remove ───┘           ▼            │
//!                             redb file ──────┘
//! ```
//!
//! [`Store`] collects changes in memory (*pending*). A checkpoint freezes them (*frozen*, immutable but still
//! readable), writes them in one atomic transaction without the state machine's lock, and then replaces them
//! by a new read handle. Reads never start a transaction and never wait for a commit.
//!
//! The state is in one file, the current [generation](generation): `state-<n>.redb`, named in `CURRENT`.
//! When another member sends a snapshot, an [`ImageWriter`] stores it as the next generation, which then
//! becomes the current one.
//!
//! Invariants:
//! 1. A reopened store has exactly the state as of one `begin_checkpoint`: records, leases and
//!    [`Meta`](quorate_kv::Meta) together.
//! 2. That state is at least as new as the last checkpoint committed with `durable`.
//! 3. Every record and lease on disk has a checksum over its key and its content; one that does not match is
//!    never returned. The metadata has a *tally* (counts, and a sum over all checksums), so missing records
//!    and leases are detected when the store is opened or an image is read from it.
//! 4. Only the current generation's file remains after an open.
//!
//! Damage is reported when a store is opened ([`StorageError::is_damage`]); the store can then be [set
//! aside](set_aside) and its state fetched from another member. The host must also compare the applied index
//! of an opened store with the beginning of its log, and treat the store as damaged if entries between the
//! two are missing. That check is the last defence against two faults that leave a valid but outdated state.
//! First, the file may have been replaced by an older copy of itself. Second, after a crash, the bit in
//! redb's header that selects one of its last two commits may have flipped; it is the only bit without a
//! checksum.
#![forbid(unsafe_code)]

mod checkpoint;
mod database;
mod error;
pub mod generation;
pub mod image;
mod image_file;
mod layer;
mod layout;
mod paced;
mod private;
mod store;
mod tally;

pub use checkpoint::{Checkpoint, Committed, Retired};
pub use database::{Options, is_panic_expected};
pub use error::StorageError;
pub use generation::{activate, move_aside, set_aside};
pub use image::ImageError;
pub use image_file::{Image, ImageReader, ImageWriter};
pub use store::{Store, View};

/// The trait of the storage engine, redb, for its backends. A simulated or faulty disk implements it.
pub use redb::StorageBackend;
