//! Tests that the encodings of the buckets' records and of the messages between members do not change.

use std::collections::BTreeSet;
use std::fmt::Debug;

use bytes::Bytes;
use quorate_files::*;
use quorate_golden::encodings::{self, Form};
use quorate_kv::{KeyRange, Range};
use quorate_protocol::codec::{Decode, Encode, Reader, Writer};

use crate::common::{Bucket, blob, put};

/// Compares the samples with the stored encodings. Each sample is recorded as a separate case.
fn check<T: Encode + Decode + Debug>(name: &str, samples: impl IntoIterator<Item = T>) {
    let form = Form::of(|sample| format!("{sample:?}"));
    encodings::check(&format!("tests/encodings/{name}-level-5.txt"), &form, samples);
}

/// Returns commands that, when applied in this order, leave every kind of record in the bucket.
fn commands() -> Vec<Command> {
    let (key, pairs) = (|| String::from("k"), || vec![("n".to_owned(), "v".to_owned())]);
    let checksum = Some(Checksum { algorithm: "CRC32".into(), value: "AAAAAA==".into() });
    let attributes = Attributes { headers: pairs(), tags: pairs(), checksum: checksum.clone() };
    let object =
        NewObject { etag: "e".into(), attributes: attributes.clone(), content: Content::Inline("x".into()) };
    let part = |nonce| Part {
        number: 1,
        modified_ms: 2,
        etag: "p".into(),
        checksum: checksum.clone(),
        blob: blob(nonce, 0),
    };
    let delete = |version, condition| Delete { key: "d".into(), version, condition };
    let (upload, parts, etag, condition) = (3000, vec![(1, "p".into())], "m".into(), Condition::Always);
    let rule = Rule {
        id: key(),
        is_enabled: true,
        tags: pairs(),
        days: Some(1),
        keeps_noncurrent: 2,
        ..Rule::default()
    };
    vec![
        Command::Open,
        Command::SetVersioning(Versioning::Enabled),
        Command::BeginUpload { key: key(), attributes: attributes.clone() },
        Command::BeginUpload { key: "u".into(), attributes },
        Command::PutPart { key: key(), upload, part: part(1) },
        Command::PutPart { key: "u".into(), upload: 4000, part: part(2) },
        Command::Complete(Completion { key: key(), upload, parts, etag, checksum, condition }),
        Command::Change(vec![
            Operation::Put { key: "i".into(), object, condition: Condition::Absent },
            put("a/b", blob(3, 0), Condition::Always),
            Operation::Check { key: "i".into(), condition: Condition::Matches(vec!["e".into()]) },
        ]),
        Command::Change(vec![
            Operation::Rename {
                from: "i".into(),
                to: "j".into(),
                source: Condition::Exists,
                condition: Condition::Always,
            },
            Operation::RenameFolder { from: "a/".into(), to: "c/".into(), must_be_new: true },
            Operation::Delete(delete(Some(VersionId::Null), Condition::Always)),
        ]),
        Command::DeleteEach(vec![delete(Some(VersionId::Number(7)), Condition::Sequence(7))]),
        Command::SetTags { key: key(), version: None, tags: Vec::new() },
        Command::SetLifecycle(vec![rule]),
        Command::SetDocument { name: "policy".into(), text: Some("{}".into()) },
        Command::Reserve(blob(4, 0).id),
        Command::Sweep,
        Command::Abort { key: key(), upload },
        Command::Close,
    ]
}

