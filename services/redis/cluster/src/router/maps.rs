//! Keeps a client with an outdated map from missing a shard. [`Readers`](crate::Readers) says how.

use bytes::Bytes;

use super::{Host, Retry, Router, retry_ms};
use crate::frames::error;
use crate::readers::{PATCHED, Tick};
use crate::topology::TIMEOUT_MS;

/// How long a request waits for the news that its client has read the map at another member.
const NEWS_MS: u64 = 100;

/// Cluster clients read the map again after this code, and most then repeat the request.
const OUTDATED: &str = "CLUSTERDOWN This client, or another with its address, may have an outdated map and miss \
    keys. Run CLUSTER SLOTS and try again on this connection. Once all have the current map, CLUSTER \
    FORGET-MAPS ends this";

const UNACKNOWLEDGED: &str = "CLUSTERDOWN This node cannot reach all nodes of its map. Ask another node";

impl Router {
    /// The client's map would count as current again if the slot came back.
    pub(super) fn report_redirection(&mut self, host: &mut dyn Host) {
        if !core::mem::take(&mut self.has_redirected) {
            return;
        }
        let program = self.identity.program();
        let mut last = None;
        host.visit_readers(&mut |readers| last = readers.last_map(program));
        if last.is_some_and(|last| last != self.topology.map && last != PATCHED) {
            host.record_map(program, PATCHED);
        }
    }

    /// Returns true if the client may get the map, because all nodes in it know that its program has it.
    /// Otherwise the request is put off, or refused.
    pub(super) fn announce_map(&mut self, host: &mut dyn Host, request: &Bytes) -> bool {
        if self.is_proxy {
            return true;
        }
        let map = self.topology.map;
        let earlier = self.retry.as_ref().and_then(|retry| retry.announced).filter(|it| it.0 == map);
        let tick = earlier.map(|(_, tick)| tick).or_else(|| {
            self.note_told(host);
            host.record_map(self.identity.program(), map)
        });
        let Some(tick) = tick.filter(|tick| !self.is_acknowledged(host, *tick)) else { return true };
        let since_ms = self.retry.as_ref().map_or(self.now_ms, |retry| retry.since_ms);
        if self.now_ms < since_ms + TIMEOUT_MS {
            let retry = Retry::new(Some(request.clone()), retry_ms(since_ms, self.now_ms), since_ms);
            self.retry = Some(Retry { announced: Some((map, tick)), ..retry });
        } else {
            self.reply(error(UNACKNOWLEDGED));
        }
        false
    }

    /// Replicas count, too, since they answer for their masters.
    fn is_acknowledged(&self, host: &mut dyn Host, tick: Tick) -> bool {
        let layout = &self.topology.layout;
        let mut others = layout.nodes.iter().filter(|node| node.member != layout.member);
        let mut has_all = true;
        host.visit_readers(&mut |readers| {
            has_all = others.all(|it| readers.is_acknowledged(it.member, tick))
        });
        has_all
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
