//! The `Debug` output of the directory.

use core::fmt;

use crate::{Administration, Directory};

/// Omits the fields of levels 6 and 7 while they are not in use, because tests compare this `Debug` output
/// with recordings from earlier levels, which lack those fields.
impl fmt::Debug for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Directory");
        out.field("last_id", &self.last_id).field("keyspaces", &self.keyspaces).field("nodes", &self.nodes);
        if let Some(id) = &self.store_id {
            out.field("store_id", id);
        }
        if let Some(replicas) = &self.replicas {
            out.field("replicas", replicas);
        }
        if self.has_automatic_replicas {
            out.field("has_automatic_replicas", &true);
        }
        if self.lineage != Default::default() {
            out.field("lineage", &self.lineage);
        }
        if self.has_closed_keyspaces {
            out.field("has_closed_keyspaces", &true);
        }
        if self.has_open_keyspaces {
            out.field("has_open_keyspaces", &true);
        }
        if !self.recovery.is_empty() {
            out.field("recovery", &self.recovery);
        }
        if !self.caches.is_empty() {
            out.field("caches", &self.caches);
        }
        if !self.sharding.is_empty() {
            out.field("sharding", &self.sharding);
        }
        if self.balancing != Default::default() {
            out.field("balancing", &self.balancing);
        }
        if !self.outdated.is_empty() {
            out.field("outdated", &self.outdated);
        }
        if !self.pins.is_empty() {
            out.field("pins", &self.pins);
        }
        if self.administration != Administration::default() {
            out.field("administration", &self.administration);
        }
        if !self.trash.is_empty() {
            out.field("trash", &self.trash);
        }
        if self.trust != Default::default() {
            out.field("trust", &self.trust);
        }
        if self.erasure != Default::default() {
            out.field("erasure", &self.erasure);
        }
        out.finish()
    }
}
