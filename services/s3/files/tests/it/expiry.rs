//! Tests that neither a stale listing nor a wrong clock makes lifecycle rules delete something wrongly.

use quorate_files::{
    Answer, Attributes, Candidate, Command, Condition, Content, Delete, Error, List, MAX_PAGE, NewObject,
    Operation, Outcome, Query, Rule, VersionId, Versioning,
};

use crate::cluster::Cluster;
use crate::common::{Bucket, START_MS, blob, put};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
const YEAR_MS: i64 = 365 * DAY_MS as i64;

fn rule() -> Rule {
    Rule { is_enabled: true, ..Rule::default() }
}

fn tags() -> Vec<(String, String)> {
    vec![("temporary".into(), "yes".into())]
}

fn write() -> Command {
    let attributes = Attributes { tags: tags(), ..Attributes::default() };
    let object = NewObject { etag: String::new(), attributes, content: Content::Inline("x".into()) };
    Command::Change(vec![Operation::Put { key: "k".into(), object, condition: Condition::Always }])
}

fn delete(version: Option<VersionId>) -> Command {
    Command::DeleteEach(vec![Delete { key: "k".into(), version, condition: Condition::Always }])
}

fn begin_upload() -> Command {
    Command::BeginUpload { key: "k".into(), attributes: Attributes::default() }
}

impl Cluster {
    fn with_rule(ahead_ms: &[i64], rule: Rule) -> Self {
        let cluster = Cluster::new(ahead_ms);
        assert_eq!(cluster.execute(1, Command::SetLifecycle(vec![rule])), Ok(Outcome::Done));
        cluster
    }

    /// Returns the ids of the object versions, newest first.
    fn versions(&self) -> Vec<VersionId> {
        match self.query(Query::Versions(List { limit: MAX_PAGE, ..List::default() })) {
            Ok(Answer::Versions(page)) => page.entries.iter().map(|(_, it)| it.summary.version()).collect(),
            other => panic!("{other:?}"),
        }
    }

    fn uploads(&self) -> usize {
        match self.query(Query::Uploads(List { limit: MAX_PAGE, ..List::default() })) {
            Ok(Answer::Uploads(page)) => page.entries.len(),
            other => panic!("{other:?}"),
        }
    }

    fn sweep(&self, member: u64) -> Result<(), Error> {
        self.run(self.member(member).sweep_all())
    }

    fn pass_days(&self, days: u64) {
        self.world().elapsed_ms += days * DAY_MS;
    }

    /// Writes an object through this member, and returns how far its timestamp is ahead of the true time.
    fn date_error_ms(&self, member: u64) -> i64 {
        let Ok(Outcome::Changed(changes)) = self.execute(member, write()) else { panic!("not written") };
        changes[0].modified_ms as i64 - (START_MS + self.world().elapsed_ms) as i64
    }
}

/// Writes `history` with versioning enabled, and applies the lifecycle rule two days later. This is done
/// twice. The first run is undisturbed. In the second, the commands from `between` are applied after the
/// expired versions have been listed, but before the command that deletes them. Returns the versions that
/// survive each run, as positions from the newest.
fn race(rule: Rule, history: &[Command], between: fn(&[VersionId]) -> Vec<Command>) -> [Vec<usize>; 2] {
    [false, true].map(|is_overtaken| {
        let cluster = Cluster::with_rule(&[0], rule.clone());
        for command in [&[Command::SetVersioning(Versioning::Enabled)], history].concat() {
            cluster.execute(1, command).unwrap();
        }
        let before = cluster.versions();
        cluster.pass_days(2);
        cluster.world().overtaking = if is_overtaken { between(&before) } else { Vec::new() };
        assert_eq!(cluster.sweep(1), Ok(()));
        let after = cluster.versions();
        (0..before.len()).filter(|at| after.contains(&before[*at])).collect()
    })
}

fn noncurrent() -> Rule {
    Rule { noncurrent_days: Some(1), ..rule() }
}

#[test]
fn a_version_that_was_just_restored_stays() {
    for newer in [delete(None), write()] {
        let left = race(noncurrent(), &[write(), newer], |versions| vec![delete(Some(versions[0]))]);
        assert_eq!(left, [vec![0], vec![1]]);
    }
}

#[test]
fn a_version_with_a_new_successor_counts_from_that() {
    let replace = |versions: &[VersionId]| vec![delete(Some(versions[0])), delete(None)];
    assert_eq!(race(noncurrent(), &[write(), delete(None)], replace), [vec![0], vec![1]]);
}

