//! Tests images that are whole, truncated or damaged, and images that are read while the store changes.

use crate::common::{Disk, Model, block, chunks, contents, options, put, rev};
use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use quorate_golden::encodings::{self, Form, variant};
use quorate_kv::{
    Alarm, AlarmChange, AlarmKind, AuthChange, Command, DeleteRange, DirectoryChange, GroupSettings,
    KeyRange, Member, Members, Meta, Permission, PermissionKind, Put, Record, Secret, State, Storage,
};
use quorate_storage::image::{self, BLOCK_BYTES};
use quorate_storage::{ImageError, ImageWriter, StorageError, Store};

fn model() -> impl Strategy<Value = Model> {
    let record = (any::<Option<u8>>(), prop_oneof![20 => 0usize..50, 1 => 100_000usize..700_000]);
    (vec(record, 0..40), vec(any::<(i64, i64)>(), 0..9)).prop_map(|(records, leases)| {
        let mut model = Model { leases: leases.into_iter().collect(), ..Model::default() };
        for (main, (byte, len)) in (2..).zip(records) {
            let record = match byte {
                Some(byte) => put(main, vec![byte; len]),
                None => Record::Tombstone { key: "gone".into() },
            };
            model.records.insert(rev(main, len as i64), record);
            model.meta.revision = main;
        }
        model
    })
}

fn store_of(model: &Model) -> Store {
    let mut store = Store::with_backend("disk", Disk::default(), &options()).unwrap();
    model.records.iter().for_each(|(revision, record)| store.insert(*revision, record.clone()));
    model.leases.iter().for_each(|(id, ttl)| store.put_lease(*id, *ttl));
    store.set_meta(&model.meta);
    store
}

/// Splits a stream into pieces, cycling through these sizes.
fn cut(blocks: &[Bytes], sizes: &[usize]) -> Vec<Bytes> {
    let mut stream = Bytes::from(blocks.concat());
    let mut sizes = sizes.iter().cycle();
    let next = || (!stream.is_empty()).then(|| stream.split_to((*sizes.next().unwrap()).min(stream.len())));
    std::iter::from_fn(next).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    /// An image has the same bytes whether it is streamed from a file or encoded in memory. No matter how it
    /// is split into pieces, it restores the same state, both in a file and in memory.
    #[test]
    fn an_image_restores_the_state(model in model(), sizes in vec(1usize..400_000, 1..4)) {
        let mut store = store_of(&model);
        store.checkpoint(false).unwrap();
        let blocks = chunks(store.image().unwrap()).unwrap();
        prop_assert_eq!(&blocks, &image::encode(&store));
        let largest = blocks.iter().map(Bytes::len).max().unwrap();
        prop_assert!(largest <= 16 + BLOCK_BYTES.max(700_100), "{} bytes in one block", largest);
        let pieces = cut(&blocks, &sizes);
        let mut copy = Model::default();
        prop_assert_eq!(image::decode(&pieces, &mut copy), Ok(model.meta.clone()));
        prop_assert_eq!(&copy, &model);
        let dir = tempfile::tempdir().unwrap();
        let mut writer = ImageWriter::create(dir.path(), &options()).unwrap();
        for piece in &pieces {
            writer.write(piece).unwrap();
        }
        prop_assert_eq!(writer.finish().unwrap().meta, model.meta.clone());
        // There is no `CURRENT` file, so `open` uses the only state file in the directory.
        prop_assert_eq!(contents(&Store::open(dir.path(), &options()).unwrap()), model);
    }

    #[test]
    fn a_damaged_image_is_refused(model in model(), at: prop::sample::Index, bit in 0u32..8) {
        let mut stream = image::encode(&model).concat();
        let at = at.index(stream.len());
        stream[at] ^= 1 << bit;
        prop_assert!(image::decode(&[stream.into()], &mut Model::default()).is_err());
    }

    #[test]
    fn a_cut_image_is_refused(model in model(), at: prop::sample::Index) {
        let stream = Bytes::from(image::encode(&model).concat());
        let at = at.index(stream.len());
        prop_assert_eq!(image::decode(&[stream.slice(..at)], &mut Model::default()), Err(ImageError::Length));
    }

    #[test]
    fn arbitrary_bytes_never_panic(data in vec(any::<u8>(), 0..100), kind in 0u8..6) {
        let mut copy = Model::default();
        prop_assert!(image::decode(&[data.clone().into()], &mut copy).is_err());
        // Also use the bytes as a block's payload, with a valid checksum, so that they reach the parser.
        let begin = image::encode(&Model::default()).remove(0);
        prop_assert!(image::decode(&[block(kind, 0, &data)], &mut copy).is_err());
        prop_assert!(image::decode(&[begin, block(kind, 1, &data)], &mut copy).is_err());
    }
}

