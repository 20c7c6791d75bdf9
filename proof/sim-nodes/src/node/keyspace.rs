//! Serves the clients of a keyspace at one replica: passes their requests to the product's state machine, and
//! turns the machine's outputs into replies.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_group::Replicated;
use quorate_group::machine::{self, Input};
use quorate_keyspace::request::{encode_request_by, peek_origin};
use quorate_keyspace::transactions::TxnMessage;
use quorate_keyspace::{self as keyspace, Executed, Executor, LockWait, Output, Quota};
use quorate_kv::{Command, Error, MemoryStorage, Principal, Range, State, Storage};
use quorate_protocol::{Entry, Levels, NodeId, ReadId, Role};

use super::config::keyspace_config;
use super::process::{DIRECTORY_READ, Mail};
use super::service::{Cx, Outputs, Running, Service, Work, pass_on};
use super::watches::Watches;
use crate::base::event::{NodeEvent, Reply, Request, Waiter};
use crate::base::notice::{Notice, View};
use crate::plant::{self, Plant};
use crate::verdict::rights::{GUEST, ROOT};

type Kind = Executor<MemoryStorage>;

/// The most bytes that a client writes in one request.
const MAX_REQUEST_BYTES: u64 = 512;

pub struct KeyspaceService {
    running: Running<Kind>,
    pub quota: Quota,
    watches: Watches,
    leader: Option<NodeId>,
    requests: u64,
    /// Reads that wait for the leader to confirm its commit index.
    reads: BTreeMap<ReadId, Read>,
    /// Confirmed reads. They wait while a transaction has locked their keys.
    confirmed: Vec<Read>,
    writes: BTreeMap<u64, Write>,
}

struct Read {
    waiter: Waiter,
    user: &'static str,
    range: Range,
    wait: LockWait,
}

struct Write {
    waiter: Waiter,
    proposal: Bytes,
    /// The number of bytes that this write reserves in the quota. The reservation ends when the client times
    /// out, at `until_us`.
    bytes: u64,
    until_us: u64,
}

impl Service for KeyspaceService {
    fn store(&self) -> &State<MemoryStorage> {
        &self.running.state
    }

    fn saved(&mut self) -> &State<MemoryStorage> {
        self.running.saved()
    }

    fn is_active(&self) -> bool {
        self.running.machine.is_active(&self.running.state)
    }

    fn work(&mut self, work: Work, cx: &mut Cx<'_>) {
        match work {
            Work::Tick => self.tick(cx),
            Work::Apply(entry) => self.apply(entry, cx),
            Work::Applied => self.state_changed(cx),
            Work::Role { role, round, leader } => self.role_changed(role, round, leader, cx),
            Work::ReadsConfirmed(ids, index) => {
                self.step(Input::ReadsConfirmed { ids, index }, cx);
                self.serve_reads(cx);
            }
            Work::ReadFailed(DIRECTORY_READ) => cx.post(Mail::ReadDone { is_confirmed: false }),
            Work::ReadFailed(id) => {
                self.reads.remove(&id).into_iter().for_each(|read| cx.env.refuse(read.waiter))
            }
            Work::Dropped(proposals) => {
                for (origin, number) in proposals.iter().flat_map(|proposal| peek_origin(proposal)) {
                    self.take_writer(origin, number, cx).into_iter().for_each(|waiter| cx.env.refuse(waiter));
                }
                self.step(Input::Dropped(proposals), cx);
            }
            Work::Restore(storage) => {
                let outputs = self.running.restore(storage, cx);
                self.carry_out(outputs, cx);
                self.watches.hub.jump(self.store().revision());
                cx.env.notify(cx.process.place, || Notice::View(View::of(self.store().meta())));
                self.state_changed(cx);
            }
            Work::Event(NodeEvent::Request { client, number, request }) => {
                self.request(Waiter { client, number }, ROOT, request, cx)
            }
            Work::Event(event) => self.watches.handle(event, &self.running.state, cx.env),
            Work::End => {
                let readers = self.reads.values().chain(&self.confirmed).map(|read| read.waiter);
                self.writes
                    .values()
                    .map(|write| write.waiter)
                    .chain(readers)
                    .for_each(|waiter| cx.env.disconnect(waiter));
                self.watches.end(cx.env);
            }
        }
    }
}