#[test]
fn commands_records_and_messages() {
    let proposal = |command| Proposal { origin: 1, request: 2, time_ms: 3, command };
    check("commands", commands().into_iter().map(proposal));

    let mut bucket = Bucket::new();
    let outcomes: Vec<_> = commands().into_iter().flat_map(|command| bucket.apply(command)).collect();
    assert_eq!(outcomes.len(), commands().len() - 2, "only the last two fail");
    let range = KeyRange { key: Bytes::from_static(&[0]), end: Bytes::from_static(&[0]) };
    let records = bucket.0.range(&Range { range, ..Range::default() }).expect("the present").kvs;
    check("records", records.into_iter().map(|record| (record.key, record.value)));

    let list = || List { delimiter: "/".into(), limit: 2, ..List::default() };
    let queries = [
        Query::Info,
        Query::Object { key: "j".into(), version: None },
        Query::Objects(list()),
        Query::Versions(list()),
        Query::Uploads(list()),
        Query::Parts { key: "u".into(), upload: 4000, after: 0, limit: 1 },
        Query::Lifecycle,
        Query::Document("policy".into()),
        Query::Blobs { volumes: vec![2], after: None },
        Query::Unlisted(vec![blob(9, 1).id]),
    ];
    let (block, data) = (BlockId { volume: 1, bucket: 2, epoch: 3, nonce: 4, index: 5 }, Bytes::from("x"));
    let requests = [
        Request::Execute { bucket: 1, command: Command::Open },
        Request::Store { block, data: data.clone() },
        Request::Read { block, offset: 1, length: 2 },
        Request::Lacks(vec![block]),
        Request::Moved { joining: vec![1], leaving: vec![2] },
        Request::Full { member: 1, for_records: true, for_blocks: false },
        Request::Report,
        Request::Repair,
        Request::Scrub,
    ];
    check(
        "requests",
        queries.clone().map(|query| Request::Query { bucket: 1, query }).into_iter().chain(requests),
    );
    let answers = queries.map(|query| Response::Answer(bucket.query(query).expect("an answer")));
    let report = Response::Report(Report { blocks: 1, missing: 2, is_full: true, ..Report::default() });
    let others = [
        Response::Done,
        Response::Data(data),
        Response::Blocks(vec![block]),
        Response::Volumes(vec![1]),
        report,
    ];
    check("responses", answers.into_iter().chain(outcomes.into_iter().map(Response::Outcome)).chain(others));
}

#[test]
fn expiry_the_index_of_null_versions_clocks_and_dates() {
    fn check<T: Encode + Decode + Debug>(name: &str, samples: impl IntoIterator<Item = T>) {
        let form = Form::of(|sample| format!("{sample:?}"));
        encodings::check(&format!("tests/encodings/{name}-level-6.txt"), &form, samples);
    }
    let candidate = |successor| Candidate { key: "k".into(), sequence: 1, successor };
    let commands = [
        Command::ExpireVersions { candidates: vec![candidate(None), candidate(Some(2))], now_ms: 3 },
        Command::ExpireUpload { key: "k".into(), upload: 1, now_ms: 2 },
        Command::BuildIndexes,
    ];
    check("commands", commands);
    check("requests", [Request::Clock, Request::Dates(vec![1, 2])]);
    let unfinished = Response::Outcome(Outcome::Unfinished);
    check("responses", [Response::Clock { wall_ms: 1 }, Response::Dates(vec![(1, 2)]), unfinished]);

    let (mut bucket, write) = (Bucket::new(), put("k", blob(1, 0), Condition::Always));
    bucket.change(write.clone()).expect("a null version");
    bucket.apply(Command::SetVersioning(Versioning::Enabled)).expect("versioning");
    bucket.apply(Command::Change(vec![write; MAX_OPERATIONS])).expect("a section of versions");
    for expected in [Outcome::Unfinished, Outcome::Done] {
        assert_eq!(bucket.apply(Command::BuildIndexes), Ok(expected));
        let range = KeyRange { key: "i".into(), end: "o".into() };
        let records = bucket.0.range(&Range { range, ..Range::default() }).expect("the present").kvs;
        check("records", records.into_iter().map(|record| (record.key, record.value)));
        let range = KeyRange::single("c");
        let count = bucket.0.range(&Range { range, ..Range::default() }).expect("the present").kvs;
        check("usage-records", count.into_iter().map(|record| (record.key, record.value)));
    }
    check("usage-queries", [Query::Bytes]);
    check("usage-answers", [Answer::Bytes(Some(1))]);
}

#[test]
fn the_key_of_a_block_has_the_order_of_its_id() {
    let block = BlockId { volume: 1, bucket: 2, epoch: 3, nonce: 4 << 32 | 5, index: 6 };
    assert_eq!(block.to_key(), [0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 4, 0, 0, 0, 5, 0, 0, 0, 6]);
    assert_eq!(BlockId::from_key(block.to_key()), block);
}

/// Wraps a response so that `Debug` prints its old field names, which the recorded encodings use.
struct AsRecorded(Response);

quorate_protocol::layout!(struct AsRecorded { 0 });

impl Debug for AsRecorded {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&format!("{:?}", self.0).replace("silent_owners", "silent_buckets"))
    }
}

