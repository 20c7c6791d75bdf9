//! Tests etcd's Cluster API with real processes. Under a light load, members join, leave, change their
//! addresses and transfer the leadership.

mod load;

use std::time::Duration;

use crate::common::{ok, refused, run, setup, start};
use load::Load;
use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::cluster::shows;
use quorate_harness::{Cluster, TIMEOUT, raw, wait_until, wipe};
use tonic::Code;

quorate_harness::under_each_protocol!(
    async a_cluster_grows_from_one_to_five_and_loses_follower_and_leader,
    a_second_member_joins_after_the_first_has_lost_its_quorum,
    a_learner_serves_what_etcds_learners_serve_and_is_promoted_once_in_sync,
    a_damaged_state_is_set_aside_and_sent_anew,
    a_damaged_log_is_read_around_and_named,
    a_member_that_is_alone_waits_for_nobody
);

/// A member counts as healthy for a membership change only after it has been connected for five seconds. This
/// flag lets most tests skip that wait.
const LAX: &str = "--strict-reconfig-check=false";

async fn a_cluster_grows_from_one_to_five_and_loses_follower_and_leader(protocol: &str) {
    let mut cluster = Cluster::found(setup(5).protocol(protocol).flag(LAX), 1);
    let load = Load::on(&cluster, &[0]);
    for at in 1..5 {
        let members: Vec<usize> = (0..=at).collect();
        cluster.grow(at, at - 1, &members);
        load.goes_on();
    }
    let all = [0, 1, 2, 3, 4];
    cluster.agree_so_far().await;

    // Ask the leader to remove itself. It must transfer its leadership first, and still answer the request.
    ok(&["move-leader", &cluster.id(4, 0), "--endpoints", &cluster.endpoints_of(&all)]);
    assert_eq!(cluster.leader().await, 4);
    let said = cluster.ok(4, &["member", "remove", &cluster.id(4, 0)]);
    assert!(said.contains("removed from cluster"), "{said}");
    cluster.ends_as_removed(4);
    load.goes_on();
    let follower = if cluster.leader_among(&[0, 1, 2, 3]).await == 3 { 2 } else { 3 };
    cluster.ok(0, &["member", "remove", &cluster.id(follower, 0)]);
    cluster.ends_as_removed(follower);
    // After a restart, the member learns of its removal from its peers, if it did not know before.
    cluster.launch_among(follower, &[0], &[]);
    cluster.ends_as_removed(follower);
    assert_eq!(cluster.ok(1, &["member", "list"]).lines().count(), 4);
    load.goes_on();
    load.ends_kept(&cluster.endpoint(0)).await;
}

/// The second member starts some time after it was added, as when a person types the commands. By then the
/// first member has lost its quorum and stepped down. Under Zab, the first member therefore sends its
/// snapshot while it is only a candidate.
async fn a_second_member_joins_after_the_first_has_lost_its_quorum(protocol: &str) {
    let mut cluster = Cluster::found(setup(2).protocol(protocol), 1);
    cluster.ok(0, &["put", "k", "before"]);
    cluster.ok(0, &["member", "add", "m1", "--peer-urls", &cluster.peer_url(1)]);
    cluster.shows(0, "etcd_server_has_leader 0");
    cluster.launch_with(1, &["--initial-cluster-state=existing"]);
    cluster.await_ready(1);
    assert_eq!(cluster.ok(1, &["get", "k"]), "k\nbefore\n");
    cluster.ok(1, &["put", "k", "after"]);
    cluster.agree().await;
}

