//! Ends open connections whose certificate has been withdrawn.
//!
//! A handshake judges a certificate once, but a watch or a link lasts for weeks. So every connection on which
//! a certificate was presented is in its member's [`Watchlist`], and a [review](Watchlist::review) closes it
//! if:
//!
//! * the member that has issued the certificate, or the member at the other end, has been removed;
//! * it is a client's, and the cluster has revoked its key;
//! * the files of authorities and revocations have changed, and would now refuse it.
//!
//! The last check is made for the time of the handshake, so that neither expiry nor renewal ends a
//! connection.

use std::collections::{BTreeSet, HashMap};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use crate::authority::issuing_member;
use crate::certificate::{common_name, key_fingerprint};
use crate::verify::Recheck;

/// A connection that another thread can end.
pub trait Close: Send + Sync {
    fn close(&self);
}

impl Close for TcpStream {
    fn close(&self) {
        _ = self.shutdown(Shutdown::Both);
    }
}

/// The files by which a handshake was judged.
pub(crate) trait Source: Send + Sync {
    /// Returns the verifier of their current content.
    fn verifier(&self) -> Option<Arc<dyn Recheck>>;
}

/// The certificates of the other side of a connection.
pub struct Presented {
    source: Arc<dyn Source>,
    /// Never empty.
    chain: Vec<CertificateDer<'static>>,
    name: Option<ServerName<'static>>,
    at: UnixTime,
    key: Vec<u8>,
    issuer: Option<u64>,
}

impl Presented {
    pub(crate) fn new(
        source: Arc<dyn Source>,
        chain: &[CertificateDer<'static>],
        name: Option<ServerName<'static>>,
    ) -> Option<Presented> {
        let leaf = chain.first()?;
        let key = key_fingerprint(leaf).unwrap_or_default();
        Some(Presented {
            source,
            chain: chain.to_vec(),
            name,
            at: UnixTime::now(),
            key,
            issuer: issuing_member(leaf),
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Client,
    /// The id of the member at the other end, if it is one.
    Peer(Option<u64>),
}

struct Entry {
    presented: Presented,
    role: Role,
    connection: Weak<dyn Close>,
    /// The version of the files that has last accepted it. The handshake does not count, because the files
    /// may have changed during it.
    accepted_by: Option<u64>,
}

/// What the cluster has decided. Keys are given by their [fingerprints](key_fingerprint).
pub struct Decisions<'a> {
    pub revoked_keys: BTreeSet<Vec<u8>>,
    /// Keys that have certificates of the current authority, so that they need no others.
    pub vouched_keys: BTreeSet<&'a [u8]>,
    pub is_removed: &'a dyn Fn(u64) -> bool,
}

#[derive(Default)]
pub struct Watchlist {
    /// The connections since the last review. They are apart, so that no handshake waits for a review.
    added: Mutex<Vec<Entry>>,
    reviewed: Mutex<Vec<Entry>>,
    revoked_keys: RwLock<BTreeSet<Vec<u8>>>,
}

impl Watchlist {
    /// Watches a connection for as long as it exists. Returns false if it must be closed at once.
    pub fn add(&self, presented: Presented, role: Role, connection: Weak<dyn Close>) -> bool {
        // While this is held, a review cannot pass between the check and the addition.
        let revoked_keys = self.revoked_keys.read();
        if role == Role::Client && revoked_keys.contains(&presented.key) {
            return false;
        }
        self.added.lock().push(Entry { presented, role, connection, accepted_by: None });
        true
    }

    /// Returns true if no connection is watched, and no key is refused.
    pub fn is_idle(&self) -> bool {
        let has_no_entries = self.reviewed.try_lock().is_some_and(|it| it.is_empty());
        has_no_entries && self.revoked_keys.read().is_empty() && self.added.lock().is_empty()
    }

    /// Closes the connections whose certificate is withdrawn. It reads files and verifies signatures. The
    /// caller keeps reviews in the order of their decisions.
    pub fn review(&self, decisions: &Decisions<'_>) {
        let mut reviewed = self.reviewed.lock();
        self.revoked_keys.write().clone_from(&decisions.revoked_keys);
        reviewed.append(&mut self.added.lock());
        let mut verifiers = HashMap::new();
        reviewed.retain_mut(|entry| {
            if entry.connection.strong_count() == 0 {
                return false;
            }
            let source = &entry.presented.source;
            let verifier = verifiers.entry(Arc::as_ptr(source).addr()).or_insert_with(|| source.verifier());
            let Some(why) = entry.objection(decisions, verifier.as_deref()) else { return true };
            if let Some(connection) = entry.connection.upgrade() {
                let name = entry.presented.chain.first().and_then(common_name);
                tracing::info!(name, role = ?entry.role, "a connection is closed: {why}");
                connection.close();
            }
            false
        });
    }
}

impl Entry {
    fn objection(
        &mut self,
        decisions: &Decisions<'_>,
        verifier: Option<&dyn Recheck>,
    ) -> Option<&'static str> {
        let Presented { chain, name, at, key, issuer, .. } = &self.presented;
        let member = if let Role::Peer(member) = self.role { member } else { None };
        if issuer.iter().chain(&member).any(|member| (decisions.is_removed)(*member)) {
            return Some("its certificate is that of a removed member");
        }
        if self.role == Role::Client && decisions.revoked_keys.contains(key) {
            return Some("its certificate is revoked");
        }
        let verifier = verifier.filter(|it| self.accepted_by != Some(it.version()))?;
        if decisions.vouched_keys.contains(&key[..]) {
            return None;
        }
        self.accepted_by = Some(verifier.version());
        let is_accepted = verifier.recheck(chain, name.as_ref(), *at);
        (!is_accepted).then_some("its certificate is revoked, or its authority is no longer trusted")
    }
}
