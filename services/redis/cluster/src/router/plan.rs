//! Turns requests into the jobs of a round.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_commands::Command;
use quorate_resp::split_request;

use super::{Host, MAX_STRANGER_BYTES, MapCheck, PAUSE_BYTES, RESERVED, Router};
use crate::frames::{self, OK, build, error};
use crate::merge::Merge;
use crate::round::{Finish, Shape};
use crate::rules::{Rule, Scope, parse_slot};
use crate::topology::ShardId;

/// Bounds the work of one poll.
const MAX_JOBS: usize = 1024;

const NO_LOGIN: &str = "NOAUTH Authentication required.";
const NO_CLUSTER: &str = "ERR This instance has cluster support disabled";

impl Router {
    /// Begins a round, if the last one has ended.
    pub(super) fn plan(&mut self, host: &mut dyn Host) {
        if self.is_closing {
            return;
        }
        if !self.is_reconciled && (self.round.jobs.is_empty() || self.round.can_block) {
            self.reconcile();
        }
        if !self.round.jobs.is_empty() || self.unshared.is_some() || self.awaits_map_check() {
            return;
        }
        self.round.began_ms = self.now_ms;
        if let Some(retry) = &mut self.retry {
            if let Some(request) = retry.request.take_if(|_| retry.at_ms <= self.now_ms) {
                self.plan_again(host, &request);
            }
            return;
        }
        self.take_requests();
        if self.requests.is_empty() || self.is_paused() {
            return;
        }
        let batch = core::mem::take(&mut self.requests);
        let mut args = Vec::new();
        let mut start = 0;
        while self.round.jobs.len() < MAX_JOBS
            && self.round.held_bytes < PAUSE_BYTES
            && let Some(rest) = split_request(&batch[start..], &mut args)
        {
            let end = batch.len() - rest.len();
            let Some(ends_round) = self.admit(host, &args, batch.slice(start..end)) else { break };
            self.uncounted_requests = self.uncounted_requests.saturating_add(1);
            start = end;
            if ends_round || self.is_congested {
                break;
            }
        }
        self.requests = batch.slice(start..);
    }

    fn plan_again(&mut self, host: &mut dyn Host, request: &Bytes) {
        let mut args = Vec::new();
        if let Some(Ok(command)) = split_request(request, &mut args).map(|_| Command::of(&args)) {
            self.route(host, command, Rule::of(command, &args), &args, request.clone());
        }
        self.retry.take_if(|retry| retry.request.is_none() && self.round.guarded.is_none());
    }

    fn take_requests(&mut self) {
        if !self.requests.is_empty() || self.framer.buffered() == 0 {
            return;
        }
        match self.framer.next_batch() {
            Ok(requests) => self.requests = requests,
            Err(error) => return self.fail(&format!("ERR {error}")),
        }
        if self.requests.is_empty() && !self.is_authenticated() && self.framer.buffered() > MAX_STRANGER_BYTES
        {
            if self.is_probed { self.fail(NO_LOGIN) } else { self.probe() }
        }
    }

