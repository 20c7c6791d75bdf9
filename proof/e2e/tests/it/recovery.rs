//! Tests how members recover. A member that was down catches up from the log or from a snapshot, even if it
//! is killed while it does so. Further tests suspend a member that has clients, interrupt a compaction, and
//! damage the disk of a running member.

use std::time::{Duration, Instant};

use etcd_client::{
    Client, CompactionOptions, GetOptions, LeaseGrantOptions, LeaseTimeToLiveOptions, PutOptions,
};
use quorate_harness::follow::{self, Watcher};
use quorate_harness::proxy::{Proxies, Rule};
use quorate_harness::{Cluster, TIMEOUT};
use tokio::runtime::Handle;

use crate::common::{setup, start};

/// More puts than the number of log entries that a leader keeps for its followers (10,000 by default).
const PUTS: u64 = 20_500;

/// The number of puts in flight at a time.
const AT_ONCE: u64 = 64;

/// The delay of a slow link to a follower.
const LINK_DELAY: Duration = Duration::from_millis(400);

quorate_harness::under_each_protocol!(
    async followers_and_leaders_come_back_from_a_clean_stop,
    one_snapshot_suffices_although_the_group_keeps_writing,
    a_slow_snapshot_is_given_up_before_it_fills_the_leaders_memory,
    a_leader_that_slept_ends_no_lease_that_others_kept_alive
);

/// Puts `count` keys, many at a time; each must succeed.
async fn fill(client: &Client, prefix: &str, count: u64, value: &str) {
    let mut tasks = Vec::new();
    for lane in 0..AT_ONCE {
        let (mut client, prefix, value) = (client.clone(), prefix.to_owned(), value.to_owned());
        tasks.push(tokio::spawn(async move {
            for n in (lane..count).step_by(AT_ONCE as usize) {
                client.put(format!("{prefix}{n:06}"), value.as_str(), None).await.expect("put");
            }
        }));
    }
    for task in tasks {
        task.await.expect("every put succeeds");
    }
}

async fn count(client: &mut Client) -> i64 {
    let options = GetOptions::new().with_all_keys().with_count_only();
    client.get("", Some(options)).await.expect("get").count()
}

