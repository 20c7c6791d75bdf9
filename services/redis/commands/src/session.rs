//! A client at the leader, and the part of its state that outlives the leader: its *session*.
//!
//! The connection keeps the session as a list of encoded [changes](Change). Each answer appends to that list,
//! so a long transaction does not cost quadratic time. The list is replaced once most of it is outdated.

pub(crate) mod identity;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;
use quorate_table::{DATABASES, Db};

use crate::channels::{TOPICS, Topic};
use crate::contract::{ClientId, SessionUpdate};
use crate::tracking::Tracking;
use crate::waits::Wait;
use crate::watches::{DbKey, Stamp};

/// A session is encoded as a list of changes. That list may always grow by this much before it is compacted.
const SLACK_BYTES: usize = 1024;

/// A client that attaches with this id in its login is closed, like that of a deleted user.
const NO_USER_ID: u64 = u64::MAX;

/// Returns the memory for a subscription, which both the client and the database keep in a map.
pub(crate) fn subscription_bytes(name: &[u8]) -> usize {
    const MAP_ENTRIES_BYTES: usize = 300;
    name.len() + MAP_ENTRIES_BYTES
}

/// Where a client comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    pub address: String,
    pub local_address: String,
    /// The client is `quorate cache`, which the cluster has authorized. It needs no login and has all rights.
    pub is_operator: bool,
}

impl Origin {
    /// Returns true for an operator without a socket. The Memcached port also has an operator's sessions, but
    /// apart from their rights they are those of ordinary clients.
    pub fn is_internal(&self) -> bool {
        self.is_operator && self.address.is_empty()
    }
}

/// The user as which a client has logged in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Login {
    pub name: Bytes,
    pub id: u64,
}

/// The small fields of a session, which are encoded together whenever one of them changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Profile {
    pub origin: Origin,
    pub user: Option<Login>,
    pub db: Db,
    pub name: Bytes,
    pub library: Bytes,
    pub library_version: Bytes,
    pub is_resp3: bool,
    pub is_in_transaction: bool,
    /// A command of the transaction was rejected.
    pub is_doomed: bool,
    pub is_watching: bool,
    /// The client gets no replies.
    pub is_muted: bool,
    pub skips_next_reply: bool,
    /// Only `TOUCH` counts as a use of a key for eviction.
    pub never_touches: bool,
    /// The client has said `READONLY`, so any replica may answer its reads.
    pub is_read_only: bool,
}

/// The part of a session that lets a new leader continue exactly where the previous one stopped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bookmark {
    /// The last epoch in which the client is known to have been subscribed.
    pub epoch: u64,
    /// A request to execute instead of the first unanswered one: the same `XREAD`, with `$` resolved to ids.
    pub request: Option<Bytes>,
    /// The epoch of the oldest write that was answered before its commit, and that no `WAIT` has confirmed.
    pub unconfirmed_epoch: Option<u64>,
    /// The client has been told that its write in `unconfirmed_epoch` may be lost.
    pub is_doubt_reported: bool,
}

#[derive(Debug)]
enum Change {
    Profile(Profile),
    /// Truncates the queued requests to the given length, and then appends the given bytes.
    Queued(u64, Bytes),
    /// A subscription begins or ends.
    Subscribed(Topic, Bytes, bool),
    Bookmark(Bookmark),
    Tracking(Option<Tracking>),
}

layout!(struct Origin { address, local_address, is_operator });
layout!(struct Login { name, id });
layout!(struct Profile {
    origin, user, db, name, library, library_version;
    flags is_resp3, is_in_transaction, is_doomed, is_watching, is_muted, skips_next_reply, never_touches,
    is_read_only
});
layout!(struct Bookmark { epoch, request, unconfirmed_epoch; flags is_doubt_reported });
layout!(enum Change "session" {
    0 => Profile(profile), 1 => Queued(kept, requests), 2 => Subscribed(topic, name, is_subscribed),
    3 => Bookmark(bookmark), 4 => Tracking(tracking)
});

/// Returns the session of a client that has just connected.
pub fn new_session(origin: Origin) -> Bytes {
    Writer::whole(&Change::Profile(Profile { origin, ..Profile::default() }))
}

/// Returns the name of the client's user if the update states it. The name is empty without a login.
pub fn updated_user(update: &SessionUpdate) -> Option<Bytes> {
    let (SessionUpdate::Append(bytes) | SessionUpdate::Replace(bytes)) = update else { return None };
    // `take_update` encodes the profile first.
    let Ok(Change::Profile(profile)) = Change::decode(&mut Reader::new(bytes.clone())) else { return None };
    Some(profile.user.map(|login| login.name).unwrap_or_default())
}

