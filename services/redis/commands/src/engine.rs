//! Executes the calls of clients, and says what each response must wait for.

mod blocking;
mod busy;
mod commits;
mod counting;
mod dispatch;
mod effects;
mod following;
mod idleness;
mod ownership;
mod prefetch;
mod strays;
mod upkeep;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::{Drain, Vec};

use bytes::Bytes;
use quorate_protocol::Random;
use quorate_protocol::codec::Malformed;
use quorate_resp::{Reply, split_request};
use quorate_table::{DATABASES, Edit, Eviction, SYSTEM, Table, Type};

use crate::channels::{Channels, Topic};
use crate::contract::{Answer, ClientId, Conditions, Outgoing, Postponed, Response};
use crate::database::{Backlog, Class, Counters, Database, IS_OPEN, LARGE_REPLY_BYTES};
use crate::environment::Environment;
use crate::interpreter::{Busy, Scripting};
use crate::session::{Client, Login};
use crate::settings::{Durability, Reads, Settings};
use crate::sharding::{ShardRole, Sharding};
use crate::slow_log::CommandLog;
use crate::statistics::Statistics;
use crate::switch::Switch;
use crate::topology::Topology;
use crate::tracking::Trackers;
use crate::users::Users;
use crate::waits::Waits;
use crate::watches::Watches;
pub(crate) use commits::Fate;
pub(crate) use ownership::NOT_SERVED;

/// A call executes no further request once its replies have this size.
const ANSWER_BYTES: usize = 256 << 10;

/// A write that leaves the table's log longer than this waits for its commit under any durability, because a
/// leader that steps down hands over only a few megabytes.
const MAX_UNAWAITED_BYTES: usize = 2 << 20;

/// Writes wait for a commit while the before-images take this much memory.
const MAX_UNDO_BYTES: usize = 16 << 20;

/// If `expired` events are enabled, a new leader delays expiry this long, so subscribers can attach first.
const REATTACH_MS: u64 = 1_000;

pub struct Engine {
    pub(crate) db: Database,
    /// A client's entry is `None` while its call is being executed.
    pub(crate) clients: BTreeMap<ClientId, Option<Box<Client>>>,
    pub(crate) settings: Settings,
    /// The logs, in the order of `LOG_NAMES`.
    pub(crate) logs: Box<[CommandLog; 3]>,
    pub(crate) statistics: Box<Statistics>,
    /// When idle clients were last looked for.
    idle_check_ms: u64,
    pub(crate) users: Users,
    pub(crate) topology: Topology,
    pub(crate) shard_role: ShardRole,
    pub(crate) sharding: Box<Sharding>,
    pub(crate) switch: Switch,
    pub(crate) scripting: Scripting,
    pub(crate) memcached: Box<quorate_memcached::Store>,
    pub(crate) environment: Box<dyn Environment>,
    pub(crate) leading_since_ms: u64,
    /// The responses that the current call has caused so far. They wait for the same commit as its answer.
    pub(crate) pending: Vec<(ClientId, Response)>,
    /// The memory that the clients keep in use, except for the one whose call is being executed.
    pub(crate) pinned_bytes: usize,
    /// The protocol of the client whose call is being executed, for the messages that it gets meanwhile.
    is_caller_resp3: bool,
    caller_login: Option<Login>,
    responses: Vec<Outgoing>,
    backlog: Backlog,
    /// The earliest time of the next round of expiry and eviction.
    upkeep_ms: u64,
    pub(crate) epoch: u64,
    /// The position up to which the table is committed.
    committed: u64,
    /// The clients that are or were blocked until a position is committed.
    pub(crate) commit_waits: BTreeSet<(u64, ClientId)>,
}

/// Makes the reply wait for a commit under every durability, by a dummy write to the hidden database.
pub(crate) fn await_commit(db: &mut Database) {
    db.write_in(SYSTEM, b"barrier", Edit::Create(Type::String));
    db.write_in(SYSTEM, b"barrier", Edit::Delete);
}

fn user_id(client: &Client) -> Option<u64> {
    client.profile.user.as_ref().map(|user| user.id)
}

impl Engine {
    pub fn new(table: Table, environment: Box<dyn Environment>, random: Random) -> Self {
        Engine {
            db: Database::new(table, random),
            clients: BTreeMap::new(),
            settings: Settings::default(),
            logs: Box::default(),
            statistics: Box::default(),
            idle_check_ms: 0,
            users: Users::default(),
            topology: Topology::default(),
            shard_role: ShardRole::default(),
            sharding: Box::default(),
            switch: Switch::default(),
            scripting: Scripting::default(),
            memcached: Box::default(),
            environment,
            leading_since_ms: 0,
            pending: Vec::new(),
            pinned_bytes: 0,
            is_caller_resp3: false,
            caller_login: None,
            responses: Vec::new(),
            backlog: Backlog::default(),
            upkeep_ms: 0,
            epoch: 0,
            committed: 0,
            commit_waits: BTreeSet::new(),
        }
    }

