//! Reads of files.

use quorate_mirror::{Event, Failure, File, Message, Outcome, PIECE_BYTES, RequestId, TICK_MS};

use crate::ring::Ring;

const LARGE: u64 = 1 << 30;

fn file(pieces: u64) -> File {
    File::identified_by(&[], pieces * PIECE_BYTES - 1)
}

#[test]
fn each_piece_leaves_the_origin_once_and_nobody_waits_for_a_tick() {
    for nodes in [1, 2, 8] {
        let mut ring = Ring::new(nodes, LARGE);
        ring.download(0..nodes, file(36));
        assert!(ring.fetches == 36 && ring.now < TICK_MS, "{nodes}: {} in {} ms", ring.fetches, ring.now);
    }
}

#[test]
fn long_queues_cause_no_second_fetch() {
    let mut ring = Ring::new(6, LARGE);
    ring.fetch_ms = 130_000;
    ring.hosts.iter_mut().for_each(|host| host.upload_ms = 12_000);
    ring.download(0..6, file(8));
    assert_eq!(ring.fetches, 8);
}

#[test]
fn an_origin_may_take_most_of_a_minute_for_its_first_byte() {
    let mut ring = Ring::new(2, LARGE);
    ring.fetch_ms = 51_000;
    ring.silent_ms = 50_000;
    ring.download(0..2, file(1));
    assert_eq!(ring.fetches, 1);
}

#[test]
fn lost_and_repeated_datagrams_cost_few_fetches() {
    let mut ring = Ring::new(8, LARGE);
    ring.fault_percent = 10;
    ring.fetch_ms = 500;
    ring.download(0..8, file(40));
    assert!(ring.fetches <= 46, "{}", ring.fetches);
}

#[test]
fn the_death_of_half_of_the_nodes_costs_seconds() {
    for seed in 0..6 {
        let mut ring = Ring::with_seed(32, LARGE, seed);
        ring.fetch_ms = 300;
        ring.hosts.iter_mut().for_each(|host| host.upload_ms = 100);
        let reads = ring.read(0..32, file(16));
        ring.run(seed * 120);
        ring.hosts[16..].iter_mut().for_each(|host| host.side = None);
        ring.complete(&reads[..16]);
        assert!(ring.now < 8000 && ring.fetches <= 36, "{seed}: {} in {} ms", ring.fetches, ring.now);
    }
}

#[test]
fn a_read_ends_if_no_pull_works() {
    let mut ring = Ring::new(3, LARGE);
    ring.pull_failure = Some(Failure::Corrupt);
    ring.download(0..3, file(5));
    assert_eq!(ring.fetches, 15);
}

#[test]
fn a_slow_holder_is_left() {
    let mut ring = Ring::new(3, LARGE);
    ring.download(0..2, file(20));
    ring.hosts[0].upload_ms = 60_000;
    ring.download(2..3, file(20));
    assert!(ring.resumed > 0 && ring.now < 3000 && ring.fetches == 20, "{} ms", ring.now);
}

/// Many pulls at once share the reader's own link, so each may take many times as long as usual. If the
/// reader reported their holders as slow, pieces would be fetched from the origin again.
#[test]
fn a_reader_with_a_crowded_link_calls_no_holder_slow() {
    let slow_reports = |pulls| {
        let small = |number: u64| File::identified_by(&[&number.to_le_bytes()], PIECE_BYTES);
        let mut ring = Ring::new(10, LARGE);
        ring.hosts.iter_mut().for_each(|host| host.upload_ms = 100);
        (0..8).for_each(|node| ring.download(node..node + 1, small(node as u64)));
        (8..12).for_each(|number| ring.download(8..9, small(number)));
        // The reader learns that a pull usually takes 100 ms. Another such pull ends while the slow ones run.
        (8..11).for_each(|number| ring.download(9..10, small(number)));
        ring.hosts[..8].iter_mut().for_each(|host| host.upload_ms = 820);
        let numbers = [11].into_iter().chain(0..pulls);
        let reads = Vec::from_iter(numbers.flat_map(|number| ring.read(9..10, small(number))));
        ring.complete(&reads);
        ring.slow_reports
    };
    assert_eq!(slow_reports(1), 1);
    assert_eq!(slow_reports(8), 0);
}

#[test]
fn a_slow_holder_is_preferred_to_a_slower_origin() {
    let mut ring = Ring::new(3, LARGE);
    ring.fetch_ms = 5000;
    ring.hosts.iter_mut().for_each(|host| host.upload_ms = 1000);
    let mut reads = ring.read(0..1, file(1));
    ring.run(100);
    let from = ring.hosts[1].mirror.status().own.node;
    ring.after(0, 0, Event::Receive { from, message: Message::Slow });
    reads.extend(ring.read(1..3, file(1)));
    ring.complete(&reads);
    assert_eq!(ring.fetches, 1);
}

