//! The part of a session that a client has at every shard of a cache.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::{Encode, Writer};
use quorate_resp::encode_request;

use super::{Bookmark, Change, Client, NO_USER_ID, Profile};
use crate::channels::Topic;
use crate::tracking::Tracking;

/// A client's login, names, protocol and options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    profile: Profile,
    tracking: Option<Tracking>,
}

/// A malformed session counts as that of a client without a login.
fn restore(session: &[u8]) -> Client {
    Client::restore(0, Bytes::copy_from_slice(session), 0).unwrap_or_default()
}

impl Identity {
    pub fn of(session: &[u8]) -> Identity {
        let Client { profile, tracking, .. } = restore(session);
        Identity {
            profile: Profile { is_in_transaction: false, is_doomed: false, is_watching: false, ..profile },
            tracking: tracking.map(|tracking| Tracking { has_opted: false, ..tracking }),
        }
    }

    /// Returns a session with this identity, and with the subscriptions and unconfirmed writes of `previous`.
    pub fn session_after(&self, previous: &[u8]) -> Bytes {
        let previous = restore(previous);
        let mut out = Writer::new();
        Change::Profile(self.profile.clone()).encode(&mut out);
        Change::Tracking(self.tracking.clone()).encode(&mut out);
        for (topic, name) in previous.all_subscriptions() {
            Change::Subscribed(topic, name, true).encode(&mut out);
        }
        Change::Bookmark(Bookmark { request: None, ..previous.bookmark }).encode(&mut out);
        out.into_bytes()
    }

    #[must_use]
    pub fn without_login(&self) -> Identity {
        let mut identity = self.clone();
        identity.profile.user = None;
        identity
    }

    /// Returns the name of the user, which is empty without a login.
    pub fn user(&self) -> &[u8] {
        self.profile.user.as_ref().map(|login| &login.name[..]).unwrap_or_default()
    }

    /// Returns true if the client logged in during a script, so that only that shard accepts the login.
    pub fn is_provisional(&self) -> bool {
        self.profile.user.as_ref().is_some_and(|login| login.id == NO_USER_ID)
    }

    pub fn is_resp3(&self) -> bool {
        self.profile.is_resp3
    }

    pub fn is_read_only(&self) -> bool {
        self.profile.is_read_only
    }

    pub fn is_tracking_prefixes(&self) -> bool {
        self.tracking.as_ref().is_some_and(Tracking::is_broadcast)
    }

    /// Returns true if `CLIENT CACHING` accepts this argument.
    pub fn can_choose_caching(&self, choice: &[u8]) -> bool {
        self.tracking.as_ref().is_some_and(|it| {
            it.is_opt_in && choice.eq_ignore_ascii_case(b"yes")
                || it.is_opt_out && choice.eq_ignore_ascii_case(b"no")
        })
    }
}

/// Whether a session has writes that were answered before their commit, and that no `WAIT` has confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unconfirmed {
    None,
    /// The client has been told that they may be lost.
    Reported,
    Unreported,
}

impl Unconfirmed {
    pub fn of(session: &[u8]) -> Unconfirmed {
        match restore(session).bookmark {
            Bookmark { unconfirmed_epoch: None, .. } => Unconfirmed::None,
            Bookmark { is_doubt_reported: true, .. } => Unconfirmed::Reported,
            _ => Unconfirmed::Unreported,
        }
    }
}

/// Returns the requests that repeat a session's subscriptions, except those to shard channels.
pub fn resubscriptions(session: &[u8]) -> Vec<Bytes> {
    let client = restore(session);
    let mut requests = Vec::new();
    for (topic, command) in
        [(Topic::Monitor, "MONITOR"), (Topic::Channel, "SUBSCRIBE"), (Topic::Pattern, "PSUBSCRIBE")]
    {
        let names = client.subscriptions(topic);
        if !names.is_empty() {
            let mut words = Vec::from([command.as_bytes()]);
            words.extend(names.iter().filter(|_| topic != Topic::Monitor).map(|name| &name[..]));
            let mut request = Vec::new();
            encode_request(&words, &mut request);
            requests.push(request.into());
        }
    }
    requests
}
