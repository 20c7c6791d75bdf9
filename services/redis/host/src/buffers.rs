//! A budget for the buffers of a cache's clients, which says whom to close when it is exceeded.
//!
//! That is the client with the greatest product of its size and its time without progress. By size alone,
//! many stalled clients would cost a healthy one its larger reply. By time alone, one client that sends
//! without end would outlast all others. The largest output does not count, so every reply that a command may
//! produce can be delivered. Output that arrived while there was room is protected: it counts against its
//! client only if no client holds unprotected bytes. Before all others goes a client that is presumed gone.

use std::collections::BTreeMap;

use quorate_commands::ClientId;

/// Sessions report their progress with this precision.
pub const PROGRESS_MS: u64 = 50;

/// Buffers are charged in these units, so that small requests cost no lock.
pub const CHARGE_UNIT_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    pub bytes: u64,
    /// The part of `bytes` that waits to be written.
    pub output_bytes: u64,
    /// The time of the client's last progress, or `None` while it waits for the cache.
    pub progress_ms: Option<u64>,
    /// The buffers may hold the only copy of some data.
    pub has_removals: bool,
    /// The client is closing already, and keeps only what it is owed.
    pub is_pinned: bool,
    pub is_presumed_gone: bool,
}

impl Usage {
    /// Returns a client's next usage, from the sizes of all its buffers and of its output. While output
    /// waits, only writing some of it is progress.
    pub fn next(self, sizes: [usize; 2], is_idle: bool, has_written: bool, now_ms: u64) -> Usage {
        let [bytes, output_bytes] = sizes.map(|bytes| (bytes / CHARGE_UNIT_BYTES * CHARGE_UNIT_BYTES) as u64);
        let progress_ms = match output_bytes {
            0 if !is_idle => None,
            1.. if self.output_bytes > 0 && !has_written => self.progress_ms,
            _ => Some(now_ms - now_ms % PROGRESS_MS),
        };
        Usage { bytes, output_bytes, progress_ms, ..self }
    }
}

#[derive(Default)]
pub struct Buffers {
    clients: BTreeMap<ClientId, Usage>,
    /// The output for which there was room when it came. Later clients are to blame for an excess.
    protected_bytes: BTreeMap<ClientId, u64>,
    bytes: u64,
    output_bytes: u64,
}

impl Buffers {
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Records the usage of a client, or that it has none in this budget.
    pub fn set(&mut self, client: ClientId, usage: Option<Usage>) {
        let old = self.clients.remove(&client).unwrap_or_default();
        self.bytes -= old.bytes;
        self.output_bytes -= old.output_bytes;
        if let Some(usage) = usage.filter(|usage| usage.bytes > 0) {
            self.bytes += usage.bytes;
            self.output_bytes += usage.output_bytes;
            self.clients.insert(client, usage);
            self.protected_bytes.entry(client).and_modify(|bytes| *bytes = usage.output_bytes.min(*bytes));
        } else {
            self.protected_bytes.remove(&client);
        }
    }

    /// Leaves a client's present output out of the choice of a victim, as long as there are other bytes.
    pub fn protect(&mut self, client: ClientId) {
        if let Some(usage) = self.clients.get(&client) {
            self.protected_bytes.insert(client, usage.output_bytes);
        }
    }

    /// Returns true if the outputs, without the largest, exceed the limit.
    pub fn has_more_output_than(&self, limit: u64) -> bool {
        let excess = self.output_bytes.checked_sub(limit);
        excess.is_some_and(|excess| self.clients.values().all(|usage| usage.output_bytes < excess))
    }

    /// Returns the client to close, if the limit is exceeded, among those that have stalled for `grace_ms`.
    pub fn victim(&self, limit: u64, grace_ms: u64, now_ms: u64) -> Option<ClientId> {
        let excess = self.bytes.checked_sub(limit)?;
        if self.clients.values().any(|usage| usage.output_bytes >= excess) {
            return None;
        }
        let stalled_ms = |usage: &Usage| usage.progress_ms.map_or(0, |ms| now_ms.saturating_sub(ms));
        let cost = |client, usage: &Usage| {
            let protected = self.protected_bytes.get(client).copied().unwrap_or(0);
            [usage.bytes.saturating_sub(protected), usage.bytes]
                .map(|bytes| bytes.saturating_mul(PROGRESS_MS.max(stalled_ms(usage))))
        };
        let stalled =
            self.clients.iter().filter(|(_, usage)| !usage.is_pinned && stalled_ms(usage) >= grace_ms);
        stalled
            .max_by_key(|(client, usage)| (usage.is_presumed_gone, cost(*client, usage)))
            .map(|(client, _)| *client)
    }
}
