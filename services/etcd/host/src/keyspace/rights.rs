//! A withdrawn right ends open streams.
//!
//! A stream remembers as whom it was admitted, and to which keys. After each change of users, roles, grants
//! or tokens on this member, that is checked again before the stream's next message. A stream outlives the
//! expiry of its token, as in etcd, but not its user, its password, a logout or the cluster's authority.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_api::ApiError;
use quorate_kv::{KeyRange, Principal};
use tokio::sync::Notify;

use super::KeyspaceReplica;
use super::users::Users;

/// The memory for the ranges of one stream. A stream with more ends whenever users or roles change, unless
/// its caller may read all keys.
const MAX_BYTES: usize = 256 << 10;
const RANGE_BYTES: usize = 128;

/// Counts the changes of rights in all keyspaces of a member.
#[derive(Default)]
pub struct Changes {
    count: AtomicU64,
    announced: Notify,
}

impl Changes {
    /// Must be called after the change is visible, and before a later entry's events are sent.
    pub fn announce(&self) {
        self.count.fetch_add(1, Ordering::SeqCst);
        self.announced.notify_waiters();
    }
}

#[derive(Default)]
pub struct StreamRights {
    token: Option<Bytes>,
    /// The count of changes at which the rights were last confirmed.
    confirmed: AtomicU64,
    granted: Mutex<Granted>,
}

#[derive(Default)]
struct Granted {
    /// The caller, as it was first identified.
    principal: Option<Principal>,
    /// The ranges that it has asked for, including those of cancelled watchers.
    ranges: BTreeSet<KeyRange>,
    bytes: usize,
}

impl StreamRights {
    pub fn new(token: Option<&[u8]>) -> Self {
        StreamRights { token: token.map(Bytes::copy_from_slice), ..StreamRights::default() }
    }

    /// Admits the stream to a range.
    ///
    /// # Errors
    /// Fails if the caller may not read it.
    pub fn admit(
        &self,
        group: &KeyspaceReplica,
        principal: &Principal,
        range: &KeyRange,
    ) -> Result<(), ApiError> {
        let mut granted = self.granted.lock();
        let users = group.users();
        users.check(principal, |auth, user| auth.access(user)?.read(range))?;
        granted.principal.get_or_insert_with(|| principal.clone());
        // An anonymous caller loses all keys at once.
        if *principal != Principal::Anonymous && granted.bytes <= MAX_BYTES && !granted.ranges.contains(range)
        {
            granted.bytes += RANGE_BYTES + range.key.len() + range.end.len();
            let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
            granted.ranges.insert(KeyRange { key: copy(&range.key), end: copy(&range.end) });
            if granted.bytes > MAX_BYTES {
                granted.ranges.clear();
            }
        }
        Ok(())
    }

    /// Checks that the stream may go on. While nothing changes, that takes two atomic loads.
    ///
    /// # Errors
    /// Fails if a right has been withdrawn.
    pub fn check(&self, group: &KeyspaceReplica) -> Result<(), ApiError> {
        let count = group.shared.changes_of_rights.count.load(Ordering::SeqCst);
        if count != self.confirmed.load(Ordering::SeqCst) {
            self.check_again(group)?;
            self.confirmed.store(count, Ordering::SeqCst);
        }
        Ok(())
    }

    fn check_again(&self, group: &KeyspaceReplica) -> Result<(), ApiError> {
        let granted = self.granted.lock();
        let users = group.users();
        let Some(principal) = granted.principal.as_ref().filter(|_| !matches!(users, Users::None)) else {
            return Ok(());
        };
        if self.token.as_ref().is_some_and(|token| group.issuer().authenticator.tokens.is_ended(token)) {
            return Err(ApiError::InvalidAuthToken);
        }
        users.check(principal, |auth, user| {
            let access = auth.access(&auth.renew(user)?)?;
            if granted.bytes > MAX_BYTES {
                // `access` fails for an identity from before the last change.
                let all = KeyRange { key: Bytes::from_static(&[0]), end: Bytes::from_static(&[0]) };
                return access.read(&all).or_else(|_| auth.access(user).map(drop));
            }
            granted.ranges.iter().try_for_each(|range| access.read(range))
        })
    }

    /// Returns once a right has been withdrawn.
    pub async fn withdrawn(&self, group: &KeyspaceReplica) -> ApiError {
        loop {
            let announced = group.shared.changes_of_rights.announced.notified();
            if let Err(error) = self.check(group) {
                return error;
            }
            announced.await;
        }
    }
}
