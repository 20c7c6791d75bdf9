//! Lets clients wait for keys, and repeats their requests when those are ready.
//!
//! The call that makes a key ready also repeats the requests, so their answers share the fate of its
//! mutations. It leaves to the next ticks what exceeds its share of the thread. A client whose request alone
//! is too slow is *recalled*: it gets an answer that consumes nothing, so its connection submits the call
//! again, and that call can be postponed like any other. The client keeps its place meanwhile.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_resp::{Reply, split_request};
use quorate_table::Type;

use super::Engine;
use crate::args::is;
use crate::command::Args;
use crate::contract::{ClientId, Postponed};
use crate::database::QUICK_WORK;
use crate::error::{Block, Result};
use crate::session::Client;
use crate::waits::{Lane, Rivals, Wait};

const WORK_PER_CLIENT: usize = 16;

/// How long a blocked client that was asked to resubmit its request may hold up the clients queued behind it.
const RECALL_MS: u64 = 1_000;

/// The longest name of a consumer group that waits are grouped by. A longer name would be too costly to
/// compare for each key.
const MAX_GROUP_BYTES: usize = 1024;

fn lane(id: ClientId, block: &Block, args: Args) -> Lane {
    let is_group = |word: &&[u8]| is(word, "group");
    let rivals = match &args[..block.keys.start] {
        _ if block.kind != Type::Stream => Rivals::All,
        [_, option, group, _, rest @ ..]
            if is_group(option) && group.len() <= MAX_GROUP_BYTES && !rest.iter().any(is_group) =>
        {
            Rivals::ConsumerGroup(Bytes::copy_from_slice(group))
        }
        _ => Rivals::Alone(id),
    };
    Lane { kind: block.kind as u8, wakes_on_delete: block.wakes_on_delete, rivals }
}

impl Engine {
    /// Puts a client at the end of the queues of its keys.
    pub(super) fn block(
        &mut self,
        client: &mut Client,
        block: Block,
        request: &[u8],
        args: Args,
        waited_ms: u64,
    ) -> Result {
        let left_ms = (block.timeout_ms > 0).then(|| block.timeout_ms.saturating_sub(waited_ms));
        let wait = Wait {
            place: (lane(client.id, &block, args), self.db.waits.next_ticket()),
            request: client.bookmark.request.clone().unwrap_or_else(|| Bytes::copy_from_slice(request)),
            consumed: request.len(),
            keys: args[block.keys].iter().map(|key| (client.profile.db, key.to_vec())).collect(),
            deadline_ms: left_ms.map(|ms| self.db.conditions.monotonic_ms.saturating_add(ms)),
            recalled_until_ms: None,
        };
        self.check_pinning(client, wait.memory())?;
        self.db.waits.add(client.id, &wait);
        client.wait = Some(Box::new(wait));
        Ok(())
    }

    /// Repeats the requests that wait for ready keys. Each request gets the work budget of a whole call.
    pub(super) fn serve_ready_keys(&mut self) {
        if !self.db.waits.has_ready_key() || self.db.conditions.is_throttled {
            return;
        }
        let callers_work = self.db.take_work();
        let mut work = 0;
        while work <= QUICK_WORK
            && !self.is_undo_full()
            && let Some(((db, key), lane, id)) = self.db.waits.visit_next()
        {
            let kind = self.db.table.get(*db, key).map(|entry| entry.value.kind() as u8);
            if !((kind == Some(lane.kind) || lane.wakes_on_delete) && self.serve(id)) {
                self.db.waits.skip_lane();
            }
            work = self.db.take_work().saturating_add(work + WORK_PER_CLIENT);
        }
        _ = self.db.spend(callers_work.saturating_add(work));
    }

    /// Retries the request of the blocked client `id`. Returns true if the client has got its reply.
    pub(super) fn serve(&mut self, id: ClientId) -> bool {
        let Some(mut client) = self.take_client(id) else { return false };
        if client.is_blocked() && self.repeat(&mut client).is_err() {
            self.set_recall(&mut client, Some(self.db.conditions.monotonic_ms + RECALL_MS));
            let answer = self.conclude(&mut client, 0, Reply::new(false));
            self.pending.push((id, answer));
        }
        let is_served = client.wait.is_none();
        self.put_client(client);
        is_served
    }

    fn set_recall(&mut self, client: &mut Client, until_ms: Option<u64>) {
        if let Some(wait) = client.wait.as_mut().filter(|wait| wait.recalled_until_ms != until_ms) {
            self.db.waits.remove_alarm(client.id, wait);
            wait.recalled_until_ms = until_ms;
            self.db.waits.add(client.id, wait);
        }
    }

    /// Executes the request in `client.wait` again, with all checks.
    pub(super) fn repeat(&mut self, client: &mut Client) -> core::result::Result<(), Postponed> {
        let Some(request) = client.wait.as_ref().map(|wait| wait.request.clone()) else { return Ok(()) };
        let mut args = Vec::new();
        split_request(&request, &mut args);
        let mut reply = self.new_reply(client);
        let dispatched = self.dispatch(client, &request, &args, &mut reply);
        match dispatched {
            Ok(None) => self.end_wait(client, reply),
            Ok(Some(_)) => self.set_recall(client, None),
            Err(_) => {}
        }
        self.carry_out_effects_of(Some(client), dispatched == Ok(None));
        dispatched.map(drop)
    }

    fn end_wait(&mut self, client: &mut Client, reply: Reply) {
        if let Some(wait) = client.wait.take() {
            _ = self.db.spend(WORK_PER_CLIENT + wait.keys.len());
            self.db.waits.remove(client.id, &wait);
            let answer = self.conclude(client, wait.consumed, reply);
            self.pending.push((client.id, answer));
        }
    }

    /// Replies to a request that stops waiting unserved: with the error in `outcome`, or else as on a
    /// timeout.
    pub(super) fn give_up(&mut self, client: &mut Client, outcome: Result, reply: &mut Reply) {
        // The keys may be empty only because of mutations that are not committed yet.
        self.db.needs = self.db.table.position();
        self.db.counters.commands += 1;
        self.count_untimed(client.last_command, outcome.is_err());
        client.end_caching_choice();
        if !core::mem::take(&mut client.profile.skips_next_reply) && !client.profile.is_muted {
            match client.last_command {
                "wait" => reply.count(0),
                "waitaof" => {
                    reply.array(2);
                    reply.count(0);
                    reply.count(0);
                }
                _ => reply.null_array(),
            }
            _ = self.finish_reply(outcome, 0, reply);
        }
    }

    /// Ends the wait of a client. Returns false if it is not blocked.
    pub(crate) fn unblock(&mut self, id: ClientId, outcome: Result) -> bool {
        let Some(mut client) = self.take_client(id) else { return false };
        let is_blocked = client.is_blocked();
        if is_blocked {
            let mut reply = self.new_reply(&client);
            self.give_up(&mut client, outcome, &mut reply);
            self.end_wait(&mut client, reply);
        }
        self.put_client(client);
        is_blocked
    }

    /// Answers the blocked clients that have timed out. Also dequeues those that were asked to resubmit their
    /// request, and have not done so in time.
    pub(super) fn fire_timeouts(&mut self) {
        while !self.db.has_worked_long()
            && let Some((alarm_ms, id)) = self.db.waits.first_alarm()
            && alarm_ms <= self.db.conditions.monotonic_ms
        {
            self.unblock(id, Ok(()));
            if let Some(wait) = self.clients.get(&id).and_then(|client| client.as_ref()?.wait.as_ref()) {
                self.db.waits.remove(id, wait);
            }
        }
    }
}
