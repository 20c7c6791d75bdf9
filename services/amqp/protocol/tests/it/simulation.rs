//! Publishers and workers on three members, under seeded faults.
//!
//! Proposals are lost, repeated and reordered. Replicas lag, restart from old checkpoints, and skip entries
//! by installing snapshots. Leaders change, reports are lost, and clients stall or hang up. At the end the
//! faults stop, and workers empty the queues. [`History`] checks what the clients have seen. Every other
//! seed also has a [`Pipeline`].

mod history;
mod pipeline;

use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Method, Value};
use quorate_group::machine::Input;
use quorate_kv::MemoryStorage;
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::{EntryKind, Random};
use quorate_queues::{Action, Command, Entry, Operation, Output, Reply, Settlement, Usage};

use crate::client::{self, consume, declare, message, method, short, to};
use crate::cluster::{Cluster, FEED_TIMEOUT_TICKS, Socket};
use history::{History, PREFETCH, Verdict};
use pipeline::Pipeline;

const MEMBERS: usize = 3;
const QUEUES: [&str; 2] = ["a", "b"];
const STEPS: usize = 2_500;
const MAX_DRAIN_TICKS: usize = 1_000;

/// Bugs that the host imitates by changing entries or outputs, to prove that the checks find them.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Plant {
    RepeatedPublish,
    SkippedPublish,
    SwappedPublishes,
    RepeatedConfirm,
    LostConfirms,
    UnreportedExecution,
    RequeueOnAck,
    SnapshotKeepsConnections,
    UnmarkedRedelivery,
    IgnoredPrefetch,
    LostCredit,
    /// A full queue refuses only its own part of a transaction.
    PartialCommit,
    CommitWithoutAck,
    LostDeadLetter,
    DeadLetterOnRequeue,
    EarlyExpiry,
    UncountedDrop,
}

struct Client {
    socket: usize,
    /// The queue of a worker; `None` for a publisher.
    queue: Option<usize>,
}

struct World {
    cluster: Cluster,
    random: Random,
    history: History,
    pipeline: Option<Pipeline>,
    clients: Vec<Client>,
    checkpoints: [MemoryStorage; MEMBERS],
    /// The member whose reports the leader does not get.
    unheard: Option<usize>,
    plant: Option<Plant>,
}

impl World {
    fn new(seed: u64, plant: Option<Plant>) -> World {
        let mut cluster = Cluster::new(MEMBERS);
        let admin = cluster.connect(0);
        for queue in QUEUES {
            cluster.call(admin, declare(queue));
            cluster.call(admin, QueueBind { exchange: short("amq.fanout"), ..Default::default() });
        }
        let mut random = Random::new(seed);
        if random.percent(30) {
            cluster.make_expensive(admin, "amq.fanout");
        }
        let pipeline = (seed % 2 == 1).then(|| Pipeline::new(&mut cluster, admin, random.fork()));
        if plant == Some(Plant::UncountedDrop) && pipeline.is_some() {
            cluster.call(admin, QueueDelete { queue: short("lossy"), ..Default::default() });
        }
        cluster.hang_up(admin);
        let history = History::default();
        let mut world = World {
            cluster,
            random,
            history,
            pipeline,
            clients: Vec::new(),
            checkpoints: Default::default(),
            unheard: None,
            plant,
        };
        world.clients =
            [None, None, Some(0), Some(0), Some(1), Some(1)].map(|queue| world.connect(queue)).into();
        world
    }

    fn pick(&mut self, count: usize) -> usize {
        self.random.below(count as u64) as usize
    }

    fn connect(&mut self, queue: Option<usize>) -> Client {
        let member = self.pick(MEMBERS);
        let socket = self.cluster.accept(member);
        let setup = match queue {
            None => method(1, ConfirmSelect::default()),
            Some(queue) => {
                let prefetch = BasicQos {
                    prefetch_count: PREFETCH,
                    global: self.random.percent(50),
                    ..Default::default()
                };
                [method(1, prefetch), method(1, consume(QUEUES[queue]))].concat()
            }
        };
        self.cluster.send(
            socket,
            &[client::handshake(0).concat(), method(1, ChannelOpen::default()), setup].concat(),
        );
        Client { socket, queue }
    }