#[test]
fn a_version_stays_if_it_has_become_one_of_the_newest() {
    for latest in [delete(None), write()] {
        let (rule, history) =
            (Rule { keeps_noncurrent: 2, ..noncurrent() }, [write(), write(), write(), latest]);
        let left = race(rule, &history, |versions| vec![delete(Some(versions[1]))]);
        assert_eq!(left, [vec![0, 1, 2], vec![0, 2, 3]]);
    }
}

#[test]
fn a_delete_marker_stays_unless_it_is_the_only_version() {
    let rule = || Rule { removes_delete_markers: true, ..rule() };
    assert_eq!(race(rule(), &[delete(None)], |_| vec![write()]), [vec![], vec![0]]);
    assert_eq!(race(rule(), &[write(), delete(None)], |_| Vec::new()), [vec![0, 1], vec![0, 1]]);
}

#[test]
fn a_version_that_has_lost_the_tag_or_the_rule_stays() {
    let (rule, history) = (|| Rule { tags: tags(), ..noncurrent() }, [write(), write()]);
    let untag = |versions: &[VersionId]| {
        vec![Command::SetTags { key: "k".into(), version: Some(versions[1]), tags: Vec::new() }]
    };
    assert_eq!(race(rule(), &history, untag), [vec![0], vec![0, 1]]);
    assert_eq!(race(rule(), &history, |_| vec![Command::SetLifecycle(Vec::new())]), [vec![0], vec![0, 1]]);
}

#[test]
fn an_object_and_an_upload_stay_if_they_have_been_given_longer() {
    let longer = Command::SetLifecycle(vec![Rule { days: Some(9), upload_days: Some(9), ..rule() }]);
    for command in [write(), begin_upload()] {
        for (overtaking, left) in [(vec![], 0), (vec![longer.clone()], 1)] {
            let cluster = Cluster::with_rule(&[0], Rule { days: Some(1), ..rule() });
            cluster.execute(1, command.clone()).unwrap();
            cluster.pass_days(8);
            cluster.world().overtaking = overtaking;
            assert_eq!(cluster.sweep(1), Ok(()));
            assert_eq!(cluster.versions().len() + cluster.uploads(), left);
        }
    }
}

#[test]
fn one_pass_expires_versions_on_all_pages() {
    let cluster = Cluster::with_rule(&[0], Rule { keeps_noncurrent: 3, ..noncurrent() });
    for versioning in [Versioning::Enabled, Versioning::Suspended, Versioning::Enabled] {
        cluster.execute(1, Command::SetVersioning(versioning)).unwrap();
        // With this many writes, the null version is the last entry on the first page of the listing.
        (1..MAX_PAGE).for_each(|_| drop(cluster.execute(1, write()).unwrap()));
    }
    let before = cluster.versions();
    assert_eq!(before.last(), Some(&VersionId::Null));
    cluster.pass_days(2);
    assert_eq!(cluster.sweep(1), Ok(()));
    assert_eq!(cluster.versions(), before[..4]);
}

#[test]
fn a_candidate_that_is_named_twice_gives_up_its_blob_once() {
    let mut bucket = Bucket::new();
    bucket.apply(Command::SetVersioning(Versioning::Enabled)).unwrap();
    bucket.apply(Command::SetLifecycle(vec![noncurrent()])).unwrap();
    let sequence = bucket.0.revision() as u64 * 1000;
    bucket.apply(Command::Change(vec![put("k", blob(1, 0), Condition::Always); 2])).unwrap();
    let candidates = vec![Candidate { key: "k".into(), sequence, successor: Some(sequence + 1) }; 2];
    bucket.apply(Command::ExpireVersions { candidates, now_ms: START_MS + DAY_MS }).unwrap();
    let expired = Query::Object { key: "k".into(), version: Some(VersionId::Number(sequence)) };
    assert_eq!((bucket.query(expired), bucket.blobs()), (Err(Error::NoSuchVersion), vec![1]));
}

#[test]
fn nothing_expires_below_level_6_and_the_log_says_so() {
    let cluster = Cluster::with_rule(&[0; 3], Rule { days: Some(1), ..rule() });
    cluster.world().level = 5;
    cluster.execute(1, write()).unwrap();
    cluster.pass_days(2);
    assert_eq!((cluster.sweep(1), cluster.versions().len()), (Ok(()), 1));
    assert!(cluster.world().log.iter().any(|line| line.contains("level 6")));
    cluster.world().level = 6;
    assert_eq!((cluster.sweep(1), cluster.versions().len()), (Ok(()), 0));
}

