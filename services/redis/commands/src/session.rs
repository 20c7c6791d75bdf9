//! A client at the leader, and the part of its state that outlives the leader: its *session*.
//!
//! The connection keeps the session as a list of encoded [changes](Change). Each answer appends to that list,
//! so a long transaction does not cost quadratic time. The list is replaced once most of it is outdated.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;
use quorate_table::{DATABASES, Db};

use crate::contract::{ClientId, SessionUpdate};
use crate::watches::DbKey;

/// The list of changes may always grow by this much before it is replaced.
const SLACK_BYTES: usize = 1024;

/// Where a client comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    pub address: String,
    pub local_address: String,
    /// The client is `quorate cache`, which the cluster has authorized. It needs no login and has all rights.
    pub is_operator: bool,
}

/// The small parts of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Profile {
    pub origin: Origin,
    pub user: Option<Bytes>,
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
}

enum Change {
    Profile(Profile),
    /// The queued requests are cut to this length, and these are appended.
    Queued(u64, Bytes),
}

layout!(struct Origin { address, local_address, is_operator });
layout!(struct Profile {
    origin, user, db, name, library, library_version;
    flags is_resp3, is_in_transaction, is_doomed, is_watching, is_muted, skips_next_reply, never_touches
});
layout!(enum Change "session" { 0 => Profile(profile), 1 => Queued(kept, requests) });

/// Returns the session of a client that has just connected.
pub fn new_session(origin: Origin) -> Bytes {
    Writer::whole(&Change::Profile(Profile { origin, ..Profile::default() }))
}

/// What the connection has of a session.
#[derive(Debug, Default)]
struct Saved {
    profile: Profile,
    queued: usize,
    /// The number of queued bytes that are still valid.
    kept: usize,
    bytes: usize,
    /// The size of the list when it was last replaced.
    replaced_bytes: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Client {
    pub id: ClientId,
    pub profile: Profile,
    /// The requests of the open transaction.
    queued: Vec<u8>,
    /// The watched keys, with their versions.
    pub watched: BTreeMap<DbKey, u64>,
    pub watched_bytes: usize,
    /// The client watched keys at an earlier leader, or was refused a watch, so its transaction must fail.
    pub has_lost_watches: bool,
    pub skips_this_reply: bool,
    pub closes: bool,
    pub attached_ms: u64,
    pub active_ms: u64,
    pub last_command: &'static str,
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

    /// Returns the memory that the client keeps in use between its calls.
    pub fn pinned_bytes(&self) -> usize {
        self.queued.len() + self.watched_bytes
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
        let has_new_profile = self.profile != self.saved.profile;
        if !has_new_profile && kept == queued && kept == self.queued.len() {
            return SessionUpdate::Keep;
        }
        let replaces = kept < queued || bytes > 2 * replaced_bytes + SLACK_BYTES;
        let mut out = Writer::new();
        if has_new_profile || replaces {
            Change::Profile(self.profile.clone()).encode(&mut out);
        }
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
        self.saved.profile.clone_from(&self.profile);
        self.saved.queued = self.queued.len();
        self.saved.kept = self.queued.len();
    }
}
