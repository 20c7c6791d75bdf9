//! Tests the count of a bucket's bytes.

use quorate_files::{
    Answer, Attributes, Command, Completion, Condition, Delete, Operation, Outcome, Part, Query, Versioning,
};

use crate::common::{Bucket, blob, put};

/// The size of every [`blob`].
const SIZE: u64 = 1500;

fn bytes(bucket: &Bucket) -> Option<u64> {
    let Ok(Answer::Bytes(bytes)) = bucket.query(Query::Bytes) else { panic!("another answer") };
    bytes
}

fn begin_upload(bucket: &mut Bucket, parts: &[u32]) -> u64 {
    let begin = Command::BeginUpload { key: "k".into(), attributes: Attributes::default() };
    let Ok(Outcome::Upload(upload)) = bucket.apply(begin) else { panic!("no upload") };
    for &number in parts {
        let part = Part { number, modified_ms: 0, etag: "e".into(), checksum: None, blob: blob(2, 0) };
        bucket.apply(Command::PutPart { key: "k".into(), upload, part }).expect("a part");
    }
    upload
}

#[test]
fn parts_count_until_their_upload_ends() {
    let mut bucket = Bucket::new();
    let aborted = begin_upload(&mut bucket, &[1]);
    assert_eq!(bytes(&bucket), None);
    assert_eq!(bucket.apply(Command::BuildIndexes), Ok(Outcome::Done));
    let upload = begin_upload(&mut bucket, &[1, 2, 2, 3]);
    assert_eq!(bytes(&bucket), Some(4 * SIZE));
    bucket.apply(Command::Abort { key: "k".into(), upload: aborted }).expect("it ends");
    let completion = Completion {
        key: "k".into(),
        upload,
        parts: vec![(1, "e".into()), (3, "e".into())],
        etag: "e-2".into(),
        checksum: None,
        condition: Condition::Always,
    };
    bucket.apply(Command::Complete(completion)).expect("it ends");
    assert_eq!(bytes(&bucket), Some(2 * SIZE));
}

/// The `BuildIndexes` commands count a bucket's bytes step by step. Between the steps, this test moves object
/// versions from the counted range of records to the uncounted range, and adds and deletes versions in both.
#[test]
fn a_count_that_is_built_while_objects_change_is_exact() {
    let mut bucket = Bucket::new();
    let write = |key: &str| put(key, blob(1, 0), Condition::Always);
    for _ in 0..2 {
        for hundred in 0..15 {
            let writes = (0..100).map(|number| write(&format!("k{hundred:02}{number:02}")));
            bucket.apply(Command::Change(writes.collect())).expect("objects");
        }
        bucket.apply(Command::SetVersioning(Versioning::Enabled)).expect("versioning");
    }
    let mut versions = 3_000;
    let mut steps = 0;
    while bucket.apply(Command::BuildIndexes) == Ok(Outcome::Unfinished) {
        assert_eq!(bytes(&bucket), None);
        for key in [format!("k00{steps:02}"), format!("k14{steps:02}")] {
            bucket.change(write(&key)).expect("a version");
            bucket.change(write(&key)).expect("a version");
            let version = Some(quorate_files::VersionId::Null);
            bucket
                .change(Operation::Delete(Delete { key, version, condition: Condition::Always }))
                .expect("a delete");
            versions += 1;
        }
        steps += 1;
    }
    assert_eq!((steps, bytes(&bucket)), (3, Some(versions * SIZE)));
}
