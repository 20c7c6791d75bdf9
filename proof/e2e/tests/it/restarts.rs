//! Restarts the members one by one, as every upgrade does, while clients keep sending requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use quorate_harness::proxy::{Proxies, Rule};
use quorate_harness::{Cluster, Setup, TIMEOUT, raw, wait_until};
use rustix::process::Signal;

use crate::common::setup;

quorate_harness::under_each_protocol!(
    async rolling_restarts_fail_no_request,
    a_leader_stops_behind_slow_links_and_no_request_fails,
    a_leader_stops_while_its_followers_stall_and_no_request_fails,
    a_leader_that_stops_takes_no_write_after_its_transfer_has_timed_out
);

const ALL: [usize; 3] = [0, 1, 2];
const CLIENTS: usize = 6;

/// Returns true if the server cannot have seen the call: the connection was refused, or the server's GOAWAY
/// excludes the call. Such a call is safe to retry, and many gRPC libraries retry it automatically.
fn was_not_taken(status: &tonic::Status) -> bool {
    let text = format!("{status:?}");
    let reasons = [
        "Connection refused",
        "not a result of an error",
        "GoAway(b\"\", NO_ERROR, Remote)",
        "refused stream",
        "canceled",
        "dispatch task is gone",
    ];
    reasons.iter().any(|reason| text.contains(reason))
}

