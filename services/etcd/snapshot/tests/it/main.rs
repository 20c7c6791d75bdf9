//! Tests that any state is read back as it was written, and that no input causes a panic.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_kv::{
    Alarm, AlarmKind, Auth, KeyRange, KeyValue, Maintenance, Meta, Permission, PermissionKind, ROOT, Record,
    Revision, Secret, Storage, User,
};
use quorate_snapshot::{Protection, Revisions, SnapshotError, measure, read, write};
use quorate_storage::{Options, Store};
use tempfile::TempDir;

type Records = Vec<(Revision, Record)>;

fn store(directory: &TempDir, name: &str) -> Store {
    Store::open(&directory.path().join(name), &Options::default()).expect("a store")
}

/// Returns a record for each item of `values`, with ascending revisions. An item is the length of the value
/// to put, or `None` for a deletion.
fn records(values: &[Option<usize>]) -> Records {
    let record = |(at, length): (usize, &Option<usize>)| {
        let revision = Revision { main: 2 + at as i64 / 3, sub: at as i64 % 3 };
        let key = Bytes::from(format!("key {}", at % 7));
        let record = match length {
            Some(length) => Record::Put(KeyValue {
                key,
                create_revision: revision.main,
                mod_revision: revision.main,
                version: 1 + at as i64,
                value: vec![b'v'; *length].into(),
                lease: at as i64 % 2,
            }),
            None => Record::Tombstone { key },
        };
        (revision, record)
    };
    values.iter().enumerate().map(record).collect()
}

fn fill(store: &mut Store, records: &[(Revision, Record)], leases: &[(i64, i64)], compact: i64) -> Meta {
    records.iter().for_each(|(revision, record)| store.insert(*revision, record.clone()));
    leases.iter().for_each(|(id, ttl)| store.put_lease(*id, *ttl));
    let revision = records.last().map_or(1, |(revision, _)| revision.main).max(compact);
    let (auth, maintenance) = declared(9, true);
    let meta =
        Meta { applied_index: 9, revision, compact_revision: compact, auth, maintenance, ..Meta::default() };
    store.set_meta(&meta);
    store.checkpoint(true).expect("a checkpoint");
    meta
}

fn save(store: &Store, path: &Path) {
    let view = store.view().expect("a view");
    let measured = measure(&view, Protection::Open).expect("a measure");
    let mut file = fs::File::create(path).expect("a file");
    let hash = write(&view, &measured, &mut file).expect("a snapshot");
    assert_eq!(file.metadata().expect("a length").len(), measured.bytes(), "as announced");
    file.write_all(&hash).expect("the hash");
}

fn all(store: &Store) -> (Records, Vec<(i64, i64)>) {
    let mut records = Vec::new();
    store.scan(Revision::default(), &mut |revision, record| {
        records.push((revision, record));
        true
    });
    (records, store.leases())
}

/// Returns an auth state with `users` users, the same number of roles, and the user `root`. Also returns a
/// maintenance state with alarms of both kinds.
fn declared(users: usize, is_enabled: bool) -> (Arc<Auth>, Option<Arc<Maintenance>>) {
    let range = |at: usize| KeyRange { key: format!("{at:04}").into(), end: "\0".into() };
    let kinds = [PermissionKind::Read, PermissionKind::Write, PermissionKind::ReadWrite];
    let permission = |at: usize| Permission { kind: kinds[at % 3], range: range(at) };
    let role = |at: usize| (Arc::from(format!("role {at}")), (0..at % 5).map(permission).collect());
    let roles: BTreeMap<Arc<str>, Vec<Permission>> = (0..users).map(role).collect();
    let user = |at: usize| {
        // Users have no password hash, an empty one, or one of bcrypt's length (60 bytes), in turn.
        let password = [None, Some(0), Some(60)][at % 3].map(|length| Secret(vec![b'h'; length].into()));
        let held = roles.keys().take(at % 7).cloned().collect();
        (Arc::from(format!("user {at}")), User::new(password, 77, held))
    };
    let root =
        (ROOT.into(), User::new(Some(Secret("hash\nSCRAM-SHA-256$".into())), 77, [Arc::from(ROOT)].into()));
    let users = (0..users).map(user).chain([root]).collect();
    let auth = Auth::from_parts(is_enabled, 77, users, roles).expect("sound parts");
    let alarm = |(member, kind)| (Alarm { kind, member }, false);
    let alarms = [(u64::MAX, AlarmKind::NoSpace), (0, AlarmKind::Corrupt), (300, AlarmKind::NoSpace)];
    let maintenance = Maintenance { alarms: alarms.into_iter().map(alarm).collect(), downgrade: None };
    (Arc::new(auth), Some(Arc::new(maintenance)))
}