    pub fn table(&self) -> &Table {
        &self.db.table
    }

    pub fn table_mut(&mut self) -> &mut Table {
        &mut self.db.table
    }

    /// Replaces the table of an engine that does not lead.
    pub fn replace_table(&mut self, table: Table) {
        self.db.table = table;
    }

    pub fn counters(&self) -> Counters {
        self.db.counters
    }

    /// Returns the settings, which are current only while the engine leads.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    pub fn key_count(&self) -> usize {
        (0..DATABASES).map(|db| self.db.key_count(db)).sum()
    }

    /// Estimates the memory of uncommitted changes and garbage, and of what clients keep between calls.
    pub fn overhead(&self) -> usize {
        self.pinned_bytes + self.db.table.overhead()
    }

    /// Returns true if writes must wait until a commit has dropped some before-images.
    pub fn is_undo_full(&self) -> bool {
        self.db.table.undo_memory() >= MAX_UNDO_BYTES
    }

    /// Returns false if the policy protects all keys from eviction.
    pub fn can_evict(&self) -> bool {
        match self.settings.eviction {
            Eviction::None => false,
            Eviction::AllKeysLru | Eviction::AllKeysLfu | Eviction::AllKeysRandom => true,
            _ => (0..DATABASES).any(|db| self.db.table.expiring(db) > 0),
        }
    }

    /// Returns true while an import is open, so that commands on data are refused.
    pub fn is_importing(&self) -> bool {
        self.db.is_importing
    }

    pub fn client_count(&self) -> usize {
        self.clients.len()
    }

    /// Begins to execute calls. All that the table contains must be committed.
    pub fn lead(&mut self, epoch: u64, now_ms: u64) {
        self.begin_sentinel_epoch(epoch, now_ms);
        self.epoch = epoch;
        self.committed = self.db.table.position();
        self.db.has_published = false;
        self.leading_since_ms = now_ms;
        self.reset_statistics();
        *self.memcached = Default::default();
        self.db.system_changed_at = 0;
        self.db.table.complete_census();
        self.read_system();
        self.backlog = Backlog::default();
        if self.settings.events.has(Class::Expired) {
            self.upkeep_ms = now_ms + REATTACH_MS;
        }
    }

    /// Forgets all clients, and all data that are not replicated. The table must have been rolled back.
    pub fn follow(&mut self) {
        self.clients.clear();
        self.commit_waits.clear();
        *self.sharding = Sharding::default();
        self.db.table.end_export();
        self.topology.subscribers.clear();
        self.scripting = Scripting::default();
        self.statistics.journal = Default::default();
        self.pinned_bytes = 0;
        self.db.watches = Watches::default();
        self.db.waits = Waits::default();
        self.db.channels = Channels::default();
        self.db.trackers = Trackers::default();
        self.responses.clear();
        self.read_system();
        if self.settings.durability == Durability::None {
            (0..DATABASES).for_each(|db| self.db.table.flush(db));
            self.db.table.commit(self.db.table.position());
        }
    }

    /// Reads the settings, the users and a shard's slots from the hidden database.
    pub fn read_system(&mut self) {
        self.users = Users::read(&self.db.table);
        self.read_settings();
        self.read_ownership();
    }

    pub(crate) fn read_settings(&mut self) {
        self.settings = Settings::read(&self.db.table);
        self.memcached.read_system(&self.db.table);
        self.db.is_importing = self.db.import_field(IS_OPEN) == b"1";
        self.db.stream_nodes = self.settings.stream_nodes;
        self.db.events = self.settings.events;
        self.db.evicts = self.settings.eviction != Eviction::None && !self.db.is_importing;
        self.db.table.set_volatile(self.settings.durability == Durability::None);
    }

    /// Adds a client with the session that its connection presents. A subscriber that may have missed a
    /// message gets no more messages, and its first answer closes the connection. The same happens to a
    /// client whose login has ended, or whose user has lost the right to what it receives.
    ///
    /// # Errors
    /// Fails if the session cannot be decoded.
    pub fn attach(&mut self, id: ClientId, session: Bytes, now_ms: u64) -> Result<(), Malformed> {
        let mut client = Client::restore(id, session, now_ms)?;
        self.detach(id);
        client.written_at = self.db.table.position();
        let has_skipped_epoch = self.epoch.saturating_sub(client.bookmark.epoch) > 1;
        self.db.begin_call(Conditions { may_take_long: false, ..self.db.conditions });
        let has_gap = client.can_miss_messages() && (self.db.has_published || has_skipped_epoch);
        let is_monitor = !client.subscriptions(Topic::Monitor).is_empty();
        let must_close =
            has_gap || is_monitor || self.is_revoked(&client) || self.has_foreign_channel(&client);
        let missed = if must_close { None } else { self.missed_events(&client) };
        if missed.is_none() {
            client.tracking = None;
            self.unsubscribe_all(&mut client);
            client.closes = true;
        }
        client.all_subscriptions().for_each(|(topic, name)| self.db.channels.add(topic, name, id));
        self.db.trackers.set(id, client.tracking.clone());
        self.resume_sentinel_events(&client, now_ms);
        // The cluster opens a session for each step that it asks of a shard.
        self.db.counters.connections += u64::from(!self.is_shard() || !client.profile.origin.is_internal());
        self.put_client(Box::new(client));
        self.catch_up(id, missed.unwrap_or_default());
        Ok(())
    }

    /// Notes the link over which an attached client arrives, for [`Environment::address_behind`].
    pub fn set_link(&mut self, id: ClientId, link: u64) {
        if let Some(Some(client)) = self.clients.get_mut(&id) {
            client.link = link;
        }
    }

    pub fn detach(&mut self, id: ClientId) {
        if let Some(mut client) = self.clients.remove(&id).flatten() {
            self.pinned_bytes -= client.pinned_bytes();
            self.unwatch(&mut client);
            self.db.trackers.set(id, None);
            self.topology.subscribers.remove(&id);
            self.unsubscribe_all(&mut client);
            client.wait.inspect(|wait| self.db.waits.remove(id, wait));
        }
    }

    /// Executes some of a client's requests, beginning with the first. The [responses](Self::responses) then
    /// contain the answer, unless the first request blocks. `waited_ms` counts towards its timeout.
    ///
    /// # Errors
    /// Fails if the first request cannot be executed under these conditions.
    pub fn run(
        &mut self,
        id: ClientId,
        requests: &[u8],
        waited_ms: u64,
        conditions: Conditions,
    ) -> Result<(), Postponed> {
        let Some(mut client) = self.take_client(id) else { return Ok(()) };
        let position = self.db.table.position();
        self.db.begin_call(conditions);
        self.statistics.begin_call(&self.db.counters, conditions.monotonic_ms);
        if conditions.may_take_long {
            self.scripting.busy = Busy::default();
        }
        // This call has a lease, so no other leader can have changed the users before the login.
        client.is_login_provisional = false;
        client.active_ms = conditions.monotonic_ms;
        self.note_caller(&client);
        let answered = if client.wait.is_some() && !requests.is_empty() {
            self.repeat(&mut client)
        } else {
            let answer = self.answer(&mut client, requests, waited_ms);
            answer.map(|answer| answer.into_iter().for_each(|answer| self.pending.insert(0, (id, answer))))
        };
        self.put_client(client);
        self.check_lease(position);
        self.end_call(position);
        answered
    }

    /// Makes the responses of a call wait for a commit if the lease has ended while it ran: the call was
    /// slow, or the process was suspended. That commit proves that no other leader has served meanwhile.
    fn check_lease(&mut self, began_at: u64) {
        let end_ms = self.db.conditions.lease_end_ms.filter(|_| !self.pending.is_empty());
        if end_ms.is_some_and(|end_ms| self.environment.monotonic_ms() >= end_ms) {
            self.sharding.awaits_commit = true;
            if self.db.table.position() == began_at || self.settings.durability == Durability::None {
                await_commit(&mut self.db);
            }
        }
    }

    /// Removes and returns the responses. Each client must get its own in this order.
    pub fn responses(&mut self) -> Drain<'_, Outgoing> {
        self.responses.drain(..)
    }

    fn take_client(&mut self, id: ClientId) -> Option<Box<Client>> {
        self.clients.get_mut(&id)?.take().inspect(|client| self.pinned_bytes -= client.pinned_bytes())
    }

    fn put_client(&mut self, client: Box<Client>) {
        self.pinned_bytes += client.pinned_bytes();
        self.clients.insert(client.id, Some(client));
    }

    fn new_reply(&self, client: &Client) -> Reply {
        Reply::with_limit(client.profile.is_resp3, self.db.reply_limit())
    }

    /// Executes requests of `client`, and returns the answer, or `None` if the client is now blocked.
    fn answer(
        &mut self,
        client: &mut Client,
        requests: &[u8],
        waited_ms: u64,
    ) -> Result<Option<Response>, Postponed> {
        let mut reply = self.new_reply(client);
        let rewritten = client.bookmark.request.clone();
        let mut args = Vec::new();
        let mut rest = requests;
        let mut unfetched = requests.len();
        self.try_default_login(client);
        let login = user_id(client);
        while !rest.is_empty() && !client.closes && reply.mark() < ANSWER_BYTES && !self.db.has_worked_long()
        {
            let Some(after) = split_request(rest, &mut args) else { return Ok(Some(Response::Closed)) };
            let request = &rest[..rest.len() - after.len()];
            if rest.len() == unfetched && !after.is_empty() {
                unfetched = prefetch::prefetch(&self.db.table, client.profile.db, rest);
            }
            if let Some(rewritten) = rewritten.as_ref().filter(|_| rest.len() == requests.len())
                && split_request(rewritten, &mut args).is_none()
            {
                return Ok(Some(Response::Closed));
            }
            match self.is_shard() && self.must_decline_as_leader(client, &args) {
                true if rest.len() < requests.len() => break,
                true => return Ok(Some(self.decline(client))),
                false => {}
            }
            let earlier_responses = self.pending.len();
            let dispatched = self.dispatch(client, request, &args, &mut reply);
            self.note_caller(client);
            self.carry_out_effects_of(None, dispatched == Ok(None));
            self.report_audited(client);
            match dispatched {
                Ok(None) => self.serve_ready_keys(),
                _ if rest.len() < requests.len() => break,
                // Save the rewritten request in the session before blocking. The connection repeats the call.
                Ok(Some(block)) if block.rewritten.is_some() => {
                    client.bookmark.request = block.rewritten.map(Bytes::from);
                    break;
                }
                Ok(Some(_)) if client.is_subscribed() && client.bookmark.epoch != self.epoch => break,
                Ok(Some(block)) => match self.block(client, *block, request, &args, waited_ms) {
                    Ok(()) => return Ok(None),
                    refusal => self.give_up(client, refusal, &mut reply),
                },
                Err(postponed) => return Err(postponed),
            }
            rest = after;
            // The host charges a whole answer to one user.
            let ends_call = user_id(client) != login || self.is_refused_multi(client, &args);
            // A message to the caller follows the answer, and must precede the replies to later requests.
            if ends_call || self.pending[earlier_responses..].iter().any(|(id, _)| *id == client.id) {
                break;
            }
        }
        Ok(Some(self.conclude(client, requests.len() - rest.len(), reply)))
    }

    fn report_audited(&mut self, client: &Client) {
        for (user, words) in self.db.audited.drain(..) {
            self.environment.audit(&client.profile.origin, &user, &words);
        }
    }

    fn conclude(&mut self, client: &mut Client, consumed: usize, reply: Reply) -> Response {
        client.bookmark.request.take_if(|_| consumed > 0);
        client.declined_request = None;
        if client.is_subscribed() {
            client.bookmark.epoch = self.epoch;
        }
        self.statistics.add_answer([consumed, reply.mark()], self.db.conditions.monotonic_ms);
        self.db.counters.input_bytes += consumed as u64;
        self.db.counters.output_bytes += reply.mark() as u64;
        let is_subscribed = client.can_miss_messages();
        let is_tracking = client.tracking.is_some() || self.db.trackers.is_target(client.id);
        Response::Answer(Answer {
            consumed: consumed as u32,
            replies: reply.into_bytes().into(),
            session: client.take_update(),
            is_authenticated: self.users.is_logged_in(client),
            is_subscribed,
            is_tracking: is_tracking || client.is_subscribed() && !is_subscribed,
            closes: client.closes,
            reads_locally: self.reads_of(client) != Reads::Linearizable,
            is_large_read: false,
            has_expiring_pop: self.db.has_expiring_pop.get(),
        })
    }

    /// Releases the pending responses of a call that began at this position of the table.
    ///
    /// A held response must be discarded if and only if the call's own mutations are lost. So a call that has
    /// written waits either for nothing or for all its mutations.
    fn end_call(&mut self, began_at: u64) {
        let position = self.db.table.position();
        let has_written = position != began_at;
        if has_written {
            self.statistics.peak_bytes = self.statistics.peak_bytes.max(self.db.table.memory());
        }
        let awaits_commit = core::mem::take(&mut self.sharding.awaits_commit);
        let needs = match if awaits_commit { Durability::Sync } else { self.settings.durability } {
            _ if self.db.system_changed_at > began_at => position,
            _ if has_written && self.db.table.log_len() > MAX_UNAWAITED_BYTES => position,
            // Wait for the commit, since the leader's lease may have ended while a slow call ran.
            Durability::Async if has_written && self.db.conditions.may_take_long => position,
            Durability::Sync if has_written => position,
            Durability::Sync => self.db.needs.max(self.db.system_changed_at),
            Durability::Async | Durability::None => 0,
        };
        let outgoing = |(client, mut response)| {
            if let Response::Answer(answer) = &mut response {
                answer.is_large_read = !has_written && answer.replies.len() > LARGE_REPLY_BYTES;
            }
            Outgoing { client, needs, has_written, response }
        };
        self.responses.extend(self.pending.drain(..).map(outgoing));
    }
}
