//! Keeps a client with an outdated map from missing a shard. [`Readers`](crate::Readers) says how.

use bytes::Bytes;

use super::{Host, Retry, Router, retry_ms};
use crate::frames::error;
use crate::readers::PATCHED;

/// How long a request waits for the news that its client has read the map at another member.
const NEWS_MS: u64 = 100;

/// Cluster clients read the map again after this code, and most then repeat the request.
const OUTDATED: &str = "CLUSTERDOWN This client's map is outdated, so it could miss keys. Run CLUSTER SLOTS";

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
                self.read_map = Some(current);
                host.set_map(program, current);
            }
            // The client's map would count as current again if the slot came back.
            MapEvent::Redirected => {
                self.read_map = self.read_map.map(|map| if map == current { map } else { PATCHED });
                if host.map(program).is_some_and(|map| map != current && map != PATCHED) {
                    host.set_map(program, PATCHED);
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
        let current = self.topology.map;
        // Another process of the same program may have read the map since. This one may have done so on
        // another connection, so it is refused only once.
        if self.read_map.take_if(|map| *map != current).is_some() {
            self.reply(error(OUTDATED));
            return false;
        }
        if self.read_map.is_some() || host.map(self.identity.program()).is_none_or(|map| map == current) {
            return true;
        }
        let since_ms = self.retry.as_ref().map_or(self.now_ms, |retry| retry.since_ms);
        if self.now_ms < since_ms + NEWS_MS {
            self.retry = Some(Retry::new(Some(request.clone()), retry_ms(since_ms, self.now_ms), since_ms));
        } else {
            self.reply(error(OUTDATED));
        }
        false
    }
}
