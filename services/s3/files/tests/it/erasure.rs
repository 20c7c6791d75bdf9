//! Scripted tests of erasure coding: when blocks are converted, what reads cost, and what is reported.

use std::fmt::Debug;

use quorate_files::*;
use quorate_golden::encodings::{self, Form};
use quorate_kv::{self as kv, DirectoryChange, ErasureChange, Move, Placement};
use quorate_protocol::codec::{Decode, Encode, Reader, Writer};

use crate::running::{Cluster, OPTIONS};

const MEMBERS: u64 = 6;
const BLOCK_BYTES: usize = 1024;

/// The content of the object `k`, which has two blocks.
fn content() -> Vec<u8> {
    (0..2 * BLOCK_BYTES).map(|at| (at % 251) as u8).collect()
}

fn change(cluster: &Cluster, change: ErasureChange) {
    cluster.commit(kv::Command::Keyspace(DirectoryChange::Erasure(change)));
}

fn set_code(cluster: &Cluster, code: &str) {
    change(cluster, ErasureChange::Code(code.parse().ok()));
    cluster.run(cluster.files(1).volumes().add_coded_volumes()).expect("the volumes are added");
    cluster.pass(2_000);
}

fn convert(cluster: &Cluster) {
    cluster.run(cluster.files(1).volumes().convert_everywhere());
}

/// Starts a cluster that has the code 4+2, and copies of the object `k`.
fn start() -> Cluster {
    let cluster = Cluster::start(MEMBERS, Options { block_bytes: BLOCK_BYTES as u32, ..OPTIONS });
    cluster.commit(kv::Command::Level(7));
    cluster.world().level = 7;
    // This cluster begins with every volume on all members.
    let placed = |(_, volume): (&str, &kv::DirectoryEntry)| {
        let replicas = if volume.id.is_multiple_of(2) { vec![1, 2, 3] } else { vec![4, 5, 6] };
        Placement { id: volume.id, replicas }
    };
    let placed = cluster.directory().plain_volumes().map(placed).collect();
    cluster.commit(kv::Command::Keyspace(DirectoryChange::Place(placed)));
    cluster.pass(5_000);
    cluster.put(1, "k", &content()).expect("a put");
    set_code(&cluster, "4+2");
    cluster
}

fn coded() -> Cluster {
    let cluster = start();
    convert(&cluster);
    assert_eq!(pieces(&cluster), [0, 12]);
    cluster
}

/// Returns the numbers of copies and of fragments on all disks.
fn pieces(cluster: &Cluster) -> [usize; 2] {
    let directory = cluster.directory();
    let world = cluster.world();
    let all = || world.machines.values().flat_map(|machine| machine.blocks.keys());
    let copies = all().filter(|piece| directory.plain_volumes().any(|(_, it)| it.id == piece.volume)).count();
    [copies, all().count() - copies]
}

/// Returns the member that has the fragment of the first block at this position, and the fragment's id.
fn fragment_at(cluster: &Cluster, position: u8) -> (u64, BlockId) {
    let of_member = |member| {
        let first = cluster.machine(member, |machine| machine.blocks.keys().next().copied())?;
        (first.position() == position).then_some((member, first))
    };
    (1..=MEMBERS).find_map(of_member).expect("a fragment")
}

fn reports(cluster: &Cluster) -> Vec<CodingReport> {
    cluster.run(cluster.files(1).volumes().coding_reports(None)).into_values().collect()
}

fn take_reads(cluster: &Cluster) -> usize {
    (1..=MEMBERS).map(|member| cluster.machine(member, |it| std::mem::take(&mut it.reads).len())).sum()
}

#[test]
fn a_block_is_coded_once_it_is_old_enough() {
    let cluster = start();
    let pass_epochs = |count| {
        for _ in 0..count {
            bucket::apply(cluster.world().buckets.values_mut().next().unwrap(), 1, 1, Command::Sweep)
                .unwrap();
        }
        cluster.pass(2 * OPTIONS.repair_ms);
    };
    pass_epochs(6);
    assert_eq!(pieces(&cluster), [6, 0]);
    pass_epochs(9);
    assert_eq!(pieces(&cluster), [0, 12]);
    assert_eq!(cluster.get(2, "k"), Ok(content()));
}

#[test]
fn copies_stay_while_one_holder_cannot_store_its_fragment() {
    let cluster = start();
    cluster.machine(6, |machine| machine.fails_writes = true);
    convert(&cluster);
    assert_eq!(pieces(&cluster)[0], 6);
    let obstacles = Vec::from_iter(reports(&cluster).into_iter().filter_map(|report| report.obstacle));
    assert!(!obstacles.is_empty() && obstacles.iter().all(|why| why.contains("m6")), "{obstacles:?}");
    cluster.machine(6, |machine| machine.fails_writes = false);
    convert(&cluster);
    assert_eq!(pieces(&cluster), [0, 12]);
}

