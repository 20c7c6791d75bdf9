//! The write-ahead log of a member. A change is acknowledged only after it is durable here.
//!
//! One log serves all consensus groups of a member. The operations that the cores request ([`WriteOp`]) are
//! buffered by [`Wal::append`] and made durable by [`Wal::commit`]: everything buffered becomes *one* frame,
//! with one vectored write and one fdatasync (group commit). The rest of this crate is about recovery, which
//! finds exactly what had been acknowledged before a crash, or reports that it cannot.
//!
//! # Files
//!
//! All files are in one flat directory, accessed through the [`Disk`] trait: [`RealDisk`] in production,
//! [`MemoryDisk`] in tests and in the simulator, where unsynced sectors can be lost, kept or torn at will.
//!
//! | name | content |
//! |---|---|
//! | `superblock-a`, `superblock-b` | the log's [`Identity`] and the number of its newest segment; two copies |
//! | `wal-NNNNNNNNNNNNNNNN.log` | a segment, by its number in hexadecimal, from 1 without gaps |
//! | `wal-next.tmp`, `superblock.tmp` | a file under construction; ignored after a crash and removed at open |
//!
//! A segment is allocated and zero-filled to its full length before its first use, so that an fdatasync
//! writes data and no metadata. The segment's number is its *generation*: a segment whose entries have all
//! been purged is renamed to the next number and reused with its old bytes. Every frame's checksum covers the
//! segment's number and the frame's offset, so old bytes are never mistaken for a frame of the new
//! generation. For the same reason a misdirected write is noticed.
//!
//! # A frame
//!
//! Frames begin at sector boundaries (512 bytes) and are padded with zeros to the next one: no write ever
//! touches a sector that holds an acknowledged frame (except that recovery writes the last frame again; see
//! "Torn or damaged"). All integers are little-endian, checksums are CRC-32C.
//!
//! | bytes | field |
//! |---|---|
//! | 0..4 | header checksum, over a salt (from the identity), segment number, offset, bytes 4..40 |
//! | 4..8 | payload checksum |
//! | 8..12 | header checksum of the frame before this one (the chain) |
//! | 12..16 | payload length |
//! | 16..24 | sequence: 1 for the log's first frame, then one more each |
//! | 24..28 | generation: the low half of the segment's number |
//! | 28..32 | kind: 1 start, 2 operations, 3 seal |
//! | 32..36, 36..40 | summary length, summary checksum |
//! | 40.. | summary, payload, then zeros up to the sector boundary |
//!
//! - *Start* is the first frame of every segment. Its payload is the segment's length in bytes (u64). It is
//!   written together with a seal and synced before anything follows it.
//! - *Operations* has a payload that repeats these fields: a group (u32), a count (u32), and that many
//!   [`WriteOp`]s. A count of 0 announces that the group's next operations write its whole log again
//!   ([`Wal::rewrite`]).
//! - *Seal* has no payload. It carries the sequence number of the next frame, because that frame will
//!   overwrite the seal.
//!
//! The *summary* describes the state of the groups just before the frame. A group's log is either *appended*
//! (Raft, Zab) or *put* slot by slot (Paxos), and a *gap* is a run of lost frames. The summary has a sequence
//! number (u64) and a count (u32), and then for each group:
//!
//! | bytes | field |
//! |---|---|
//! | 4 | the group's number |
//! | 1 | the low two bits are the form of its log: 0 never written, 1 appended, 2 put. The flags 4, 8 and 16 say which of the last three fields are present |
//! | 16 | promised [`Ballot`](quorate_protocol::Ballot) |
//! | 24 | base [`LogId`](quorate_protocol::LogId): the entry just before the first entry of its log |
//! | 8 | the greatest index of its entries |
//! | 24 | in an appended log, the greatest entry by (round, index) that it ever held, except truncated ones. In a put log, the greatest ballot and, independently, the greatest index |
//! | 8, 8, 8 | the last frame that replaced (or put) entries; the lowest index that was replaced in this segment; the first lost frame of the last gap, if a recovery truncated the log |
//! | 16 | the joined ballot (Zab's `currentEpoch`), unless it is zero |
//! | 24 | in a put log, the greatest ballot and index held when damage was last found, if any was |
//! | 8 | the last frame that reset the group's log, if any did |
//!
//! The summary of a start frame covers all groups, so the promised ballots and bases in earlier segments are
//! no longer needed. Every other summary covers all groups too, as long as there are no more than 64. With
//! more groups, a summary covers only the groups that the previous frame changed, and begins with the
//! sequence number of that previous frame. In a summary of all groups, that number is 0.
//!
//! # Several groups
//!
//! A segment can be reused once no group needs an entry in it. Segments are retired (reused or deleted) from
//! the oldest on, so one idle group with a few entries in an old segment would prevent the reuse of all later
//! segments too. [`Wal::groups_pinning`] lists such groups, and [`Wal::rewrite`] writes their logs again into
//! the current segment. Promises and bases keep no segment in use, because every start frame repeats them. If
//! the summary of a start frame is damaged, recovery needs the previous segment instead, so the two segments
//! are retired together.
//!
//! # Torn or damaged
//!
//! A crash may leave the last frame half written. It was never acknowledged, so it is dropped. Bit rot, a bug
//! or a disk that loses acknowledged writes may damage any other frame. Such a frame *was* acknowledged, and
//! dropping it would let this member deny a vote or an entry that others rely on. Both cases look alike, and
//! one rule tells them apart:
//!
//! > Frame N+1 is written only after the fdatasync of frame N has returned.
//!
//! So if an invalid frame N is followed, anywhere, by a valid *header* of a later frame of the same
//! generation, frame N had been durable and is damaged. Otherwise frame N is a torn tail. The header alone is
//! sufficient proof, even if its payload is torn. It fits into one sector.
//!
//! No frame follows the last acknowledged frame of an idle log, so nothing would prove that it was durable.
//! [`Wal::seal`] adds the proof: a frame without operations, which is written after the commit and is not
//! synced. The subtle cases:
//!
//! - *A seal is lost or torn by a crash.* It has no sequence number of its own: the next frame takes its
//!   place and number, so nothing depends on a seal having reached the disk.
//! - *A crash while the next frame overwrites the seal.* Both headers go to the same sector, so one of them
//!   survives, and either header proves that the previous frame was durable.
//! - *A process killed between write and fdatasync* leaves a frame that is complete in the page cache but not
//!   on the disk. Recovery therefore syncs the file before it returns any entries. If the process ended
//!   because the frame's fdatasync failed, the kernel considers its pages clean although they are not on the
//!   disk. So recovery writes the last frame again, with the same bytes, before it syncs.
//! - *A torn frame is dropped, then another crash.* Recovery writes a seal over the torn frame's header and
//!   syncs it before anything is appended, so that sectors of two unacknowledged frames never combine into a
//!   valid one.
//! - *A crash between the creation of a segment and its start frame* leaves an unused segment; it is removed
//!   at open.
//! - *A segment or its start frame is missing.* The superblock contains the number of the newest segment in
//!   use. That number is written after the segment's start frame and before its first operations. So recovery
//!   knows that the log reaches at least to that segment. Segments are removed from the oldest on, one at a
//!   time, with the directory synced in between, and only when their entries are purged.
//! - *A write that the disk acknowledged and lost.* The old bytes fail the checksum or are zeros; the next
//!   frame proves that a frame had been written there.
//!
//! Damage to the very last frame cannot be detected in two cases: if the member lost power before the frame's
//! seal reached the disk, or if the seal is damaged too.
//!
//! # Reading around damage
//!
//! A damaged log can be opened if its readable frames give two values for every group: the group's last
//! promise, and the greatest entry, by (round, index), that the group ever held. Then the replica neither
//! breaks a promise nor denies having had an entry: [`Recovered::held`] tells it how far its log had reached,
//! and it fetches missing entries from its peers. Recovery continues at the first later frame with a readable
//! summary, which has both values and the bounds of the log. The same rule covers several damaged frames, a
//! damaged start frame and a whole lost segment, as long as a later summary can be read. A sector that the
//! device cannot read (EIO) counts as damage of the frames that touch it.
//!
//! A replica that appends ([`WriteOp::Append`]) always recovers a *prefix* of the log that it had. Entries
//! from before the gap are kept if the summary shows that no lost frame can have replaced them. This estimate
//! is conservative, so the replica may fetch entries that were in fact intact. Entries from after the gap are
//! useless without the entries before them, unless the caller of [`Wal::open_at`] has a state machine that
//! has applied the lost entries already. The log then begins after the last applied entry.
//!
//! Nothing is repaired in place: the damage stays, and every later start reads around it again, until its
//! segment is purged. But the result of a recovery is recorded, in the seal it writes at the end and in the
//! next frame's summary. From there the log continues as if the missing entries had been truncated, except
//! that `held` never decreases. So the next crash or damage is handled correctly whether the replica has
//! fetched all, some or none of its entries by then, and even if a sector becomes readable again.
//!
//! If a durable frame may follow the last readable summary, that frame's effect is unknown. The log is then
//! refused with [`WalError::Damaged`], and the directory is left unchanged. That is the case if:
//!
//! - a valid header follows a damaged frame, but the summary behind that header is damaged too;
//! - the superblock refers to a segment of which nothing can be read, or the newest segment's file is
//!   cut short: it is shorter than its start frame says or, if that frame is lost as well, too short
//!   for the next seal;
//! - the device cannot read the place where the log seems to end, and there is no seal.
//!
//! A single damaged place (a bit, a sector, a frame) can cause only the last of these cases, and only if it
//! is an unreadable sector exactly where the next frame would go. A log is also refused if its valid frames
//! contradict each other, as when the files of two logs were mixed; no disk fault causes that. A damaged
//! superblock copy is replaced from the other.
//!
//! # Logs of slots
//!
//! A replica that writes its entries slot by slot ([`WriteOp::Put`], Paxos) has other needs. Nothing is
//! truncated: each slot contains what an acceptor has accepted there, and holes are normal. An entry that was
//! read was really accepted, even if a later entry of the same slot is lost; at worst it is outdated. So
//! after damage all readable entries are returned. [`Recovered::held`] is zero without damage; with damage,
//! it has the greatest ballot and the greatest index that can have been in the lost frames. These two may
//! belong to different entries. No entry with a greater index or a greater ballot is lost. Until every slot
//! up to that index is chosen, or accepted again at that ballot or a later one, the replica must promise
//! nothing. The promise, the joined ballot and the base are recovered exactly, as in an appended log.
//!
//! The ballot and the index in `held` come from the summary *after* the gap, so every start that reads around
//! the same damage gets the same values, whatever has been put since. They are recorded with the rest of the
//! recovery's result and never decrease. Later starts still return them, even after the entries have been
//! fetched, the segment is gone, or the sector has become readable again. In the last case the lost entries
//! reappear, and none of them exceeds these values. A lost frame does not affect a group if it cannot have
//! put any of the group's entries, or if those entries are purged.
//!
//! The caller of [`Wal::open_at`] says which entries it has applied. These entries are dropped if a lost
//! frame may have overwritten their slots. Another value may have been chosen there, and a replica never
//! compares applied entries with the chosen values again, so an outdated entry would stay in the log.
//!
//! A segment is reused once every entry put in it is purged, even entries whose slot has been put again
//! since. A segment with a lost frame is reused once every slot that the frame can have put is purged.
//!
//! A log that contains entries of one form (appended or put) refuses operations of the other form, since a
//! mixture could not be read back. Both forms have the same frames, checksums and recovery, so one crate
//! serves them. The alternative is to append every acceptance as a new entry. That would avoid the second
//! form, but it would need an index from slots to entries, which amounts to a second state machine in the
//! log.
//!
//! # Failure
//!
//! After a failed write or fsync every later call returns the same error, and the host must end the process.
//! After a failed fsync the kernel marks the pages clean, so a retry would "succeed" without the data being
//! on the disk.
//!
//! # Usage
//!
//! One thread holds the [`Wal`]: it appends the waiting operations, commits, releases the messages that
//! waited for the commit, and writes a seal once it has been idle for some milliseconds. After a change of
//! segment ([`Wal::wants_next`]) it wakes another thread, whose [`Preparer`] gets the next segment's file
//! ready. A simulator splits [`Wal::commit`] into [`Wal::write`] and [`Wal::sync`], so that the power can
//! fail in between.
//!
//! ```
//! use quorate_wal::{Identity, MemoryDisk, Options, Wal, WriteOp};
//!
//! let disk = MemoryDisk::new();
//! let identity = Identity { cluster: 1, node: 1, protocol: "raft".into() };
//! let (mut wal, found) = Wal::open(disk.clone(), Options::default(), &identity)?;
//! assert!(found.is_empty());
//! let promised = quorate_protocol::Ballot { round: 3, ..Default::default() };
//! wal.append(7, &[WriteOp::Meta { promised, joined: Default::default() }])?;
//! wal.commit()?; // durable from here on
//! wal.seal()?;
//! drop(wal);
//! let (_, found) = Wal::open(disk, Options::default(), &identity)?;
//! assert_eq!(found[&7].promised, promised);
//! # Ok::<(), quorate_wal::WalError>(())
//! ```
#![forbid(unsafe_code)]

mod damage;
mod disk;
mod error;
mod frame;
mod group_log;
mod groups;
mod memory;
mod memory_file;
mod pool;
#[cfg(unix)]
mod real;
mod recovery;
mod replay;
mod rewrite;
mod rewrite_budget;
mod scrub;
mod segment;
mod superblock;
mod wal;
mod walk;

pub use damage::Damage;
pub use disk::{Disk, DiskFile};
pub use error::WalError;
pub use memory::{Injection, MemoryDisk, Operation};
pub use memory_file::MemoryFile;
pub use pool::Preparer;
#[cfg(unix)]
pub use real::{RealDisk, RealFile};
pub use replay::Missing;
pub use rewrite_budget::RewriteBudget;
pub use superblock::Identity;
pub use wal::{Metrics, Options, Position, Wal};

#[doc(no_inline)]
pub use quorate_protocol::{Recovered, WriteOp};

/// The number of a consensus group; all groups of a member share its log.
pub type GroupId = u32;