#[test]
fn wrong_clocks_of_a_minority_expire_nothing_early_whoever_writes_and_sweeps() {
    for wrong in [YEAR_MS, -YEAR_MS] {
        let clusters: [(&[i64], &[u64]); 5] = [
            (&[wrong, 0], &[]),
            (&[wrong, 0, 0], &[]),
            (&[wrong, 0, 0], &[3]),
            (&[wrong, 0, -wrong], &[]),
            (&[wrong, 0, wrong, 0, 0], &[4, 5]),
        ];
        for (clocks, down) in clusters {
            for (writer, sweeper) in [(1, 1), (1, 2), (2, 1), (2, 2)] {
                let case = format!("{clocks:?} without {down:?}: {writer} writes, {sweeper} sweeps");
                let cluster = Cluster::with_rule(clocks, Rule { days: Some(7), ..rule() });
                cluster.world().down.extend(down);
                cluster.execute(writer, write()).unwrap();
                cluster.execute(writer, begin_upload()).unwrap();
                // The seven days have passed, but not the midnight after them.
                cluster.pass_days(7);
                cluster.world().down.clear();
                assert_eq!(cluster.sweep(sweeper), Ok(()));
                cluster.world().down.extend(down);
                assert_eq!(cluster.sweep(sweeper), Ok(()));
                assert_eq!((cluster.versions().len(), cluster.uploads()), (1, 1), "{case}");
                // If the cluster has three members and none is down, expiry must happen on day 8. In the
                // other cases a wrong clock may delay it by up to a year.
                cluster.pass_days(if clocks.len() == 3 && down.is_empty() { 1 } else { 366 });
                assert_eq!(cluster.sweep(sweeper), Ok(()));
                assert_eq!((cluster.versions().len(), cluster.uploads()), (0, 0), "{case}");
            }
        }
    }
}

#[test]
fn a_member_with_a_wrong_clock_dates_by_the_others_and_warns_once() {
    for wrong in [YEAR_MS, -YEAR_MS] {
        let cluster = Cluster::new(&[wrong, 0, 0]);
        assert_eq!(cluster.member(1).clock_offset_ms(), None);
        assert_eq!((cluster.date_error_ms(1), cluster.member(1).clock_offset_ms()), (0, Some(wrong)));
        let calls = cluster.world().calls;
        assert_eq!((cluster.date_error_ms(1), cluster.world().calls), (0, calls), "no round trip");
        cluster.world().down.insert(3);
        cluster.pass_days(1);
        assert_eq!(cluster.date_error_ms(1), 0, "the last reading of member 3 decides");
        let log = cluster.world().log.clone();
        assert!(matches!(&log[..], [line] if line.contains("clock of member 1 is 31536000 s")), "{log:?}");
    }
}

#[test]
fn a_jump_counts_only_if_a_majority_makes_it() {
    for by_ms in [YEAR_MS, -YEAR_MS] {
        let cluster = Cluster::new(&[0; 3]);
        assert_eq!(cluster.date_error_ms(1), 0);
        cluster.world().ahead_ms.insert(1, by_ms);
        assert_eq!(cluster.date_error_ms(1), 0);
        assert!(cluster.world().log.iter().any(|line| line.contains("has jumped")));
        // Now all clocks jump together, so the jump is accepted. This is what a member sees after its machine
        // was suspended: its clock jumps, but agrees with the others.
        cluster.world().ahead_ms.values_mut().for_each(|ahead_ms| *ahead_ms = 2 * by_ms);
        assert_eq!(cluster.date_error_ms(1), 2 * by_ms);
    }
}

#[test]
fn a_write_waits_for_no_member_that_hangs() {
    let cluster = Cluster::new(&[0; 3]);
    cluster.world().hanging.insert(2);
    assert_eq!((cluster.date_error_ms(1), cluster.world().elapsed_ms), (0, 0));
}

#[test]
fn a_clock_that_no_majority_has_checked_neither_dates_nor_expires() {
    let cluster = Cluster::with_rule(&[0; 3], Rule { days: Some(1), ..rule() });
    cluster.execute(2, write()).unwrap();
    cluster.world().down.extend([2, 3]);
    cluster.world().ahead_ms.insert(1, YEAR_MS);
    assert_eq!(cluster.execute(1, write()), Err(Error::Unavailable));
    assert_eq!((cluster.sweep(1), cluster.versions().len()), (Err(Error::Unavailable), 1));
}

#[test]
fn a_member_that_writes_nothing_warns_of_another_clock_and_says_when_it_is_right() {
    let cluster = Cluster::new(&[0, 0, YEAR_MS]);
    cluster.run_tasks(2, 100);
    cluster.world().ahead_ms.insert(3, 0);
    cluster.run_tasks(2, 100);
    let log: Vec<_> = cluster.world().log.iter().filter(|line| line.contains("member 3")).cloned().collect();
    assert!(matches!(&log[..], [off, right] if off.contains("ahead") && right.contains("agrees")), "{log:?}");
}