impl KeyspaceService {
    pub fn new(cx: &Cx<'_>) -> Self {
        KeyspaceService {
            running: Running::new(Executor::new(keyspace_config(cx.group, cx.env))),
            quota: Quota::default(),
            watches: Watches::new(),
            leader: None,
            requests: 0,
            reads: BTreeMap::new(),
            confirmed: Vec::new(),
            writes: BTreeMap::new(),
        }
    }

    pub fn receive(&mut self, message: TxnMessage, cx: &mut Cx<'_>) {
        self.step(Input::Kind(keyspace::Input::Txn(message)), cx);
    }

    fn step(&mut self, input: Input<keyspace::Input>, cx: &mut Cx<'_>) {
        let outputs = self.running.step(input, cx);
        self.carry_out(outputs, cx);
    }

    fn tick(&mut self, cx: &mut Cx<'_>) {
        if self.is_active() {
            self.step(Input::Tick, cx);
        }
        if self.running.machine.kind.lessor.has_leases() {
            self.step(Input::Kind(keyspace::Input::ExpireLeases(8)), cx);
        }
        self.running.state.store_mut().compact_step(8);
        self.watches.tick(cx.process.ticks, &self.running.state, cx.env);
        if cx.process.ticks.is_multiple_of(cx.env.swarm.election_ticks.into()) {
            self.measure(cx);
            if let Some(change) =
                self.quota.alarm_change(self.store().meta(), cx.process.id(), MAX_REQUEST_BYTES)
            {
                cx.post(Mail::ProposeAsNode(Command::Alarm(change)));
            }
        }
    }

    fn role_changed(&mut self, role: Role, round: u64, leader: Option<NodeId>, cx: &mut Cx<'_>) {
        self.step(Input::Role { role, round }, cx);
        let Running { machine, state } = &mut self.running;
        plant::shorten_leases(cx.env.plant, &mut machine.kind.lessor, state);
        let is_new = std::mem::replace(&mut self.leader, leader) != leader && leader.is_some();
        if is_new && cx.env.plant == Some(Plant::RetriedProposal) {
            self.writes.values().for_each(|write| cx.post(Mail::Propose(vec![write.proposal.clone()])));
        }
    }

    fn apply(&mut self, entry: Entry, cx: &mut Cx<'_>) {
        let Some(mut entry) = self.running.decode(entry, cx) else { return };
        let (index, blocked) = (entry.id.index.0, self.running.state.blocked_commands());
        plant::alter_command(cx.env.plant, cx.process.place, cx.group, &mut entry);
        let mut outputs = plant::overtake_locks(cx.env.plant, &mut self.running.state, &entry);
        outputs.extend(self.running.apply(entry, cx));
        if cx.env.checks.applied(cx.id(), index) {
            cx.env.stats.blocked += u64::from(self.running.state.blocked_commands() > blocked);
            for output in &outputs {
                if let machine::Output::Kind(outputs) = output {
                    outputs
                        .iter()
                        .for_each(|output| cx.env.checks.first_output(cx.group, index, output, cx.env.now));
                }
            }
        }
        cx.env.notify(cx.process.place, || Notice::View(View::of(self.store().meta())));
        if let Err(violation) = self.running.machine.kind.check(&self.running.state) {
            cx.env.checks.fail("CoreInvariant", format!("group {}: {}", cx.group, violation.0));
        }
        self.carry_out(outputs, cx);
    }

    fn measure(&mut self, cx: &Cx<'_>) {
        if cx.env.plant != Some(Plant::QuotaOutdated) {
            self.quota.in_use = self.store().storage().size().in_use;
        }
    }

    fn state_changed(&mut self, cx: &mut Cx<'_>) {
        self.measure(cx);
        let store = self.running.state.store();
        self.quota.set_alarms(store.meta());
        self.watches.send(store, cx.env);
        self.serve_reads(cx);
    }

    fn carry_out(&mut self, outputs: Outputs<Kind>, cx: &mut Cx<'_>) {
        for output in outputs {
            match output {
                machine::Output::Kind(outputs) => {
                    outputs.into_iter().for_each(|output| self.on_output(output, cx))
                }
                machine::Output::ReadsReady(ids) => {
                    self.confirmed.extend(ids.iter().filter_map(|id| self.reads.remove(id)));
                    if ids.contains(&DIRECTORY_READ) {
                        cx.post(Mail::ReadDone { is_confirmed: true });
                    }
                }
                output => pass_on(output, cx),
            }
        }
    }