    /// Plans a request, and returns whether it ends the round. Returns `None` if it must wait for the next.
    fn admit(&mut self, host: &mut dyn Host, args: &[&[u8]], request: Bytes) -> Option<bool> {
        let command = Command::of(args);
        let rule = command.as_ref().map_or(Rule::Any, |command| Rule::of(command, args));
        let name = command.as_ref().map_or("", |command| command.name);
        let is_queued = self.transaction.is_some() && !matches!(name, "quit" | "reset");
        let lacks_login = (!self.is_authenticated() || self.identity.is_provisional())
            && !matches!(rule, Rule::Identity | Rule::Quit);
        let is_exclusive = rule.is_exclusive() && !is_queued || lacks_login;
        // A message often announces the writes before it, so it waits for them.
        let must_wait = rule == Rule::Publish && !is_queued && {
            let shard = self.publishing_shard();
            self.lanes.iter().any(|lane| lane.shard != shard && !lane.queue.is_empty())
        };
        if must_wait || is_exclusive && !self.round.jobs.is_empty() {
            return None;
        }
        let passes_script = self.identity.is_provisional()
            && matches!(name, "" | "ping" | "command" | "command|docs" | "script|kill" | "function|kill");
        if self.identity.is_provisional()
            && !passes_script
            && !self.is_probed
            && self.repeat_login(name, &rule)
        {
            return None;
        }
        if lacks_login && !passes_script && !self.is_probed {
            self.probe();
            return None;
        }
        self.is_probed = false;
        self.map_check = MapCheck::NotBegun;
        self.muting.is_current = core::mem::take(&mut self.muting.skips_next) || self.muting.is_off;
        match command {
            Err(text) if is_queued => self.doom(error(text)),
            Err(text) => self.reply(error(text)),
            Ok(_) if passes_script => self.ask(self.home, request, Finish::Forward),
            Ok(_) if lacks_login && self.is_authenticated() => {
                self.reply(error("BUSY Redis is busy running a script. You can only call SCRIPT KILL."));
            }
            Ok(_) if lacks_login => self.reply(error(NO_LOGIN)),
            Ok(command) if is_queued => self.continue_transaction(command, &rule, &request),
            Ok(command) => match self.subscribed_at.filter(|_| !self.identity.is_resp3()) {
                Some(shard) if name == "ping" => self.ask(shard, request, Finish::Forward),
                Some(_) if !name.ends_with("subscribe") && !matches!(name, "quit" | "reset") => {
                    let allowed = "(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET";
                    let text =
                        format!("ERR Can't execute '{name}': only {allowed} are allowed in this context");
                    self.reply(error(text));
                }
                _ => self.route(host, command, rule, args, request),
            },
        }
        if self.caching.is_some() && !name.starts_with("client|") {
            self.caching = None;
        }
        Some(is_exclusive)
    }

    /// Asks a shard whether the client needs a password, or lets it confirm a provisional login.
    fn probe(&mut self) {
        let request = match self.identity.is_provisional() {
            true => frames::request(&[b"CLIENT", b"GETNAME"]),
            false => frames::request(&[b"HELLO"]),
        };
        self.ask(self.home, request, Finish::Probe);
    }

    /// A proxy publishes at one shard while it can, so that all subscribers see the same order.
    fn publishing_shard(&self) -> ShardId {
        let first = self.topology.layout.first;
        if self.is_proxy && self.topology.has_leader(first) { first } else { self.home }
    }

    /// Returns the reply `MOVED` if the client should ask another node.
    pub(super) fn redirection(&self, command: &Command, rule: &Rule) -> Option<Bytes> {
        let slot = match *rule {
            _ if self.is_proxy => return None,
            Rule::Slot(slot) | Rule::Blocking(slot) | Rule::Watch(slot) => slot,
            // A subscription follows its shard's leader, so it must end at the node where it began.
            Rule::ShardSubscription(slot) if command.name == "ssubscribe" => slot?,
            _ => return None,
        };
        let node = self.topology.redirect(slot)?;
        let is_replica_read = command.is_read() && self.identity.is_read_only();
        let suits_replica = is_replica_read || command.name == "ssubscribe";
        let is_served = suits_replica && node.member == self.topology.own_master()
            || command.name != "ssubscribe" && self.has_just_scanned(slot);
        (!is_served).then(|| error(format!("MOVED {slot} {}:{}", node.host, node.port)))
    }

