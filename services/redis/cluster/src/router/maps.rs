//! Keeps a client with an outdated map from missing a shard. [`Readers`](crate::Readers) says how.

use bytes::Bytes;

use super::{Host, Retry, Router, retry_ms};
use crate::frames::error;
use crate::readers::{PATCHED, Proof, Reading};

/// How long a request waits for the news that its client has read the map at another member.
const NEWS_MS: u64 = 100;

/// Cluster clients read the map again after this code, and most then repeat the request.
const OUTDATED: &str = "CLUSTERDOWN This client, or another with its address, may have an outdated map and miss \
    keys. Run CLUSTER SLOTS and try again. Once all have the current map, CLUSTER FORGET-MAPS ends this";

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
        let current = self.topology.reading;
        match event {
            MapEvent::Read => {
                self.read_map = Some(current.map);
                self.map_proof = Proof::Current;
                host.record_map(program, current);
            }
            // The client's map would count as current again if the slot came back.
            MapEvent::Redirected => {
                self.read_map = self.read_map.map(|map| if map == current.map { map } else { PATCHED });
                let mut last = None;
                host.visit_readers(&mut |readers| last = readers.get(program));
                if last.is_some_and(|last| last.map != current.map && last.map != PATCHED) {
                    host.record_map(program, Reading { map: PATCHED, ..current });
                }
            }
        }
    }

    /// Returns true if a request about all keys of the node may be planned. Otherwise it is put off, or
    /// refused.
    pub(super) fn check_map(&mut self, host: &mut dyn Host, request: &Bytes) -> bool {
        if self.is_proxy || self.map_proof == Proof::Current {
            return true;
        }
        let program = self.identity.program();
        let current = self.topology.reading.map;
        let now_ms = self.now_ms;
        // The client may have read the map since on another connection, so this refuses it only once.
        if self.read_map.take_if(|map| *map != current).is_none() {
            let guard = self.topology.own_guard();
            let mut is_admitted = true;
            let proof = &mut self.map_proof;
            host.visit_readers(&mut |readers| {
                is_admitted = readers.admit(program, current, guard, proof, now_ms)
            });
            if is_admitted {
                return true;
            }
            let since_ms = self.retry.as_ref().map_or(now_ms, |retry| retry.since_ms);
            if now_ms < since_ms + NEWS_MS {
                self.retry = Some(Retry::new(Some(request.clone()), retry_ms(since_ms, now_ms), since_ms));
                return false;
            }
        }
        host.visit_readers(&mut |readers| self.map_proof = readers.refuse(program, now_ms));
        self.reply(error(OUTDATED));
        false
    }
}
