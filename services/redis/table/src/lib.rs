//! The keys and values of a cache, and the mutations that change them.
//!
//! The leader changes its [`Table`] by [`Edit`]s. The table logs them, and can undo them until they are
//! committed, so that no command needs an inverse. Followers replay the log. A rewrite mixes copies of all
//! keys into it, from which a new table can be loaded.
//!
//! | what | where |
//! |---|---|
//! | the stored format | `mutation`, `wire` |
//! | writes, rollback, rewrite, replay, eviction, export | `table` |
//! | finding a key | `database`, `slots`, `hashing`, `record` |
//! | the slots of a shard | `hash_slots`, `census` |
//! | the six types | `value`, on `items` and `tree` |
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod census;
mod database;
mod hash_slots;
mod hashing;
mod items;
mod mutation;
mod record;
mod slots;
mod table;
mod tree;
mod value;
mod wire;

pub use census::Usage;
pub use hash_slots::{OWNERSHIP_KEY, Ownership, SLOT_COUNT, SlotSet, hash_tag, key_slot};
pub use hashing::KEY_CURSOR_STEP;
pub use items::Sequence;
pub use mutation::{BatchReader, BatchWriter, Edit, Mutation};
pub use quorate_protocol::codec::Malformed;
pub use slots::PREFETCHED_KEYS;
pub use table::eviction::Eviction;
pub use table::export::{ExportBug, Exported};
pub use table::undo::{Garbage, Savepoint};
pub use table::{Access, Table};
pub use value::groups::{Consumer, Group, Pending};
pub use value::hash::Hash;
pub use value::list::List;
pub use value::map::Set;
pub use value::sorted_set::SortedSet;
pub use value::stream::{Fields, Stream, StreamId};
pub use value::text::Text;
pub use value::{Entry, Type, Value};

/// The number of a database.
pub type Db = u8;
/// How many databases clients can select.
pub const DATABASES: Db = 16;
/// The hidden database, which is never evicted and always logged.
pub const SYSTEM: Db = 16;
/// The length up to which a string can be padded.
pub const MAX_STRING: usize = 512 << 20;

/// Returns the memory that an allocation takes with the `malloc` of glibc.
fn allocation(bytes: usize) -> usize {
    (bytes + 8).next_multiple_of(16).max(32)
}
