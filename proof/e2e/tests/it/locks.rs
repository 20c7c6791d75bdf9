//! Tests of server-side locks and elections. The same calls must give the same answers as in a real etcd, and
//! a caller that goes away must be removed from the queue.
//!
//! The test looks for a real etcd in `$ETCD_BIN` and on PATH. If there is none, the answers are only compared
//! with those recorded from etcd 3.5.1. Each answer is compared as text. That text includes the revision from
//! the answer's header.
//!
//! What differs from etcd has tests of its own: lease 0, a waiter that has lost its place, and a call that
//! ends late.

use std::time::Duration;

use bytes::Bytes;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::v3electionpb as election;
use quorate_api::proto::v3lockpb as lock;
use quorate_harness::etcd::{self, Etcd};
use quorate_harness::raw::{self, Raw};
use quorate_harness::{Cluster, TIMEOUT};
use tonic::Status;

use crate::common::{setup, start};

/// How long a lock or election call must stay unanswered for the test to conclude that it is waiting.
const MOMENT: Duration = Duration::from_millis(700);

fn text(bytes: &Bytes) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Formats an answer with the revision in its header.
fn at(header: Option<pb::ResponseHeader>, what: &str) -> String {
    format!("{what} @{}", header.expect("a header").revision)
}

fn refusal(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

/// Describes an answer, or the refusal.
fn told<T>(answer: Result<T, Status>, describe: impl FnOnce(T) -> String) -> String {
    answer.map_or_else(|status| refusal(&status), describe)
}

async fn grant(raw: &Raw, id: i64) {
    let request = pb::LeaseGrantRequest { ttl: 600, id };
    raw.call(request).await.expect("a lease");
}

/// Takes a lock. Returns a text with the lock's key, or with the error.
async fn take(raw: &Raw, name: &'static str, lease: i64) -> String {
    let request = lock::LockRequest { name: name.into(), lease };
    told(raw.call(request).await, |answer| at(answer.header, &text(&answer.key)))
}

async fn release(raw: &Raw, key: &'static str) -> String {
    told(raw.call(lock::UnlockRequest { key: key.into() }).await, |answer| at(answer.header, "released"))
}

async fn campaign(raw: &Raw, lease: i64, value: &'static str) -> String {
    let request = election::CampaignRequest { name: "e".into(), lease, value: value.into() };
    told(raw.call(request).await, |answer| {
        let leader = answer.leader.expect("a leader");
        assert_eq!(leader.lease, lease);
        at(answer.header, &format!("{} {} since {}", text(&leader.name), text(&leader.key), leader.rev))
    })
}

async fn leader(raw: &Raw) -> String {
    told(raw.call(election::LeaderRequest { name: "e".into() }).await, |answer| {
        let kv = answer.kv.expect("a record");
        let record = format!("{}={} since {}", text(&kv.key), text(&kv.value), kv.create_revision);
        at(answer.header, &record)
    })
}

fn leader_key(lease: i64, rev: i64) -> Option<election::LeaderKey> {
    Some(election::LeaderKey { name: "e".into(), key: format!("e/{lease:x}").into(), rev, lease })
}

async fn proclaim(raw: &Raw, leader: Option<election::LeaderKey>, value: &'static str) -> String {
    told(raw.call(election::ProclaimRequest { leader, value: value.into() }).await, |answer| {
        at(answer.header, "proclaimed")
    })
}

async fn resign(raw: &Raw, leader: Option<election::LeaderKey>) -> String {
    told(raw.call(election::ResignRequest { leader }).await, |answer| at(answer.header, "resigned"))
}

/// Makes a call that must queue behind the lock's holder or the elected leader, and abandons the call.
/// Returns the text "waits" if the call was still unanswered then, and otherwise its answer.
async fn abandon(
    raw: &Raw,
    call: impl Future<Output = String>,
    prefix: &'static str,
    end: &'static str,
) -> String {
    let queued = async {
        await_count(raw, 2, prefix, end).await;
        tokio::time::sleep(MOMENT).await;
    };
    tokio::select! {
        answer = call => answer,
        () = queued => "waits".to_owned(),
    }
}

/// Waits until the queue of a lock or an election has this many keys, or until the timeout. Returns the last
/// [`count`].
async fn await_count(raw: &Raw, keys: usize, prefix: &'static str, end: &'static str) -> String {
    let begun = std::time::Instant::now();
    loop {
        let waiting = count(raw, prefix, end).await;
        if waiting.starts_with(&format!("{keys} ")) || begun.elapsed() > TIMEOUT {
            return waiting;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn count(raw: &Raw, prefix: &'static str, end: &'static str) -> String {
    let answer = raw.call(raw::range(prefix, end)).await.expect("a range");
    at(answer.header, &answer.count.to_string())
}

async fn locks(raw: &Raw) -> Vec<String> {
    grant(raw, 0x1a).await;
    grant(raw, 0x2b).await;
    grant(raw, -7).await;
    vec![
        take(raw, "l", 0x1a).await,
        take(raw, "l", 0x1a).await,
        take(raw, "l", 999).await,
        // A caller that cancels its `Lock` call is removed from the lock's queue of waiters.
        abandon(raw, take(raw, "l", 0x2b), "l/", "l0").await,
        await_count(raw, 1, "l/", "l0").await,
        release(raw, "l/1a").await,
        release(raw, "l/1a").await,
        release(raw, "").await,
        take(raw, "l", -7).await,
        take(raw, "own", 0x2b).await,
        count(raw, "l/", "l0").await,
    ]
}

const LOCKS: [&str; 11] = [
    "l/1a @2",
    "l/1a @2",
    "Unknown: etcdserver: requested lease not found",
    "waits",
    "1 @4",
    "released @5",
    "released @5",
    "Unknown: etcdserver: key is not provided",
    "l/-7 @6",
    "own/2b @7",
    "1 @7",
];

/// Makes the calls to the election service. Must run after [`locks`], because the expected answers assume
/// that the store is at revision 7.
async fn elections(raw: &Raw) -> Vec<String> {
    let no_leader = leader(raw).await;
    let request = election::LeaderRequest { name: "e".into() };
    // Observe in a separate task. Both Quorate and etcd send the headers of this stream only with its first
    // message, so the call blocks until there is a leader.
    let observer = raw.clone();
    let (report_value, mut has_value) = tokio::sync::watch::channel(false);
    let observed = tokio::spawn(async move {
        let mut observed = observer.receive(&request).await.expect("a stream");
        let mut values = Vec::new();
        while !values.last().is_some_and(|value: &String| value.starts_with("last")) {
            let next = tokio::time::timeout(Duration::from_secs(20), observed.next()).await;
            let answer = next.expect("in time").expect("no error").expect("a message");
            let kv = answer.kv.expect("a record");
            values.push(format!("{} @{}", text(&kv.value), kv.mod_revision));
            report_value.send_replace(true);
        }
        values.join(", ")
    });
    // Give the observer time to begin while there is no leader. In case it begins later, wait until it has
    // seen the first value before changing that value.
    tokio::time::sleep(MOMENT).await;
    let elected = campaign(raw, 0x1a, "one").await;
    has_value.changed().await.expect("the observer");
    let mut answers = vec![
        no_leader,
        elected,
        campaign(raw, 0x1a, "two").await,
        leader(raw).await,
        abandon(raw, campaign(raw, 0x2b, "other"), "e/", "e0").await,
        await_count(raw, 1, "e/", "e0").await,
        proclaim(raw, leader_key(0x1a, 8), "three").await,
        proclaim(raw, leader_key(0x1a, 7), "wrong").await,
        proclaim(raw, None, "").await,
        resign(raw, leader_key(0x1a, 7)).await,
        leader(raw).await,
        resign(raw, leader_key(0x1a, 8)).await,
        resign(raw, None).await,
        leader(raw).await,
    ];
    campaign(raw, 0x2b, "last").await;
    answers.push(observed.await.expect("the observer"));
    answers
}

const ELECTIONS: [&str; 15] = [
    "Unknown: election: no leader",
    "e e/1a since 8 @8",
    "e e/1a since 8 @8",
    "e/1a=two since 8 @9",
    "waits",
    "1 @11",
    "proclaimed @12",
    "Unknown: election: not leader",
    "Unknown: \"leader\" field must be provided",
    "resigned @12",
    "e/1a=three since 8 @12",
    "resigned @13",
    "Unknown: \"leader\" field must be provided",
    "Unknown: election: no leader",
    "one @8, two @9, three @12, last @14",
];

#[tokio::test(flavor = "multi_thread")]
async fn locks_and_elections_answer_as_those_of_genuine_etcd() {
    let ours = start(1);
    let raw = raw::at(&ours.endpoint(0));
    assert_eq!(locks(&raw).await, LOCKS);
    assert_eq!(elections(&raw).await, ELECTIONS);
    for binary in etcd::find() {
        let etcd = Etcd::start(&binary);
        let raw = raw::at(&etcd.endpoint());
        assert_eq!(locks(&raw).await, LOCKS, "etcd {}", etcd.version);
        assert_eq!(elections(&raw).await, ELECTIONS, "etcd {}", etcd.version);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_and_a_campaign_need_a_lease() {
    let cluster = start(1);
    let raw = cluster.raw(0);
    for answer in [take(&raw, "e", 0).await, campaign(&raw, 0, "one").await] {
        assert!(answer.starts_with("InvalidArgument: ") && answer.contains("grant one"), "{answer}");
    }
    assert_eq!(count(&raw, "e/", "e0").await, "0 @1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_that_has_lost_its_place_does_not_win() {
    let cluster = start(1);
    let raw = cluster.raw(0);
    let revoke = async |id| _ = raw.call(pb::LeaseRevokeRequest { id }).await.expect("revoked");
    for (is_lock, is_put_again) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut calls = Vec::new();
        for lease in 1..=3 {
            grant(&raw, lease).await;
            let caller = raw.clone();
            calls.push(tokio::spawn(async move {
                if is_lock { take(&caller, "e", lease).await } else { campaign(&caller, lease, "").await }
            }));
            let queued = await_count(&raw, calls.len(), "e/", "e0").await;
            assert!(queued.starts_with(&format!("{lease} ")), "{queued}");
        }
        revoke(2).await;
        grant(&raw, 2).await;
        if is_put_again {
            raw.call(pb::PutRequest { lease: 2, ..raw::put("e/2", "") }).await.expect("a put");
        }
        revoke(1).await;
        let mut answers = Vec::new();
        for call in calls {
            answers.push(tokio::time::timeout(TIMEOUT, call).await.expect("in time").expect("no panic"));
        }
        let lost = if is_lock { "mutex: session is expired" } else { "election: not leader" };
        assert_eq!(answers[1], format!("Unknown: {lost}"), "put again: {is_put_again}");
        assert!(answers[2].contains("e/3 "), "{answers:?}");
        // The loser has not deleted a key that is no longer its own.
        let left = raw.call(raw::range("e/2", "")).await.expect("a range").count;
        assert_eq!(left, i64::from(is_put_again));
        revoke(2).await;
        revoke(3).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_ends_late_leaves_the_lock_to_its_repetition() {
    let cluster = Cluster::start(setup(3).with_stable_leader());
    let status = raw::status(&cluster.endpoint(0)).await.expect("a status");
    let follower = usize::from(status.leader == status.header.expect("a header").member_id);
    let (paused, other) = (cluster.raw(follower), cluster.raw(2));
    grant(&other, 1).await;
    grant(&other, 2).await;
    assert!(take(&other, "l", 1).await.starts_with("l/1 "));
    let first_call = tokio::spawn(paused.call(lock::LockRequest { name: "l".into(), lease: 2 }));
    assert!(await_count(&paused, 2, "l/", "l0").await.starts_with("2 "));

    cluster.hang(follower, true);
    first_call.abort();
    assert!(release(&other, "l/1").await.starts_with("released "));
    assert!(take(&other, "l", 2).await.starts_with("l/2 "));
    cluster.hang(follower, false);
    // These calls follow the cancellation on its connection, so the put is proposed after the deletion.
    count(&paused, "l/", "l0").await;
    paused.call(raw::put("later", "")).await.expect("a put");
    assert!(count(&other, "l/", "l0").await.starts_with("1 "), "the holder has lost its key");
}

/// Ten callers at three members ask for one lock. Only one holds it at a time, and each gets its turn.
#[tokio::test(flavor = "multi_thread")]
async fn a_lock_has_one_holder() {
    let cluster = start(3);
    let holders = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let callers = (0..10).map(|caller| {
        let (raw, holders) = (cluster.raw(caller % 3), std::sync::Arc::clone(&holders));
        tokio::spawn(async move {
            let lease = raw.call(pb::LeaseGrantRequest { ttl: 600, id: 0 }).await.expect("a lease").id;
            let request = lock::LockRequest { name: "one".into(), lease };
            let key = raw.call(request).await.expect("the lock").key;
            assert_eq!(holders.fetch_add(1, std::sync::atomic::Ordering::SeqCst), 0);
            tokio::time::sleep(Duration::from_millis(20)).await;
            holders.fetch_sub(1, std::sync::atomic::Ordering::SeqCst);
            raw.call(lock::UnlockRequest { key }).await.expect("released");
        })
    });
    for caller in callers.collect::<Vec<_>>() {
        tokio::time::timeout(TIMEOUT, caller).await.expect("in time").expect("a holder");
    }
}

/// When a member stops, the callers that wait there for a lock or an election get an error at once. They
/// repeat their calls at another member, and get their turn there.
#[tokio::test(flavor = "multi_thread")]
async fn waiting_callers_do_not_delay_the_end_of_a_member() {
    let mut cluster = start(3);
    let (ending, other) = (cluster.raw(0), cluster.raw(1));
    grant(&other, 1).await;
    grant(&other, 2).await;
    assert!(take(&other, "l", 1).await.starts_with("l/1 "));
    assert!(campaign(&other, 1, "one").await.starts_with("e e/1"));
    let request = election::LeaderRequest { name: "e".into() };
    let mut observed = ending.receive(&request).await.expect("a stream");
    observed.next().await.expect("a leader").expect("a leader");
    let lock = ending.call(lock::LockRequest { name: "l".into(), lease: 2 });
    let campaign = ending.call(election::CampaignRequest { name: "e".into(), lease: 2, value: "two".into() });
    let waiting = [
        tokio::spawn(async move { lock.await.expect_err("no lock") }),
        tokio::spawn(async move { campaign.await.expect_err("no leadership") }),
        tokio::spawn(async move { observed.next().await.expect_err("the end") }),
    ];
    let begun = std::time::Instant::now();
    while !count(&other, "e/", "e0").await.starts_with("2 ")
        || !count(&other, "l/", "l0").await.starts_with("2 ")
    {
        assert!(begun.elapsed() < TIMEOUT, "both wait");
    }

    cluster.member_mut(0).signal(rustix::process::Signal::TERM);
    cluster.member_mut(0).ends_with(0, &[" stopped\n"]);
    assert!(!cluster.log(0).contains("requests have not finished"));
    for caller in waiting {
        assert_eq!(refusal(&caller.await.expect("no panic")), "Unavailable: etcdserver: server stopped");
    }
    assert!(release(&other, "l/1").await.starts_with("released "));
    assert!(take(&other, "l", 2).await.starts_with("l/2 "));
    assert!(count(&other, "l/", "l0").await.starts_with("1 "));
}