/// Creates keys until `is_over` is set, sending each put to the next member in turn. Returns the number of
/// keys created.
async fn create_keys(
    endpoints: Vec<String>,
    client: usize,
    is_over: Arc<AtomicBool>,
    refused: Arc<AtomicUsize>,
) -> usize {
    let members: Vec<raw::Raw> = endpoints.iter().map(|endpoint| raw::at(endpoint)).collect();
    let (mut created, mut at) = (0, client);
    while !is_over.load(Ordering::Relaxed) {
        let key = format!("{client}/{created}");
        let put = raw::put(key.clone(), "v");
        let count = members.len();
        match members[at % count].call(put).await {
            Ok(_) => created += 1,
            Err(status) if was_not_taken(&status) => _ = refused.fetch_add(1, Ordering::Relaxed),
            Err(status) => panic!("{key} at member {}: {status:?}", at % count),
        }
        at += 1;
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    created
}

async fn rolling_restarts_fail_no_request(protocol: &str) {
    let mut cluster = Cluster::start(setup(3).protocol(protocol));
    cluster.leader().await;
    let endpoints: Vec<String> = ALL.iter().map(|&at| cluster.endpoint(at)).collect();
    let (is_over, refused) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
    let clients: Vec<_> = (0..CLIENTS)
        .map(|client| {
            tokio::spawn(create_keys(endpoints.clone(), client, Arc::clone(&is_over), Arc::clone(&refused)))
        })
        .collect();
    for round in 0..6 {
        // Restart the leader in even iterations, and a follower in odd ones.
        let leader = cluster.leader().await;
        let at = if round % 2 == 0 { leader } else { (leader + 1) % 3 };
        cluster.stop(at);
        cluster.restart(at);
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    is_over.store(true, Ordering::Relaxed);
    let mut created = 0;
    for client in clients {
        created += client.await.expect("no call failed");
    }
    let answer = raw::at(&endpoints[0]).call(raw::range("0", "9")).await.expect("a read");
    assert_eq!(answer.count, created as i64);
    assert!(answer.kvs.iter().all(|kv| kv.version == 1), "each was applied once");
    assert!(created > 100, "{created} keys, {refused:?} calls refused");
}

/// A cluster whose members reach each other through proxies, so that a test can delay or cut their links.
struct Proxied {
    cluster: Cluster,
    proxies: Proxies,
    leader: usize,
    ids: Vec<u64>,
}

impl Proxied {
    async fn start(setup: Setup) -> Proxied {
        let mut cluster = Cluster::prepare(setup.proxied());
        // `Proxies::start` blocks on a runtime of its own, so it needs `block_in_place`.
        let proxies = tokio::task::block_in_place(|| Proxies::start(&cluster)).expect("free ports");
        cluster.start_all();
        cluster.raw(0).call(raw::put("first", "v")).await.expect("a put");
        cluster.agree().await;
        let mut ids = Vec::new();
        for at in ALL {
            let status = raw::status(&cluster.endpoint(at)).await.expect("it serves");
            ids.push(status.header.expect("a header").member_id);
        }
        Proxied { leader: cluster.leader().await, cluster, proxies, ids }
    }

    fn followers(&self) -> [usize; 2] {
        [1, 2].map(|step| (self.leader + step) % 3)
    }

    /// Waits until the leader has logged one of these texts after it began to stop.
    fn await_log_after_signal(&self, texts: &[&str]) {
        let has_logged = || {
            let log = self.cluster.log(self.leader);
            let after = log.split_once("received SIGTERM").map_or("", |(_, after)| after);
            texts.iter().any(|text| after.contains(text))
        };
        wait_until!(has_logged(), TIMEOUT, "the leader logs none of {texts:?}");
    }

    fn set_links_from(&self, members: &[usize], change: fn(&mut Rule)) {
        for &from in members {
            ALL.into_iter().for_each(|to| self.proxies.set((self.ids[from], to), change));
        }
    }

    /// Puts keys at the followers, 50 ms apart, each without waiting for the one before. Panics if a call
    /// fails.
    fn put_at_followers(&self, count: usize) -> tokio::task::JoinHandle<()> {
        let followers = self.followers().map(|at| self.cluster.raw(at));
        tokio::spawn(async move {
            let mut puts = Vec::new();
            for number in 0..count {
                puts.push(tokio::spawn(followers[number % 2].call(raw::put(format!("k{number}"), "v"))));
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            for put in puts {
                put.await.expect("no panic").expect("no call failed");
            }
        })
    }
}

/// During its leadership transfer, the leader rejects forwarded requests, and the followers forward them to
/// its successor. Over slow links those round trips take long, but no request may fail. A slow disk would
/// delay them in the same way.
async fn a_leader_stops_behind_slow_links_and_no_request_fails(protocol: &str) {
    let timing = setup(3).flag("--heartbeat-interval=1000").flag("--election-timeout=10000");
    let mut proxied = Proxied::start(timing.protocol(protocol)).await;
    proxied.set_links_from(&ALL, |rule| rule.delay = Duration::from_millis(400));
    let puts = proxied.put_at_followers(60);
    tokio::time::sleep(Duration::from_millis(500)).await;
    tokio::task::block_in_place(|| proxied.cluster.stop(proxied.leader));
    puts.await.expect("no call failed");
    tokio::task::block_in_place(|| drop(proxied));
}

/// The stopping leader loses its quorum before it has a successor. It must keep running, because the
/// followers have forwarded requests to it. They may resend a request only after this leader has told them
/// that it did not accept the request.
async fn a_leader_stops_while_its_followers_stall_and_no_request_fails(protocol: &str) {
    let mut proxied = Proxied::start(setup(3).protocol(protocol)).await;
    proxied.set_links_from(&proxied.followers(), |rule| rule.cut = true);
    proxied.cluster.member(proxied.leader).signal(Signal::TERM);
    let puts = proxied.put_at_followers(10);
    proxied.await_log_after_signal(&["role=Follower"]);
    // Keep the links cut for more than three heartbeats. A member that did not wait for a successor would
    // have exited by then.
    tokio::time::sleep(Duration::from_millis(700)).await;
    proxied.proxies.heal();
    puts.await.expect("no call failed");
    tokio::task::block_in_place(|| {
        proxied.cluster.member_mut(proxied.leader).ends_with(0, &[]);
        drop(proxied);
    });
}

/// The leadership transfer times out, although its target has already begun to campaign. The old leader must
/// not accept writes again: the target's election would discard them.
async fn a_leader_that_stops_takes_no_write_after_its_transfer_has_timed_out(protocol: &str) {
    let mut proxied = Proxied::start(setup(3).protocol(protocol).flag("--election-timeout=5000")).await;
    proxied.set_links_from(&proxied.followers(), |rule| rule.cut = true);
    proxied.cluster.member(proxied.leader).signal(Signal::TERM);
    let puts = proxied.put_at_followers(10);
    // Wait until the transfer has ended. Either it times out, and the leader logs that it leads again, or the
    // leader loses its quorum first and becomes a follower.
    proxied.await_log_after_signal(&["leader=\"", "role=Follower"]);
    tokio::time::sleep(Duration::from_millis(500)).await;
    proxied.proxies.heal();
    puts.await.expect("no call failed");
    tokio::task::block_in_place(|| {
        proxied.cluster.member_mut(proxied.leader).ends_with(0, &[]);
        drop(proxied);
    });
}

/// CheckQuorum is the leader's periodic check that a majority still answers. Each check clears the leader's
/// record of active followers, so until a follower answers again, the leader has no successor to choose. The
/// test tries to send SIGTERM within that window, and reads from the log whether it hit the window. After a
/// miss it tries again with a longer election timeout.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stops_right_after_check_quorum_transfers_its_leadership() {
    for election_ms in [8000, 16_000, 24_000] {
        if stop_between_quorum_checks(election_ms).await {
            return;
        }
    }
    panic!("no leader has waited for its followers and then transferred its leadership");
}

/// Returns true if the leader had no candidate for a successor when it began to stop, and transferred its
/// leadership once it heard its followers again. Returns false if it still had a candidate, or if it stepped
/// down first.
async fn stop_between_quorum_checks(election_ms: u64) -> bool {
    const TRANSFER: &str = "transferring the leadership";
    let flag = format!("--election-timeout={election_ms}");
    let mut proxied = Proxied::start(setup(3).flag(&flag)).await;
    let earlier_bytes = proxied.cluster.log(proxied.leader).len();
    let has_logged = |text: &str| proxied.cluster.log(proxied.leader)[earlier_bytes..].contains(text);
    // Cut the links from the followers, so that the leader hears nothing from them after its next CheckQuorum
    // (its periodic check that a quorum is still active).
    proxied.set_links_from(&proxied.followers(), |rule| rule.cut = true);
    // Wait for the leader's first CheckQuorum, but not for its second, at which it would step down.
    tokio::time::sleep(Duration::from_millis(election_ms + election_ms / 16)).await;
    proxied.cluster.member(proxied.leader).signal(Signal::TERM);
    wait_until!(has_logged("received SIGTERM"), TIMEOUT, "the leader does not begin to stop");
    tokio::time::sleep(Duration::from_millis(election_ms / 16)).await;
    let had_successor = has_logged(TRANSFER);
    proxied.proxies.heal();
    wait_until!(
        has_logged(TRANSFER) || has_logged("role=Follower"),
        TIMEOUT,
        "the leader stops without a transfer"
    );
    let is_hit = !had_successor && has_logged(TRANSFER);
    tokio::task::block_in_place(|| {
        proxied.cluster.member_mut(proxied.leader).ends_with(0, &[]);
        drop(proxied);
    });
    is_hit
}