/// The state of the connection's copy of a session.
#[derive(Debug, Default)]
struct Saved {
    profile: Profile,
    is_login_provisional: bool,
    bookmark: Bookmark,
    tracking: Option<Tracking>,
    queued: usize,
    /// How many bytes of the copy's `MULTI` queue, whose length is `queued`, are still valid.
    kept: usize,
    bytes: usize,
    /// The size of the encoded session when it was last replaced as a whole.
    replaced_bytes: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Client {
    pub id: ClientId,
    /// The host's number for the link to the connection's member.
    pub link: u64,
    pub profile: Profile,
    pub bookmark: Bookmark,
    pub tracking: Option<Tracking>,
    /// The requests of the open transaction.
    queued: Vec<u8>,
    /// The watched keys, with their states at the time of `WATCH`.
    pub watched: BTreeMap<DbKey, Stamp>,
    pub watched_bytes: usize,
    /// The client watched keys at an earlier leader, or was refused a watch, so its transaction must fail.
    pub has_lost_watches: bool,
    /// The client logged in during a script, and no call of it has run under a lease since.
    pub is_login_provisional: bool,
    pub skips_this_reply: bool,
    pub closes: bool,
    pub attached_ms: u64,
    pub active_ms: u64,
    /// The client's writes in this epoch are committed once this position is.
    pub written_at: u64,
    pub last_command: &'static str,
    /// The rewritten request to return when the repeated call is declined.
    pub declined_request: Option<Bytes>,
    pub wait: Option<Box<Wait>>,
    subscriptions: [BTreeSet<Bytes>; TOPICS.len()],
    subscribed_bytes: usize,
    /// The changes of subscriptions that the connection does not have yet.
    unsaved: Vec<Change>,
    saved: Saved,
}

impl Client {
    pub fn restore(id: ClientId, session: Bytes, now_ms: u64) -> Result<Client, Malformed> {
        let mut client = Client { id, attached_ms: now_ms, active_ms: now_ms, ..Client::default() };
        client.saved.bytes = session.len();
        let mut input = Reader::copying(session);
        while input.remaining() > 0 {
            match Change::decode(&mut input)? {
                Change::Profile(profile) if profile.db < DATABASES => client.profile = profile,
                Change::Profile(_) => return Err(Malformed("session: database")),
                Change::Subscribed(topic, name, is_on) => client.set_subscribed(topic, name, is_on),
                Change::Bookmark(bookmark) => client.bookmark = bookmark,
                Change::Tracking(tracking) => client.tracking = tracking,
                Change::Queued(kept, requests) => {
                    client.queued.truncate(kept as usize);
                    client.queue(&requests);
                }
            }
        }
        client.has_lost_watches = client.profile.is_watching;
        client.mark_saved();
        Ok(client)
    }

    /// Returns the profile for the session, without the id of a provisional login. The user's name stays,
    /// because the host charges requests to it.
    fn profile_to_save(&self) -> Profile {
        let mut profile = self.profile.clone();
        if self.is_login_provisional
            && let Some(login) = &mut profile.user
        {
            login.id = NO_USER_ID;
        }
        profile
    }

    /// Returns the memory that the client keeps in use between its calls.
    pub fn pinned_bytes(&self) -> usize {
        let waiting_bytes = self.wait.as_deref().map_or(0, Wait::memory);
        let waiting_bytes = waiting_bytes.max(self.bookmark.request.as_ref().map_or(0, Bytes::len));
        self.queued.len() + self.watched_bytes + self.subscribed_bytes + waiting_bytes
    }

    /// Ends the effect of `CLIENT CACHING`, which lasts for one command, or for one whole transaction.
    pub fn end_caching_choice(&mut self) {
        if let Some(tracking) = &mut self.tracking {
            tracking.has_opted &= self.profile.is_in_transaction;
        }
    }

    pub fn is_blocked(&self) -> bool {
        self.wait.as_ref().is_some_and(|wait| wait.recalled_until_ms.is_none())
    }

    pub fn is_subscribed(&self) -> bool {
        self.subscribed_bytes > 0
    }

    pub fn is_in_subscribed_mode(&self) -> bool {
        self.is_subscribed() && !self.profile.is_resp3
    }

    pub fn subscriptions(&self, topic: Topic) -> &BTreeSet<Bytes> {
        &self.subscriptions[topic as usize]
    }

    pub fn all_subscriptions(&self) -> impl Iterator<Item = (Topic, Bytes)> {
        TOPICS
            .into_iter()
            .flat_map(|topic| self.subscriptions(topic).iter().map(move |it| (topic, it.clone())))
    }

