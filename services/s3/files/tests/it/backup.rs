//! Tests how a backup keeps a revision from being compacted, and how a bucket is exported and imported.

use core::fmt::Debug;

use bytes::Bytes;
use quorate_files::bucket::HOLD_EPOCHS;
use quorate_files::{
    Answer, Blob, Command, Condition, Content, Error, Import, Imported, List, MASTER_KEY_DOCUMENT, Outcome,
    Query, Saved, Versioning,
};
use quorate_golden::encodings::{self, Form};
use quorate_protocol::codec::{Decode, Encode};

use crate::common::{Bucket, blob, put};

fn hold(bucket: &mut Bucket) -> i64 {
    let Ok(Outcome::Held(revision)) = bucket.apply(Command::Hold) else { panic!("no hold") };
    revision
}

fn pages(bucket: &Bucket, revision: i64) -> Result<Vec<Vec<Saved>>, Error> {
    let mut pages = Vec::new();
    let mut position = Some(Bytes::new());
    while let Some(from) = position {
        let Answer::Export { items, next } = bucket.query(Query::Export { revision, from })? else {
            panic!()
        };
        pages.push(items);
        position = next;
    }
    Ok(pages)
}

fn import(bucket: &mut Bucket, origin: &'static str, step: Import) -> Result<Imported, Error> {
    let Outcome::Imported(imported) = bucket.apply(Command::Import { origin: origin.into(), step })? else {
        panic!()
    };
    Ok(imported)
}

fn sweep(bucket: &mut Bucket, times: u32) {
    (0..times).for_each(|_| _ = bucket.apply(Command::Sweep).expect("a sweep"));
}

fn is_listed(bucket: &Bucket, blob: Blob) -> bool {
    matches!(bucket.query(Query::Unlisted(vec![blob.id])), Ok(Answer::Unlisted { blobs, .. }) if blobs.is_empty())
}

#[test]
fn a_hold_keeps_its_revision_and_blobs_until_it_expires() {
    let mut bucket = Bucket::new();
    bucket.change(put("k", blob(1, 0), Condition::Always)).expect("a put");
    let revision = hold(&mut bucket);
    let saved = pages(&bucket, revision).expect("it is held");
    bucket.change(put("k", blob(2, 0), Condition::Always)).expect("a put");
    sweep(&mut bucket, HOLD_EPOCHS - 1);
    bucket.apply(Command::RenewHold(revision)).expect("it is held");
    sweep(&mut bucket, HOLD_EPOCHS - 1);
    assert!(pages(&bucket, revision) == Ok(saved) && is_listed(&bucket, blob(1, 0)));

    let changes = |bucket: &Bucket| match bucket.query(Query::Changes) {
        Ok(Answer::Changes { changes, .. }) => changes,
        other => panic!("{other:?}"),
    };
    let before = changes(&bucket);
    sweep(&mut bucket, 1);
    assert!(!is_listed(&bucket, blob(1, 0)) && bucket.0.compact_revision() > revision);
    assert_eq!(changes(&bucket), before + 1, "members look for garbage only after a change");
    assert_eq!(pages(&bucket, revision), Err(Error::HoldExpired));
    assert_eq!(bucket.apply(Command::RenewHold(revision)), Err(Error::HoldExpired));
}

/// Returns a bucket with 2,100 versions of 700 keys. Each blob belongs to two versions.
fn versioned() -> Bucket {
    let mut bucket = Bucket::new();
    bucket.apply(Command::SetVersioning(Versioning::Enabled)).expect("versioning");
    for number in 0..2100 {
        bucket
            .change(put(&format!("k{}", number % 700), blob(number / 2, 0), Condition::Always))
            .expect("a put");
    }
    bucket
}

#[test]
fn the_versions_with_blobs_are_listed_in_pages_without_a_hold() {
    let mut bucket = versioned();
    bucket.apply(Command::SetDocument { name: "d".into(), text: Some("t".into()) }).expect("a document");
    let mut sizes = Vec::new();
    let mut position = Some(Bytes::new());
    while let Some(from) = position {
        let answer = bucket.query(Query::WithBlobs { from, may_be_stale: false });
        let Ok(Answer::Export { items, next }) = answer else { panic!("{answer:?}") };
        sizes.push(items.len());
        position = next;
    }
    assert_eq!(sizes, [1000, 1000, 100]);
}

#[test]
fn an_import_can_be_repeated_at_every_step_and_leaves_exact_references() {
    let mut source = versioned();
    let revision = hold(&mut source);
    let saved = pages(&source, revision).expect("it is held");
    assert_eq!(saved.len(), 3);
    assert_eq!(import(&mut source, "o", Import::Begin), Err(Error::BucketExists));

    let mut target = Bucket::new();
    import(&mut target, "o", Import::Begin).expect("it is blank");
    assert_eq!(import(&mut target, "other", Import::Begin), Err(Error::BucketExists));
    assert_eq!(target.change(put("k", blob(1, 0), Condition::Always)), Err(Error::Restoring));
    let page = |number: usize| Import::Page { number: number as u64, items: saved[number].clone() };
    assert_eq!(import(&mut target, "o", page(0)), Err(Error::InvalidPart));
    // Import each blob twice. The second copies stay unused, and so does blob 1050, which belongs to no
    // object version.
    for (nonce, offset) in (0..=1050).flat_map(|nonce| [(nonce, 10_000), (nonce, 20_000)]) {
        let step = Import::Blob { saved: blob(nonce, 0).id, blob: blob(nonce + offset, 0) };
        import(&mut target, "o", step).expect("a blob");
    }
    sweep(&mut target, 5);
    assert_eq!(import(&mut target, "o", page(1)), Err(Error::PreconditionFailed));
    for number in [0, 0, 1, 0, 2, 2] {
        import(&mut target, "o", page(number)).expect("a page");
    }
    let finished =
        [(); 3].map(|()| import(&mut target, "o", Import::Finish { pages: 3 }).map(|it| it.is_finished));
    assert_eq!(finished, [Ok(false), Ok(true), Ok(true)]);
    assert_eq!(target.blobs(), Vec::from_iter(10_000..11_050));

    let versions =
        |bucket: &Bucket| match bucket.query(Query::Versions(List { limit: 1000, ..List::default() })) {
            Ok(Answer::Versions(page)) => page.entries,
            other => panic!("{other:?}"),
        };
    assert_eq!(versions(&target), versions(&source));
}

