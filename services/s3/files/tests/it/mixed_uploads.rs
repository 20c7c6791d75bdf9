//! Uploads in parts that get a key after they have begun.

use quorate_files::system::{ENCRYPTION, MAX_PARTS, PLAIN_PARTS};
use quorate_files::{
    Attributes, Command, Completion, Condition, Error, Import, Object, Outcome, Part, Saved,
};
use quorate_golden::encodings::{self, Form};

use crate::cluster::Cluster;
use crate::common::{Bucket, blob};

/// The sizes that clients see for a blob of the tests.
const PLAIN: u64 = 1500;
const ENCRYPTED: u64 = 1444;

fn begin(bucket: &mut Bucket) -> u64 {
    let begin = Command::BeginUpload { key: "k".into(), attributes: Attributes::default() };
    let Ok(Outcome::Upload(upload)) = bucket.apply(begin) else { panic!("no upload") };
    upload
}

fn encrypt(upload: u64, encryption: &str) -> Command {
    Command::EncryptUpload { key: "k".into(), upload, encryption: encryption.into() }
}

fn put(upload: u64, number: u32, size: u64) -> Command {
    let blob = blob(u64::from(number) + size, 0);
    let part = Part { number, modified_ms: 0, etag: "e".into(), checksum: None, blob };
    match size {
        PLAIN => Command::PutPart { key: "k".into(), upload, part },
        _ => Command::PutEncryptedPart { key: "k".into(), upload, part },
    }
}

/// Stores plain and encrypted parts before and after the key, and completes the upload with `numbers`.
fn completed(numbers: &[u32]) -> Object {
    let mut bucket = Bucket::new();
    let upload = begin(&mut bucket);
    for command in [
        put(upload, 1, PLAIN),
        put(upload, 2, PLAIN),
        encrypt(upload, "first"),
        put(upload, 2, ENCRYPTED),
        encrypt(upload, "second"),
        put(upload, 3, ENCRYPTED),
        put(upload, 7, PLAIN),
        put(upload, 20, PLAIN),
    ] {
        bucket.apply(command).unwrap();
    }
    assert_eq!(bucket.apply(put(upload, MAX_PARTS + 1, PLAIN)), Err(Error::InvalidPart));
    let completion = Completion {
        key: "k".into(),
        upload,
        parts: numbers.iter().map(|number| (*number, "e".into())).collect(),
        etag: "m".into(),
        checksum: None,
        condition: Condition::Always,
    };
    bucket.apply(Command::Complete(completion)).unwrap();
    bucket.object("k")
}

#[test]
fn each_part_keeps_the_form_in_which_it_was_stored() {
    let object = completed(&[1, 2, 3, 7, 20]);
    let sizes = Vec::from_iter(object.parts().iter().map(|part| part.size));
    assert_eq!(sizes, [PLAIN, ENCRYPTED, ENCRYPTED, PLAIN, PLAIN]);
    assert_eq!(object.summary.size, sizes.iter().sum::<u64>());
    assert_eq!(object.attributes.system(ENCRYPTION), Some("first"));
}

#[test]
fn an_object_without_plain_parts_is_like_any_encrypted_one() {
    let object = completed(&[2, 3]);
    assert_eq!(object.summary.size, 2 * ENCRYPTED);
    assert_eq!(object.attributes.system(PLAIN_PARTS), None);
}

#[test]
fn a_late_plain_part_does_not_replace_an_encrypted_one() {
    let mut bucket = Bucket::new();
    let upload = begin(&mut bucket);
    bucket.apply(encrypt(upload, "key")).unwrap();
    bucket.apply(put(upload, 1, ENCRYPTED)).unwrap();
    assert_eq!(bucket.apply(put(upload, 1, PLAIN)), Err(Error::UploadExpired));
}

#[test]
fn they_need_level_8() {
    let cluster = Cluster::new(&[0]);
    cluster.world().level = 7;
    let items = vec![Saved::Version { key: "k".into(), object: completed(&[1, 2]), is_current: true }];
    let import = Command::Import { origin: "backup".into(), step: Import::Page { number: 0, items } };
    for command in [encrypt(1, "key"), put(1, 1, ENCRYPTED), import] {
        assert_eq!(cluster.execute(1, command), Err(Error::NotAllUpgraded));
    }
}

#[test]
fn the_encodings_do_not_change() {
    let commands = [encrypt(1, "key"), put(1, 2, ENCRYPTED)];
    encodings::check("tests/encodings/mixed-commands-level-8.txt", &Form::of(encodings::variant), commands);
    let form = Form::of(|_: &Object| "mixed".into());
    encodings::check("tests/encodings/mixed-objects-level-8.txt", &form, [completed(&[1, 2])]);
}
