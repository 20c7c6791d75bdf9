//! Immutable blocks of 1 byte to 1 MiB under ordered keys, in pack files on one disk.
//!
//! A member keeps the bytes of large objects here. Other members have copies, so damage is not repaired in
//! place: the caller fetches a block that fails its check, and writes it again.
//!
//! # Packs
//!
//! A pack is a file named `pack-v1-CLUSTER-NUMBER-SLOTS`: the version of the format, then three hexadecimal
//! numbers. The name has everything that is needed to interpret the file, so one damaged byte can lose at
//! most one block. The file begins with a table of SLOTS slots of 128 bytes, each of which can describe one
//! block. The blocks follow, each at a multiple of 4 KiB. The table is separate from the data, so
//! `Blocks::open` finds all blocks by reading only the tables, and nothing in a user's data can be mistaken
//! for a slot. Integers are little-endian, checksums CRC-32C.
//!
//! | bytes | field of a slot |
//! |---|---|
//! | 0..4 | checksum over cluster, pack number, slot number and bytes 4..128 |
//! | 4..8 | kind: 1 block, 2 removed, 3 free; in slot 0, the header: 4 open, 5 closed |
//! | 8..12 | the block's offset; in the header: the first slot that is not known to be durable |
//! | 12..16 | the block's length |
//! | 16..40 | its key; in the header: the *stamp*'s id and version, of 8 bytes each, or zeros |
//! | 40..104 | a checksum for each piece of 64 KiB, over key, piece number and data |
//!
//! Slots and space are never reused. Only one pack, the *open* one, takes new blocks. A new pack is begun
//! when the open pack is full, after a restart, and after a failed sync.
//!
//! # The index
//!
//! The index of keys is built from the tables. With [`Blocks::set_index_disk`], most of it is in a file, and
//! a start reads only the header of a pack whose stamp shows that it has not changed. The caller then
//! regularly runs [`Blocks::repair_index`], [`Blocks::verify_next_table`], [`Blocks::checkpoint_index`] and
//! [`Blocks::save_index_manifest`].
//!
//! # Invariants
//!
//! - *A block is listed (in the index) only once it is durable.* Data and slot are written together
//!   and share one fdatasync with all concurrent writers, so a crash can keep a slot without its data. The
//!   header records up to which slot all blocks are known to be durable. That mark is advanced every 16 MiB;
//!   `Blocks::open` checks the blocks after the mark.
//! - *No hole is punched where a listed block is.* A block's slot is marked as removed and synced first. It
//!   is marked as free only when the hole is durable, so `Blocks::open` can finish a removal that a crash has
//!   interrupted. These steps only overwrite existing bytes, so they work on a full disk.
//! - *A failed sync is not retried*, because the kernel then considers the pages clean. Instead, every write
//!   to that pack fails unless it was already durable. For the same reason, `Blocks::open` writes the checked
//!   blocks again before it syncs them.
//! - *The index is never locked during I/O.*
//!
//! # Nothing is freed on a guess
//!
//! Bytes are freed in only three cases: the caller removes their block; another copy of the block is intact
//! and durable; or their write was never acknowledged. An I/O error proves none of these, and neither does a
//! wrong checksum: cables, controllers and memory fail and recover. A block whose read fails is *in doubt*.
//! It stays listed and can be read again, but [`Blocks::contains`] returns false until it has been read whole
//! or written again. A pack with a slot that cannot be read or decoded is never deleted. While
//! [`Blocks::has_unread`], the caller repeats [`Blocks::load`].
//!
//! # Caveats
//!
//! Several slots share a sector, so an unreadable sector hides several blocks. The format assumes that a torn
//! write damages only the bytes that it was meant to change. Where the file system cannot punch holes, space
//! is freed only when a whole pack is deleted. Doubts are recorded in memory only, so after a restart a
//! damaged block is not noticed until it is read again.
//!
//! ```
//! use quorate_blocks::{Blocks, MemoryDisk, Options};
//!
//! let blocks = Blocks::open(MemoryDisk::new(), 1, Options::default())?;
//! blocks.write([7; 24], b"immutable")?;
//! assert_eq!(blocks.read([7; 24], 2, 100)?.as_deref(), Some(&b"mutable"[..]));
//! # Ok::<(), quorate_blocks::BlockError>(())
//! ```
#![forbid(unsafe_code)]

mod append;
mod blocks;
mod buffer;
#[cfg(unix)]
mod direct;
#[cfg(unix)]
mod directory;
mod error;
mod format;
mod index;
mod notice;
mod pack;
mod recovery;
#[cfg(unix)]
mod space;
mod table;

pub use append::Appended;
pub use blocks::{Blocks, Options};
pub use buffer::MIN_DIRECT_BYTES;
#[cfg(unix)]
pub use directory::{Directory, DiskBlocks};
pub use error::BlockError;
pub use format::{Key, MAX_BLOCK_BYTES};
pub use index::{IndexOptions, Usage};
pub use notice::{Finding, Notice};
#[cfg(unix)]
pub use space::{Capacity, has_room, has_room_in_reserve, is_nearly_exhausted, reserve_bytes};

#[doc(no_inline)]
pub use quorate_page_cache::PageCache;
#[doc(no_inline)]
pub use quorate_wal::{Disk, MemoryDisk};