#[test]
fn new_versions_follow_restored_ones_and_a_lost_one_becomes_a_marker() {
    let mut bucket = versioned();
    // The second pass saves and restores a bucket that was itself restored.
    for _ in 0..2 {
        let revision = hold(&mut bucket);
        let mut items = pages(&bucket, revision).expect("it is held").concat();
        items.retain(|item| !matches!(item, Saved::Version { key, .. } if key != "k699"));
        let mut newest = 0;
        for item in &mut items {
            if let Saved::Version { key, object, .. } = item {
                newest = newest.max(object.summary.sequence);
                *item = Saved::Lost { key: key.clone(), summary: object.summary.clone() };
            }
        }
        bucket = Bucket::new();
        for step in [Import::Begin, Import::Page { number: 0, items }, Import::Finish { pages: 1 }] {
            import(&mut bucket, "o", step).expect("a step");
        }
        let latest = |bucket: &Bucket| match bucket.query(Query::Object { key: "k699".into(), version: None })
        {
            Ok(Answer::Object(object)) => object,
            other => panic!("{other:?}"),
        };
        assert!(latest(&bucket).summary.is_delete_marker && latest(&bucket).summary.sequence == newest);
        bucket.change(put("k699", blob(1, 0), Condition::Absent)).expect("a put");
        assert!(
            latest(&bucket).summary.sequence > newest && latest(&bucket).content == Content::Blob(blob(1, 0))
        );
    }
}

#[test]
fn a_restore_keeps_the_master_key_that_the_new_cluster_has_chosen() {
    let restore_over = |documents: &[&str]| {
        let mut bucket = Bucket::new();
        for &name in documents {
            bucket.apply(Command::SetDocument { name: name.into(), text: Some("new".into()) })?;
        }
        let items = vec![Saved::Document { name: MASTER_KEY_DOCUMENT.into(), text: "saved".into() }];
        for step in [Import::Begin, Import::Page { number: 0, items }, Import::Finish { pages: 1 }] {
            import(&mut bucket, "o", step)?;
        }
        bucket.query(Query::Document(MASTER_KEY_DOCUMENT.into()))
    };
    assert_eq!(restore_over(&[]), Ok(Answer::Document(Some("saved".into()))));
    assert_eq!(restore_over(&[MASTER_KEY_DOCUMENT]), Ok(Answer::Document(Some("new".into()))));
    assert_eq!(restore_over(&["location"]), restore_over(&[]));
    assert_eq!(restore_over(&["location", MASTER_KEY_DOCUMENT, "policy"]), Err(Error::BucketExists));
}

#[test]
fn the_layouts_are_recorded() {
    fn check<T: Encode + Decode + Debug>(name: &str, samples: impl IntoIterator<Item = T>) {
        let form = Form::of(|sample| format!("{sample:?}"));
        encodings::check(&format!("tests/encodings/backup-{name}-level-6.txt"), &form, samples);
    }
    let mut bucket = Bucket::new();
    bucket.change(put("k", blob(1, 0), Condition::Always)).expect("a put");
    bucket.apply(Command::SetLifecycle(Vec::new())).expect("rules");
    bucket.apply(Command::SetDocument { name: "d".into(), text: Some("t".into()) }).expect("a document");
    let Ok(Answer::Object(object)) = bucket.query(Query::Object { key: "k".into(), version: None }) else {
        panic!()
    };
    let items = vec![
        Saved::Settings { created_ms: 1, versioning: Versioning::Enabled, base_revision: 2 },
        Saved::Document { name: "d".into(), text: "t".into() },
        Saved::Lifecycle(Vec::new()),
        Saved::Lost { key: "k".into(), summary: object.summary.clone() },
        Saved::Version { key: "k".into(), object, is_current: true },
    ];
    check("items", items.clone());
    let steps = [
        Import::Begin,
        Import::Blob { saved: blob(1, 0).id, blob: blob(2, 0) },
        Import::Page { number: 1, items },
        Import::Finish { pages: 2 },
    ];
    check("steps", steps.clone());
    check("commands", steps.map(|step| Command::Import { origin: "o".into(), step }));
    check("commands", [Command::Hold, Command::RenewHold(1), Command::ReleaseHold(1)]);
    check("outcomes", [Outcome::Held(1), Outcome::Imported(Imported { pages: 1, is_finished: true })]);
    check(
        "queries",
        [Query::Export { revision: 1, from: "f".into() }, Query::Unrestored(vec![blob(1, 0).id])],
    );
    check("queries", [Query::WithBlobs { from: "f".into(), may_be_stale: true }]);
    check(
        "answers",
        [Answer::Export { items: Vec::new(), next: Some("n".into()) }, Answer::Unrestored(Vec::new())],
    );
    check("errors", [Error::Restoring, Error::HoldExpired]);
}