/// Returns a state that is large enough for an image of several blocks.
fn large() -> Model {
    let mut model = Model::default();
    for main in 2..5000 {
        model.insert(rev(main, 0), put(main, vec![main as u8; 200]));
    }
    model.put_lease(1, 2);
    let learner = Member { id: 4, peer_urls: vec!["http://d".into()], is_learner: true, ..Member::default() };
    let voter = Member { id: 3, name: "c".into(), client_urls: vec!["http://c".into()], ..Member::default() };
    let members = Members::from_parts(vec![voter, learner], [1, 2].into()).expect("ascending");
    model.set_meta(&Meta {
        applied_index: 9,
        revision: 4999,
        members: members.into(),
        membership: "3 votes, 4 learns".into(),
        ..Meta::default()
    });
    model
}

#[test]
fn blocks_are_bounded_and_numbered() {
    let blocks = image::encode(&large());
    assert!(blocks.len() > 6 && blocks.iter().all(|block| block.len() <= 16 + BLOCK_BYTES));
    let decode = |blocks: &[Bytes]| image::decode(blocks, &mut Model::default());
    let mut swapped = blocks.clone();
    swapped.swap(2, 3);
    assert_eq!(decode(&swapped), Err(ImageError::Sequence { expected: 2, found: 3 }));
    let mut missing = blocks.clone();
    missing.remove(2);
    assert_eq!(decode(&missing), Err(ImageError::Sequence { expected: 2, found: 3 }));
    let mut doubled = blocks.clone();
    doubled.insert(2, blocks[2].clone());
    assert_eq!(decode(&doubled), Err(ImageError::Sequence { expected: 3, found: 2 }));
    let mut endless = blocks.clone();
    endless.push(blocks[2].clone());
    assert_eq!(decode(&endless), Err(ImageError::Length));
    // Splice the images of two different states: each block is valid, but the whole image is not.
    let mut other = large();
    other.records.insert(rev(2, 0), put(2, vec![9; 200]));
    let mut spliced = image::encode(&other);
    spliced[1] = blocks[1].clone();
    assert_eq!(decode(&spliced), Err(ImageError::Length));
    let mut later = blocks[0].to_vec();
    later[2] = 9;
    assert_eq!(decode(&[later.into()]), Err(ImageError::Version { found: 9 }));
}

#[test]
fn an_image_does_not_change_with_the_store() {
    let before = large();
    let mut store = store_of(&before);
    store.checkpoint(true).unwrap();
    let mut reader = store.image().unwrap();
    let mut blocks = vec![reader.next_chunk().unwrap().unwrap(), reader.next_chunk().unwrap().unwrap()];
    let all: Vec<_> = before.records.keys().copied().collect();
    for part in all.chunks(500) {
        store.remove(part);
        store.checkpoint(true).unwrap();
    }
    store.insert(rev(6000, 0), put(6000, "new"));
    store.checkpoint(true).unwrap();
    assert_eq!(reader.meta(), &before.meta);
    drop(store);
    blocks.extend(chunks(reader).unwrap());
    let mut copy = Model::default();
    image::decode(&blocks, &mut copy).unwrap();
    assert_eq!(copy, before);
}

/// An image holds the state as of the last checkpoint, without the later changes that are only in memory.
#[test]
fn an_image_is_of_the_last_checkpoint() {
    let before = large();
    let mut store = store_of(&before);
    store.checkpoint(false).unwrap();
    store.insert(rev(6000, 0), put(6000, "pending"));
    store.set_meta(&Meta { applied_index: 10, ..before.meta.clone() });
    let mut copy = Model::default();
    image::decode(&chunks(store.image().unwrap()).unwrap(), &mut copy).unwrap();
    assert_eq!(copy, before);
}

#[test]
fn stream_errors_differ_from_disk_errors() {
    let dir = tempfile::tempdir().unwrap();
    let mut blocks = image::encode(&large());
    let mut writer = ImageWriter::create(dir.path(), &options()).unwrap();
    writer.write(&blocks[0]).unwrap();
    assert!(matches!(writer.finish(), Err(StorageError::Image { source: ImageError::Length, .. })));
    let mut writer = ImageWriter::create(dir.path(), &options()).unwrap();
    let mut bytes = blocks.remove(0).to_vec();
    *bytes.last_mut().unwrap() ^= 1;
    let error = writer.write(&bytes).unwrap_err();
    assert!(
        matches!(error, StorageError::Image { source: ImageError::Checksum { sequence: 0 }, .. }),
        "{error}"
    );
}

