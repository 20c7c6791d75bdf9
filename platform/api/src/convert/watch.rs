//! Converts the messages of the Watch service.
//!
//! Two rules are surprising. Unlike other requests, a watch may have an *empty* key, which stands for the
//! smallest key (one zero byte). And the event of a deletion has only the key and the revision of the
//! deletion; the deleted key-value pair is in `prev_kv`, if the watcher has asked for it.

use bytes::Bytes;
use quorate_kv::{CancelReason, Event, KeyRange, KeyValue, Record, WatchMessage};

use super::Answering;
use crate::ApiError;
use crate::proto::etcdserverpb::watch_create_request::FilterType;
use crate::proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use crate::proto::mvccpb;
use mvccpb::event::EventType;

/// The `cancel_reason` if the client asks for a watch id that is already in use on the stream.
pub const DUPLICATE_ID: &str = "mvcc: duplicate watch ID provided on the WatchStream";

/// The `cancel_reason` if the range's end is not after its key.
pub const EMPTY_RANGE: &str = "mvcc: watcher range is empty";

/// The watch id in responses that belong to no watcher: the refusal to create a watcher,
/// and the answer to a progress request.
pub const NO_WATCHER: i64 = -1;

/// The kinds of events that a watcher does not want to receive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Filters {
    pub no_put: bool,
    pub no_delete: bool,
}

/// Moves the range of keys to watch out of `request`. An empty key becomes `\0`, the smallest key.
pub fn range(request: &mut WatchCreateRequest) -> KeyRange {
    let mut key = std::mem::take(&mut request.key);
    if key.is_empty() {
        key = Bytes::from_static(&[0]);
    }
    KeyRange { key, end: std::mem::take(&mut request.range_end) }
}

/// Returns the filters of a request. Duplicates and unknown numbers are ignored.
pub fn filters(request: &WatchCreateRequest) -> Filters {
    let has = |kind: FilterType| request.filters.contains(&(kind as i32));
    Filters { no_put: has(FilterType::Noput), no_delete: has(FilterType::Nodelete) }
}

/// Converts a `WatchMessage` into the protobuf response for the watcher `watch_id`.
pub fn response(answering: Answering, watch_id: i64, message: &WatchMessage) -> WatchResponse {
    let cancel_reason = match &message.cancel_reason {
        None => String::new(),
        Some(CancelReason::DuplicateId) => DUPLICATE_ID.to_owned(),
        Some(CancelReason::EmptyRange) => EMPTY_RANGE.to_owned(),
        Some(CancelReason::Compacted) => ApiError::Compacted.text().to_owned(),
        Some(CancelReason::Host(text)) => text.clone(),
    };
    WatchResponse {
        header: Some(answering.header(message.revision)),
        watch_id,
        created: message.created,
        canceled: message.canceled,
        compact_revision: message.compact_revision,
        cancel_reason,
        fragment: message.fragment,
        events: message.events.iter().map(|(change, previous)| event(change, previous.clone())).collect(),
    }
}

/// Converts an event. `prev_kv` is the key's previous key-value pair, if the watcher has asked for it. One
/// event may go to many watchers, so its bytes are shared, not copied.
pub fn event(event: &Event, prev_kv: Option<KeyValue>) -> mvccpb::Event {
    let (kind, kv) = match &event.record {
        Record::Put(kv) => (EventType::Put, kv.clone().into()),
        Record::Tombstone { key } => (
            EventType::Delete,
            mvccpb::KeyValue { key: key.clone(), mod_revision: event.revision.main, ..Default::default() },
        ),
    };
    mvccpb::Event { r#type: kind as i32, kv: Some(kv), prev_kv: prev_kv.map(Into::into) }
}
