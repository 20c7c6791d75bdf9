//! The requests and responses of `Hub`, which sends events to watchers. They are etcd's watch messages
//! without the wire format.

use alloc::string::String;
use alloc::vec::Vec;

use crate::command::KeyRange;
use crate::record::{Event, KeyValue};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);

/// Identifies a watcher by its stream and its id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatcherKey {
    pub stream: StreamId,
    /// The watcher's id, which is unique within its stream.
    pub id: i64,
}

/// The watch id in responses that belong to no watcher: the refusal to create a watcher, and the answer to a
/// progress request.
pub const NO_WATCHER: i64 = -1;

/// A change, paired with the key's previous record. That record is `None` if there is none, or if the watcher
/// did not ask for it (`prev_kv`).
pub type WatchEvent = (Event, Option<KeyValue>);

/// A request to watch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchCreate {
    /// The keys to watch. If the client sent an empty start key, the caller must replace it with `\0`.
    pub range: KeyRange,
    /// The first revision to receive. With 0, the watcher starts after the last published revision.
    pub start_revision: i64,
    /// If true, the watcher gets periodic progress notifications while there are no events.
    pub progress_notify: bool,
    pub no_put: bool,
    pub no_delete: bool,
    /// If true, each event includes the key's record from before the change.
    pub prev_kv: bool,
    /// The watcher's id; with 0, the `Hub` that manages the watchers assigns an id.
    pub watch_id: i64,
    /// If true, large responses may be split into fragments.
    pub fragment: bool,
}

/// The reason for refusing or cancelling a watcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CancelReason {
    DuplicateId,
    /// The end of the range is not greater than its start, so the range can contain no key.
    EmptyRange,
    /// The start revision is negative. Clients get the same error as for a compacted revision.
    Compacted,
    /// The host has refused or cancelled the watcher, for the reason in this text.
    Host(String),
}

/// One response on a watch stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchMessage {
    /// The id of the watcher that this message is for, or [`NO_WATCHER`].
    pub watch_id: i64,
    /// The revision for the response's header; 0 if the message cancels a watcher because of a compaction.
    pub revision: i64,
    pub created: bool,
    pub canceled: bool,
    /// The revision of the last compaction, if the watcher was cancelled because of a compaction.
    pub compact_revision: i64,
    pub cancel_reason: Option<CancelReason>,
    /// True if more fragments of this response follow.
    pub fragment: bool,
    pub events: Vec<WatchEvent>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HubOptions {
    /// A response of at least this many bytes is split into fragments, if the watcher allows that. The
    /// default is etcd's maximum request size plus 512 KiB.
    pub fragment_bytes: usize,
    /// The maximum number of bytes that may be queued for a watch stream.
    pub stream_bytes: usize,
    /// The maximum number of revisions in one batch of past events for a lagging watcher.
    pub batch_revisions: usize,
    /// A lagging watcher is sent past events in batches. Once a batch has this many bytes, no events of
    /// further revisions are added.
    pub batch_bytes: usize,
}

impl Default for HubOptions {
    fn default() -> Self {
        HubOptions {
            fragment_bytes: 2 << 20,
            stream_bytes: 16 << 20,
            batch_revisions: 1000,
            batch_bytes: 1 << 20,
        }
    }
}
