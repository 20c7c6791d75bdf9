//! A node's interface: its configuration, the events that it takes, and the effects that it emits.
//!
//! The node sees names and sizes, never bytes. Its host moves the bytes, and reports how that went. Events
//! about a request or transfer that has ended are ignored.

use alloc::string::ToString;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::ops::Range;

use quorate_chord::Id;
use quorate_chord::overlay::Peer;
use sha2::{Digest as _, Sha256};

use crate::message::Message;
use crate::piece::{Digest, File, FileId, Piece};

/// The time between two [`Event::Tick`].
pub const TICK_MS: u64 = 100;

/// The size of the largest value that the store takes.
pub const MAX_VALUE_BYTES: u64 = 1 << 30;

#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// The node's address, and an identifier that differs at each start.
    pub own: Peer,
    /// The limit for cached pieces, including those that are arriving.
    pub max_bytes: u64,
}

impl Config {
    /// Places a node on the ring by its address, so that it is a keeper of the same names after a restart.
    /// The low bits of its identifier are `incarnation`, a random number that distinguishes this process from
    /// earlier ones at that address.
    pub fn at(address: SocketAddr, incarnation: u32, max_bytes: u64) -> Config {
        let place = Name(Sha256::digest(address.to_string()).into()).key().0 >> u32::BITS;
        Config { own: Peer { id: Id(place << u32::BITS | u64::from(incarnation)), node: address }, max_bytes }
    }
}

/// The host's id of a client's request. It is never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// The node's id of one attempt to get a piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TransferId(pub u64);

/// The hash of a name in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(pub [u8; 32]);

/// The digest of the empty value that a get finds under a [`Name::watched`] which has no value, if another
/// node has just asked for it too.
pub const CONTENDED: Digest = Digest([0xff; 32]);

/// Says which value a name has. Of two records for a name, the greater one wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    pub name: Name,
    /// The writer's wall clock, in microseconds since 1970.
    pub time_us: u64,
    pub writer: Id,
    pub digest: Digest,
    pub size: u64,
}

#[derive(Clone, Debug)]
pub enum Event {
    Tick,
    /// The seeds' names have been resolved. The list may include this node; if it is empty, the node founds a
    /// ring.
    Seeds(Vec<SocketAddr>),
    Receive {
        from: SocketAddr,
        message: Message,
    },
    /// The process will end soon. Values that have no other copy should be passed on now.
    HandOver,
    /// The process is about to end.
    Leave,

    /// The host has found this piece on its disk at startup. It reports the least recently used piece first.
    RecoveredPiece {
        piece: Piece,
        bytes: u32,
    },
    /// The host has found this record on its disk at startup. It reports records after all pieces.
    RecoveredRecord(Record),
    /// The host has found the list of the last [`Effect::SaveNeighbours`] at startup.
    RecoveredNeighbours(Vec<SocketAddr>),
    /// A cached piece is lost, or has a wrong checksum. If this has made an [`Effect::Deliver`] or an
    /// [`Effect::Verify`] fail, `request` is that effect's request, and the node repeats the effect once it
    /// has the piece again.
    Damaged {
        piece: Piece,
        request: Option<RequestId>,
    },
    /// Like [`Event::Damaged`], but the piece may be intact, so it stays cached. For example, the host may
    /// have run out of file descriptors.
    Unreadable(RequestId),
    /// The disk has had no room for the bytes of a put.
    DiskFull,

    /// The origin has just allowed a client to read this version of a file. `verify` means that the client
    /// reads all of it, and that the origin has named its digest.
    Read {
        request: RequestId,
        file: File,
        pieces: Range<u32>,
        verify: bool,
    },
    /// Judging by its probe, this read would fetch a full piece in this time. A read without an estimate
    /// waits for the fetches of others, however slow they are.
    Probed {
        request: RequestId,
        piece_ms: u64,
    },
    /// The client has taken the piece of the last [`Effect::Deliver`], or the next piece of its get.
    Delivered(RequestId),
    /// The answer to [`Effect::Verify`]. After [`Outcome::Relay`], the host reports its own check this way.
    Verified {
        request: RequestId,
        matches: bool,
    },
    /// The host has found, outside a read, that the cached pieces of this file do not match its digest.
    WrongDigest(FileId),
    /// Remove a file from all nodes, including the seeds and those that the ring has dropped. The request
    /// ends with [`Outcome::Complete`] if all have confirmed that.
    Purge {
        request: RequestId,
        file: FileId,
        /// The machines that will not return. The ring forgets them.
        gone: Vec<SocketAddr>,
    },
    /// The request is over, for whatever reason. The host sends this for every request.
    Close(RequestId),

