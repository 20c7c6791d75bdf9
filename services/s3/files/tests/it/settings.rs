//! Tests quotas, client tokens, ranges of ids and system attributes, and the encodings that they add.

use std::fmt::Debug;

use quorate_files::*;
use quorate_golden::encodings::{self, Form};
use quorate_kv::{KeyRange, Range};
use quorate_protocol::codec::{Decode, Encode};

use crate::cluster::Cluster;
use crate::common::{Bucket, START_MS, blob, put};

fn write(key: &str) -> Operation {
    put(key, blob(1, 0), Condition::Always)
}

fn once(id: u32, request: &'static str, operation: Operation) -> Command {
    Command::ChangeOnce {
        token: Token { id: id.to_string().into(), request: request.into() },
        operations: vec![operation],
    }
}

fn begin(name: &str) -> Command {
    let mut attributes = Attributes::default();
    attributes.set_system(name, Some(String::new()));
    Command::BeginUpload { key: "k".into(), attributes }
}

/// Creates the object `k` by a multipart upload of parts 2 and 5, with a header or system attribute `name`.
fn upload(bucket: &mut Bucket, name: &str) -> Result<Object, Error> {
    let Outcome::Upload(upload) = bucket.apply(begin(name))? else { panic!("no upload") };
    for number in [2, 5] {
        let checksum = Some(Checksum { algorithm: "CRC32".into(), value: format!("c{number}") });
        let part = Part { number, modified_ms: 0, etag: "e".into(), checksum, blob: blob(number.into(), 0) };
        bucket.apply(Command::PutPart { key: "k".into(), upload, part })?;
    }
    let parts = vec![(2, "e".into()), (5, "e".into())];
    let completion = Completion {
        key: "k".into(),
        upload,
        parts,
        etag: "m".into(),
        checksum: None,
        condition: Condition::Always,
    };
    bucket.apply(Command::Complete(completion))?;
    Ok(bucket.object("k"))
}

#[test]
fn a_quota_refuses_only_growth() {
    let mut bucket = Bucket::new();
    bucket.apply(Command::BuildIndexes).unwrap();
    bucket.apply(Command::SetQuota(Some(4500))).unwrap();
    bucket.change(write("a")).unwrap();
    upload(&mut bucket, "header").expect("it fits exactly");
    assert_eq!(bucket.change(write("b")), Err(Error::QuotaExceeded));
    assert_eq!(upload(&mut bucket, "header"), Err(Error::QuotaExceeded));
    bucket.apply(Command::SetQuota(Some(1))).unwrap();
    bucket.change(write("a")).expect("the size stays");
    bucket
        .change(Operation::Delete(Delete { key: "a".into(), version: None, condition: Condition::Always }))
        .unwrap();
    bucket.apply(Command::SetQuota(None)).unwrap();
    bucket.change(write("b")).unwrap();
}

#[test]
fn a_token_is_remembered_until_newer_ones_displace_it() {
    let mut bucket = Bucket::new();
    let create = |request| once(0, request, put("k", blob(1, 0), Condition::Absent));
    let other = |id| once(id, "", Operation::Check { key: "k".into(), condition: Condition::Always });
    let first = bucket.apply(create("a")).unwrap();
    (1..MAX_RECEIPTS).for_each(|id| _ = bucket.apply(other(id)).unwrap());
    assert_eq!(bucket.apply(create("a")), Ok(first));
    assert_eq!(bucket.apply(create("b")), Err(Error::TokenReused));
    bucket.apply(other(MAX_RECEIPTS)).unwrap();
    assert_eq!(bucket.apply(create("a")), Err(Error::PreconditionFailed));
}

#[test]
fn a_displaced_token_is_remembered_for_an_hour() {
    let timed = |id: u32, condition| Command::ChangeOnceTimed {
        token: Token { id: id.to_string().into(), request: "a".into() },
        operations: vec![put("k", blob(1, 0), condition)],
    };
    let form = Form::of(encodings::variant);
    encodings::check("tests/encodings/timed-receipts-level-8.txt", &form, [timed(0, Condition::Absent)]);
    let mut bucket = Bucket::new();
    let first = bucket.apply(timed(0, Condition::Absent)).unwrap();
    (1..=MAX_RECEIPTS).for_each(|id| _ = bucket.apply(timed(id, Condition::Always)).unwrap());
    for (ms, repeated) in [(3_600_000, Ok(first)), (3_600_001, Err(Error::PreconditionFailed))] {
        bucket.apply_at(timed(ms, Condition::Always), START_MS + u64::from(ms)).unwrap();
        assert_eq!(bucket.apply(timed(0, Condition::Absent)), repeated);
    }
}

#[test]
fn ids_depend_on_the_group_and_never_fall() {
    let mut bucket = Bucket::new();
    let ids = [7, 8, 3, u32::MAX].map(|group| {
        bucket.apply(Command::OpenAs { group }).unwrap();
        bucket.change(write("k")).unwrap();
        bucket.object("k").summary.sequence
    });
    assert!(ids.is_sorted() && ids[1] - ids[0] > 1 << 40 && ids[3] < 1 << 63, "{ids:?}");
}