    /// Lets a client read its answers. One whose socket has closed connects again.
    fn read(&mut self, index: usize) -> Verdict {
        let Client { socket, queue } = self.clients[index];
        for answer in client::parse(&mut self.cluster.sockets[socket].output) {
            match (&answer.method, queue) {
                (Method::BasicAck(ack), _) => self.history.on_confirm(socket, ack)?,
                (Method::BasicDeliver(deliver), Some(queue)) => {
                    self.history.on_delivery(socket, queue, deliver, answer.body())?
                }
                (Method::ConnectionClose(close), _) if close.reply_code == 320 => {
                    self.cluster.hang_up(socket)
                }
                (Method::ConnectionClose(_) | Method::ChannelClose(_), _) => {
                    return Err(format!("error: {answer:?}"));
                }
                _ => {}
            }
        }
        if self.cluster.sockets[socket].is_closed() {
            self.clients[index] = self.connect(queue);
        }
        Ok(())
    }

    fn act(&mut self, index: usize, may_requeue: bool) {
        let Client { socket, queue } = self.clients[index];
        // Two such messages use up a connection's credit.
        let padding = if self.random.percent(2) { 600_000 } else { 0 };
        let requeue = may_requeue && self.random.percent(15);
        let request = match queue {
            None => {
                let body = self.history.publish(socket, padding);
                self.pipeline.iter_mut().for_each(|it| it.on_publish(&body, self.cluster.wall_ms));
                let properties = client::properties(Some(self.random.below(2) as u8), None);
                let delay = client::table([("x-delay", Value::I32(1_000))]);
                message(1, to("amq.fanout", ""), &properties.with_headers(&delay), &body)
            }
            Some(_) => match self.history.settle(socket, requeue) {
                Some(delivery_tag) if requeue => method(1, BasicReject { delivery_tag, requeue }),
                Some(delivery_tag) => method(1, BasicAck { delivery_tag, multiple: false }),
                None => return,
            },
        };
        self.cluster.send(socket, &request);
    }

    fn step(&mut self) -> Verdict {
        let member = self.pick(MEMBERS);
        let client = self.pick(self.clients.len());
        match self.random.below(1_000) {
            0..150 => self.act(client, true),
            150..220 if self.pipeline.is_some() => _ = self.work_in_pipeline()?,
            150..500 => {
                self.cluster.serve(self.clients[client].socket);
                self.read(client)?;
            }
            500..620 => self.cluster.propose(member),
            620..760 => self.transport(),
            760..940 => (0..4).for_each(|_| _ = self.apply(member)),
            940..985 => self.cluster.tick(|member| Some(member) != self.unheard),
            _ => self.fault(member, self.clients[client].socket),
        }
        Ok(())
    }

    fn work_in_pipeline(&mut self) -> Result<bool, String> {
        self.pipeline.as_mut().map_or(Ok(false), |pipeline| pipeline.work(&mut self.cluster))
    }

    fn transport(&mut self) {
        if self.cluster.proposals.is_empty() {
            return;
        }
        let at = if self.random.percent(5) { self.pick(self.cluster.proposals.len()) } else { 0 };
        let proposal = self.cluster.proposals.remove(at);
        match self.random.below(100) {
            // A leader hears of the loss of its own proposals.
            0..3 => return self.cluster.step(self.cluster.leader, Input::Dropped(vec![proposal])),
            3..8 => self.cluster.proposals.push(proposal.clone()),
            _ => {}
        }
        self.commit(proposal);
    }

    fn commit(&mut self, proposal: bytes::Bytes) {
        let mut entry: Entry = Reader::whole(proposal).unwrap();
        if let (Entry::Feed(quorate_feed::Entry::Commands { commands, .. }), Some(plant)) =
            (&mut entry, self.plant)
        {
            plant.change_commands(commands);
        }
        if let (Entry::Expire { now_ms, .. }, Some(Plant::EarlyExpiry)) = (&mut entry, self.plant) {
            *now_ms -= self.random.below(3_000);
        }
        self.cluster.commit(EntryKind::Command, Writer::whole(&entry));
    }

