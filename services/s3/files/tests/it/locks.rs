//! Tests object lock in the bucket's state machine, and with wrong clocks.

use quorate_files::RetentionMode::{Compliance, Governance};
use quorate_files::*;

use crate::cluster::Cluster;
use crate::common::{Bucket, START_MS, blob, put};

const DAY_MS: u64 = 86_400_000;
const UNTIL_MS: u64 = START_MS + 2 * DAY_MS;

fn enable(mode: RetentionMode, period: Period) -> [Command; 2] {
    let default = Some(DefaultRetention { mode, period });
    [Command::SetVersioning(Versioning::Enabled), Command::SetLock(Lock { default })]
}

fn write() -> Command {
    Command::Change(vec![put("k", blob(1, 0), Condition::Always)])
}

/// Returns a bucket with a default retention of two days. The null version of `k` is also retained for two
/// days.
fn locked(mode: RetentionMode) -> Bucket {
    let mut bucket = Bucket::new();
    for command in [write()].into_iter().chain(enable(mode, Period::Days(2))) {
        bucket.apply(command).unwrap();
    }
    bucket.change(retain(Some(Retention { mode, until_ms: UNTIL_MS }), Clearance::default())).unwrap();
    bucket
}

fn retain(retention: Option<Retention>, clearance: Clearance) -> Operation {
    Operation::SetRetention { key: "k".into(), version: Some(VersionId::Null), retention, clearance }
}

fn hold(is_on: bool) -> Operation {
    Operation::SetLegalHold { key: "k".into(), version: Some(VersionId::Null), is_on }
}

fn delete() -> Delete {
    Delete { key: "k".into(), version: Some(VersionId::Null), condition: Condition::Always }
}

#[test]
fn a_retention_yields_only_to_its_date_or_to_a_bypass_of_governance() {
    for (mode, other) in [(Governance, Compliance), (Compliance, Governance)] {
        for (reached_ms, bypasses_governance) in
            [(UNTIL_MS - 1, false), (UNTIL_MS - 1, true), (UNTIL_MS, false)]
        {
            let clearance = Clearance { reached_ms, bypasses_governance };
            let is_free = reached_ms == UNTIL_MS || (bypasses_governance && mode == Governance);
            let set = |mode, until_ms| retain(Some(Retention { mode, until_ms }), clearance);
            let erase = Operation::DeleteRetained { delete: delete(), clearance };
            for operation in
                [erase.clone(), retain(None, clearance), set(mode, UNTIL_MS - 1), set(other, UNTIL_MS + 1)]
            {
                let result = locked(mode).apply_at(Command::Change(vec![operation.clone()]), u64::MAX);
                assert_eq!(result.err(), (!is_free).then_some(Error::Locked), "{mode:?}: {operation:?}");
            }
            assert_eq!(locked(mode).change(set(mode, UNTIL_MS + 1)), Ok(()));
            assert_eq!(locked(mode).apply(Command::Change(vec![hold(true), erase])), Err(Error::Locked));
        }
    }
}

#[test]
fn no_other_command_gets_around_a_lock() {
    let mut bucket = locked(Compliance);
    let unset = |name: &str| {
        Command::Change(vec![Operation::SetSystemAttribute {
            key: "k".into(),
            version: None,
            name: name.into(),
            value: None,
        }])
    };
    for (command, error) in [
        (Command::Change(vec![Operation::Delete(delete())]), Error::Locked),
        (Command::SetVersioning(Versioning::Suspended), Error::LockNeedsVersioning),
        (Command::SetVersioning(Versioning::Off), Error::LockNeedsVersioning),
        (Command::SetDocument { name: ":lock".into(), text: None }, Error::ReservedName),
        (unset(system::RETENTION), Error::ReservedName),
        (unset(system::LEGAL_HOLD), Error::ReservedName),
        (unset(system::ENCRYPTION), Error::ReservedName),
        (Command::Import { origin: "backup".into(), step: Import::Begin }, Error::BucketExists),
        (Command::Close, Error::BucketNotEmpty),
    ] {
        assert_eq!(bucket.apply(command.clone()), Err(error), "{command:?}");
    }
    let refused = Outcome::Deleted(vec![(Changed::default(), Some(Error::Locked))]);
    assert_eq!(bucket.apply(Command::DeleteEach(vec![delete()])), Ok(refused));
    assert_eq!(bucket.blobs(), [1]);
}

#[test]
fn a_lifecycle_rule_waits_for_the_retention_and_the_hold() {
    let mut bucket = locked(Governance);
    let sequence = bucket.object("k").summary.sequence;
    bucket.change(put("k", blob(2, 0), Condition::Always)).unwrap();
    let candidate =
        Candidate { key: "k".into(), sequence, successor: Some(bucket.object("k").summary.sequence) };
    let rule = Rule { is_enabled: true, noncurrent_days: Some(1), ..Rule::default() };
    bucket.apply(Command::SetLifecycle(vec![rule])).unwrap();
    for (now_ms, is_held, stays) in
        [(UNTIL_MS - 1, false, true), (UNTIL_MS, true, true), (UNTIL_MS, false, false)]
    {
        bucket.change(hold(is_held)).unwrap();
        bucket.apply(Command::ExpireVersions { candidates: vec![candidate.clone()], now_ms }).unwrap();
        assert_eq!(bucket.blobs().contains(&1), stays);
    }
}

#[test]
fn years_follow_the_calendar() {
    // These days of the Unix epoch are 28 February and 1 March 2023, and 29 February and 1 March 2024.
    for (day, years, days) in
        [(19_416, 1, 365), (19_417, 1, 366), (19_782, 4, 1461), (19_783, 1, 365), (19_783, 100, 36_524)]
    {
        let mut bucket = Bucket::new();
        for command in enable(Compliance, Period::Years(years)).into_iter().chain([write()]) {
            bucket.apply_at(command, day * DAY_MS + 7).unwrap();
        }
        assert_eq!(bucket.object("k").attributes.retention().unwrap().until_ms, (day + days) * DAY_MS + 7);
    }
}

#[test]
fn a_slow_clock_does_not_shorten_the_default_retention() {
    for down in [None, Some(3)] {
        let cluster = Cluster::new(&[-365 * DAY_MS.cast_signed(), 0, 0]);
        cluster.world().down.extend(down);
        for command in enable(Compliance, Period::Days(2)).into_iter().chain([write()]) {
            cluster.execute(1, command).unwrap();
        }
        let Ok(Answer::Object(object)) = cluster.query(Query::Object { key: "k".into(), version: None })
        else {
            panic!("no object")
        };
        assert!(object.attributes.retention().unwrap().until_ms >= UNTIL_MS);
    }
}
