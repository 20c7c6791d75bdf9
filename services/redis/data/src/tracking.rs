//! Which clients cache which keys. As in Redis, a key is tracked by its name, in all databases at once.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;

use crate::conditions::ClientId;

/// The memory for a tracked key, besides its name.
const ENTRY_BYTES: usize = 80;

/// The options of `CLIENT TRACKING`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tracking {
    pub redirect: Option<ClientId>,
    /// The key prefixes that the client tracks in broadcast mode (`BCAST`). Non-empty in that mode, and only
    /// then.
    pub prefixes: BTreeSet<Bytes>,
    pub is_opt_in: bool,
    pub is_opt_out: bool,
    pub skips_own_writes: bool,
    /// `CLIENT CACHING` has made an exception for the next command or transaction.
    pub has_opted: bool,
}

layout!(struct Tracking { redirect, prefixes; flags is_opt_in, is_opt_out, skips_own_writes, has_opted });

impl Tracking {
    pub fn is_broadcast(&self) -> bool {
        !self.prefixes.is_empty()
    }

    pub fn tracks_reads(&self) -> bool {
        !self.is_broadcast() && self.is_opt_in == self.has_opted
    }
}

type Entry = (Bytes, ClientId);

fn entries_of(name: &Bytes) -> core::ops::RangeInclusive<Entry> {
    (name.clone(), 0)..=(name.clone(), ClientId::MAX)
}

#[derive(Debug, Default)]
pub struct Trackers {
    clients: BTreeMap<ClientId, Tracking>,
    /// Pairs of a target and a client that redirects its invalidations to that target.
    redirects: BTreeSet<(ClientId, ClientId)>,
    prefixes: BTreeSet<Entry>,
    /// Which clients have read which keys. A departed client's entries stay until the key changes, or until
    /// they are evicted.
    reads: BTreeSet<Entry>,
    read_bytes: usize,
    /// The numbers of distinct names in `reads` and in `prefixes`.
    key_count: usize,
    prefix_count: usize,
    last_evicted: Entry,
}

fn is_absent(entries: &BTreeSet<Entry>, name: &Bytes) -> bool {
    entries.range(entries_of(name)).next().is_none()
}

impl Trackers {
    pub fn key_count(&self) -> usize {
        self.key_count
    }

    pub fn read_count(&self) -> usize {
        self.reads.len()
    }

    pub fn prefix_count(&self) -> usize {
        self.prefix_count
    }

    pub fn clients(&self) -> &BTreeMap<ClientId, Tracking> {
        &self.clients
    }

    pub fn set(&mut self, id: ClientId, tracking: Option<Tracking>) {
        if let Some(old) = self.clients.remove(&id) {
            old.redirect.inspect(|target| _ = self.redirects.remove(&(*target, id)));
            for prefix in old.prefixes {
                self.prefixes.remove(&(prefix.clone(), id));
                self.prefix_count -= usize::from(is_absent(&self.prefixes, &prefix));
            }
        }
        if let Some(new) = tracking {
            self.redirects.extend(new.redirect.map(|target| (target, id)));
            self.prefix_count += new.prefixes.iter().filter(|it| is_absent(&self.prefixes, it)).count();
            self.prefixes.extend(new.prefixes.iter().map(|prefix| (prefix.clone(), id)));
            self.clients.insert(id, new);
        } else if self.clients.is_empty() {
            self.forget_reads();
        }
    }

    pub fn is_target(&self, id: ClientId) -> bool {
        self.redirects.range((id, 0)..=(id, ClientId::MAX)).next().is_some()
    }

    pub fn add_read(&mut self, key: Bytes, id: ClientId) {
        let bytes = key.len() + ENTRY_BYTES;
        self.key_count += usize::from(is_absent(&self.reads, &key));
        if self.reads.insert((key, id)) {
            self.read_bytes += bytes;
        }
    }

    pub fn forget_reads(&mut self) {
        self.reads.clear();
        self.key_count = 0;
        self.read_bytes = 0;
    }

    pub fn take_readers(&mut self, key: &Bytes) -> Vec<ClientId> {
        let mut readers: Vec<_> = self.reads.extract_if(entries_of(key), |_| true).map(|it| it.1).collect();
        self.key_count -= usize::from(!readers.is_empty());
        self.read_bytes -= readers.len() * (key.len() + ENTRY_BYTES);
        readers.retain(|id| self.clients.get(id).is_some_and(|it| !it.is_broadcast()));
        readers
    }

    /// Chooses a key to stop tracking, in round-robin order, if `reads` takes more than `max_bytes`.
    pub fn victim(&mut self, max_bytes: usize) -> Option<Bytes> {
        let first = self.reads.first().filter(|_| self.read_bytes > max_bytes)?;
        let (key, _) = self.reads.range(&self.last_evicted..).next().unwrap_or(first);
        self.last_evicted = (key.clone(), ClientId::MAX);
        Some(key.clone())
    }

    /// Returns the tracked prefixes of a key, without visiting all others.
    pub fn prefixes_of(&self, key: &Bytes) -> Vec<Bytes> {
        let mut found = Vec::new();
        let mut end = (key.clone(), ClientId::MAX);
        while let Some((prefix, _)) = self.prefixes.range(..&end).next_back() {
            let common = prefix.iter().zip(key).take_while(|(a, b)| a == b).count();
            let is_match = common == prefix.len();
            found.extend(is_match.then(|| prefix.clone()));
            end = (key.slice(..common), if is_match { 0 } else { ClientId::MAX });
        }
        found
    }

    pub fn clients_of_prefix(&self, prefix: &Bytes) -> Vec<ClientId> {
        self.prefixes.range(entries_of(prefix)).map(|it| it.1).collect()
    }
}