#[test]
fn a_repetition_or_the_leader_finishes_an_interrupted_creation() {
    for is_repeated in [true, false] {
        let cluster = Cluster::new(&[0]);
        match is_repeated {
            true => assert_eq!(cluster.run(cluster.member(1).create_bucket("b")), Err(Error::BucketExists)),
            false => cluster.run_tasks(1, 1_500),
        }
        cluster.execute(1, Command::Change(vec![write("k")])).unwrap();
        assert!(cluster.world().buckets[&2].object("k").summary.sequence > 1 << 40, "{is_repeated}");
    }
}

#[test]
fn listings_have_class_and_checksum_from_level_6_on() {
    let cluster = Cluster::new(&[0]);
    let checksum = Some(Checksum { algorithm: "CRC32".into(), value: "c".into() });
    let mut attributes = Attributes { checksum: checksum.clone(), ..Attributes::default() };
    attributes.set_system(system::STORAGE_CLASS, Some("s".into()));
    let object = NewObject { etag: "e".into(), attributes, content: Content::Inline("d".into()) };
    let put = Operation::Put { key: "k".into(), object, condition: Condition::Always };
    cluster.execute(1, Command::Change(vec![put])).unwrap();
    let list = || List { limit: 1, ..List::default() };
    for (level, expected) in [(5, (None, None)), (6, (Some("s".into()), checksum))] {
        cluster.world().level = level;
        let mut bucket = cluster.run(cluster.member(1).bucket("b")).unwrap();
        let mut page = cluster.run(bucket.listed_objects(list())).unwrap();
        assert_eq!(cluster.run(bucket.listed_versions(list())).unwrap(), page);
        let (_, listed) = page.entries.remove(0);
        assert_eq!((listed.storage_class, listed.checksum), expected);
    }
    check("queries", [Query::ListedObjects(list()), Query::ListedVersions(list())]);
    check("answers", cluster.query(Query::ListedObjects(list())));
}

#[test]
fn parts_are_recorded_on_request_and_sized_without_their_encryption() {
    for (name, number, size, checksum) in [
        ("header", 2, 1500, None),
        (system::PARTS, 5, 1500, Some("c5")),
        (system::ENCRYPTION, 5, 1444, Some("c5")),
    ] {
        let object = upload(&mut Bucket::new(), name).unwrap();
        assert_eq!(object.parts()[1], ObjectPart { number, size, checksum: checksum.map(String::from) });
        assert_eq!(object.summary.size, 2 * size);
    }
    assert_eq!([0, 56, 65_536, 65_553].map(plaintext_size), [0, 0, 65_480, 65_481]);
}

/// Returns commands that need level 6. They succeed in this order in a versioned bucket with an object `k`.
fn commands() -> Vec<Command> {
    let key = || String::from("k");
    let lock = |mode, period| Command::SetLock(Lock { default: Some(DefaultRetention { mode, period }) });
    let clearance = Clearance { reached_ms: 1, bypasses_governance: true };
    let retention = Some(Retention { mode: RetentionMode::Compliance, until_ms: 2 });
    let acl = Some(String::from("public-read"));
    let operations = [
        Operation::SetSystemAttribute {
            key: key(),
            version: None,
            name: system::ACL.into(),
            value: acl.clone(),
        },
        Operation::CheckAttributes { key: key(), version: None, sequence: 4000, tags: Vec::new(), acl },
        Operation::SetRetention { key: key(), version: None, retention, clearance },
        Operation::SetLegalHold { key: key(), version: None, is_on: true },
        Operation::DeleteRetained {
            delete: Delete { key: key(), version: None, condition: Condition::Always },
            clearance,
        },
    ];
    let commands = [
        Command::OpenAs { group: 3 },
        lock(RetentionMode::Compliance, Period::Years(1)),
        lock(RetentionMode::Governance, Period::Days(2)),
        Command::SetQuota(Some(4)),
        Command::ReplaceDocument { name: "d".into(), expected: None, text: Some("t".into()) },
        once(1, "r", write("l")),
        begin(system::PARTS),
    ];
    commands.into_iter().chain(operations.map(|it| Command::Change(vec![it]))).collect()
}

#[test]
fn nothing_new_is_proposed_below_level_6() {
    let cluster = Cluster::new(&[0]);
    cluster.world().level = 5;
    for command in commands() {
        assert_eq!(cluster.execute(1, command.clone()), Err(Error::NotAllUpgraded), "{command:?}");
    }
}

fn check<T: Encode + Decode + Debug>(name: &str, samples: impl IntoIterator<Item = T>) {
    let form = Form::of(|sample| format!("{sample:?}"));
    encodings::check(&format!("tests/encodings/settings-{name}-level-6.txt"), &form, samples);
}

#[test]
fn the_encodings_do_not_change() {
    check("commands", commands());
    check(
        "errors",
        [
            Error::Locked,
            Error::NoLock,
            Error::LockNeedsVersioning,
            Error::QuotaExceeded,
            Error::TokenReused,
            Error::ReservedName,
        ],
    );
    let mut bucket = Bucket::new();
    upload(&mut bucket, system::PARTS).unwrap();
    for command in [Command::SetVersioning(Versioning::Enabled)].into_iter().chain(commands()) {
        bucket.apply(command).unwrap();
    }
    let range = KeyRange { key: "a".into(), end: "z".into() };
    let records = bucket.0.range(&Range { range, ..Range::default() }).unwrap().kvs;
    check("records", records.into_iter().map(|record| (record.key, record.value)));
}