#[test]
fn heartbeats_removals_and_the_scrub() {
    fn check<T: Encode + Decode + Debug>(name: &str, samples: impl IntoIterator<Item = T>) {
        let form = Form::of(|sample| format!("{sample:?}"));
        encodings::check(&format!("tests/encodings/upkeep-{name}-level-6.txt"), &form, samples);
    }
    let requests = [
        Request::Query { bucket: 1, query: Query::Changes },
        Request::Heartbeat { missed: vec![1] },
        Request::PrepareRemoval { attempt: 1 },
        Request::CancelRemoval { attempt: 1 },
        Request::Blocks(BlockId::first_of(1)),
        Request::Derive { block: blob(1, 2).id.block(1, 4), block_bytes: 5, source: "source".into() },
        Request::Retain { bucket: 1, blobs: vec![blob(1, 2).id] },
    ];
    check("requests", requests);
    let health = Health {
        report: Report { blocks: 1, ..Report::default() },
        unreadable: 2,
        used_bytes: 3,
        disk_failure: Some("f".into()),
        silent_owners: vec!["b".into()],
        left_out: vec![4],
        clock_offset_ms: -5,
        is_counted: true,
        is_stalled: false,
    };
    check(
        "responses",
        [Response::Health(health), Response::Answer(Answer::Changes { changes: 1, epoch: 2 })]
            .map(AsRecorded),
    );
    check(
        "operations",
        [Operation::CheckUnchanged { key: "k".into(), sequence: 1, tags: vec![("n".into(), "v".into())] }],
    );
    check(
        "operations",
        [Operation::SetTags { key: "k".into(), version: Some(VersionId::Null), tags: Vec::new() }],
    );
    check("operations", [Operation::CheckVersioning]);
    check("errors", [Error::Unconfirmed]);
    check("positions", [ScrubPosition { turn: 1, next: BlockId::first_of(2) }]);
}

/// Decodes each of `encodings` as `Theirs`, a message type of the volumes crate, and returns the tags of
/// those that decode. Checks that decoding them as this crate's type `Ours` gives the same values.
fn tags_of_volumes<Theirs, Ours>(encodings: impl Iterator<Item = Bytes>) -> BTreeSet<u8>
where
    Theirs: Encode + Decode,
    Ours: Decode + Debug + PartialEq + From<Theirs>,
{
    let mut tags = BTreeSet::new();
    for bytes in encodings {
        let Ok(theirs) = Reader::whole::<Theirs>(bytes.clone()) else { continue };
        assert_eq!(Writer::whole(&theirs), bytes);
        tags.insert(bytes[0]);
        assert_eq!(Reader::whole(bytes), Ok(Ours::from(theirs)));
    }
    tags
}

/// Returns the recorded encodings of all cluster levels.
fn recorded(name: &str) -> impl Iterator<Item = Bytes> {
    let files = [format!("{name}-level-5"), format!("{name}-level-6"), format!("upkeep-{name}-level-6")];
    let text =
        files.map(|file| std::fs::read_to_string(format!("tests/encodings/{file}.txt")).unwrap()).concat();
    let from_hex = |line: &str| {
        let digits = line.split_once(' ').unwrap().0;
        (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
    };
    Vec::from_iter(text.lines().map(from_hex)).into_iter()
}

#[test]
fn the_messages_of_the_volumes_have_the_same_bytes() {
    let requests = tags_of_volumes::<quorate_volumes::Request, Request>(recorded("requests"));
    assert_eq!(requests, (3..=11).chain(15..=20).collect());
    let responses = tags_of_volumes::<quorate_volumes::Response, Response>(recorded("responses"));
    assert_eq!(responses, [1, 4, 5, 6, 7, 8, 11].into());
    let errors = tags_of_volumes::<quorate_volumes::Error, Error>((0..=255).map(|tag| vec![tag].into()));
    assert_eq!(errors, [1, 2, 4, 25, 26, 27].into_iter().chain(12..=23).collect());
}

#[test]
fn weights_of_volumes() {
    let request = quorate_volumes::Request::UploadWeights([(2, 0), (3, 7)].into());
    let form = Form::of(|sample| format!("{sample:?}"));
    encodings::check("tests/encodings/weights-level-7.txt", &form, [request]);
}
