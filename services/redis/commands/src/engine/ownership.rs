//! Keeps a shard's clients to the slots that it serves.
//!
//! A request for another slot is *declined* before it is dispatched, so it has no effect, not even on the
//! session. The connection finds the right shard. Only a script can name a key later than that, and it is
//! then rolled back.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_resp::{Reply, parse_integer, split_request};
use quorate_table::{Ownership, SLOT_COUNT, hash_tag, key_slot};

use super::Engine;
use crate::args::{is, keyword};
use crate::channels::Topic;
use crate::command::flags::{ANY_KEY, MAY_WRITE, NOT_QUEUED, READ, WRITE};
use crate::command::{Args, Command, Keys};
use crate::contract::{ClientId, Response};
use crate::error::{Error, Result};
use crate::registry::resolve;
use crate::session::Client;
use crate::sharding::{Migration, ShardRole, Side};

const CROSS_SLOT: Error = Error::text("CROSSSLOT Keys in request don't hash to the same slot");
pub(crate) const NOT_SERVED: Error = Error::limit("TRYAGAIN The slot is moving, or belongs to another shard");
const NOT_LOCAL: Error =
    Error::limit("ERR Script attempted to access a non local key in a cluster node. It was rolled back.");
const PARTIAL: Error = Error::limit(
    "ERR A script reaches only one shard's keys, so it cannot search or flush the cache. It was rolled back.",
);

/// The longest pause of writes for the sake of an export.
const MAX_PAUSE_MS: u64 = 30;

/// Writes do not pause for an export that has made no progress for this long.
const STALLED_MS: u64 = 500;

/// What a request, or a transaction, needs of a shard.
#[derive(Default)]
struct Demand {
    slot: Option<u16>,
    has_several_slots: bool,
    is_frozen: bool,
    is_foreign: bool,
    may_write: bool,
}

impl Demand {
    fn of(shard: &Ownership, client: &Client, command: &Command, args: Args) -> Demand {
        let mut demand = Demand::default();
        demand.add(shard, command, args);
        if command.name == "exec" {
            let mut rest = client.queued();
            let mut words = Vec::new();
            while let Some(after) = split_request(rest, &mut words) {
                resolve(&words).into_iter().for_each(|command| demand.add(shard, command, &words));
                rest = after;
            }
        }
        demand
    }

    fn add(&mut self, shard: &Ownership, command: &Command, args: Args) {
        self.may_write |= command.has(WRITE | MAY_WRITE);
        match (command.keys, command.name) {
            (Keys::ShardChannels(_), "ssubscribe") => args[1..].iter().for_each(|it| self.add_key(shard, it)),
            (Keys::ShardChannels(_), "spublish") => self.add_key(shard, args[1]),
            (Keys::None, "shard|serves") => {
                self.is_frozen |= !shard.frozen.is_empty();
                self.is_foreign |= parse_integer(args[2]) != Some(shard.served.count() as i64);
                self.is_foreign |= !has_ranges(shard, &args[3..]);
            }
            (Keys::None, "cluster") if is(args[1], "countkeysinslot") || is(args[1], "getkeysinslot") => {
                let slot = args.get(2).and_then(|word| u16::try_from(parse_integer(word)?).ok());
                self.is_foreign |= slot.is_some_and(|slot| slot < SLOT_COUNT && !shard.served.contains(slot));
            }
            (Keys::None, name) => {
                let needs_all = command.has(ANY_KEY) && command.has(READ | WRITE) || name == "transfer|open";
                self.is_frozen |= needs_all && !shard.frozen.is_empty();
            }
            _ => command.for_each_key(args, &mut |at| self.add_key(shard, args[at])),
        }
    }

    fn add_key(&mut self, shard: &Ownership, key: &[u8]) {
        let slot = key_slot(key);
        self.has_several_slots |= *self.slot.get_or_insert(slot) != slot;
        if shard.frozen.contains(slot) {
            self.is_frozen = true;
        } else {
            self.is_foreign |= !shard.served.contains(slot);
        }
    }

    /// An operator may mix the slots of one shard.
    fn is_cross_slot(&self, client: &Client) -> bool {
        self.has_several_slots && !client.profile.origin.is_operator
    }

    fn is_unserved(&self) -> bool {
        self.is_frozen || self.is_foreign
    }
}

/// Returns false for an operator that addresses one given shard. It gets errors instead of being declined.
fn is_routed(client: &Client) -> bool {
    let origin = &client.profile.origin;
    !origin.is_internal() || !origin.local_address.is_empty()
}

