//! Answers reads from a follower's table. The follower keeps no client: each call brings its session.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_resp::split_request;

use super::ownership::needs_login;
use super::{ANSWER_BYTES, Engine};
use crate::command::flags::{BLOCKING, MAY_WRITE, READ, WRITE};
use crate::command::{Args, Command, Handler};
use crate::contract::{Answer, Conditions, LocalCall, Response};
use crate::registry::resolve;
use crate::session::Client;
use crate::settings::{Durability, Reads};

/// The commands that set a connection up. They go to the leader if there is one, since it has the newest
/// passwords, and a copy of the session.
const HANDSHAKE: &[&str] = &[
    "auth",
    "hello",
    "select",
    "ping",
    "echo",
    "quit",
    "readwrite",
    "info",
    "role",
    "command",
    "command|count",
    "command|docs",
    "command|info",
    "client|id",
    "client|setinfo",
    "client|setname",
    "client|getname",
];

/// The commands that record or report the use of keys. They go to the leader, because only its record counts
/// for eviction.
const ABOUT_USE: &[&str] = &["touch", "object|freq", "object|idletime"];

fn is_plain_read(command: &Command) -> bool {
    matches!(command.handler, Handler::Data(_))
        && command.has(READ)
        && !command.has(WRITE | MAY_WRITE | BLOCKING)
        && !ABOUT_USE.contains(&command.name)
}

impl Engine {
    /// Executes the first requests of a call without changing the table, or returns `None` if the first is
    /// for the leader. `is_within` says whether the table lags by less than so many milliseconds.
    ///
    /// The engine must not lead, and must have [read](Self::read_system) its table's settings and users.
    pub fn run_locally(
        &mut self,
        call: LocalCall,
        conditions: Conditions,
        is_within: &mut dyn FnMut(u64) -> bool,
    ) -> Option<Answer> {
        let session = Bytes::copy_from_slice(call.session);
        let mut client = Client::restore(call.client, session, conditions.monotonic_ms).ok()?;
        if self.may_log_in_locally() {
            self.users.log_in_without_password(&mut client.profile);
        }
        if self.needs_leader(&client) || call.has_leader && !self.users.is_logged_in(&client) {
            return None;
        }
        self.db.begin_call(conditions);
        self.statistics.begin_call(&self.db.counters, conditions.monotonic_ms);
        self.db.is_read_only = true;
        let mut reply = self.new_reply(&client);
        let mut args = Vec::new();
        let mut rest = call.requests;
        while !client.closes
            && reply.mark() < ANSWER_BYTES
            && !self.db.has_worked_long()
            && let Some(after) = split_request(rest, &mut args)
            && self.is_local(&client, &args, call.has_leader, is_within)
            && !self.must_decline(&client, &args)
            && self.dispatch(&mut client, &rest[..rest.len() - after.len()], &args, &mut reply) == Ok(None)
        {
            rest = after;
        }
        self.db.is_read_only = false;
        self.db.effects.clear();
        match self.conclude(&mut client, call.requests.len() - rest.len(), reply) {
            Response::Answer(answer) if answer.consumed > 0 => Some(answer),
            _ => None,
        }
    }

    /// Returns how current the reads of a client must be.
    pub(super) fn reads_of(&self, client: &Client) -> Reads {
        let reads = if client.profile.is_read_only { Reads::Any } else { self.settings.reads };
        if reads == Reads::Linearizable || self.needs_leader(client) { Reads::Linearizable } else { reads }
    }

    /// A follower's users may be outdated. Only the operator can accept that, and not a client by `READONLY`.
    fn may_log_in_locally(&self) -> bool {
        self.settings.reads == Reads::Any
    }

    fn needs_leader(&self, client: &Client) -> bool {
        self.settings.durability == Durability::None
            || client.profile.origin.is_operator
            || client.profile.is_in_transaction
            || client.profile.is_watching
            || client.is_subscribed()
            || client.tracking.is_some()
    }

    fn is_local(
        &self,
        client: &Client,
        args: Args,
        has_leader: bool,
        is_within: &mut dyn FnMut(u64) -> bool,
    ) -> bool {
        match (resolve(args), self.reads_of(client)) {
            _ if !self.may_log_in_locally() && needs_login(client, args) => false,
            (Ok(command), _)
                if command.name == "dbsize" && self.is_shard() && !self.db.table.has_census() =>
            {
                false
            }
            (Ok(command), Reads::Any) if is_plain_read(command) => true,
            (Ok(command), Reads::Bounded(ms)) if is_plain_read(command) => is_within(ms),
            _ if has_leader => false,
            (Ok(command), _) if command.name == "readonly" => true,
            // Unknown commands are answered here too, since clients probe for those of other servers.
            (command, Reads::Any) => command.ok().is_none_or(|command| HANDSHAKE.contains(&command.name)),
            _ => false,
        }
    }
}
