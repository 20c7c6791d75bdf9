//! Ends open connections whose certificate has been withdrawn.
//!
//! A handshake judges a certificate once, but a watch or a link lasts for weeks. So every connection on which
//! a certificate was presented is in its member's [`Watchlist`], and a [review](Watchlist::review) closes it
//! if:
//!
//! * the member that has issued the certificate, or the member at the other end, has been removed;
//! * the cluster has revoked its key;
//! * the files of authorities and revocations have changed, and would now refuse it.
//!
//! The last check is made for the time of the handshake, so that neither expiry nor renewal ends a
//! connection.
//!
//! Members keep their connections when the authority is replaced. But a copy of a member's disk has the same
//! certificate and key, so they are told apart by a [`Binding`], for which the real member
//! [vouches](Watchlist::vouch).

use std::collections::{BTreeSet, HashMap};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard, RwLock};
use rustls::Connection;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use crate::authority::issuing_member;
use crate::certificate::{common_name, key_fingerprint};
use crate::verify::Recheck;

/// A value that both ends of a connection have, and no other connection (RFC 9266).
pub type Binding = Vec<u8>;

const BINDING_LABEL: &[u8] = b"EXPORTER-Channel-Binding";
const BINDING_BYTES: usize = 32;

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
    binding: Option<Binding>,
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
            binding: None,
        })
    }

    /// Records the connection's [`Binding`].
    pub fn bound_to(self, connection: &Connection) -> Presented {
        let binding = connection.export_keying_material(vec![0; BINDING_BYTES], BINDING_LABEL, Some(&[]));
        Presented { binding: binding.ok(), ..self }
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
    is_vouched: bool,
}

/// What the cluster has decided. Keys are given by their [fingerprints](key_fingerprint).
pub struct Decisions<'a> {
    pub revoked_keys: BTreeSet<Vec<u8>>,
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
        if revoked_keys.contains(&presented.key) {
            return false;
        }
        self.added.lock().push(Entry { presented, role, connection, accepted_by: None, is_vouched: false });
        true
    }

    pub fn is_revoked(&self, presented: &Presented) -> bool {
        self.revoked_keys.read().contains(&presented.key)
    }

    /// Returns the bindings of the connections to and from `member`.
    pub fn bindings(&self, member: u64) -> Vec<Binding> {
        let entries = self.entries();
        let shared = entries.iter().filter(|entry| entry.role == Role::Peer(Some(member)));
        shared.filter_map(|entry| entry.presented.binding.clone()).collect()
    }

    /// Returns the keys that members have presented when this one dialled them. A caller's key does not
    /// count, since a caller may only claim to be a member.
    pub fn keys_of_members(&self) -> Vec<Vec<u8>> {
        let entries = self.entries();
        let dialled =
            entries.iter().filter(|it| it.presented.name.is_some() && it.connection.strong_count() > 0);
        dialled.map(|entry| entry.presented.key.clone()).collect()
    }

    /// Exempts connections from changes of the files, until the next call. `claimed` has the
    /// [bindings](Self::bindings) that each member has with this one.
    pub fn vouch(&self, claimed: &HashMap<u64, Vec<Binding>>) {
        for entry in self.entries().iter_mut() {
            let own = if let Role::Peer(Some(member)) = entry.role { claimed.get(&member) } else { None };
            entry.is_vouched =
                own.zip(entry.presented.binding.as_ref()).is_some_and(|(own, it)| own.contains(it));
        }
    }

    fn entries(&self) -> MutexGuard<'_, Vec<Entry>> {
        let mut reviewed = self.reviewed.lock();
        reviewed.append(&mut self.added.lock());
        reviewed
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
        if decisions.revoked_keys.contains(key) {
            return Some("its certificate is revoked");
        }
        let verifier = verifier.filter(|it| !self.is_vouched && self.accepted_by != Some(it.version()))?;
        self.accepted_by = Some(verifier.version());
        let is_accepted = verifier.recheck(chain, name.as_ref(), *at);
        (!is_accepted).then_some("its certificate is revoked, or its authority is no longer trusted")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    /// Files that accept no certificate.
    struct Distrust;

    impl Source for Distrust {
        fn verifier(&self) -> Option<Arc<dyn Recheck>> {
            Some(Arc::new(Distrust))
        }
    }

    impl Recheck for Distrust {
        fn version(&self) -> u64 {
            1
        }

        fn recheck(&self, _: &[CertificateDer<'_>], _: Option<&ServerName<'_>>, _: UnixTime) -> bool {
            false
        }
    }

    impl Close for AtomicBool {
        fn close(&self) {
            self.store(true, Ordering::SeqCst);
        }
    }

    #[test]
    fn only_a_connection_that_its_member_claims_outlasts_the_authority() {
        let watchlist = Watchlist::default();
        let [two, three] = [2, 3].map(|member| Role::Peer(Some(member)));
        let connections = [(two, 1), (two, 2), (three, 3), (Role::Peer(None), 4), (Role::Client, 5)];
        let closed = connections.map(|(role, binding)| {
            let presented = Presented::new(Arc::new(Distrust), &[vec![0].into()], None).expect("a chain");
            let is_closed = Arc::new(AtomicBool::new(false));
            let presented = Presented { binding: Some(vec![binding]), ..presented };
            assert!(watchlist.add(presented, role, Arc::downgrade(&is_closed) as _));
            is_closed
        });
        let review = || {
            watchlist.review(&Decisions { revoked_keys: BTreeSet::new(), is_removed: &|_| false });
            closed.each_ref().map(|it| it.load(Ordering::SeqCst))
        };
        assert_eq!(watchlist.bindings(2), [[1], [2]]);
        watchlist.vouch(&[(2, vec![vec![1], vec![3], vec![4], vec![5]])].into());
        assert_eq!(review(), [false, true, true, true, true]);
        watchlist.vouch(&HashMap::new());
        assert_eq!(review(), [true; 5]);
    }
}