async fn a_learner_serves_what_etcds_learners_serve_and_is_promoted_once_in_sync(protocol: &str) {
    let mut cluster = Cluster::found(setup(3).protocol(protocol).flag(LAX), 1);
    let load = Load::on(&cluster, &[0]);
    let add = |cluster: &Cluster, at: usize| {
        let (url, endpoint) = (cluster.peer_url(at), cluster.endpoint(0));
        run(&["member", "add", &format!("m{at}"), "--learner", "--peer-urls", &url, "--endpoints", &endpoint])
    };
    assert!(add(&cluster, 1).status.success());
    let second = String::from_utf8(add(&cluster, 2).stderr).expect("text");
    assert!(second.contains("etcdserver: too many learner members in cluster"), "{second}");
    let early = refused(&["member", "promote", &cluster.id(1, 0), "--endpoints", &cluster.endpoint(0)], 1);
    assert!(early.contains("can only promote a learner member which is in sync with leader"), "{early}");
    cluster.launch_among(1, &[0, 1], &["--initial-cluster-state=existing"]);
    cluster.await_ready(1);
    load.goes_on();
    let learner = cluster.raw(1);
    let refused_words = "etcdserver: rpc not supported for learner";
    let range = |serializable| pb::RangeRequest { key: "load/0".into(), serializable, ..Default::default() };
    let error = learner.call(range(false)).await.expect_err("a linearizable range");
    assert_eq!((error.code(), error.message()), (Code::FailedPrecondition, refused_words));
    learner.call(range(true)).await.expect("a serializable range");
    let error = learner.call(pb::MemberListRequest::default()).await.expect_err("a list");
    assert_eq!(error.message(), refused_words);
    let error = learner.call(raw::put("k", "")).await;
    assert_eq!(error.expect_err("a put").message(), refused_words);
    assert!(raw::status(&cluster.endpoint(1)).await.expect("status").is_learner);
    let id = cluster.id(1, 0);
    let leader = refused(&["move-leader", &id, "--endpoints", &cluster.endpoint(0)], 1);
    assert!(leader.contains("etcdserver: bad leader transferee"), "{leader}");
    // Under load the learner may take a moment to catch up.
    let is_promoted = || {
        let output = cluster.run(&[0], &["member", "promote", &id]);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() || said.contains("in sync with leader"), "{said}");
        output.status.success()
    };
    wait_until!(is_promoted(), TIMEOUT, "it is never in sync");
    // The learner applies its promotion later than the leader. Until then it would refuse the calls below.
    let is_voter = |status: pb::StatusResponse| !status.is_learner;
    wait_until!(raw::status(&cluster.endpoint(1)).await.is_some_and(is_voter), TIMEOUT, "it stays a learner");
    let again = refused(&["member", "promote", &id, "--endpoints", &cluster.endpoint(1)], 1);
    assert!(again.contains("etcdserver: can only promote a learner member ("), "{again}");
    cluster.ok(1, &["get", "load/0"]);
    ok(&["move-leader", &id, "--endpoints", &cluster.endpoints_of(&[0, 1])]);
    assert_eq!(cluster.leader_among(&[0, 1]).await, 1);
    load.ends_kept(&cluster.endpoint(1)).await;
}