#[test]
fn the_moment_before_a_code_has_its_volumes_is_not_reported_as_an_obstacle() {
    let cluster = coded();
    change(&cluster, ErasureChange::Code("3+2".parse().ok()));
    cluster.pass(100);
    assert!(reports(&cluster).iter().all(|report| report.obstacle.is_none()));
}

#[test]
fn a_member_says_why_its_disk_keeps_an_earlier_code() {
    let cluster = coded();
    let obstacles = || Vec::from_iter(reports(&cluster).into_iter().filter_map(|report| report.obstacle));
    cluster.machine(6, |machine| machine.has_unlisted = true);
    assert_eq!(obstacles(), [""; 0]);
    set_code(&cluster, "off");
    convert(&cluster);
    assert!(matches!(&obstacles()[..], [why] if why.contains("its packs")), "{:?}", obstacles());
    cluster.machine(6, |machine| machine.index_rebuilt_ms = u64::MAX);
    assert_eq!(obstacles(), [""; 0]);
    cluster.machine(6, |machine| machine.disk_failure = Some("it is read-only".into()));
    assert!(matches!(&obstacles()[..], [why] if why.contains("replace that disk")), "{:?}", obstacles());
}

/// Returns a cluster in which only a member outside their volume has the blocks of `k`.
fn misplaced() -> Cluster {
    let cluster = start();
    let outsider = (1..=MEMBERS).find(|id| cluster.block_count(*id) == 0).expect("three replicas");
    let blocks =
        (1..=MEMBERS).flat_map(|id| cluster.machine(id, |it| std::mem::take(&mut it.blocks))).collect();
    cluster.machine(outsider, |machine| machine.blocks = blocks);
    cluster
}

#[test]
fn a_block_is_not_lost_while_its_holders_rebuild_their_indexes() {
    for cluster in [start(), coded(), misplaced()] {
        let damage = |ms: u64| {
            let end_ms = cluster.world().now_ms + ms;
            for id in (1..=MEMBERS).filter(|id| cluster.block_count(*id) > 0) {
                cluster.machine(id, |machine| machine.index_rebuilt_ms = end_ms);
            }
        };
        let mut bucket = cluster.run(cluster.files(1).bucket("b")).expect("a bucket");
        let object = cluster.run(bucket.object("k", None)).expect("an object");
        let blobs = || object.content.blobs().iter().copied();
        let unreadable = || cluster.run(cluster.files(1).volumes().unreadable(bucket.id(), blobs(), &[]));
        damage(3_000);
        assert_eq!(unreadable(), Ok([].into()));
        damage(3_000);
        assert_eq!(cluster.get(2, "k"), Ok(content()));
        damage(100_000);
        assert_eq!(unreadable().map_err(Error::from), Err(Error::IndexDamaged));
        assert_eq!(cluster.get(2, "k"), Err(Error::IndexDamaged));
    }
}

#[test]
fn a_block_is_not_lost_if_its_code_changes_while_indexes_are_rebuilt() {
    let cluster = coded();
    let outdated = cluster.directory();
    set_code(&cluster, "3+2");
    convert(&cluster);
    let end_ms = cluster.world().now_ms + 100_000;
    (1..=MEMBERS).for_each(|id| cluster.machine(id, |machine| machine.index_rebuilt_ms = end_ms));
    cluster.machine(2, |machine| machine.stale_directory = Some(outdated));
    assert_eq!(cluster.get(2, "k"), Err(Error::IndexDamaged));
}

#[test]
fn nothing_is_missing_in_a_volume_that_is_removed_during_a_comparison() {
    let cluster = coded();
    (0..8).for_each(|number| _ = cluster.put(1, &number.to_string(), &content()).expect("a put"));
    // This keeps the emptied volumes in the directory.
    cluster.machine(6, |machine| machine.has_unlisted = true);
    set_code(&cluster, "off");
    convert(&cluster);
    cluster.pass(5_000);
    // The comparison waits for this member in its first volume.
    cluster.machine(5, |machine| machine.hangs = true);
    cluster.machine(2, |machine| machine.log.clear());
    cluster.run(cluster.files(2).serve(Request::Repair)).expect("a report");
    cluster.pass(300);
    let directory = cluster.directory();
    let volumes = directory
        .erasure()
        .volumes
        .keys()
        .filter_map(|id| Some(directory.volume(*id)?.last_move()))
        .collect();
    change(&cluster, ErasureChange::Remove { generation: directory.erasure().generation, volumes });
    assert!(!directory.erasure().volumes.is_empty() && cluster.directory().erasure().volumes.is_empty());
    cluster.machine(5, |machine| machine.hangs = false);
    cluster.pass(5_000);
    let log = cluster.machine(2, |machine| machine.log.clone());
    assert!(!log.contains("missing"), "{log}");
}

