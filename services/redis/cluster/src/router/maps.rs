//! Keeps a client with an outdated map from missing a shard. [`Readers`](crate::Readers) says how.

use bytes::Bytes;

use super::{Host, Retry, Router, retry_ms};
use crate::frames::error;
use crate::readers::PATCHED;

/// How long a request waits for the news that its client has read the map at another member.
const NEWS_MS: u64 = 100;

/// Cluster clients read the map again after this code, and most then repeat the request.
const OUTDATED: &str = "CLUSTERDOWN This client, or another with its address, may have an outdated map and miss \
    keys. Run CLUSTER SLOTS and try again on this connection. Once all have the current map, CLUSTER \
    FORGET-MAPS ends this";

/// What a poll has shown of the client's map.
#[derive(Clone, Copy)]
pub(super) enum MapEvent {
    Read,
    Redirected,
}

impl Router {
    pub(super) fn report_map(&mut self, host: &mut dyn Host) {
        let Some(event) = self.map_event.take() else { return };
        let program = self.identity.program();
        let current = self.topology.map;
        match event {
            MapEvent::Read => {
                self.note_told(host);
                host.record_map(program, current);
            }
            // The client's map would count as current again if the slot came back.
            MapEvent::Redirected => {
                let mut last = None;
                host.visit_readers(&mut |readers| last = readers.last_map(program));
                if last.is_some_and(|last| last != current && last != PATCHED) {
                    host.record_map(program, PATCHED);
                }
            }
        }
    }

    /// Returns true if a request about all keys of the node may be planned. Otherwise it is put off, or
    /// refused.
    pub(super) fn check_map(&mut self, host: &mut dyn Host, request: &Bytes) -> bool {
        if self.is_proxy {
            return true;
        }
        let program = self.identity.program();
        let mut is_current = true;
        host.visit_readers(&mut |readers| {
            is_current = readers.is_current(program, self.topology.map, self.told_at)
        });
        if is_current {
            return true;
        }
        let since_ms = self.retry.as_ref().map_or(self.now_ms, |retry| retry.since_ms);
        if self.now_ms < since_ms + NEWS_MS {
            self.retry = Some(Retry::new(Some(request.clone()), retry_ms(since_ms, self.now_ms), since_ms));
        } else {
            self.note_told(host);
            self.reply(error(OUTDATED));
        }
        false
    }

    fn note_told(&mut self, host: &mut dyn Host) {
        host.visit_readers(&mut |readers| self.told_at = Some(readers.now()));
    }
}
