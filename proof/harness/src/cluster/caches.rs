//! The ports at which a cluster's members serve a cache.

use super::{Cluster, Setup};

impl Setup {
    /// Lets all members serve a cache although they share a host, and gives each 512 MB for caches.
    pub fn with_caches(self) -> Setup {
        Setup { shifts_ports: true, ..self }.flag("--cache-memory=512MB")
    }
}

impl Cluster {
    /// Returns the port at which member `at` serves a cache that was created with the port `cache_port(0)`.
    pub fn cache_port(&self, at: usize) -> u16 {
        self.client_port(at) + 9
    }
}