/// A follower is down until the leader's log no longer has the entries that it missed. It is killed
/// repeatedly while it receives a snapshot, and has all data in the end.
async fn a_follower_long_away_is_given_a_snapshot_even_if_killed_meanwhile(protocol: &str) {
    let mut cluster = Cluster::start(setup(3).protocol(protocol).with_stable_leader());
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    let mut client = cluster.client(leader).await;
    client.put("before", "1", None).await.expect("put");
    cluster.kill(away);
    fill(&client, "snapshot/", PUTS, &"v".repeat(300)).await;
    // Wait for a checkpoint, because only then is the log truncated.
    cluster.await_checkpoint(&[leader, (leader + 2) % 3]).await;
    fill(&client, "after/", 200, "v").await;
    // The leader must not keep making snapshots for a member that is down: they slow everything down.
    let made = cluster.log(leader).matches("sending a snapshot").count();
    assert!(made <= 1, "{made} snapshots were made for a member that is away");

    let line = "receiving a snapshot";
    let mut killed = 0;
    for delay_ms in [0, 10, 40, 100, 200] {
        let before = cluster.log(away).matches(line).count();
        cluster.launch(away);
        let begun = Instant::now();
        // A member that was killed may have received the whole snapshot already, and is then sent no further
        // snapshot. So after the first kill, wait only briefly for the next snapshot.
        let timeout = if killed == 0 { TIMEOUT } else { Duration::from_secs(8) };
        while cluster.log(away).matches(line).count() == before && begun.elapsed() < timeout {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        killed += usize::from(cluster.log(away).matches(line).count() > before);
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        cluster.kill(away);
        if cluster.log(away).contains("a snapshot from the leader is installed") {
            break;
        }
    }
    assert!(killed > 0, "no snapshot was ever sent: {}", cluster.post_mortem());
    cluster.restart(away);
    let (_, revision) = cluster.agree().await;
    assert!(revision > PUTS as i64);
    let mut there = cluster.client(away).await;
    assert_eq!(count(&mut there).await, PUTS as i64 + 201);

    // The data from the snapshot survives a restart, and the member can lead like any other.
    (0..3).for_each(|at| cluster.kill(at));
    cluster.start_all();
    assert_eq!(cluster.agree().await.1, revision);
    let leader = cluster.leader().await;
    let mut client = cluster.client(leader).await;
    assert_eq!(count(&mut client).await, PUTS as i64 + 201);
    for at in 0..3 {
        let leftovers = std::fs::read_dir(cluster.data_dir(at).join("state")).expect("a directory");
        let names: Vec<_> = leftovers.flatten().map(|entry| entry.file_name()).collect();
        assert!(names.len() <= 3, "member {at} keeps old state: {names:?}");
    }
}

/// What has happened while a follower returned.
#[derive(Debug)]
struct Return {
    installed_snapshots: usize,
    /// The snapshots that the leader had made when the first was installed.
    early_snapshots: usize,
    /// An upper bound on the time between two entries.
    longest_pause: Duration,
}

/// Only two causes of a further snapshot lead to another attempt. If the writer pauses, the follower catches
/// up, and may then fall behind again. And a link that is reset during a transfer starts a second one.
async fn one_snapshot_suffices_although_the_group_keeps_writing(protocol: &str) {
    let mut attempts = Vec::new();
    while attempts.len() < 8 {
        let attempt = return_under_writes(protocol).await;
        if attempt.installed_snapshots == 1 {
            return;
        }
        assert!(attempt.longest_pause >= LINK_DELAY || attempt.early_snapshots > 1, "{attempt:?}");
        attempts.push(attempt);
    }
    panic!("{attempts:?}");
}

/// The leader retains only five entries, and its link to a returning follower is slow. So it takes several
/// checkpoints between two batches of entries for that follower.
async fn return_under_writes(protocol: &str) -> Return {
    let setup = setup(3).protocol(protocol).with_stable_leader().flag("--snapshot-count=5").proxied();
    let mut cluster = Cluster::prepare(setup);
    let proxies = tokio::task::block_in_place(|| Proxies::start(&cluster)).expect("free ports");
    cluster.start_all();
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    let mut client = cluster.client(leader).await;
    // Each compaction causes a checkpoint.
    let mut write = async || {
        let revision = client.put("k", "v", None).await.expect("put").header().expect("header").revision();
        client.compact(revision, None).await.expect("compacted");
    };
    cluster.agree().await;
    cluster.kill(away);
    for _ in 0..20 {
        write().await;
    }
    cluster.await_checkpoint(&[leader]).await;
    let link = (u64::from_str_radix(&cluster.id(leader, leader), 16).expect("an id"), away);
    proxies.set(link, |rule| rule.delay = LINK_DELAY);
    let installed = |cluster: &Cluster| cluster.log(away).matches("from the leader is installed").count();
    let made = |cluster: &Cluster| cluster.log(leader).matches("sending a snapshot").count();
    let before = installed(&cluster);
    let made_before = made(&cluster);
    cluster.launch(away);
    let begun = Instant::now();
    let mut written_since = 0;
    let mut early_snapshots = 0;
    let mut times = vec![begun];
    while written_since < 100 {
        assert!(begun.elapsed() < TIMEOUT, "no snapshot arrives: {}", cluster.post_mortem());
        write().await;
        times.push(Instant::now());
        tokio::time::sleep(Duration::from_millis(10)).await;
        let made_so_far = made(&cluster) - made_before;
        match installed(&cluster) > before {
            true => written_since += 1,
            false => early_snapshots = made_so_far,
        }
    }
    cluster.agree().await;
    tokio::task::block_in_place(|| drop(proxies));
    let longest_pause = times.array_windows().map(|[from, _, to]| *to - *from).max().unwrap_or_default();
    Return { installed_snapshots: installed(&cluster) - before, early_snapshots, longest_pause }
}

/// The leader may keep 32 MiB for the follower. The snapshot would take more than a minute.
async fn a_slow_snapshot_is_given_up_before_it_fills_the_leaders_memory(protocol: &str) {
    let setup = setup(3).protocol(protocol).with_stable_leader().flag("--snapshot-count=5");
    let mut cluster =
        Cluster::start(setup.flag("--memory-limit=128MiB").flag("--snapshot-rate-bytes=262144"));
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    let mut client = cluster.client(leader).await;
    let mut write_mebibytes = async |count| {
        for _ in 0..2 * count {
            client.put("k", vec![b'v'; 512 << 10], None).await.expect("put");
        }
    };
    let await_line = async |cluster: &Cluster, line: &str| {
        let begun = Instant::now();
        while !cluster.log(leader).contains(line) {
            assert!(begun.elapsed() < TIMEOUT, "no {line:?}: {}", cluster.log(leader));
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    cluster.agree().await;
    cluster.kill(away);
    write_mebibytes(24).await;
    cluster.await_checkpoint(&[leader]).await;
    cluster.launch(away);
    await_line(&cluster, "sending a snapshot").await;
    write_mebibytes(40).await;
    await_line(&cluster, "more was written during the transfer").await;
}

/// A member that is briefly stopped is caught up from the log. A clean stop of all members loses nothing.
async fn followers_and_leaders_come_back_from_a_clean_stop(protocol: &str) {
    let mut cluster = Cluster::start(setup(3).protocol(protocol));
    for round in 0..3 {
        let leader = cluster.leader().await;
        let at = if round == 0 { (leader + 1) % 3 } else { leader };
        cluster.stop(at);
        let other = cluster.leader().await;
        assert_ne!(other, at);
        fill(&cluster.client(other).await, &format!("{round}/"), 300, "v").await;
        cluster.restart(at);
    }
    let (_, revision) = cluster.agree().await;
    assert_eq!(revision, 901);
    (0..3).for_each(|at| cluster.stop(at));
    cluster.start_all();
    assert_eq!(cluster.agree().await.1, revision);
    assert!(!cluster.log(0).contains("a snapshot from the leader is installed"), "{}", cluster.log(0));
}

/// A suspended leader is replaced. When it resumes, it must not revoke leases that were renewed meanwhile.
async fn a_leader_that_slept_ends_no_lease_that_others_kept_alive(protocol: &str) {
    let cluster = Cluster::start(setup(3).protocol(protocol));
    let mut made = cluster.client(cluster.leader().await).await;
    made.lease_grant(3, Some(LeaseGrantOptions::new().with_id(7))).await.expect("grant");
    made.put("held", "x", Some(PutOptions::new().with_lease(7))).await.expect("put");
    for _ in 0..2 {
        let asleep = cluster.leader().await;
        cluster.hang(asleep, true);
        let awake = (asleep + 1) % 3;
        let mut client = cluster.client(awake).await;
        let (mut keeper, mut answers) = client.lease_keep_alive(7).await.expect("keep-alive");
        // Renew the lease until well after the suspended member has resumed.
        for beat in 0..13 {
            if beat == 9 {
                wakes_to_the_present(&cluster, asleep, &mut client).await;
            }
            keeper.keep_alive().await.expect("asked");
            let answer = answers.message().await.expect("no error").expect("an answer");
            assert_eq!(answer.ttl(), 3, "the lease is gone: {}", cluster.post_mortem());
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        assert_eq!(client.get("held", None).await.expect("get").count(), 1);
        cluster.agree().await;
    }
}

/// Resumes a suspended leader, and checks that it does not answer reads from its outdated state.
async fn wakes_to_the_present(cluster: &Cluster, asleep: usize, awake: &mut Client) {
    let put = awake.put("fresh", "x", None).await.expect("put");
    let revision = put.header().expect("header").revision();
    let mut sleeper = cluster.client(asleep).await;
    let mut reads = Vec::new();
    for _ in 0..8 {
        let mut client = sleeper.clone();
        reads.push(tokio::spawn(async move { client.get("fresh", None).await }));
    }
    cluster.hang(asleep, false);
    for read in reads {
        let kvs = read.await.expect("no panic").expect("get").take_kvs();
        assert_eq!(kvs.first().map(etcd_client::KeyValue::mod_revision), Some(revision), "a stale read");
    }
    let kvs = sleeper.get("fresh", None).await.expect("get").take_kvs();
    assert_eq!(kvs.first().map(etcd_client::KeyValue::mod_revision), Some(revision), "a stale read");
}

/// All members are killed right after a compaction is requested, before it can have been carried out. After
/// the restart, all must have the same leases and the same remaining history.
#[tokio::test(flavor = "multi_thread")]
async fn a_compaction_cut_short_is_finished_and_leases_come_back() {
    let mut cluster = start(3);
    let leader = cluster.leader().await;
    let mut client = cluster.client(leader).await;
    client.lease_grant(600, Some(LeaseGrantOptions::new().with_id(9))).await.expect("grant");
    client.put("held", "x", Some(PutOptions::new().with_lease(9))).await.expect("put");
    for _ in 0..8 {
        fill(&client, "versions/", 500, "v").await;
    }
    client.delete("versions/", Some(etcd_client::DeleteOptions::new().with_prefix())).await.expect("delete");
    fill(&client, "versions/", 100, "w").await;
    let revision = 2 + 4_000 + 1 + 100;
    client.compact(revision - 50, None).await.expect("compact");
    (0..3).for_each(|at| cluster.kill(at));
    cluster.start_all();
    let before = cluster.agree().await;
    assert_eq!(before.1, revision);
    let mut physical = true;
    for at in 0..3 {
        let mut client = cluster.client(at).await;
        assert_eq!(client.get("versions/", Some(prefix())).await.expect("get").count(), 100);
        let old = client.get("versions/", Some(prefix().with_revision(revision - 51))).await;
        assert!(old.expect_err("it was compacted").to_string().contains("has been compacted"));
        let kept = client.get("versions/", Some(prefix().with_revision(revision - 20))).await.expect("get");
        assert_eq!(kept.count(), 80);
        let lease = client.lease_time_to_live(9, Some(LeaseTimeToLiveOptions::new().with_keys())).await;
        let lease = lease.expect("time to live");
        assert!(lease.ttl() > 590 && lease.keys() == [b"held".to_vec()], "{lease:?}");
        if std::mem::take(&mut physical) {
            let options = CompactionOptions::new().with_physical();
            client.compact(revision - 20, Some(options)).await.expect("compact");
        }
    }
    cluster.agree().await;
    (0..3).for_each(|at| cluster.kill(at));
    cluster.start_all();
    assert_eq!(cluster.agree().await.1, revision);
}

fn prefix() -> GetOptions {
    GetOptions::new().with_prefix()
}

/// A running member detects and reports damage to its disk. A restart then repairs the damage.
#[tokio::test(flavor = "multi_thread")]
async fn damage_is_found_while_a_member_runs_and_repaired_by_a_restart() {
    let mut cluster = start(3);
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    fill(&cluster.client(leader).await, "scrubbed/", 300, "v").await;
    cluster.agree().await;
    cluster.shows(away, "quorate_wal_damaged_places 0");

    let log = cluster.data_dir(away).join("wal");
    let files = std::fs::read_dir(log).expect("a directory").flatten().map(|entry| entry.path());
    let held = |file: &std::path::PathBuf| {
        let bytes = std::fs::read(file).expect("a file");
        bytes.windows(15).position(|window| window == b"scrubbed/000150")
    };
    let (file, at) = files.filter_map(|file| held(&file).map(|at| (file, at))).next().expect("the entry");
    let mut bytes = std::fs::read(&file).expect("a file")[at..=at].to_vec();
    bytes[0] ^= 4;
    let open = std::fs::File::options().write(true).open(&file).expect("the file");
    std::os::unix::fs::FileExt::write_all_at(&open, &bytes, at as u64).expect("a byte");

    cluster.shows(away, "quorate_wal_damaged_places 1");
    cluster.member_mut(away).says("restart this member while the others are healthy");
    cluster.stop(away);
    cluster.restart(away);
    cluster.shows(away, "quorate_log_repairing 0");
    cluster.agree().await;
    assert_eq!(count(&mut cluster.client(away).await).await, 300);
}

mod long {
    use super::*;

    quorate_harness::under_each_protocol!(
        async a_follower_long_away_is_given_a_snapshot_even_if_killed_meanwhile
    );

    /// A client watches through a follower, which is suspended until the leader's log no longer has the
    /// entries that the follower missed. The follower then catches up from a snapshot, and the watch must
    /// still get every event.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_watch_survives_the_snapshot_its_member_is_given() {
        let mut cluster = Cluster::prepare(setup(3).with_stable_leader().proxied());
        let proxies = tokio::task::block_in_place(|| Proxies::start(&cluster)).expect("free ports");
        cluster.start_all();
        let leader = cluster.leader().await;
        let asleep = (leader + 1) % 3;
        let link = (u64::from_str_radix(&cluster.id(leader, leader), 16).expect("an id"), asleep);
        let mut writer = cluster.client(leader).await;
        let mut watcher = Watcher::start(&Handle::current(), vec![cluster.endpoint(asleep)], 0, 1);
        writer.put("before", "1", None).await.expect("put");
        watcher.reaches(2).await.expect("an event");
        cluster.hang(asleep, true);
        // Cut the link, too. Otherwise the entries could stay in the connection's buffers until the member
        // resumes, and it would need no snapshot.
        proxies.set(link, |rule| *rule = Rule { cut: true, epoch: 1, ..*rule });
        fill(&writer, "asleep/", PUTS, &"v".repeat(300)).await;
        cluster.await_checkpoint(&[leader, (leader + 2) % 3]).await;
        fill(&writer, "later/", 300, "v").await;
        proxies.set(link, |rule| *rule = Rule { cut: false, epoch: 2, ..*rule });
        cluster.hang(asleep, false);
        let revision = 2 + PUTS as i64 + 300;
        let got = cluster.client(asleep).await.get("later/000299", None).await.expect("get");
        assert_eq!((got.count(), got.header().expect("header").revision()), (1, revision));
        let stream = watcher.finish(revision as u64).await.expect("all events");
        let is_installed = || cluster.log(asleep).contains("a snapshot from the leader is installed");
        quorate_harness::wait_until!(is_installed(), TIMEOUT, "it needed no snapshot");
        assert_eq!(watcher.resumed(), 0, "the watch was cut off");
        let history =
            follow::history(vec![cluster.endpoint(leader)], 0, revision as u64).await.expect("all events");
        let verdict = quorate_checker::events::check(&history)
            .and_then(|()| quorate_checker::watch::check(&stream, &history));
        verdict.unwrap_or_else(|violation| panic!("{violation}\n{}", cluster.post_mortem()));
        tokio::task::block_in_place(|| drop(proxies));
    }
}
