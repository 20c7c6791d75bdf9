//! Makes `KEYS`, `DBSIZE` and `SCAN` exact for every map that a client can have.
//!
//! A cluster client sends them to each master in its map. No request names that map, and a client may keep it
//! for any time. No fixed parts of the keys suit all maps: a rolling restart shows the masters `{A, B}`,
//! `{B, C}` and `{A, C}`, and if the parts of each pair are the whole, those of `{A, B, C}` are more. Nor can
//! a node tell which client has which map, since processes share addresses and change connections.
//!
//! So a node answers for its own shards only if all members [confirm](crate::Published), after the request
//! has arrived, that they have shown no other map than its own. Otherwise `SCAN`, which may repeat keys,
//! covers the whole cache, and the other two are refused. Reading a map never waits.

use core::task::Poll;

use bytes::Bytes;

use super::{Host, Retry, Router};
use crate::frames::error;
use crate::published::MapId;

const SEVERAL_MAPS: &str = "ERR Clients of this sharded cache may have different maps of slots, so KEYS and \
    DBSIZE could miss keys. Use SCAN, or the proxy: quorate cache set NAME --proxy";

/// Cluster clients read the map again after this code.
const NOT_MASTER: &str = "CLUSTERDOWN This node is not the master of this cache. Read the map of slots again";

/// The confirmation of the map for the request that is being planned.
pub(super) enum MapCheck {
    NotBegun,
    Pending {
        map: MapId,
        request: Bytes,
    },
    /// Holds the map, if all members have confirmed it.
    Done(Option<MapId>),
}

impl Router {
    /// Reports the outcome of [`Host::confirm_map`].
    pub fn on_map_checked(&mut self, is_confirmed: bool) {
        if let MapCheck::Pending { map, request } = &self.map_check {
            self.retry = Some(Retry::new(Some(request.clone()), self.now_ms, self.now_ms));
            self.map_check = MapCheck::Done(is_confirmed.then_some(*map));
        }
    }

    pub(super) fn awaits_map_check(&self) -> bool {
        matches!(self.map_check, MapCheck::Pending { .. })
    }

    /// Returns whether the client can have no other map than this node's. After `Pending`, the request is
    /// planned again.
    pub(super) fn check_map(&mut self, host: &mut dyn Host, request: &Bytes) -> Poll<bool> {
        let map = self.topology.map;
        if let MapCheck::Done(confirmed) = self.map_check {
            return Poll::Ready(confirmed == Some(map));
        }
        // A client that has read no map relies on this one from now on.
        host.record_map(map);
        let outcome = host.confirm_map(map);
        self.map_check = match outcome {
            Poll::Ready(is_confirmed) => MapCheck::Done(is_confirmed.then_some(map)),
            Poll::Pending => MapCheck::Pending { map, request: request.clone() },
        };
        outcome
    }

    /// Returns true if `KEYS` or `DBSIZE` may be planned. Otherwise it is put off, or refused.
    pub(super) fn admit_listing(&mut self, host: &mut dyn Host, request: &Bytes) -> bool {
        let has_one_master = self.topology.has_always_one_master();
        // A client that has followed a redirection may still take the former master for a second one.
        if self.is_proxy || has_one_master && self.topology.own_master() == self.topology.layout.member {
            return true;
        }
        let outcome = self.check_map(host, request);
        if outcome == Poll::Ready(false) {
            self.reply(error(if has_one_master { NOT_MASTER } else { SEVERAL_MAPS }));
        }
        outcome == Poll::Ready(true)
    }
}
