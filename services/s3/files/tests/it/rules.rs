//! Tests a bucket's rules for epochs, multipart uploads and limits, and when a bucket can be closed.

use quorate_files::{
    Answer, Attributes, Command, Completion, Condition, Delete, Error, List, MAX_OPERATIONS, MAX_RENAMED,
    Operation, Outcome, Part, Query, Versioning,
};

use crate::common::{Bucket, blob, put};
use crate::running::{Cluster, OPTIONS};

fn delete(key: &str) -> Operation {
    Operation::Delete(Delete { key: key.into(), version: None, condition: Condition::Always })
}

fn sweep(bucket: &mut Bucket) {
    assert_eq!(bucket.apply(Command::Sweep), Ok(Outcome::Done));
}

#[test]
fn a_blob_that_is_not_listed_after_two_epochs_never_is() {
    let mut bucket = Bucket::new();
    let commit = |bucket: &mut Bucket, key, nonce| bucket.change(put(key, blob(nonce, 0), Condition::Always));
    sweep(&mut bucket);
    assert_eq!(commit(&mut bucket, "a", 1), Ok(()));
    sweep(&mut bucket);
    assert_eq!(commit(&mut bucket, "b", 2), Err(Error::UploadExpired));
    assert_eq!(bucket.apply(Command::Reserve(blob(2, 0).id)), Err(Error::UploadExpired));
    assert_eq!(commit(&mut bucket, "copy", 1), Ok(()), "it is listed");
    assert!(bucket.apply(Command::Change(vec![delete("a"), delete("copy")])).is_ok());
    assert_eq!(commit(&mut bucket, "late copy", 1), Err(Error::UploadExpired));
}

#[test]
fn a_slow_upload_keeps_its_blob_by_reserving_it() {
    let (mut bucket, ids) = (Bucket::new(), vec![blob(1, 0).id, blob(2, 0).id]);
    assert_eq!(bucket.apply(Command::Reserve(ids[1])), Ok(Outcome::Done));
    for epoch in 1..5 {
        assert_eq!(bucket.apply(Command::Reserve(ids[0])), Ok(Outcome::Done));
        sweep(&mut bucket);
        let blobs = if epoch < 2 { Vec::new() } else { vec![ids[1]] };
        assert_eq!(bucket.query(Query::Unlisted(ids.clone())), Ok(Answer::Unlisted { blobs, epoch }));
    }
    assert_eq!(bucket.change(put("a", blob(1, 0), Condition::Always)), Ok(()));
    assert_eq!(bucket.change(delete("a")), Ok(()));
    assert_eq!(bucket.query(Query::Unlisted(ids.clone())), Ok(Answer::Unlisted { blobs: ids, epoch: 4 }));
}

#[test]
fn a_listing_keeps_its_revision_for_two_sweeps_and_then_goes_on_at_the_present() {
    let mut bucket = Bucket::new();
    assert_eq!(bucket.change(put("a", blob(1, 0), Condition::Always)), Ok(()));
    let list = List { limit: 9, revision: bucket.0.revision(), ..List::default() };
    assert_eq!(bucket.change(delete("a")), Ok(()));
    let counts = [(); 3].map(|()| {
        sweep(&mut bucket);
        let Ok(Answer::Objects(page)) = bucket.query(Query::Objects(list.clone())) else { panic!("no page") };
        page.entries.len()
    });
    assert_eq!(counts, [1, 1, 0]);
}

#[test]
fn completing_keeps_the_named_parts_and_can_be_repeated() {
    let mut bucket = Bucket::new();
    let begin = Command::BeginUpload { key: "a".into(), attributes: Attributes::default() };
    let Ok(Outcome::Upload(upload)) = bucket.apply(begin) else { panic!("no upload") };
    let part = |key: &str, number, nonce: u64| {
        let part =
            Part { number, modified_ms: 0, etag: nonce.to_string(), checksum: None, blob: blob(nonce, 0) };
        Command::PutPart { key: key.into(), upload, part }
    };
    for (number, nonce) in [(1, 10), (1, 11), (2, 20), (300, 30)] {
        assert_eq!(bucket.apply(part("a", number, nonce)), Ok(Outcome::Done));
    }
    assert_eq!(bucket.apply(part("b", 1, 40)), Err(Error::NoSuchUpload));
    assert_eq!(bucket.blobs(), [11, 20, 30]);
    // The upload must still complete after three sweeps: the parts' records keep their blobs from expiring.
    (0..3).for_each(|_| sweep(&mut bucket));
    let mut complete = |first: &str, condition| {
        let (key, parts) = ("a".into(), vec![(1, first.into()), (300, "30".into())]);
        bucket.apply(Command::Complete(Completion {
            key,
            upload,
            parts,
            etag: "e".into(),
            checksum: None,
            condition,
        }))
    };
    assert_eq!(complete("10", Condition::Always), Err(Error::InvalidPart));
    assert_eq!(complete("11", Condition::Exists), Err(Error::NoSuchKey));
    let completed = complete("11", Condition::Absent);
    assert!(completed.is_ok());
    assert_eq!(complete("11", Condition::Absent), completed, "its answer may have been lost");
    assert_eq!(bucket.blobs(), [11, 30]);
    assert_eq!(bucket.apply(Command::Abort { key: "a".into(), upload }), Err(Error::NoSuchUpload));
}

