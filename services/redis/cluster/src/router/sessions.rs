//! Keeps a client's sessions at the shards alike.
//!
//! One shard executes a command such as `AUTH`, and the others get a copy of the resulting [`Identity`] when
//! they are next used. So the router needs no password, and the command waits for no failed shard. Only a
//! shard with subscriptions or watches, which a new session would lose, executes the command as well.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use quorate_commands::{Identity, resubscriptions};
use quorate_resp::Reply;

use super::{Muting, Router};
use crate::frames::{self, build, is_error, tokens};
use crate::lane::Lane;
use crate::round::{Finish, Shape};
use crate::rules::Scope;
use crate::topology::ShardId;

impl Router {
    pub(super) fn change_identity(&mut self, is_reset: bool, request: Bytes) {
        if is_reset {
            self.transaction = None;
            self.muting = Muting::default();
        }
        self.ask(self.home, request, Finish::Identity { is_reset });
    }

    /// Takes over the identity of the session that has answered `part`.
    pub(super) fn adopt_identity(&mut self, part: usize, is_reset: bool) {
        let shard = self.round.parts[part].shard;
        let connection = &self.lane(shard).connection;
        let identity = Identity::of(connection.session());
        self.is_authenticated = Some(connection.is_authenticated());
        self.note_login(&identity, part);
        if identity == self.identity && !is_reset {
            return;
        }
        if identity.is_provisional() {
            self.home = shard;
        } else if self.identity.is_provisional() {
            self.home = self.topology.home();
        }
        self.identity = identity;
        for at in 0..self.lanes.len() {
            let other = self.lanes[at].shard;
            let is_watched = self.watch.is_some_and(|watch| watch.shard == other && !watch.is_lost);
            if other != shard && (is_watched || self.lanes[at].has_subscriptions()) {
                self.ask(
                    other,
                    self.round.parts[part].request.clone(),
                    Finish::Internal { is_required: true },
                );
            } else if other != shard {
                self.restart_lane(at);
            }
        }
        if is_reset {
            self.watch = None;
            self.subscribed_at = None;
            self.lanes.iter_mut().for_each(|lane| lane.shard_channels = 0);
        }
        self.attach_for_tracking();
    }

    /// Gives a lane a new session, without a transaction, watches or a blocked request.
    pub(super) fn restart_lane(&mut self, at: usize) {
        let lane = &mut self.lanes[at];
        // Other members may still publish at a shard that has left this one's topology.
        self.is_closing |= lane.is_retired && (lane.shard_channels > 0 || lane.has_subscriptions());
        let previous = if lane.is_retired { &[][..] } else { lane.connection.session() };
        let session = self.identity.session_after(previous);
        self.session_bytes = self.session_bytes + session.len() - lane.connection.session().len();
        let reattaches = lane.connection.gets_pushes() && !lane.is_retired;
        lane.connection.restart(session, reattaches);
        lane.offset = 0;
        lane.first_error = None;
        lane.can_pipeline_multi = false;
        lane.is_settled = false;
        self.is_reconciled = false;
        if let Some(watch) = &mut self.watch {
            watch.is_lost |= watch.shard == lane.shard;
        }
    }

    /// Closes a subscriber that lacks a shard, which may have published messages already. Extends tracking to
    /// the shards that have appeared or recovered.
    pub(super) fn reconcile(&mut self) {
        self.is_reconciled = true;
        if self.subscribed_at.is_some() {
            let listens = |lane: &&Lane| !resubscriptions(lane.connection.session()).is_empty();
            let heard = BTreeSet::from_iter(self.lanes.iter().filter(listens).map(|lane| lane.shard));
            let mut all = self.topology.layout.shards.iter();
            self.is_closing |= !heard.is_empty() && !all.all(|shard| heard.contains(&shard.id));
        }
        if self.is_closing || !self.is_authenticated() || self.identity.is_provisional() {
            return;
        }
        self.attach_for_tracking();
        // `CLIENT KILL`, the deletion of a user and the idle timeout reach only a client that is attached.
        if !self.lanes.is_empty() && !self.lanes.iter().any(|lane| lane.connection.is_authenticated()) {
            self.attach(self.home);
        }
    }