#[test]
fn large_files_share_a_small_cache_with_a_stalled_client() {
    let mut ring = Ring::new(1, 6 * PIECE_BYTES);
    let stalled = ring.read(0..1, file(59));
    ring.stalled.extend(stalled);
    ring.run(10);
    let reads: Vec<_> = (60..65).flat_map(|pieces| ring.read(0..1, file(pieces))).collect();
    ring.complete(&reads);
    assert!(ring.hosts[0].pieces.contains(&file(59).piece(0)));
}

#[test]
fn a_read_is_relayed_without_room_or_disk() {
    for max_bytes in [1000, LARGE] {
        let mut ring = Ring::new(1, max_bytes);
        let read = ring.read(0..1, file(9))[0];
        ring.fetch_failures.insert(read, Failure::Disk);
        assert_eq!(ring.outcome(read), Outcome::Relay);
    }
}

#[test]
fn a_refused_client_costs_others_nothing() {
    for failure in [Failure::Denied, Failure::Throttled { retry_after_ms: Some(5000) }] {
        let mut ring = Ring::new(2, LARGE);
        let refused = ring.read(0..1, file(9))[0];
        ring.fetch_failures.insert(refused, failure);
        ring.download(0..2, file(9));
        assert!(ring.now < TICK_MS);
    }
}

#[test]
fn a_throttled_read_backs_off_and_ends() {
    let mut ring = Ring::new(1, LARGE);
    let read = ring.read(0..1, file(1))[0];
    let failure = Failure::Throttled { retry_after_ms: Some(30_000) };
    ring.fetch_failures.insert(read, failure);
    ring.run(29_000);
    assert_eq!(ring.fetches, 1);
    assert_eq!(ring.outcome(read), Outcome::Failed(failure));
}

#[test]
fn a_damaged_piece_is_fetched_again() {
    let mut ring = Ring::new(2, LARGE);
    let read = ring.read(0..1, file(2))[0];
    ring.stalled.insert(read);
    ring.run(20);
    ring.stalled.clear();
    ring.after(0, 0, Event::Damaged { piece: file(2).piece(0), request: Some(read) });
    ring.complete(&[read]);
    assert_eq!(ring.delivered[&read], [0, 0, 1]);
    assert!(ring.fetches == 3 && ring.now < TICK_MS);
}

#[test]
fn a_file_with_a_wrong_digest_does_not_come_back_from_peers() {
    let mut ring = Ring::new(2, LARGE);
    ring.download(1..2, file(3));
    ring.has_wrong_digest = true;
    let read = ring.read(0..1, file(3))[0];
    assert_eq!(ring.outcome(read), Outcome::WrongDigest);
    assert_eq!(ring.delivered[&read], [0, 1]);
    let whole = ring.read(0..1, file(3))[0];
    assert_eq!(ring.outcome(whole), Outcome::Relay);
    let range =
        ring.request(0, &|request| Event::Read { request, file: file(3), pieces: 2..3, verify: false });
    assert_eq!(ring.outcome(range), Outcome::Relay);
    assert!(ring.hosts.iter().all(|host| host.pieces.is_empty()));

    ring.has_wrong_digest = false;
    ring.download(1..2, file(3));
    ring.run(600_000);
    ring.download(0..1, file(3));
    assert_eq!(ring.pulls, 3);
}

#[test]
fn a_wrong_digest_does_not_delete_a_piece_while_another_client_takes_it() {
    let mut ring = Ring::new(1, LARGE);
    let slow = ring.read(0..1, file(3))[0];
    ring.stalled.insert(slow);
    ring.has_wrong_digest = true;
    let quick = ring.read(0..1, file(3))[0];
    assert_eq!(ring.outcome(quick), Outcome::WrongDigest);
    assert_eq!(ring.hosts[0].pieces, [file(3).piece(0)].into());
    ring.after(0, 0, Event::Delivered(slow));
    assert_eq!(ring.outcome(slow), Outcome::WrongDigest);
    assert!(ring.hosts[0].pieces.is_empty());
}

#[test]
fn recovered_pieces_are_announced() {
    let mut ring = Ring::new(3, LARGE);
    for piece in file(150).pieces() {
        ring.hosts[0].pieces.insert(piece);
        ring.after(0, 0, Event::RecoveredPiece { piece, bytes: file(150).piece_bytes(piece.index) });
    }
    ring.run(1000);
    ring.download(1..2, file(150));
    assert_eq!(ring.fetches, 0);
}

#[test]
fn a_holder_that_sends_but_does_not_receive_is_passed_over() {
    let mut ring = Ring::new(2, 1 << 30);
    let file = File::identified_by(&[], 16 * PIECE_BYTES);
    ring.download(1..2, file);
    let from = ring.hosts[1].mirror.status().own.node;
    ring.hosts[1].side = None;
    for second in 0..200 {
        ring.after(1000 * second, 0, Event::Receive { from, message: quorate_mirror::Message::Ping });
    }
    ring.download(0..1, file);
    assert!(ring.now < 10_000, "{} ms", ring.now);
}