/// A sole member elects itself at once. It need not wait for an election timeout, as no other member could
/// lead.
async fn a_member_that_is_alone_waits_for_nobody(protocol: &str) {
    let begun = std::time::Instant::now();
    let mut cluster = Cluster::start(
        setup(1).protocol(protocol).flag("--election-timeout=50000").flag("--heartbeat-interval=5000"),
    );
    cluster.await_write(&[0]);
    cluster.kill(0);
    cluster.launch_among(0, &[0], &[]);
    cluster.await_write(&[0]);
    assert!(begun.elapsed() < Duration::from_secs(50), "it took an election timeout at least");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_finds_a_leader_that_moved_while_it_was_down() {
    let mut cluster = start(3);
    let [first, id] = [0, 2].map(|at| cluster.id(at, at));
    let moved = cluster.spare_url(2);
    cluster.kill(1);
    cluster.retry(&[0, 2], &["move-leader", &first], TIMEOUT);
    cluster.retry(&[0], &["member", "update", &id, "--peer-urls", &moved], TIMEOUT);
    cluster.kill(2);
    let flags = ["--listen-peer-urls", &moved, "--initial-advertise-peer-urls", &moved];
    cluster.launch_with(2, &[&flags[..], &[&format!("--initial-cluster=m2={moved}")]].concat());
    cluster.await_write(&[2]);
    cluster.retry(&[0, 2], &["move-leader", &id], TIMEOUT);
    cluster.restart(1);
    cluster.await_write(&[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_disk_is_one_command_and_a_damaged_one_too() {
    let mut cluster = start(3);
    let load = Load::on(&cluster, &[0, 1, 2]);
    load.goes_on();

    let lost = cluster.leader().await;
    let (one, other) = ((lost + 1) % 3, (lost + 2) % 3);

    let id = cluster.id(lost, one);
    cluster.kill(lost);
    std::fs::remove_dir_all(cluster.data_dir(lost)).expect("the disk is lost");
    cluster.launch(lost);
    cluster.member_mut(lost).ends_with(1, &["has already been bootstrapped", "--replace-lost-disk"]);
    cluster.launch_with(lost, &["--replace-lost-disk"]);
    cluster.await_ready(lost);
    votes_again(&cluster, lost, one, &id).await;
    load.goes_on();
    let log = cluster.log(lost);
    assert!(!log.contains("belongs to member") && log.matches("peers expect member").count() <= 1, "{log}");

    // Kill another member, so that writes need the vote of the replaced one.
    cluster.kill(other);
    cluster.await_write(&[lost, one]);
    cluster.restart(other);
    cluster.stop(lost);
    cluster.launch_with(lost, &["--replace-lost-disk"]);
    cluster.member_mut(lost).ends_with(1, &["is in order, so there is no lost disk to replace"]);

    // Damage the superblocks, so that the member's identity can no longer be read from its log.
    let id = cluster.id(lost, one);
    for copy in ["superblock-a", "superblock-b"] {
        std::fs::write(cluster.data_dir(lost).join("wal").join(copy), [7; 512]).expect("damage");
    }
    cluster.launch(lost);
    cluster.member_mut(lost).ends_with(1, &["cannot be trusted"]);
    cluster.launch_with(lost, &["--replace-lost-disk"]);
    cluster.await_ready(lost);
    assert!(cluster.data_dir(lost).with_extension("lost-1").exists(), "it is kept for examination");
    votes_again(&cluster, lost, one, &id).await;
    cluster.agree_so_far().await;
    load.ends_kept(&cluster.endpoint(lost)).await;
}

/// Waits until member `at` is a voter. Asserts that member `by` lists it under an id other than `old`.
async fn votes_again(cluster: &Cluster, at: usize, by: usize, old: &str) {
    let begun = std::time::Instant::now();
    while raw::status(&cluster.endpoint(at))
        .await
        .is_none_or(|status| status.is_learner || status.leader == 0)
    {
        assert!(begun.elapsed() < TIMEOUT, "it is never promoted");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // The status shows the promotion before the membership change is complete, so wait for that, too.
    wipe::all_vote(cluster, by, at).await.unwrap_or_else(|why| panic!("{why}"));
    assert_ne!(cluster.id(at, by), old, "it came back under its old name");
}

async fn a_damaged_state_is_set_aside_and_sent_anew(protocol: &str) {
    let mut cluster = Cluster::start(setup(3).protocol(protocol));
    let load = Load::on(&cluster, &[0, 1]);
    load.goes_on();
    cluster.stop(2);
    let state = cluster.data_dir(2).join("state");
    let file = std::fs::read_dir(&state).expect("a directory").flatten().map(|entry| entry.path());
    let file = file.into_iter().find(|path| path.extension().is_some_and(|end| end == "redb"));
    let file = file.expect("a state");
    let mut bytes = std::fs::read(&file).expect("read");
    bytes.iter_mut().for_each(|byte| *byte ^= 0x10);
    std::fs::write(&file, bytes).expect("damage");
    cluster.launch_among(2, &[0, 1, 2], &[]);
    cluster.await_ready(2);
    assert!(cluster.data_dir(2).join("state.damaged-1").exists());
    let said = cluster.member(2).said();
    assert!(said.contains("the state cannot be used, is set aside"), "{said}");
    cluster.agree_so_far().await;
    // Member 2 is still a voter under its old id. With member 1 down, a write can only succeed with its vote.
    cluster.kill(1);
    cluster.await_write(&[2]);
    load.ends_kept(&cluster.endpoint(0)).await;
}

async fn a_damaged_log_is_read_around_and_named(protocol: &str) {
    let mut cluster = Cluster::start(setup(3).protocol(protocol));
    let load = Load::on(&cluster, &[0, 1]);
    for _ in 0..4 {
        load.goes_on();
    }
    // Let member 2 catch up, since the puts do not wait for it. Its log must have intact frames after the one
    // that is damaged below.
    cluster.agree_so_far().await;
    // Kill the member instead of stopping it. Then it has most likely written no checkpoint, and needs its
    // log to restart.
    cluster.kill(2);
    spoil_a_frame(&cluster, 2);
    cluster.restart(2);
    let said = cluster.member(2).said();
    assert!(said.contains("wal-0000000000000001.log is damaged at byte"), "{said}");
    cluster.agree_so_far().await;
    load.goes_on();
    cluster.kill(1);
    cluster.await_write(&[2]);
    load.ends_kept(&cluster.endpoint(0)).await;
}

/// While one member is down, all the other members are replaced. When it comes back, it does not know the
/// address of any current member, so the new members must connect to it.
#[tokio::test(flavor = "multi_thread")]
async fn who_was_away_while_all_others_were_replaced_learns_of_those_who_came() {
    let mut cluster = Cluster::found(setup(5).flag(LAX), 3);
    cluster.kill(2);
    // Member 2 may have been the leader, so wait until writes succeed again.
    cluster.await_write(&[0, 1]);
    cluster.grow(3, 0, &[0, 1, 2, 3]);
    cluster.grow(4, 0, &[0, 1, 2, 3, 4]);
    for gone in [0, 1] {
        cluster.ok(3, &["member", "remove", &cluster.id(gone, 3)]);
        cluster.ends_as_removed(gone);
    }
    // Apart from itself, member 2 knows only the two removed members. Its flags name no others either.
    cluster.launch_among(2, &[0, 1, 2], &[]);
    cluster.await_ready(2);
    cluster.agree_among(&[2, 3, 4]).await;
    cluster.kill(3);
    cluster.await_write(&[2, 4]);
}

/// `quorate_log_repairing` is 1 until the member has fetched the entries that its disk has lost.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_refills_its_log_says_so() {
    const VALUE: &str = "the value that is damaged";
    let mut cluster = start(3);
    // Without member 0, each write waits for a frame of its own in the log of member 2.
    [0, 2].iter().for_each(|&at| cluster.kill(at));
    let files = std::fs::read_dir(cluster.data_dir(2).join("state")).expect("a folder");
    let paths = files.map(|file| file.expect("a file").path());
    let checkpoint = Vec::from_iter(paths.map(|path| (std::fs::read(&path).expect("read"), path)));
    cluster.restart(2);
    cluster.retry(&[1, 2], &["put", "key", VALUE], quorate_harness::TIMEOUT);
    (0..3).for_each(|_| cluster.await_write(&[1, 2]));
    [1, 2].iter().for_each(|&at| cluster.kill(at));
    // A later checkpoint may cover the damaged entry, and the member would then lack nothing.
    checkpoint.iter().for_each(|(bytes, path)| std::fs::write(path, bytes).expect("written"));
    let log = cluster.data_dir(2).join("wal/wal-0000000000000001.log");
    let mut bytes = std::fs::read(&log).expect("read");
    let at = bytes.windows(VALUE.len()).position(|it| it == VALUE.as_bytes()).expect("the value");
    bytes[at] ^= 0x10;
    std::fs::write(&log, bytes).expect("damage");
    // Alone, the member cannot serve clients, so read its metrics at a separate metrics URL.
    cluster.launch_monitored(2);
    shows(&cluster.spare_url(2), "quorate_log_repairing 1");
    [0, 1].iter().for_each(|&at| cluster.launch_among(at, &[0, 1, 2], &[]));
    cluster.shows(2, "quorate_log_repairing 0");
    cluster.agree_among(&[0, 1, 2]).await;
}

/// Corrupts one of the first frames of a stopped member's log. Frames begin at sector boundaries.
fn spoil_a_frame(cluster: &Cluster, at: usize) {
    let log = cluster.data_dir(at).join("wal").join("wal-0000000000000001.log");
    let mut bytes = std::fs::read(&log).expect("read");
    let frame = (4..16).map(|sector| sector * 512).find(|&at| bytes[at] != 0).expect("a frame");
    bytes[frame + 8..frame + 400].iter_mut().for_each(|byte| *byte ^= 0x10);
    std::fs::write(&log, bytes).expect("damage");
}

mod long {
    use super::*;

    /// A transfer stops all writes until it ends, which here would take longer than the put may.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_transfer_to_a_member_that_is_catching_up_stops_no_writes() {
        let flags = [LAX, "--election-timeout=50000", "--snapshot-count=5", "--snapshot-rate-bytes=100000"];
        let mut cluster = Cluster::found(flags.into_iter().fold(setup(3), |setup, it| setup.flag(it)), 1);
        cluster.grow(1, 0, &[0, 1]);
        cluster.grow(2, 0, &[0, 1, 2]);
        cluster.kill(2);
        for number in 0..100 {
            cluster.raw(0).call(raw::put(number.to_string(), vec![number; 100_000])).await.expect("a put");
        }
        // The log is cut after a checkpoint.
        for _ in 0..2 {
            cluster.await_checkpoint(&[0]).await;
        }
        cluster.launch(2);
        cluster.member_mut(2).says("receiving a snapshot");
        let has_asked = || {
            let moved = cluster.run(&[0], &["move-leader", "m2", "--command-timeout=3s"]);
            assert!(!moved.status.success() && !format!("{moved:?}").contains("transferee"), "{moved:?}");
            cluster.log(0).contains("move-leader")
        };
        wait_until!(has_asked(), TIMEOUT, "the request does not arrive");
        cluster.ok(0, &["put", "k", "v", "--command-timeout=20s"]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_member_that_moves_is_found_again_and_joiners_are_checked() {
        let mut cluster = Cluster::found(setup(4).flag(LAX), 3);
        let load = Load::on(&cluster, &[0, 1]);
        let (id, moved) = (cluster.id(2, 0), cluster.spare_url(2));
        let (one, taken) = (cluster.endpoint(0), cluster.peer_url(1));
        let said = refused(&["member", "update", &id, "--peer-urls", &taken, "--endpoints", &one], 1);
        assert!(said.contains("etcdserver: Peer URLs already exists"), "{said}");
        cluster.stop(2);
        // The stopped member may have been the leader, so wait until writes succeed again.
        cluster.await_write(&[0]);
        ok(&["member", "update", &id, "--peer-urls", &moved, "--endpoints", &one]);
        // A member that has run before ignores `--initial-cluster`, which here lists no other member.
        let flags = ["--listen-peer-urls", &moved, "--initial-advertise-peer-urls", &moved];
        cluster.launch_with(2, &[&flags[..], &[&format!("--initial-cluster=m2={moved}")]].concat());
        cluster.await_ready(2);
        // With only two of three members running, the moved member is needed for a quorum.
        cluster.kill(1);
        cluster.await_write(&[2]);
        cluster.launch_among(1, &[0, 1, 2], &[]);
        cluster.await_ready(1);
        load.goes_on();
        cluster.launch_among(3, &[0, 1, 3], &["--initial-cluster-state=existing"]);
        cluster.member_mut(3).ends_with(1, &["no member has the peer URLs"]);
        let url = cluster.peer_url(3);
        cluster.ok(0, &["member", "add", "m3", "--learner", "--peer-urls", &url]);
        cluster.launch_among(3, &[0, 1, 3], &["--initial-cluster-state=existing"]);
        cluster.member_mut(3).ends_with(1, &["member count is unequal"]);
        assert!(!cluster.data_dir(3).exists(), "nothing was touched");
        load.ends_kept(&cluster.endpoint(0)).await;
    }
}
