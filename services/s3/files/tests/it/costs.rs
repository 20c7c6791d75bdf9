//! Tests that the cost of a command or a read does not depend on how many versions the object has. Cost is
//! measured in records read, not in time.

use std::cell::Cell;

use quorate_files::{
    Answer, Candidate, Command, Condition, Delete, List, MAX_OPERATIONS, Operation, Outcome, Query, Rule,
    VersionId, Versioning, bucket,
};
use quorate_kv::{LeaseId, MemoryStorage, Meta, Record, Revision, Size, State, Storage};

use crate::cluster::Cluster;
use crate::common::{blob, put};

thread_local! {
    static READS: Cell<usize> = const { Cell::new(0) };
}

#[derive(Default)]
struct Counting(MemoryStorage);

impl Storage for Counting {
    fn get(&self, revision: Revision) -> Option<Record> {
        READS.set(READS.get() + 1);
        self.0.get(revision)
    }
    fn insert(&mut self, revision: Revision, record: Record) {
        self.0.insert(revision, record);
    }
    fn remove(&mut self, revisions: &[Revision]) {
        self.0.remove(revisions);
    }
    fn scan(&self, from: Revision, visit: &mut dyn FnMut(Revision, Record) -> bool) {
        self.0.scan(from, visit);
    }
    fn put_lease(&mut self, id: LeaseId, ttl: i64) {
        self.0.put_lease(id, ttl);
    }
    fn remove_lease(&mut self, id: LeaseId) {
        self.0.remove_lease(id);
    }
    fn leases(&self) -> Vec<(LeaseId, i64)> {
        self.0.leases()
    }
    fn meta(&self) -> Meta {
        self.0.meta()
    }
    fn set_meta(&mut self, meta: &Meta) {
        self.0.set_meta(meta);
    }
    fn size(&self) -> Size {
        self.0.size()
    }
}

fn apply(state: &mut State<Counting>, command: Command) -> Outcome {
    bucket::apply(state, 1, 1, command).unwrap()
}

fn write(key: &str, count: usize) -> Command {
    Command::Change(vec![put(key, blob(1, 0), Condition::Always); count])
}

fn delete(key: &str, version: Option<VersionId>) -> Delete {
    Delete { key: key.into(), version, condition: Condition::Always }
}

/// Returns a history that uses only commands of release 0.3. It writes `versions` numbered versions of each
/// of two keys, named `null` and `none`. The oldest version of the key `null` is an additional one with S3's
/// version id `null`. The key `none` has no such version.
fn history(versions: usize) -> Vec<Command> {
    let rule =
        Rule { is_enabled: true, noncurrent_days: Some(1), keeps_noncurrent: 1 << 20, ..Rule::default() };
    let mut commands = vec![
        write("null", 1),
        Command::SetLifecycle(vec![rule]),
        Command::SetVersioning(Versioning::Enabled),
    ];
    for _ in 0..versions / MAX_OPERATIONS {
        commands.extend(["none", "null"].map(|key| write(key, MAX_OPERATIONS)));
    }
    commands.push(Command::SetVersioning(Versioning::Suspended));
    commands
}

fn filled(versions: usize) -> State<Counting> {
    let mut state = State::restore(Counting::default());
    history(versions).into_iter().for_each(|command| drop(apply(&mut state, command)));
    state
}

fn reads(act: impl FnOnce()) -> usize {
    READS.set(0);
    act();
    READS.get()
}

/// Returns the number of records read by each kind of query and command.
fn costs(versions: usize) -> Vec<usize> {
    let (mut state, null) = (filled(versions), Some(VersionId::Null));
    let (mut longest, mut outcome) = (0, Outcome::Unfinished);
    while outcome == Outcome::Unfinished {
        longest = longest.max(reads(|| outcome = apply(&mut state, Command::BuildIndexes)));
    }
    let mut costs = vec![longest];
    for key in ["none", "null"] {
        let list = List { after: key.into(), after_version: null, limit: 5, ..List::default() };
        for query in [
            Query::Object { key: key.into(), version: null },
            Query::Object { key: key.into(), version: None },
            Query::Objects(List { limit: 5, ..List::default() }),
            Query::Versions(list),
        ] {
            costs.push(reads(|| drop(bucket::query(&state, &query))));
        }
        let oldest = Candidate { key: key.into(), sequence: 4000, successor: Some(4001) };
        let (from, to, source) = (key.into(), format!("{key} moved"), Condition::Always);
        for command in [
            Command::ExpireVersions { candidates: vec![oldest], now_ms: u64::MAX },
            Command::SetTags { key: key.into(), version: null, tags: Vec::new() },
            write(key, 1),
            Command::DeleteEach(vec![delete(key, null); 100]),
            Command::Change(vec![Operation::Rename { from, to, source, condition: Condition::Always }]),
            Command::DeleteEach(vec![delete(key, None)]),
        ] {
            costs.push(reads(|| drop(bucket::apply(&mut state, 1, 1, command))));
        }
    }
    costs
}

#[test]
fn ten_times_the_versions_take_as_many_reads() {
    assert_eq!(costs(2_000), costs(20_000));
}

#[test]
fn without_the_index_a_command_searches_a_key_once() {
    let mut state = filled(2_000);
    let deletes = Command::DeleteEach(vec![delete("none", Some(VersionId::Null)); 100]);
    assert!(reads(|| drop(apply(&mut state, deletes))) < 2 * 2_000);
}

#[test]
fn null_versions_that_come_and_go_while_the_index_is_built_are_found() {
    let mut state = filled(2_000);
    let has_null = |state: &State<Counting>, key: &str| {
        let query = Query::Object { key: key.into(), version: Some(VersionId::Null) };
        matches!(bucket::query(state, &query), Ok(Answer::Object(_)))
    };
    for step in 0.. {
        let outcome = apply(&mut state, Command::BuildIndexes);
        // Alternately add and remove a delete marker with the version id `null` under two keys. The index is
        // built in key order, so it already covers the key `a`, and reaches `z` last.
        for key in ["a", "z"] {
            let version = (step % 2 == 1).then_some(VersionId::Null);
            apply(&mut state, Command::DeleteEach(vec![delete(key, version)]));
            assert_eq!(has_null(&state, key), version.is_none(), "{key} in step {step}");
        }
        assert!(has_null(&state, "null") && !has_null(&state, "none"), "step {step}");
        if outcome == Outcome::Done {
            return assert_eq!(step, 4);
        }
    }
}

#[test]
fn the_leader_has_the_index_built_once_the_level_is_6() {
    let cluster = Cluster::new(&[0]);
    cluster.world().level = 5;
    history(2_000).into_iter().for_each(|command| drop(cluster.execute(1, command).unwrap()));
    let revision = || cluster.world().buckets[&2].0.revision();
    let before = revision();
    cluster.run_tasks(1, 3_000);
    assert_eq!(revision(), before, "a member of release 0.3 could not follow");
    cluster.world().level = 6;
    cluster.run_tasks(1, 3_000);
    let built = revision();
    assert_eq!((cluster.execute(1, Command::BuildIndexes), revision()), (Ok(Outcome::Done), built));
}