/// Returns true if the shard serves the ranges with these bounds, which must ascend.
fn has_ranges(shard: &Ownership, bounds: Args) -> bool {
    let slot = |word: &[u8]| u16::try_from(parse_integer(word)?).ok().filter(|slot| *slot < SLOT_COUNT);
    let mut lowest = 0;
    bounds.chunks(2).all(|pair| {
        let Some((first, last)) = slot(pair[0]).zip(slot(pair[pair.len() - 1])) else { return false };
        let is_ascending = core::mem::replace(&mut lowest, last + 1) <= first && first <= last;
        is_ascending && (first..=last).all(|slot| shard.served.contains(slot))
    })
}

/// Returns true if a command on all keys would miss those of other shards.
fn is_partial(shard: &Ownership, command: &Command, args: Args) -> bool {
    let pattern: &[u8] = match command.name {
        "keys" => args[1],
        "scan" => {
            args.chunks(2).skip(1).filter(|it| is(it[0], "match")).fold(&b""[..], |_, it| it[it.len() - 1])
        }
        "dbsize" | "flushall" | "flushdb" => b"",
        _ => return false,
    };
    let prefix = pattern.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default();
    let is_local = hash_tag(prefix).is_some() && shard.served.has_key(prefix);
    !is_local && shard.served.count() < usize::from(SLOT_COUNT)
}

/// Returns true if a request would make a shard check a password, or decide that none is needed.
pub(super) fn needs_login(client: &Client, args: Args) -> bool {
    let logs_in = is(args[0], "auth")
        || is(args[0], "reset")
        || is(args[0], "hello") && args.iter().any(|word| is(word, "auth"));
    !client.profile.origin.is_operator && (client.profile.user.is_none() || logs_in)
}

/// Returns true if a request must not be judged by outdated users. Subscriptions are exempt, since they span
/// all shards: nothing is published until the users are current, and those without a right are closed then.
fn needs_users(client: &Client, args: Args) -> bool {
    if client.profile.origin.is_operator {
        return is(args[0], "memcached");
    }
    needs_login(client, args) || !is(args[0], "ping") && !keyword(args[0]).ends_with(b"subscribe")
}

fn is_queued(client: &Client, command: &Command) -> bool {
    client.profile.is_in_transaction && !command.has(NOT_QUEUED)
}

impl Engine {
    pub fn is_shard(&self) -> bool {
        self.db.shard.is_some()
    }

    #[inline]
    pub fn set_shard_role(&mut self, role: ShardRole) {
        if core::mem::replace(&mut self.shard_role, role).is_further != role.is_further {
            self.read_ownership();
        }
    }

    /// Returns true if the client of this session must wait until the shard has got the cache's users.
    pub fn is_awaiting_users(&self, session: &Bytes) -> bool {
        self.shard_role.is_further
            && self.users.all().is_empty()
            && Client::restore(0, session.clone(), 0).is_ok_and(|client| !client.profile.origin.is_internal())
    }

    /// Returns false for a leader that may have missed a change of the users, because its shard had no leader
    /// then. It declines clients until it has compared its users with those of the first shard.
    pub(super) fn has_current_users(&self) -> bool {
        !self.shard_role.is_further || self.sharding.adopted.is_some()
    }

    pub(super) fn try_default_login(&self, client: &mut Client) {
        if self.has_current_users() {
            self.users.log_in_without_password(&mut client.profile);
        }
    }

    pub(super) fn must_defer_login(&self, client: &Client, args: Args) -> bool {
        !self.has_current_users() && needs_login(client, args)
    }

    pub(super) fn must_decline_as_leader(&mut self, client: &Client, args: Args) -> bool {
        !self.has_current_users() && needs_users(client, args) || self.must_decline(client, args)
    }

    /// Returns true if a request must go to another shard, or be repeated later.
    pub(super) fn must_decline(&mut self, client: &Client, args: Args) -> bool {
        let Some(shard) = self.db.shard.as_ref().filter(|_| is_routed(client)) else { return false };
        let Some(command) = resolve(args).ok().filter(|it| !is_queued(client, it)) else { return false };
        let demand = Demand::of(shard, client, command, args);
        !demand.is_cross_slot(client)
            && (demand.is_unserved() || demand.may_write && demand.slot.is_some_and(|slot| self.pause(slot)))
    }

