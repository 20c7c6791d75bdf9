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
//! readable), and writes them to redb, an embedded database. That is atomic, and runs without the state
//! machine's lock. The frozen changes are then dropped, and reads find them through a new *read handle*, a
//! read-only view of the database. Reads never start a transaction, and never wait for one to commit. A small
//! state has a copy in memory instead of a read handle, so that redb need not stay open.
//!
//! The state is in one file, `state-<n>.redb`, where n is the current [generation](generation). The file
//! `CURRENT` holds its name.
//! When another member sends a snapshot, an [`ImageWriter`] stores it as the next generation, which then
//! becomes the current one. An incremental snapshot is [applied](Image::apply_to) to the current one instead.
//!
//! The file of a large state also has the [pages](quorate_kv::PageStore) of its index. They pass through the
//! same layers and checkpoints as the records. Such a file is opened without reading its records, and is
//! [verified](Verifier) afterwards.
//!
//! Invariants:
//! 1. A reopened `Store` has exactly the state that it had at some call of `begin_checkpoint`: records,
//!    leases, pages and [`Meta`](quorate_kv::Meta) together.
//! 2. That state is at least as new as the last checkpoint that was written with `durable` set.
//! 3. Every record, lease and page on disk has a checksum over its key and content, and is never returned if
//!    the checksum does not match. The metadata has a *tally* (counts, and a sum over all checksums), so
//!    missing ones are detected when the `Store` is verified or an image is read from it.
//! 4. Opening a `Store` removes the files of all generations but the current one.
//!
//! Damage is reported when a `Store` is opened ([`StorageError::is_damage`]); it can then be [set
//! aside](set_aside) and its state fetched from another member. The host must also compare the applied index
//! of an opened `Store` with the beginning of the log, and treat it as damaged if entries between the
//! two are missing. That check is the last defence against two faults that leave a valid but outdated state.
//! First, the file may have been replaced by an older copy of itself. Second, one bit in redb's header
//! selects which of the last two redb transactions is current. It is the only bit without a checksum, so
//! after a crash it may have flipped unnoticed.
#![forbid(unsafe_code)]

mod backend;
mod checkpoint;
mod database;
mod error;
pub mod generation;
pub mod image;
mod image_file;
mod increment;
mod layer;
mod layout;
mod paced;
mod pages;
mod private;
mod state_file;
mod store;
mod tally;
mod verification;

pub use backend::StorageBackend;
pub use checkpoint::{Checkpoint, Committed, Retired};
pub use database::{Options, is_panic_expected};
pub use error::StorageError;
pub use generation::{activate, move_aside, set_aside};
pub use image::ImageError;
pub use image_file::{Image, ImageReader, ImageWriter};
pub use increment::LockState;
pub use quorate_page_cache::PageCache;
pub use store::{Store, View};
pub use verification::{Verifier, before_unwinding, require_verification};