/// A leader that loses a connection may send the image again while the first copy is still on its way. So
/// installing the first copy must not delete the second.
#[test]
fn installing_an_image_leaves_another_that_arrives_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    drop(Store::open(dir.path(), &options()).unwrap());
    let mut model = Model::default();
    let mut receive = |revision| {
        model.records.insert(rev(revision, 0), put(revision, vec![0]));
        model.meta.revision = revision;
        let mut writer = ImageWriter::create(dir.path(), &options()).unwrap();
        image::encode(&model).iter().for_each(|block| writer.write(block).unwrap());
        (writer.finish().unwrap(), model.clone())
    };
    let [(first, _), (second, newest)] = [2, 3].map(&mut receive);
    drop(Store::install(dir.path(), &first, &options()).unwrap());
    let store = Store::install(dir.path(), &second, &options()).unwrap();
    assert_eq!(contents(&store), newest);
    assert!(!first.path.exists(), "the older generation is deleted");
}

/// A former and a new leader may both be sending an image. The one that began first can end last.
#[test]
fn installing_an_image_leaves_another_that_began_earlier() {
    let dir = tempfile::tempdir().unwrap();
    drop(Store::open(dir.path(), &options()).unwrap());
    let mut model = Model::default();
    let mut writers = [(); 3].map(|()| ImageWriter::create(dir.path(), &options()).unwrap());
    for (writer, revision) in writers.iter_mut().rev().zip(2..) {
        model.records.insert(rev(revision, 0), put(revision, vec![0]));
        model.meta.revision = revision;
        image::encode(&model).iter().for_each(|block| writer.write(block).unwrap());
    }
    let [unfinished, earlier, later] = writers;
    let [earlier, later] = [earlier, later].map(|writer| writer.finish().unwrap());
    drop(Store::install(dir.path(), &later, &options()).unwrap());
    drop(Store::install(dir.path(), &earlier, &options()).unwrap());
    drop(Store::install(dir.path(), &unfinished.finish().unwrap(), &options()).unwrap());
    assert!(!earlier.path.exists() && !later.path.exists(), "replaced generations are deleted");
    assert_eq!(contents(&Store::open(dir.path(), &options()).unwrap()), model);
}

/// Returns a state with keys, a lease, an alarm, users, a keyspace and more, as a cluster at `level` stores
/// it.
fn full_state(level: u32) -> Model {
    let member =
        Member { id: 7, name: "m7".into(), peer_urls: vec!["http://m7:2380".into()], ..Member::default() };
    let mut state = State::found(Model::default(), [member], "membership".into());
    let settings = GroupSettings { port: 4007, quota_bytes: 1, replicas: 1, writes_per_second: 2 };
    let create =
        DirectoryChange::Create { name: "tenant".into(), settings, write_quorum: 0, replicas: vec![7] };
    let alarm = Alarm { kind: AlarmKind::NoSpace, member: 7 };
    let permission =
        Permission { kind: PermissionKind::ReadWrite, range: KeyRange { key: "a".into(), end: "b".into() } };
    let password = Some(Secret("hash".into()));
    let mut commands = vec![
        Command::LeaseGrant { id: 5, ttl: 60 },
        Command::Put(Put { key: "key".into(), value: "value".into(), lease: 5, ..Put::default() }),
        Command::Put(Put { key: "other".into(), value: "gone".into(), ..Put::default() }),
        Command::DeleteRange(DeleteRange {
            range: KeyRange { key: "other".into(), end: Bytes::new() },
            prev_kv: false,
        }),
        Command::Alarm(AlarmChange { alarm, raise: true, automatic: true }),
        Command::Downgrade(Some("3.6.0".into())),
        Command::Auth(Box::new(AuthChange::RoleAdd { name: "role".into() })),
        Command::Auth(Box::new(AuthChange::RoleGrantPermission { role: "role".into(), permission })),
        Command::Auth(Box::new(AuthChange::UserAdd { name: "ann".into(), password })),
        Command::Auth(Box::new(AuthChange::UserGrantRole { user: "ann".into(), role: "role".into() })),
        Command::Keyspace(create),
    ];
    commands.extend((level > 3).then_some(Command::Level(level)));
    commands.extend((level > 5).then_some(Command::Keyspace(DirectoryChange::IdentifyStore { id: 9 })));
    for (index, command) in (2..).zip(&commands) {
        let applied = state.apply(index, (1, 7), command);
        assert!(applied.outcome.is_ok(), "{command:?}: {applied:?}");
    }
    state.set_transactions("transactions".into());
    state.into_storage()
}

#[test]
fn an_encoding_never_changes() {
    let form = Form {
        kind: variant,
        encode: |model: &Model| image::encode(model).concat().into(),
        decode: |bytes| {
            let mut model = Model::default();
            image::decode([&bytes], &mut model).expect("an image");
            model
        },
    };
    for level in [3, 4, 5, 6] {
        encodings::check(&format!("tests/encodings/image-level-{level}.txt"), &form, [full_state(level)]);
    }
}