    /// Returns true if writes to a slot must wait for its export.
    fn pause(&mut self, slot: u16) -> bool {
        let Some(Migration { side: Side::Source(pace), slots, active_ms, .. }) = &mut self.sharding.migration
        else {
            return false;
        };
        let now_ms = self.db.conditions.monotonic_ms;
        let backlog = self.db.table.export_backlog().unwrap_or(0);
        if !slots.contains(slot) {
            return false;
        }
        if backlog > pace.allowed_bytes && now_ms < *active_ms + STALLED_MS {
            if now_ms < *pace.paused_ms.get_or_insert(now_ms) + MAX_PAUSE_MS {
                return true;
            }
            pace.allowed_bytes = backlog + pace.step_bytes;
        }
        pace.paused_ms = None;
        false
    }

    /// Returns the response to a call whose first request is declined. A rewritten request must first leave
    /// the connection's copy of the session, where it would replace the next request for this shard.
    pub(super) fn decline(&mut self, client: &mut Client) -> Response {
        let Some(request) = client.bookmark.request.take() else {
            return Response::Declined { rewritten: client.declined_request.take() };
        };
        let answer = self.conclude(client, 0, Reply::new(false));
        client.declined_request = Some(request);
        answer
    }

    /// Checks a request that was not declined. The `flags` of `EXEC` are those of its transaction.
    pub(super) fn check_slots(&self, client: &Client, command: &Command, args: Args, flags: u32) -> Result {
        let Some(shard) = &self.db.shard else { return Ok(()) };
        if client.profile.db != 0 && flags & (READ | WRITE | MAY_WRITE) != 0 {
            return Err("ERR the cache has become sharded, and has only database 0".into());
        }
        if is_routed(client) && matches!(command.keys, Keys::Range(1, 1, _)) {
            return Ok(());
        }
        match Demand::of(shard, client, command, args) {
            demand if demand.is_cross_slot(client) => Err(CROSS_SLOT),
            demand if demand.is_unserved() && !is_queued(client, command) => Err(NOT_SERVED),
            _ => Ok(()),
        }
    }

    /// Returns true after a `MULTI` that has failed. The call must then end, since a router has told its
    /// client that the next requests are queued.
    pub(super) fn is_refused_multi(&self, client: &Client, args: Args) -> bool {
        self.is_shard() && !client.profile.is_in_transaction && is(args[0], "multi")
    }

    /// Checks a request within a script or an import.
    pub(crate) fn check_nested_slots(&self, client: &Client, command: &Command, args: Args) -> Result {
        if is_routed(client) && self.db.shard.as_ref().is_some_and(|shard| is_partial(shard, command, args)) {
            return Err(PARTIAL);
        }
        match self.db.shard.as_ref().map(|shard| Demand::of(shard, client, command, args)) {
            Some(demand) if demand.is_foreign && is_routed(client) => Err(NOT_LOCAL),
            Some(demand) if demand.is_unserved() => Err(NOT_SERVED),
            Some(demand) if demand.is_cross_slot(client) => {
                Err("ERR Script attempted to access keys that do not hash to the same slot".into())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn has_foreign_channel(&self, client: &Client) -> bool {
        client.subscriptions(Topic::ShardChannel).iter().any(|name| !self.db.is_served(name))
    }

    /// Tells the clients that depend on slots which the shard has just stopped serving.
    pub(crate) fn release_clients(&mut self, caller: &mut Client) {
        self.db.invalidate_all();
        let watched = Vec::from_iter(self.db.watches.keys().filter(|it| !self.db.is_served(&it.1)).cloned());
        watched.iter().for_each(|key| self.db.watches.on_changed(key));
        let mut subscribers = Vec::new();
        let mut blocked = Vec::new();
        for client in self.clients.values().flatten() {
            let mut awaited = client.wait.iter().flat_map(|wait| &wait.keys);
            if self.has_foreign_channel(client) {
                subscribers.push(client.id);
            } else if awaited.any(|(db, key)| *db != 0 || !self.db.is_served(key)) {
                blocked.push(client.id);
            }
        }
        subscribers.into_iter().for_each(|id| self.disconnect(caller, id));
        blocked.into_iter().for_each(|id| self.resubmit(id));
    }

    /// Ends a client's wait with an answer that consumes nothing, so that its request is checked anew.
    fn resubmit(&mut self, id: ClientId) {
        let Some(mut client) = self.take_client(id) else { return };
        let is_blocked = client.is_blocked();
        client.wait.take().inspect(|wait| self.db.waits.remove(id, wait));
        if is_blocked {
            let answer = self.conclude(&mut client, 0, Reply::new(false));
            self.pending.push((id, answer));
        }
        self.put_client(client);
    }
}
