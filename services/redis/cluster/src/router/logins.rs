//! Lets a client that has logged in during one shard's script use the other shards.
//!
//! Such a login is provisional, and its shard can confirm it only after the script. So the router repeats it
//! once at another shard, and keeps the password until then. If that shard does not confirm the same user,
//! the client waits for the script.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_commands::Identity;
use quorate_resp::split_request;

use super::Router;
use crate::frames;
use crate::round::Finish;
use crate::rules::Rule;
use crate::topology::ShardId;

impl Router {
    /// Notes how to repeat the login of `identity`, which is the outcome of `part`.
    pub(super) fn note_login(&mut self, identity: &Identity, part: usize) {
        let earlier = self.provisional_login.take();
        if identity.is_provisional() {
            let login = credentials(&self.round.parts[part].request).or(earlier);
            self.provisional_login = Some(login.unwrap_or_else(|| frames::request(&[b"HELLO"])));
        }
    }

    /// Repeats a provisional login if that spares a request the wait. Returns true if it does.
    pub(super) fn repeat_login(&mut self, name: &str, rule: &Rule) -> bool {
        let is_handshake = matches!(name, "auth" | "hello" | "client|setinfo" | "client|setname" | "quit");
        // New sessions would lose watches and messages.
        if is_handshake || self.watch.is_some() || self.subscribed_at.is_some() {
            return false;
        }
        let Some(shard) = self.confirming_shard(rule) else { return false };
        let Some(login) = self.provisional_login.take() else { return false };
        self.ask(shard, login, Finish::RepeatedLogin);
        if let Ok(at) = self.find_lane(shard) {
            self.restart_lane(at);
            self.replace_session(at, &self.identity.without_login());
        }
        true
    }

    fn confirming_shard(&self, rule: &Rule) -> Option<ShardId> {
        let topology = &self.topology;
        let is_suitable = |shard: &ShardId| *shard != self.home && topology.has_leader(*shard);
        match *rule {
            Rule::Slot(slot) | Rule::Blocking(slot) | Rule::Watch(slot) => {
                Some(topology.shard_of(slot)).filter(is_suitable)
            }
            _ => topology.layout.ranges.iter().map(|(_, shard)| *shard).find(is_suitable),
        }
    }

    pub(super) fn finish_repeated_login(&mut self, part: usize) {
        self.round.take_reply(part);
        let shard = self.round.parts[part].shard;
        let Ok(confirming) = self.find_lane(shard) else { return };
        let connection = &self.lanes[confirming].connection;
        let identity = Identity::of(connection.session());
        let is_confirmed = connection.is_authenticated() && !identity.is_provisional();
        if !is_confirmed || identity.user() != self.identity.user() {
            return self.restart_lane(confirming);
        }
        self.identity.clone_from(&identity);
        let busy = core::mem::replace(&mut self.home, shard);
        for at in (0..self.lanes.len()).filter(|at| *at != confirming) {
            if self.lanes[at].shard == busy {
                // The client could not attach again during the script, and so could not kill it.
                self.replace_session(at, &identity);
            } else {
                self.restart_lane(at);
            }
        }
    }

    fn replace_session(&mut self, at: usize, identity: &Identity) {
        let connection = &mut self.lanes[at].connection;
        let session = identity.session_after(connection.session());
        self.session_bytes = self.session_bytes + session.len() - connection.session().len();
        connection.replace_session(session);
    }
}

/// Returns an `AUTH` with the credentials in a request, if it has any.
fn credentials(request: &[u8]) -> Option<Bytes> {
    let mut args = Vec::new();
    split_request(request, &mut args)?;
    let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    match &args[..] {
        [name, ..] if is(name, "auth") => Some(frames::request(&args)),
        [name, options @ ..] if is(name, "hello") => {
            options.windows(3).find(|words| is(words[0], "auth")).map(frames::request)
        }
        _ => None,
    }
}