    /// A transfer has received this many bytes of its piece, counted from the piece's start.
    Progress {
        transfer: TransferId,
        bytes: u32,
    },
    /// A transfer has ended. If it went well, the piece is checked and waits for [`Effect::Keep`].
    Finished {
        transfer: TransferId,
        result: Result<(), Failure>,
    },
    /// The host has begun to send a piece that a peer asked for. Deleting the piece does not affect the
    /// upload.
    UploadBegan {
        piece: Piece,
        to: SocketAddr,
    },
    UploadEnded {
        piece: Piece,
        to: SocketAddr,
    },

    /// Asks for room for this many more bytes of a value that a client is sending. The node answers with
    /// [`Effect::Reserved`] or with [`Outcome::NoRoom`].
    Reserve {
        request: RequestId,
        bytes: u64,
    },
    /// The host has received a whole value into temporary pieces.
    Put {
        request: RequestId,
        name: Name,
        digest: Digest,
        size: u64,
        time_us: u64,
    },
    /// A client asks for these pieces of a value; the range may reach past the value's end. The node answers
    /// with [`Effect::Found`], [`Outcome::Missing`] or [`Outcome::NoRoom`].
    Get {
        request: RequestId,
        name: Name,
        pieces: Range<u32>,
    },
}

/// Why a transfer has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The connection has failed, or has ended early.
    Broken,
    /// The peer does not have the piece.
    Absent,
    /// The bytes do not match their checksum.
    Corrupt,
    /// The origin has refused the client's credentials, also after a second probe.
    Denied,
    /// The origin has answered with 429 or 5xx.
    Throttled { retry_after_ms: Option<u64> },
    /// The origin no longer has this version of the file.
    Changed,
    /// The disk has no room for the piece.
    DiskFull,
    /// The piece could not be written, for another reason.
    Disk,
}

/// What the host must do. It carries out changes of the disk in the order of the effects, and before any
/// later effect reads the same piece.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send a datagram; it may be lost.
    Send {
        to: SocketAddr,
        message: Message,
    },

    /// Get a piece from the origin into a temporary file, with the credentials of this request, and only from
    /// the version that its probe has seen.
    Fetch {
        transfer: TransferId,
        request: RequestId,
        piece: Piece,
        bytes: u32,
    },
    /// Get a piece from a peer into a temporary file. If `resumes` names a running pull of the same piece,
    /// end that one, and continue at its offset.
    Pull {
        transfer: TransferId,
        from: SocketAddr,
        piece: Piece,
        bytes: u32,
        resumes: Option<TransferId>,
    },
    /// End a transfer, even one that has just finished, and remove its temporary file.
    Cancel(TransferId),
    /// Move the temporary file of a finished transfer into the cache.
    Keep {
        transfer: TransferId,
        piece: Piece,
    },
    Delete(Piece),

    /// Check a cached piece against its checksum, and send it to the client. Pieces come in order, one at a
    /// time.
    Deliver {
        request: RequestId,
        piece: Piece,
    },
    /// Check whether the pieces delivered so far, followed by the file's last piece `piece`, hash to the
    /// file's digest. Do not send `piece` yet.
    Verify {
        request: RequestId,
        piece: Piece,
    },
    /// The node has nothing more to do for this request.
    End {
        request: RequestId,
        outcome: Outcome,
    },

    Reserved(RequestId),
    /// Move the temporary pieces of a put into the cache, as the pieces of this file.
    KeepValue {
        request: RequestId,
        file: File,
    },
    /// The pieces of the get are cached, and stay so until they are delivered. The host checks them before it
    /// answers. If it reports one as damaged for this request, the node answers the get anew.
    Found {
        request: RequestId,
        record: Record,
    },
    /// Store a record on the disk, in the place of any other for its name.
    SaveRecord(Record),
    DeleteRecord(Name),
    /// Store the addresses of the node's present and former neighbours, in the place of the earlier list.
    SaveNeighbours(Vec<SocketAddr>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The client has all pieces, or its put may be acknowledged.
    Complete,
    /// The cache cannot be used. Pass the rest on from the origin, from the first piece that was not
    /// delivered, with the same condition on the version and the same check of the digest.
    Relay,
    /// The rest of the file cannot be fetched in pieces. Try to relay it, or cut the client's connection.
    Failed(Failure),
    /// The file does not match its digest.
    WrongDigest,
    /// No whole value was found for the name.
    Missing,
    /// The value does not fit into the cache, or is too large for all its keepers.
    NoRoom,
}

/// What `quorate mirror status` shows of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub own: Peer,
    pub is_member: bool,
    pub predecessor: Option<Peer>,
    pub successors: Vec<Peer>,
    pub cached_bytes: u64,
    /// The cache's current size limit. It is below [`Config::max_bytes`] for a while after the disk was full.
    pub limit_bytes: u64,
    pub cached_pieces: usize,
    pub records: usize,
    /// The values that were put at this node, and of which no other has confirmed a copy.
    pub uncopied_values: usize,
    pub requests: usize,
}
