//! Tests what the alarm `CORRUPT` does to the entries that follow it in the log.

use quorate_commit::{Age, Decision, Protocol, Record, SiteId, Timestamp, TxnId};
use quorate_group::{Context, Kind, Now, Replicated};
use quorate_keyspace::request::encode_request;
use quorate_keyspace::{
    Config, Executor, Keyspace, LockWait, Output, Proposal, READ_ONLY_LEVEL, encode_work,
};
use quorate_kv::{
    Alarm, AlarmChange, AlarmKind, AuthChange, Command, Error, KeyRange, Load, MemoryStorage, Op, Put, Range,
    State, Txn,
};

struct Replica {
    state: Keyspace<MemoryStorage>,
    executor: Executor<MemoryStorage>,
}

impl Replica {
    fn at_level(level: u32) -> Replica {
        let state = Keyspace::restore(State::restore(MemoryStorage::new())).expect("an empty state");
        let mut replica = Replica { state, executor: Executor::new(Config::new(2, 0)) };
        replica.execute(&Command::Level(level));
        replica
    }

    /// Returns the error, if any, of each command that this entry has completed.
    fn apply(&mut self, proposal: Proposal) -> Vec<Option<Error>> {
        let mut context = Context {
            now: Now { monotonic_ms: 0, wall_us: 0 },
            is_leader: false,
            is_established: false,
            proposals: Vec::new(),
            outputs: Vec::new(),
        };
        self.executor.apply(&mut self.state, 1, proposal, &mut context);
        let error = |output| match output {
            Output::Executed(executed, _) => Some(executed.applied.outcome.err()),
            _ => None,
        };
        context.outputs.into_iter().filter_map(error).collect()
    }

    fn execute(&mut self, command: &Command) -> Vec<Option<Error>> {
        let entry = encode_request(READ_ONLY_LEVEL, 1, 1, command).expect("a command");
        self.apply(Executor::<MemoryStorage>::decode(entry, READ_ONLY_LEVEL).expect("a request"))
    }

    fn set_alarm(&mut self, raise: bool) {
        let alarm = Alarm { kind: AlarmKind::Corrupt, member: 7 };
        assert_eq!(self.execute(&Command::Alarm(AlarmChange { alarm, raise, automatic: false })), [None]);
    }
}

fn put() -> Put {
    Put { key: "k".into(), ..Put::default() }
}

fn txn() -> Txn {
    Txn { success: vec![Op::Put(put())], ..Txn::default() }
}

#[test]
fn writes_after_the_alarm_are_refused_but_older_logs_replay_as_they_did() {
    for (level, error) in [(READ_ONLY_LEVEL - 1, None), (READ_ONLY_LEVEL, Some(Error::Corrupt))] {
        let mut replica = Replica::at_level(level);
        replica.set_alarm(true);
        for command in [
            Command::Put(put()),
            Command::Txn(Box::new(txn())),
            Command::DeleteRange(Default::default()),
            Command::LeaseGrant { id: 1, ttl: 60 },
            Command::LeaseRevoke { id: 1 },
            Command::Compact { revision: 1 },
        ] {
            assert_eq!(replica.execute(&command), [error], "{command:?} at level {level}");
        }
        assert_eq!(replica.state.revision() == 1, error.is_some());
        replica.set_alarm(false);
        assert_eq!(replica.execute(&Command::Put(put())), [None]);
    }
}

#[test]
fn a_write_that_a_lagging_member_has_admitted_does_not_defeat_a_load() {
    let mut replica = Replica::at_level(1);
    let raise = AlarmChange { alarm: Alarm::LOADING, raise: true, automatic: false };
    assert_eq!(replica.execute(&Command::Alarm(raise)), [None]);
    let add_role = Command::Auth(AuthChange::RoleAdd { name: "r".into() }.into());
    for command in [Command::Put(put()), Command::Compact { revision: 1 }, add_role] {
        assert_eq!(replica.execute(&command), [Some(Error::Corrupt)], "{command:?}");
    }
    let load = Load::Records { after: Default::default(), records: Vec::new() };
    assert_eq!(replica.execute(&Command::Load(Box::new(load))), [None]);
}

#[test]
fn a_prepared_transaction_commits_but_the_write_that_waits_for_it_is_refused() {
    let mut replica = Replica::at_level(READ_ONLY_LEVEL);
    let id = TxnId { epoch: 1, coordinator: SiteId(1), number: 1 };
    replica.apply(Proposal::Record(Record::Prepare {
        txn: id,
        age: Age(1),
        protocol: Protocol::TwoPhase,
        participants: vec![SiteId(1), SiteId(2)],
        work: encode_work(txn()).expect("a small transaction"),
        ts: Timestamp(1),
    }));
    assert_eq!(replica.execute(&Command::Put(put())), []);
    replica.set_alarm(true);
    let all = Range { range: KeyRange { key: "\0".into(), end: "\0".into() }, ..Range::default() };
    assert!(LockWait::default().is_range_blocked(&replica.state, &all), "the revision is not final");

    let decision = Decision::Commit { ts: Timestamp(2), first: true };
    let completed = replica.apply(Proposal::Record(Record::Resolve { txn: id, decision, known: true }));
    assert_eq!(completed, [Some(Error::Corrupt)]);
    assert_eq!(replica.state.revision(), 2);
}