#[test]
fn users_roles_and_alarms_are_read_back() {
    for (count, is_enabled) in [(0, true), (1, false), (1000, true)] {
        let directory = tempfile::tempdir().expect("a directory");
        let (mut old, mut new) = (store(&directory, "old"), store(&directory, "new"));
        let (auth, maintenance) = declared(count, is_enabled);
        let meta = Meta { applied_index: 9, auth, maintenance, ..Meta::default() };
        old.set_meta(&meta);
        old.checkpoint(true).expect("a checkpoint");
        let path = directory.path().join("snapshot.db");
        save(&old, &path);
        let found = read(&path, false, Revisions::default(), &mut new).expect("it is read");
        assert_eq!((found.auth, found.maintenance), (meta.auth, meta.maintenance), "{count} users");
    }
}

fn check(records: &[(Revision, Record)], leases: &[(i64, i64)], compact: i64) {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut old, mut new) = (store(&directory, "old"), store(&directory, "new"));
    let meta = fill(&mut old, records, leases, compact);
    let path = directory.path().join("snapshot.db");
    save(&old, &path);
    let found = read(&path, false, Revisions::default(), &mut new).expect("it is read");
    assert_eq!(all(&new), all(&old));
    let revisions = |meta: &Meta| (meta.revision, meta.compact_revision, meta.finished_compaction);
    assert_eq!(revisions(&found), revisions(&meta));
}

#[test]
fn trees_of_all_heights_are_read_back() {
    for count in [0, 1, 60, 70, 500, 20_000] {
        check(&records(&vec![Some(20); count]), &[(1, 60)], 2);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn values_of_all_lengths_are_read_back(
        lengths in proptest::collection::vec(
            proptest::option::of(prop_oneof![0..200usize, 3900..4200usize, 8000..70_000usize]), 0..40),
        leases in proptest::collection::btree_map(any::<i64>().prop_filter("0 is none", |id| *id != 0), 1..99i64, 0..300),
        compact in -1..20i64,
    ) {
        let leases: Vec<(i64, i64)> = leases.into_iter().collect();
        check(&records(&lengths), &leases, compact);
    }

    /// Reading a damaged file never crashes the process, and the hash check always detects the damage.
    #[test]
    fn a_damaged_file_is_harmless(
        damage in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
        cut in proptest::option::of(any::<prop::sample::Index>()),
    ) {
        let directory = tempfile::tempdir().expect("a directory");
        let mut old = store(&directory, "old");
        fill(&mut old, &records(&[Some(30); 200]), &[(1, 60)], 2);
        let path = directory.path().join("snapshot.db");
        save(&old, &path);
        let whole = fs::read(&path).expect("the file");
        let mut bytes = whole.clone();
        damage.iter().for_each(|(at, byte)| bytes[at.index(whole.len())] = *byte);
        bytes.truncate(cut.map_or(whole.len(), |at| at.index(whole.len())));
        fs::write(&path, &bytes).expect("the file");
        let mut new = store(&directory, "new");
        let _ = read(&path, true, Revisions::default(), &mut new);
        let mut new = store(&directory, "newer");
        let checked = read(&path, false, Revisions::default(), &mut new);
        prop_assert_eq!(checked.is_ok(), bytes == whole);
    }
}

#[test]
fn revisions_can_be_raised_and_compacted() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut old, mut new) = (store(&directory, "old"), store(&directory, "new"));
    let meta = fill(&mut old, &records(&[Some(3); 9]), &[], -1);
    let path = directory.path().join("snapshot.db");
    save(&old, &path);
    let revisions = Revisions { bump: 1000, mark_compacted: true };
    let found = read(&path, false, revisions, &mut new).expect("it is read");
    assert_eq!((found.revision, found.compact_revision), (meta.revision + 1000, meta.revision + 1000));
    assert_eq!(found.finished_compaction, -1, "the removal is still to be done");
    let too_far = Revisions { bump: u64::MAX, mark_compacted: false };
    let mut other = store(&directory, "other");
    assert!(matches!(read(&path, false, too_far, &mut other), Err(SnapshotError::Damaged { .. })));
}