/// Begins a read whose probe was fast.
fn read_after_fast_probe(ring: &mut Ring, node: usize, file: File) -> RequestId {
    let request = ring.read(node..node + 1, file)[0];
    ring.after(0, node, Event::Probed { request, piece_ms: 100 });
    ring.run(100);
    request
}

#[test]
fn a_slow_or_silent_fetch_holds_up_no_other_client() {
    for (others, silent_ms) in [(0..1, 0), (1..8, 0), (0..1, 50_000), (1..8, 50_000)] {
        let mut ring = Ring::new(8, LARGE);
        ring.silent_ms = silent_ms;
        ring.fetch_ms = 300;
        let slow = ring.read(0..1, file(8))[0];
        ring.fetch_times.insert(slow, 400_000);
        ring.run(4000);
        let reads = Vec::from_iter(others.map(|node| read_after_fast_probe(&mut ring, node, file(8))));
        ring.complete(&reads);
        assert!(ring.now < 12_000 && ring.fetches <= 16, "{} in {} ms", ring.fetches, ring.now);
    }
}

#[test]
fn an_origin_that_is_slow_for_all_gets_one_brief_hedge_at_a_time() {
    let mut ring = Ring::new(8, LARGE);
    ring.fetch_ms = 200_000;
    let reads = Vec::from_iter((0..8).map(|node| read_after_fast_probe(&mut ring, node, file(1))));
    while ring.now < 100_000 {
        ring.run(100);
        assert!(ring.fetches - ring.cancelled <= 2, "at {} ms", ring.now);
    }
    assert_eq!(ring.fetches - ring.cancelled, 1);
    ring.complete(&reads);
    assert!(ring.now < 201_000 && ring.fetches <= 8, "{} in {} ms", ring.fetches, ring.now);
}

fn purge(ring: &mut Ring, file: File) -> Outcome {
    purge_without(ring, file, &[])
}

fn purge_without(ring: &mut Ring, file: File, gone: &[usize]) -> Outcome {
    let gone = Vec::from_iter(gone.iter().map(|at| ring.hosts[*at].mirror.status().own.node));
    let request = ring.request(0, &|request| Event::Purge { request, file: file.id, gone: gone.clone() });
    ring.outcome(request)
}

#[test]
fn a_purge_reaches_every_node_despite_lost_datagrams() {
    for nodes in [1, 2, 40] {
        let mut ring = Ring::new(nodes, LARGE);
        ring.download(0..nodes, file(2));
        ring.download(0..nodes, file(1));
        ring.fault_percent = 10;
        assert_eq!(purge(&mut ring, file(2)), Outcome::Complete);
        assert!(ring.hosts.iter().all(|host| host.pieces == [file(1).piece(0)].into()));
    }
}

#[test]
fn a_purge_fails_if_a_node_is_silent() {
    let mut ring = Ring::new(3, LARGE);
    ring.download(0..3, file(1));
    ring.hosts[2].side = None;
    assert_eq!(purge(&mut ring, file(1)), Outcome::Failed(Failure::Broken));
    assert!(ring.hosts[..2].iter().all(|host| host.pieces.is_empty()));
}

#[test]
fn a_purge_fails_until_a_dropped_node_is_declared_gone() {
    for (nodes, dropped) in [(3, 2), (40, 2), (40, 3), (40, 4), (40, 5)] {
        let mut ring = Ring::new(nodes, LARGE);
        ring.hosts[dropped].side = None;
        ring.run(15_000);
        assert_eq!(purge(&mut ring, file(1)), Outcome::Failed(Failure::Broken), "{dropped} of {nodes}");
        assert_eq!(purge_without(&mut ring, file(1), &[dropped]), Outcome::Complete);
        assert_eq!(purge(&mut ring, file(1)), Outcome::Complete);
    }
}

#[test]
fn a_purge_needs_a_seed_that_has_never_answered() {
    let mut ring = Ring::new(1, LARGE);
    let mut host = Ring::new(2, LARGE).hosts.remove(1);
    host.side = None;
    ring.after(0, 0, Event::Seeds(vec![host.mirror.status().own.node]));
    ring.hosts.push(host);
    ring.run(100);
    assert_eq!(purge(&mut ring, file(1)), Outcome::Failed(Failure::Broken));
    assert_eq!(purge_without(&mut ring, file(1), &[1]), Outcome::Complete);
}

#[test]
fn a_stalled_client_keeps_no_purged_piece_for_others() {
    let mut ring = Ring::new(2, LARGE);
    let stalled = ring.read(1..2, file(3))[0];
    ring.stalled.insert(stalled);
    ring.run(50);
    assert_eq!(purge(&mut ring, file(3)), Outcome::Complete);
    ring.download(0..1, file(3));
    assert_eq!(ring.pulls, 0);
    let later = ring.read(1..2, file(3))[0];
    assert_eq!(ring.outcome(later), Outcome::Relay);
    ring.after(0, 1, Event::Delivered(stalled));
    assert_eq!(ring.outcome(stalled), Outcome::Relay);
    assert!(ring.hosts[1].pieces.is_empty());
}