    /// A client that tracks prefixes hears of keys that it has never read.
    fn attach_for_tracking(&mut self) {
        if self.identity.is_tracking_prefixes() && !self.identity.is_provisional() {
            self.shards_in(Scope::Node).into_iter().for_each(|shard| self.attach(shard));
        }
    }

    fn attach(&mut self, shard: ShardId) {
        let lane = self.lane(shard);
        if !lane.connection.is_authenticated() && lane.queue.is_empty() && self.topology.has_leader(shard) {
            self.ask(shard, frames::request(&[b"HELLO"]), Finish::Internal { is_required: true });
        }
    }

    /// A shard that this member cannot reach may still serve publishers, so it makes the request fail.
    pub(super) fn subscribe(&mut self, request: &Bytes) {
        let shards = Vec::from_iter(self.topology.layout.shards.iter().map(|shard| shard.id));
        self.add_confirmed_job(Finish::Subscription, &shards, request);
    }

    pub(super) fn subscribe_at_shard(&mut self, slot: Option<u16>, request: Bytes) {
        if let Some(slot) = slot {
            self.round.add_job(Finish::ShardSubscription, false);
            return self.add_slot_part(slot, Shape::Confirmed, request);
        }
        let shards = Vec::from_iter(self.lanes.iter().filter(|it| it.shard_channels > 0).map(|it| it.shard));
        self.add_confirmed_job(Finish::ShardSubscription, &shards, &request);
    }

    /// Confirmations are sent even to a client that wants no replies.
    fn add_confirmed_job(&mut self, finish: Finish, shards: &[ShardId], request: &Bytes) {
        self.round.add_job(finish, false);
        for shard in shards.iter().copied().chain(shards.is_empty().then_some(self.home)) {
            self.add_part(shard, Shape::Confirmed, request.clone());
        }
    }

    pub(super) fn note_subscriptions(&mut self) {
        self.subscribed_at =
            self.lanes.iter().find(|it| !it.is_retired && it.has_subscriptions()).map(|it| it.shard);
    }

    /// Joins confirmations, and makes them count the client's shard channels at all shards.
    pub(super) fn confirm_shard_channels(&mut self, parts: Range<usize>) -> Bytes {
        let mut out = Reply::new(false);
        for part in parts {
            let reply = self.round.take_reply(part);
            let shard = self.round.parts[part].shard;
            let elsewhere: i64 =
                self.lanes.iter().filter(|it| it.shard != shard).map(|it| it.shard_channels).sum();
            for token in tokens(&reply) {
                match token.integer() {
                    Some(count) => {
                        self.lane(shard).shard_channels = count;
                        out.integer(count + elsewhere);
                    }
                    None => out.raw(token.encoded),
                }
            }
        }
        self.note_subscriptions();
        out.into_bytes().into()
    }

    /// Corrects the mode in the reply to `HELLO`.
    pub(super) fn with_mode(&self, reply: Bytes) -> Bytes {
        if self.is_proxy || is_error(&reply) {
            return reply;
        }
        build(false, |out| {
            for token in tokens(&reply) {
                if token.content == b"standalone" { out.bulk(b"cluster") } else { out.raw(token.encoded) }
            }
        })
    }

    /// Returns true for a keyspace notification or a line of `MONITOR` that is another node's. Clients of
    /// Redis Cluster listen at every master, and would otherwise get each of them several times.
    pub(super) fn is_foreign_event(&self, at: usize, message: &[u8]) -> bool {
        let lane = &self.lanes[at];
        let master = Some(self.topology.own_master());
        if self.is_proxy || lane.connection.member() == master {
            return false;
        }
        let mut words = tokens(message).skip(1).map(|token| token.content);
        let channel = match words.next() {
            Some(b"message") => words.next(),
            Some(b"pmessage") => words.nth(1),
            _ => None,
        };
        let is_event = message.starts_with(b"+")
            || channel.is_some_and(|it| it.starts_with(b"__keyspace@") || it.starts_with(b"__keyevent@"));
        let is_substitute = || {
            self.topology.owner(lane.shard) == master
                && self.topology.leader(lane.shard) == lane.connection.member()
        };
        is_event && !is_substitute()
    }
}