    fn route(&mut self, host: &mut dyn Host, command: &Command, rule: Rule, args: &[&[u8]], request: Bytes) {
        if let Some(moved) = self.redirection(command, &rule) {
            if let Rule::Watch(_) = rule {
                self.lose_watch();
            }
            self.shows_map = true;
            return self.reply(moved);
        }
        if matches!(rule, Rule::Several(Scope::Keys, Merge::Concatenation | Merge::Sum))
            && !self.admit_listing(host, &request)
        {
            return;
        }
        let first = self.topology.layout.first;
        match rule {
            Rule::Slot(slot) | Rule::Blocking(slot) => {
                self.round.can_block = command.can_block();
                self.add_job(Finish::Forward);
                self.add_keyed_part(slot, request);
            }
            Rule::CrossSlot | Rule::SplitWrite => self.split(command.name, args, request),
            Rule::Reserved => self.reply(error(RESERVED)),
            Rule::Any => self.ask(self.home, request, Finish::Forward),
            Rule::Publish => self.ask(self.publishing_shard(), request, Finish::Forward),
            Rule::First if !self.is_proxy && command.name.starts_with("sentinel") => {
                self.reply(error("ERR this cache speaks Redis Cluster's protocol; Sentinel needs --proxy"));
            }
            Rule::First => self.ask(first, request, Finish::Forward),
            Rule::Shared | Rule::Scan | Rule::Info if !self.topology.layout.is_sharded => {
                self.ask(first, request, Finish::Forward);
            }
            // Clients load scripts whenever one is missing, so that must not depend on a failed shard.
            Rule::Shared
                if command.name == "script|load"
                    && self.topology.layout.shards.iter().any(|it| it.leader.is_none()) =>
            {
                self.fan_out(command, Scope::Cache, Merge::First, &request);
            }
            Rule::Shared => self.ask(first, request, Finish::Shared),
            Rule::Several(scope, merge) => self.fan_out(command, scope, merge, &request),
            Rule::Info => self.plan_info(command, &request),
            Rule::Scan => self.plan_scan(host, args, request),
            Rule::Identity => self.change_identity(command.name == "reset", request),
            Rule::Subscription => self.subscribe(&request),
            Rule::ShardSubscription(slot) => self.subscribe_at_shard(slot, request),
            Rule::Watch(slot) => self.plan_watch(slot, request),
            Rule::Quit => {
                self.reply(OK);
                self.is_closing = true;
            }
            Rule::Local => self.answer_locally(command.name, args, request),
        }
    }

    pub(super) fn add_keyed_part(&mut self, slot: u16, request: Bytes) {
        match self.caching.as_ref().map(|prefix| [&prefix[..], &request[..]].concat()) {
            Some(both) => self.add_slot_part(slot, Shape::Prefixed, both.into()),
            None => self.add_slot_part(slot, Shape::Single, request),
        }
    }

    fn answer_locally(&mut self, name: &str, args: &[&[u8]], request: Bytes) {
        let is = |at: usize, word: &str| args[at].eq_ignore_ascii_case(word.as_bytes());
        match name {
            "cluster" | "asking" if self.is_proxy => return self.reply(error(NO_CLUSTER)),
            "cluster"
                if args.len() == 3 && is(1, "countkeysinslot")
                    || args.len() == 4 && is(1, "getkeysinslot") =>
            {
                let Some(slot) = parse_slot(args[2]) else { return self.reply(error("ERR Invalid slot")) };
                self.add_job(Finish::Forward);
                return self.add_slot_part(slot, Shape::Single, request);
            }
            "cluster" => {
                self.shows_map |= args.len() == 2 && (is(1, "slots") || is(1, "shards") || is(1, "nodes"));
                let reply = build(self.identity.is_resp3(), |reply| {
                    self.topology.describe(args[1], &args[2..], self.now_ms, reply);
                });
                return self.reply(reply);
            }
            "asking" => {}
            "multi" => self.begin_transaction(),
            "unwatch" => self.unwatch(),
            "client|caching" if self.identity.can_choose_caching(args[2]) => self.caching = Some(request),
            "client|reply" if is(2, "on") || is(2, "off") => {
                self.muting.is_off = is(2, "off");
                self.muting.is_current = self.muting.is_off;
            }
            "client|reply" if is(2, "skip") => {
                self.muting.skips_next = true;
                self.muting.is_current = true;
            }
            // What remains is wrong, and any shard says why.
            _ => return self.ask(self.home, request, Finish::Forward),
        }
        self.reply(OK);
    }
}