#[test]
fn only_an_empty_bucket_is_closed() {
    let mut bucket = Bucket::new();
    assert_eq!(bucket.change(put("a", blob(1, 0), Condition::Always)), Ok(()));
    assert_eq!(bucket.apply(Command::Close), Err(Error::BucketNotEmpty));
    assert_eq!(bucket.change(delete("a")), Ok(()));
    assert_eq!(bucket.apply(Command::Close), Ok(Outcome::Done));
    assert_eq!(bucket.change(put("a", blob(1, 0), Condition::Always)), Err(Error::NoSuchBucket));
    assert_eq!(bucket.query(Query::Info), Err(Error::NoSuchBucket));
}

#[test]
fn what_is_past_a_limit_changes_nothing() {
    let mut bucket = Bucket::new();
    assert_eq!(bucket.apply(Command::Change(vec![delete("a"); MAX_OPERATIONS + 1])), Err(Error::TooLarge));
    for at in 0..=MAX_RENAMED {
        assert_eq!(bucket.change(put(&format!("a/{at}"), blob(1, 0), Condition::Always)), Ok(()));
    }
    let rename = |to: &str| Operation::RenameFolder { from: "a/".into(), to: to.into(), must_be_new: true };
    assert_eq!(bucket.change(rename("b/")), Err(Error::TooLarge));
    assert_eq!(bucket.change(delete("a/0")), Ok(()));
    assert_eq!(
        bucket.change(rename(&"b".repeat(1021))),
        Err(Error::InvalidKey),
        "the last ones would be too long"
    );
    assert_eq!(bucket.change(rename("b/")), Ok(()));
}

/// Copying an object onto itself reads the object's tags and writes them back. So the copy must fail if the
/// tags have changed in between.
#[test]
fn a_change_of_tags_fails_the_command_that_relies_on_them() {
    let mut bucket = Bucket::new();
    let check = || Operation::CheckUnchanged { key: "k".into(), sequence: 1000, tags: Vec::new() };
    assert_eq!(bucket.change(check()), Err(Error::NoSuchKey));
    bucket.change(put("k", blob(1, 0), Condition::Always)).expect("a put");
    assert_eq!(bucket.change(check()), Ok(()));
    let tags = vec![("keep".into(), "yes".into())];
    bucket.apply(Command::SetTags { key: "k".into(), version: None, tags }).expect("tags");
    let copy = Command::Change(vec![check(), put("k", blob(1, 0), Condition::Always)]);
    assert_eq!(bucket.apply(copy), Err(Error::PreconditionFailed));
}

/// Some callers may delete an object only if versioning keeps the deleted version. The command of such a
/// caller must fail if versioning is no longer enabled when the command is applied.
#[test]
fn suspended_versioning_fails_the_command_that_relies_on_it() {
    let mut bucket = Bucket::new();
    assert_eq!(bucket.change(Operation::CheckVersioning), Err(Error::PreconditionFailed));
    bucket.apply(Command::SetVersioning(Versioning::Enabled)).expect("versioning");
    assert_eq!(bucket.change(Operation::CheckVersioning), Ok(()));
    bucket.apply(Command::SetVersioning(Versioning::Suspended)).expect("versioning");
    assert_eq!(bucket.change(Operation::CheckVersioning), Err(Error::PreconditionFailed));
}

/// A caller may be allowed to tag only noncurrent versions of an object. That permission must not apply to a
/// version that has become current again.
#[test]
fn tags_are_set_only_if_their_condition_holds() {
    let cluster = Cluster::start(1, OPTIONS);
    cluster.put(1, "k", b"data").expect("a put");
    let mut bucket = cluster.run(cluster.files(1).bucket("b")).expect("a bucket");
    let tags = vec![("n".to_owned(), "v".to_owned())];
    for (condition, expected) in [(Condition::Absent, Vec::new()), (Condition::Exists, tags.clone())] {
        let set = cluster.run(bucket.set_tags(("k".into(), None), tags.clone(), condition));
        assert_eq!(set.is_ok(), !expected.is_empty());
        assert_eq!(cluster.run(bucket.object("k", None)).expect("an object").attributes.tags, expected);
    }
}