    fn on_output(&mut self, output: Output, cx: &mut Cx<'_>) {
        match output {
            Output::Executed(Executed { request, applied }, _) => {
                self.watches.hub.publish(applied.revision, &applied.events, &self.running.state);
                if let Some(waiter) = self.take_writer(request.origin, request.request, cx) {
                    cx.env.stats.denied += u64::from(applied.outcome == Err(Error::PermissionDenied));
                    cx.env.reply(
                        waiter,
                        Reply::Applied { outcome: applied.outcome, revision: applied.revision },
                    );
                }
            }
            Output::Events(revision, events) => {
                self.watches.hub.publish(revision, &events, &self.running.state)
            }
            Output::Loaded(revision) => self.watches.hub.jump(revision),
            Output::Txn(outgoing) => cx.post(Mail::Txn(outgoing)),
            Output::LeasesTakenOver | Output::LeasesExpired(_) => {}
        }
    }

    /// Removes and returns the client that waits for a proposal. The origin must be this node, because a
    /// proposal of another node may have the same number.
    fn take_writer(&mut self, origin: u64, number: u64, cx: &Cx<'_>) -> Option<Waiter> {
        Some((origin == cx.process.id().0).then(|| self.writes.remove(&number))??.waiter)
    }

    fn request(&mut self, waiter: Waiter, user: &'static str, request: Request, cx: &mut Cx<'_>) {
        let lessor = &mut self.running.machine.kind.lessor;
        match request {
            Request::AsGuest(request) => self.request(waiter, GUEST, *request, cx),
            Request::Write(command) => self.write(waiter, user, &command, cx),
            Request::Read(range) => {
                self.requests += 1;
                self.reads
                    .insert(ReadId(self.requests), Read { waiter, user, range, wait: LockWait::default() });
                cx.post(Mail::Read(ReadId(self.requests)));
                if self.requests <= 3 && !lessor.is_leading() {
                    cx.env.early_read(cx.process.place, cx.process.life);
                }
            }
            Request::KeepAlive(lease) if lessor.is_leading() => {
                cx.env.reply(waiter, Reply::Ttl(lessor.renew(lease, cx.process.now().monotonic_ms)));
            }
            _ => cx.env.refuse(waiter),
        }
    }

    fn principal(&self, user: &'static str) -> Principal {
        match self.store().auth() {
            auth if auth.is_enabled() => Principal::User { name: user.into(), revision: auth.revision() },
            _ => Principal::Anonymous,
        }
    }

    fn write(&mut self, waiter: Waiter, user: &'static str, command: &Command, cx: &mut Cx<'_>) {
        self.requests += 1;
        let proposed = self
            .writes
            .values()
            .rev()
            .take_while(|write| write.until_us > cx.env.now)
            .map(|write| write.bytes)
            .sum();
        let Ok(bytes) = self.quota.admit(command, proposed) else {
            cx.env.stats.over_quota += 1;
            return cx.env.refuse(waiter);
        };
        let (origin, number) = (cx.process.id().0, cx.process.next_number());
        cx.env.checks.admitted(self.store(), self.quota.limit, command);
        cx.env.checks.store(cx.group).rights.proposed(user, origin, number);
        let level = if cx.env.swarm.has_files() { Levels::OWN.max } else { Levels::OWN.min };
        let proposal = encode_request_by(level, &self.principal(user), origin, number, command);
        let proposal = proposal.expect("clients send what every release knows");
        cx.post(Mail::Propose(vec![proposal.clone()]));
        self.writes.insert(
            number,
            Write { waiter, proposal, bytes, until_us: cx.env.now + cx.env.swarm.load.patience_us },
        );
    }

    fn serve_reads(&mut self, cx: &mut Cx<'_>) {
        let state = &self.running.state;
        let is_free = |read: &mut Read| {
            !read.wait.is_range_blocked(state, &read.range) || cx.env.plant == Some(Plant::LockedKeyRead)
        };
        for Read { waiter, user, range, .. } in self.confirmed.extract_if(.., is_free).collect::<Vec<_>>() {
            let found = state.range_by(&self.principal(user), &range);
            let rights = &cx.env.checks.store(cx.group).rights;
            let verdict = rights.read(user, state.meta().applied_index, &range.range, found.as_ref().err());
            cx.env.checks.check(verdict);
            match found {
                Ok(found) => cx.env.reply(waiter, Reply::Range { found, revision: state.revision() }),
                Err(Error::PermissionDenied) => cx.env.refuse(waiter),
                Err(error) => cx.env.checks.fail("Range", error.to_string()),
            }
        }
    }
}