    pub fn set_subscribed(&mut self, topic: Topic, name: Bytes, is_subscribed: bool) {
        let names = &mut self.subscriptions[topic as usize];
        match is_subscribed {
            true if names.insert(name.clone()) => self.subscribed_bytes += subscription_bytes(&name),
            false if names.remove(&name) => self.subscribed_bytes -= subscription_bytes(&name),
            _ => return,
        }
        self.unsaved.push(Change::Subscribed(topic, name, is_subscribed));
    }

    pub fn queued(&self) -> &[u8] {
        &self.queued
    }

    pub fn queue(&mut self, request: &[u8]) {
        self.queued.extend_from_slice(request);
    }

    pub fn take_queued(&mut self) -> Vec<u8> {
        self.saved.kept = 0;
        core::mem::take(&mut self.queued)
    }

    /// Returns what has changed in the session since the last call of this method.
    pub fn take_update(&mut self) -> SessionUpdate {
        let Saved { queued, kept, bytes, replaced_bytes, .. } = self.saved;
        if self.bookmark != self.saved.bookmark {
            self.unsaved.push(Change::Bookmark(self.bookmark.clone()));
        }
        if self.tracking != self.saved.tracking {
            self.unsaved.push(Change::Tracking(self.tracking.clone()));
        }
        let has_new_profile = self.profile != self.saved.profile
            || self.is_login_provisional != self.saved.is_login_provisional;
        if !has_new_profile && kept == queued && kept == self.queued.len() && self.unsaved.is_empty() {
            return SessionUpdate::Keep;
        }
        let replaces = kept + self.subscribed_bytes < queued || bytes > 2 * replaced_bytes + SLACK_BYTES;
        let mut out = Writer::new();
        if has_new_profile || replaces {
            Change::Profile(self.profile_to_save()).encode(&mut out);
        }
        if replaces {
            self.unsaved =
                self.all_subscriptions().map(|(topic, name)| Change::Subscribed(topic, name, true)).collect();
            self.unsaved.extend(self.tracking.clone().map(|it| Change::Tracking(Some(it))));
            if self.bookmark != Bookmark::default() {
                self.unsaved.push(Change::Bookmark(self.bookmark.clone()));
            }
        }
        self.unsaved.iter().for_each(|change| change.encode(&mut out));
        let kept = if replaces { 0 } else { kept };
        Change::Queued(kept as u64, Bytes::copy_from_slice(&self.queued[kept..])).encode(&mut out);
        self.mark_saved();
        if !replaces {
            self.saved.bytes += out.len();
            return SessionUpdate::Append(out.into_bytes());
        }
        self.saved.bytes = out.len();
        self.saved.replaced_bytes = out.len();
        SessionUpdate::Replace(out.into_bytes())
    }

    fn mark_saved(&mut self) {
        self.unsaved = Vec::new();
        self.saved.profile.clone_from(&self.profile);
        self.saved.is_login_provisional = self.is_login_provisional;
        self.saved.bookmark.clone_from(&self.bookmark);
        self.saved.tracking.clone_from(&self.tracking);
        self.saved.queued = self.queued.len();
        self.saved.kept = self.queued.len();
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use quorate_golden::encodings::{Form, check};

    use super::{Bookmark, Change, TOPICS};

    #[test]
    fn subscriptions_keep_their_encoding() {
        let samples = [true, false].map(|is_on| TOPICS.map(|it| Change::Subscribed(it, "x".into(), is_on)));
        let form = Form::of(|change| format!("{change:?}"));
        check("tests/encodings/subscriptions-level-6.txt", &form, samples.into_iter().flatten());
    }

    #[test]
    fn tracking_keeps_its_encoding() {
        let samples = [0, 1, 2, 3].map(|at| {
            Some(super::Tracking {
                redirect: (at == 0).then_some(7),
                prefixes: (at == 2).then(|| "x".into()).into_iter().collect(),
                is_opt_in: at == 0,
                is_opt_out: at == 1,
                skips_own_writes: at == 2,
                has_opted: at == 3,
            })
        });
        let samples = samples.into_iter().chain([None]).map(Change::Tracking);
        check("tests/encodings/tracking-level-6.txt", &Form::of(|change| format!("{change:?}")), samples);
    }

    #[test]
    fn logins_keep_their_encoding() {
        let samples = [super::Login { name: "x".into(), id: 2 }];
        check("tests/encodings/logins-level-6.txt", &Form::of(|login| format!("{login:?}")), samples);
    }

    #[test]
    fn bookmarks_keep_their_encoding() {
        let samples = [false, true].map(|is_set| {
            Change::Bookmark(Bookmark {
                epoch: 2,
                request: is_set.then(|| "x".into()),
                unconfirmed_epoch: is_set.then_some(1),
                is_doubt_reported: is_set,
            })
        });
        check("tests/encodings/bookmarks-level-6.txt", &Form::of(|change| format!("{change:?}")), samples);
    }
}
