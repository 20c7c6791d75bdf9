//! The guarantees of a watch, checked on the events that a watcher received.
//!
//! Source: etcd's API guarantees, section "Watch APIs". Each guarantee has its own file:
//!
//! | property | guarantee | file |
//! |---|---|---|
//! | WatchOrdered | events come in the order of their revisions, and within a revision in the order of their execution | [`ordered`] |
//! | WatchUnique | no event comes twice | [`unique`] |
//! | WatchAtomic | a revision's events come whole, in one response or one series of fragments | [`atomic`] |
//! | WatchReliable | no matching event is missing between the watch's start and the last event received, and no event is invented | [`reliable`] |
//! | WatchResumable | after a reconnect from a revision, all events from there come, none from before | [`resumable`] |
//! | WatchBookmarkable | after a progress response at revision `R`, no event at or below `R` comes | [`bookmarkable`] |
//!
//! A [`Stream`] is one *logical* watcher: it keeps its range and filters across reconnects. A large response
//! may be split into a series of fragments. A client that loses its connection within such a series must
//! discard the fragments it has, since they are not a complete revision; the checks do the same
//! ([`Stream::deliveries`]).
//!
//! A reconnect may start from a revision that was received before. Events received again are not duplicates:
//! at a reconnect, every check forgets the events at or above the requested revision.

pub mod atomic;
pub mod bookmarkable;
pub mod ordered;
pub mod reliable;
pub mod resumable;
pub mod unique;

use crate::Violation;
use crate::events::{Change, Event};
use alloc::vec::Vec;
use bytes::Bytes;

/// One message to a watcher, or the start of another connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Received {
    /// The watch was registered when the store was at `revision`.
    Created { revision: u64 },
    Events {
        revision: u64,
        /// The events, in the order of the message.
        events: Vec<Event>,
        fragment: bool,
    },
    /// A progress response: everything up to `revision` was delivered.
    Progress { revision: u64 },
    /// The server ended the watch because the revisions it needed were compacted.
    Compacted {
        /// The oldest available revision.
        compact_revision: u64,
    },
    /// The connection was lost or the watch ended, and the client asks again from `start_revision` (0: from
    /// now).
    Reconnected { start_revision: u64 },
}

/// The requests and responses of one watcher, across all its reconnects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stream {
    /// The watched key, or the start of the range. As in etcd, an empty key counts as a single zero byte.
    pub key: Bytes,
    /// The end of the range, as in etcd: empty to watch only `key`, or one zero byte to watch all keys from
    /// `key` on.
    pub range_end: Bytes,
    /// Puts are filtered out.
    pub no_put: bool,
    /// Deletes are filtered out.
    pub no_delete: bool,
    /// The first revision that the watcher asks for, or 0 to watch from now on.
    pub start_revision: u64,
    /// The messages received, in order of arrival.
    pub received: Vec<Received>,
    /// The watcher must have received every event up to this revision, because the test has waited for the
    /// watcher to catch up. 0 means no such requirement.
    pub complete_through: u64,
}

/// A complete response (its fragments joined together), or the start of a connection.
#[derive(Clone, Debug)]
pub(crate) enum Delivery<'a> {
    /// A connection starts and asks for the events from the revision `from` on; `None` if that revision is
    /// not known.
    Start {
        from: Option<u64>,
        resumed: bool,
    },
    Events(Vec<&'a Event>),
    Progress(u64),
    Compacted(u64),
}

impl Stream {
    /// Returns true if this watcher should receive the event.
    pub fn matches(&self, event: &Event) -> bool {
        let filtered = match event.change {
            Change::Put { .. } => self.no_put,
            Change::Delete => self.no_delete,
        };
        let from: &[u8] = if self.key.is_empty() { &[0] } else { &self.key };
        let key = event.key.as_ref();
        let in_range = match self.range_end.as_ref() {
            [] => key == from,
            [0] => key >= from,
            end => key >= from && key < end,
        };
        in_range && !filtered
    }

    /// Returns the stream with its fragments joined into whole responses. A response whose last fragment
    /// never arrived is dropped.
    pub(crate) fn deliveries(&self) -> Vec<Delivery<'_>> {
        let mut deliveries = Vec::new();
        let mut asked = Some((self.start_revision, false));
        let mut series: Vec<&Event> = Vec::new();
        for received in &self.received {
            match received {
                Received::Created { revision } => {
                    if let Some((start, resumed)) = asked.take() {
                        let from = if start == 0 { revision.saturating_add(1) } else { start };
                        deliveries.push(Delivery::Start { from: Some(from), resumed });
                    }
                }
                Received::Reconnected { start_revision } => {
                    series.clear();
                    asked = Some((*start_revision, true));
                }
                other => {
                    if let Some((start, resumed)) = asked.take() {
                        deliveries.push(Delivery::Start { from: (start > 0).then_some(start), resumed });
                    }
                    match other {
                        Received::Events { events, fragment, .. } => {
                            series.extend(events);
                            if !fragment {
                                deliveries.push(Delivery::Events(core::mem::take(&mut series)));
                            }
                        }
                        Received::Progress { revision } => deliveries.push(Delivery::Progress(*revision)),
                        Received::Compacted { compact_revision } => {
                            deliveries.push(Delivery::Compacted(*compact_revision));
                        }
                        Received::Created { .. } | Received::Reconnected { .. } => {}
                    }
                }
            }
        }
        deliveries
    }
}

/// Checks all six guarantees for one watcher. `history` has all events of the store, in execution order.
pub fn check(stream: &Stream, history: &[Event]) -> Result<(), Violation> {
    ordered::check(stream, history)?;
    unique::check(stream, history)?;
    atomic::check(stream, history)?;
    resumable::check(stream, history)?;
    bookmarkable::check(stream)?;
    reliable::check(stream, history)
}