    fn apply(&mut self, member: usize) -> bool {
        let Some(mut outputs) = self.cluster.apply_next(member) else { return false };
        self.plant.into_iter().for_each(|plant| plant.change_outputs(&mut outputs));
        self.cluster.pass_on(member, outputs);
        true
    }

    fn fault(&mut self, member: usize, socket: usize) {
        match self.random.below(9) {
            0 => self.cluster.elect(member),
            1 => self.checkpoints[member] = self.cluster.members[member].checkpoint(),
            2 => {
                self.cluster.restart(member, &self.checkpoints[member]);
                if member == self.cluster.leader {
                    self.cluster.elect((member + 1) % MEMBERS);
                }
            }
            3 if member != self.cluster.leader => {
                let leader = &self.cluster.members[self.cluster.leader];
                let snapshot = crate::cluster::restore(&leader.checkpoint());
                if leader.applied() > self.cluster.members[member].applied() {
                    self.cluster.members[member].state = snapshot;
                    if self.plant != Some(Plant::SnapshotKeepsConnections) {
                        self.cluster.abandon_feed(member);
                    }
                }
            }
            4 => self.unheard = self.random.percent(40).then_some(member),
            5 => self.cluster.hang_up(socket),
            6 => self.cluster.sockets[socket].is_stalled = true,
            _ => self.cluster.sockets.iter_mut().for_each(|socket| socket.is_stalled = false),
        }
    }

    /// Runs without faults, and without publishers, until nothing has happened for a feed's timeout.
    fn drain(&mut self) -> Verdict {
        self.cluster.sockets.iter_mut().for_each(|socket| socket.is_stalled = false);
        let mut idle_ticks = 0;
        for _ in 0..MAX_DRAIN_TICKS {
            if idle_ticks > FEED_TIMEOUT_TICKS {
                return Ok(());
            }
            let mut has_worked = self.work_in_pipeline()?;
            for index in 0..self.clients.len() {
                has_worked |= self.cluster.serve(self.clients[index].socket);
                self.read(index)?;
                if self.clients[index].queue.is_some() {
                    (0..PREFETCH).for_each(|_| self.act(index, false));
                }
            }
            (0..MEMBERS).for_each(|member| self.cluster.propose(member));
            std::mem::take(&mut self.cluster.proposals)
                .into_iter()
                .for_each(|proposal| self.commit(proposal));
            for member in 0..MEMBERS {
                while self.apply(member) {
                    has_worked = true;
                }
            }
            idle_ticks = if has_worked { 0 } else { idle_ticks + 1 };
            self.cluster.tick(|_| true);
        }
        Err("no end: the members still work long after the last fault".into())
    }
}

impl Plant {
    fn change_commands(self, commands: &mut Vec<Command>) {
        let publishes: Vec<_> =
            (0..commands.len()).filter(|at| matches!(commands[*at].action, Action::Publish { .. })).collect();
        match (self, &publishes[..]) {
            (Plant::RepeatedPublish, &[at]) => commands.insert(at, commands[at].clone()),
            (Plant::SkippedPublish, &[at, _]) => _ = commands.remove(at),
            (Plant::SwappedPublishes, &[first, second]) => commands.swap(first, second),
            _ => {}
        }
        for command in commands {
            match (self, &mut command.action) {
                (Plant::LostCredit, Action::Credit { deliveries }) => *deliveries = 0,
                (Plant::IgnoredPrefetch, Action::Method { method: Method::BasicQos(qos), .. }) => {
                    qos.prefetch_count += 1
                }
                (Plant::RequeueOnAck, Action::Method { method: method @ Method::BasicAck(_), .. }) => {
                    let Method::BasicAck(BasicAck { delivery_tag, .. }) = *method else { continue };
                    *method = BasicReject { delivery_tag, requeue: delivery_tag == 2 }.into();
                }
                (_, Action::Commit { operations, .. }) => self.change_operations(operations),
                _ => {}
            }
        }
    }

