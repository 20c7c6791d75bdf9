//! An example of how an outside user would program with Quorate's crates. It runs three replicas of any
//! consensus protocol, each with a key-value store.
//!
//! It must keep compiling and working unchanged. When a public name changes, the old name stays as an alias.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_kv::{
    Command, Compare, CompareResult, CompareTarget, DeleteRange, KeyRange, MemoryStorage, Op, Put, Range,
    State, Txn,
};
use quorate_paxos::Paxos;
use quorate_protocol::{
    Config, Consensus, DropReason, Effect, EntryKind, Event, Index, NodeId, Outbox, Random, ReadId,
    Recovered, Role,
};
use quorate_raft::Raft;
use quorate_zab::Zab;

struct Replica<C: Consensus> {
    core: C,
    outbox: Outbox<C::Message>,
    store: State<MemoryStorage>,
    applied: Index,
}

fn replica<C: Consensus>(id: u64) -> Replica<C> {
    let voters = vec![NodeId(1), NodeId(2), NodeId(3)];
    let config = Config { election_ticks: 20, heartbeat_ticks: 4, ..Config::new(NodeId(id), voters) };
    Replica {
        core: C::recover(config, Recovered::default(), Random::new(id)),
        outbox: Outbox::default(),
        store: State::restore(MemoryStorage::default()),
        applied: Index(0),
    }
}

fn key(key: &'static str) -> KeyRange {
    KeyRange { key: key.into(), end: Bytes::new() }
}

/// Returns the commands of the test. A log entry holds only a command's index in this array.
fn commands() -> [Command; 3] {
    let put = |value: &'static str| Put { key: "x".into(), value: value.into(), ..Put::default() };
    let compare =
        Compare { range: key("x"), target: CompareTarget::Value("1".into()), result: CompareResult::Equal };
    let txn = Txn { compare: vec![compare], success: vec![Op::Put(put("2"))], failure: Vec::new() };
    let delete = DeleteRange { range: key("y"), prev_kv: false };
    [Command::Put(put("1")), Command::Txn(Box::new(txn)), Command::DeleteRange(delete)]
}

fn run<C: Consensus>() {
    let mut replicas: Vec<Replica<C>> = (1..=3).map(replica).collect();
    let mut events: VecDeque<(usize, Event<C::Message>)> = VecDeque::new();
    let (mut confirmed, mut turns) = (None, 0);
    while confirmed.is_none() || replicas.iter().any(|replica| replica.store.revision() < 3) {
        turns += 1;
        assert!(turns < 100_000, "no progress under {}", C::NAME);
        let Some((at, event)) = events.pop_front() else {
            events.extend((0..3).map(|at| (at, Event::Tick)));
            continue;
        };
        let replica = &mut replicas[at];
        if let Event::Durable(seq) = event {
            let ready = replica.outbox.durable(seq);
            events.extend(ready.into_iter().map(|(to, message)| receive(at, to, message)));
        }
        let mut effects = Vec::new();
        replica.core.step(event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Write { seq, .. } => events.push_back((at, Event::Durable(seq))),
                Effect::Send { to, message, after } => {
                    let ready = replica.outbox.put(to, message, after);
                    events.extend(ready.map(|(to, message)| receive(at, to, message)));
                }
                Effect::Commit(upto) => apply(replica, upto),
                Effect::Role { role: Role::Leader, .. } => {
                    let proposals = (0..3u8).map(|number| Bytes::from(vec![number])).collect();
                    events.extend([(at, Event::Propose(proposals)), (at, Event::Read(ReadId(7)))]);
                }
                Effect::Role { .. } => {}
                Effect::ReadReady { id, index } => confirmed = Some((id, index)),
                Effect::ReadFailed(id) => events.push_back((at, Event::Read(id))),
                Effect::Dropped { proposals, reason: DropReason::NoLeader | DropReason::Overloaded } => {
                    events.push_back((at, Event::Propose(proposals)));
                }
                Effect::SendSnapshot(_) | Effect::InstallSnapshot(_) => unreachable!("no log is shortened"),
            }
        }
        assert!(replica.core.broken().is_none());
    }
    for replica in &replicas {
        let found = replica.store.range(&Range { range: key("x"), ..Range::default() });
        let found = found.expect("the current revision");
        assert_eq!((found.count, &found.kvs[0].value[..]), (1, &b"2"[..]), "{}", C::NAME);
    }
}

fn receive<M>(from: usize, to: NodeId, message: M) -> (usize, Event<M>) {
    (to.0 as usize - 1, Event::Receive { from: NodeId(from as u64 + 1), message })
}

fn apply<C: Consensus>(replica: &mut Replica<C>, upto: Index) {
    for entry in replica.core.entries(replica.applied.next(), upto) {
        let (index, ballot) = (entry.id.index.0, (entry.id.ballot.round, entry.id.ballot.node.0));
        match entry.kind {
            EntryKind::Command => {
                let applied = replica.store.apply(index, ballot, &commands()[usize::from(entry.data[0])]);
                applied.outcome.expect("valid");
            }
            EntryKind::Config => replica.store.apply_config(index, ballot, &entry.data),
            EntryKind::Noop => replica.store.apply_noop(index, ballot),
        }
    }
    replica.applied = upto;
}

#[test]
fn a_program_drives_the_cores_and_writes_into_stores() {
    run::<Raft>();
    run::<Paxos>();
    run::<Zab>();
}