#[test]
fn a_read_takes_only_the_fragments_that_it_needs() {
    let cluster = coded();
    let mut bucket = cluster.run(cluster.files(1).bucket("b")).expect("a bucket");
    let object = cluster.run(bucket.object("k", None)).expect("an object");
    for (range, fragments) in [(0..1024, 4), (10..20, 1), (250..260, 2)] {
        take_reads(&cluster);
        let read = cluster.run(bucket.download(&object.content, range.clone()).next()).expect("a read");
        assert_eq!(read.as_deref(), Some(&content()[range.start as usize..range.end as usize]));
        assert_eq!(take_reads(&cluster), fragments, "{range:?}");
    }
}

#[test]
fn a_wrong_fragment_is_not_served_and_a_deep_scrub_replaces_it() {
    let cluster = coded();
    let (member, fragment) = fragment_at(&cluster, 1);
    let right = cluster.machine(member, |machine| machine.blocks[&fragment].clone());
    let wrong = [&[!right[0]], &right[1..]].concat();
    cluster.machine(member, |machine| machine.blocks.insert(fragment, wrong.into()));
    assert_eq!(cluster.get(1, "k"), Ok(content()));
    assert!(reports(&cluster)[0].mismatches > 0);
    cluster.run(cluster.files(1).volumes().scrub_all_deeply());
    assert_eq!(cluster.machine(member, |machine| machine.blocks[&fragment].clone()), right);
    assert_eq!(reports(&cluster).iter().map(|report| report.replaced).sum::<u64>(), 1);
}

#[test]
fn the_rest_of_an_unreadable_stripe_stays() {
    let cluster = coded();
    let saved = cluster.machine(1, |machine| machine.blocks.clone());
    for member in 1..=3 {
        cluster.machine(member, |machine| machine.blocks.clear());
        cluster.restart(member);
    }
    cluster.pass(5 * OPTIONS.sweep_ms);
    assert_eq!((cluster.get(4, "k"), pieces(&cluster)), (Err(Error::Unreadable), [0, 6]));
    cluster.machine(1, |machine| machine.blocks = saved);
    cluster.restart(1);
    cluster.pass(3 * OPTIONS.repair_ms);
    assert_eq!((cluster.get(4, "k"), pieces(&cluster)), (Ok(content()), [0, 12]));
}

#[test]
fn the_volumes_of_a_code_leave_the_directory_with_their_last_fragment() {
    let cluster = coded();
    for (code, expected, volumes) in [("3+2", [0, 10], OPTIONS.volumes as usize), ("off", [6, 0], 0)] {
        set_code(&cluster, code);
        convert(&cluster);
        cluster.pass(3 * OPTIONS.repair_ms);
        assert_eq!((pieces(&cluster), cluster.directory().erasure().volumes.len()), (expected, volumes));
        assert_eq!(cluster.get(5, "k"), Ok(content()));
    }
}

#[test]
fn the_messages_keep_their_encodings() {
    /// Also checks that the volumes' own type reads the same bytes as the same message.
    fn check<Theirs: Decode, Ours>(name: &str, samples: Vec<Ours>)
    where
        Ours: Encode + Decode + Debug + PartialEq + From<Theirs>,
    {
        for sample in &samples {
            assert_eq!(Reader::whole::<Theirs>(Writer::whole(sample)).map(Ours::from).as_ref(), Ok(sample));
        }
        let form = Form::of(encodings::variant);
        encodings::check(&format!("tests/encodings/erasure-{name}-level-7.txt"), &form, samples);
    }
    let block = BlobId { volume: 2, epoch: 3, nonce: 4 }.block(5, 6).fragment(7, 1);
    let requests = vec![
        Request::Checksums(vec![block]),
        Request::Emptied(vec![Move { id: 7, generation: 2 }]),
        Request::Coding,
        Request::Convert,
        Request::DeepScrub,
        Request::Compare { owner: 5, volume: 7 },
        Request::StoreInReserve { block, data: "data".into() },
    ];
    check::<quorate_volumes::Request, _>("requests", requests);
    let mut report = CodingReport {
        volume_bytes: [(7, 100)].into(),
        converted: 1,
        mismatches: 2,
        replaced: 3,
        passes_begun: 5,
        passes_ended: 4,
        obstacle: Some("why".into()),
        ..CodingReport::default()
    };
    report.fragments.complete.insert(7, 2);
    report.fragments.missing.insert(8, 9);
    let responses = vec![Response::Checksums([(block, 8)].into()), Response::Coding(report)];
    check::<quorate_volumes::Response, _>("responses", responses);
}