    fn change_operations(self, operations: &mut Vec<Operation>) {
        match (self, &mut operations[..]) {
            (Plant::PartialCommit, [_, _, Operation::Settle { tag: 2, .. }]) => _ = operations.remove(1),
            (Plant::CommitWithoutAck, [_, _, Operation::Settle { tag: 2, settlement, .. }]) => {
                *settlement = Settlement::Requeue
            }
            (Plant::LostDeadLetter, [Operation::Settle { settlement: it @ Settlement::Reject, .. }]) => {
                *it = Settlement::Acknowledge
            }
            (Plant::DeadLetterOnRequeue, [Operation::Settle { settlement, .. }]) => {
                *settlement = Settlement::Reject
            }
            _ => {}
        }
    }

    fn change_outputs(self, outputs: &mut Vec<Output>) {
        outputs.retain_mut(|output| {
            // The connection has not counted the repeated publishes.
            if let (Plant::RepeatedPublish, Output::Executed { weight, .. }) = (self, &mut *output) {
                *weight /= 2;
            }
            let Output::Reply { reply, .. } = output else {
                return !matches!(
                    (self, output),
                    (Plant::UnreportedExecution, Output::Executed { weight: ..200, .. })
                );
            };
            match (self, reply) {
                (Plant::UnmarkedRedelivery, Reply::Delivery(delivery)) => delivery.is_redelivered = false,
                (Plant::RepeatedConfirm, Reply::Method(Method::BasicAck(ack))) => ack.delivery_tag = 1,
                (Plant::LostConfirms, Reply::Method(Method::BasicAck(_))) => return false,
                _ => {}
            }
            true
        });
    }
}

/// Returns the number of confirmed messages.
fn run(seed: u64, plant: Option<Plant>) -> Result<usize, String> {
    let mut world = World::new(seed, plant);
    (0..STEPS).try_for_each(|_| world.step())?;
    world.drain()?;
    world.cluster.check_replicas();
    if world.cluster.sockets.iter_mut().filter_map(Socket::connection).any(|it| it.buffered_bytes() != 0) {
        return Err("leaked: an idle connection counts memory".into());
    }
    let confirmed =
        world.history.finish(QUEUES.len(), |socket| !world.cluster.sockets[socket].is_closed())?;
    if let Some(pipeline) = &world.pipeline {
        pipeline.finish(&mut world.cluster, &world.history.confirmed())?;
    }
    match world.cluster.members[0].state.usage() {
        usage if usage == Usage::default() => Ok(confirmed),
        usage => Err(format!("left over: {usage:?}")),
    }
}

fn assert_clean(seeds: std::ops::Range<u64>) {
    let count = seeds.end - seeds.start;
    let confirmed: usize =
        seeds.map(|seed| run(seed, None).unwrap_or_else(|why| panic!("seed {seed}: {why}"))).sum();
    assert!(confirmed as u64 > 20 * count, "the faults leave too little work to check: {confirmed}");
}

#[test]
fn no_fault_breaks_a_promise() {
    assert_clean(0..40);
}

#[test]
fn every_planted_bug_is_found() {
    for (plant, violation) in [
        (Plant::RepeatedPublish, "unmarked repeat"),
        (Plant::SkippedPublish, "lost"),
        (Plant::SwappedPublishes, "out of order"),
        (Plant::RepeatedConfirm, "misnumbered confirm"),
        (Plant::LostConfirms, "unconfirmed"),
        (Plant::UnreportedExecution, "leaked"),
        (Plant::RequeueOnAck, "second holder"),
        (Plant::SnapshotKeepsConnections, "no end"),
        (Plant::UnmarkedRedelivery, "unmarked repeat"),
        (Plant::IgnoredPrefetch, "prefetch"),
        (Plant::LostCredit, "lost"),
        (Plant::LostCredit, "left over"),
        (Plant::PartialCommit, "torn"),
        (Plant::CommitWithoutAck, "doubled"),
        (Plant::LostDeadLetter, "vanished"),
        (Plant::DeadLetterOnRequeue, "undeclared"),
        (Plant::EarlyExpiry, "undeclared"),
        (Plant::UncountedDrop, "uncounted"),
    ] {
        assert!(
            (0..20).any(|seed| run(seed, Some(plant)).is_err_and(|why| why.starts_with(violation))),
            "{plant:?}"
        );
    }
}

mod long {
    #[test]
    fn no_fault_breaks_a_promise_in_many_seeds() {
        super::assert_clean(40..2_000);
    }
}
