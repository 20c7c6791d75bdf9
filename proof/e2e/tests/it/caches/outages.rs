//! A cache whose members are down or have lost data.

use quorate_harness::{Cluster, TIMEOUT, wait_until};

use super::client::{Redis, retry};
use super::{placement, setup, start};
use crate::files::outages::{await_health, groups, status};

fn await_state(cluster: &Cluster, at: usize, state: &str) {
    let has_state = || groups(&status(cluster, at)).any(|it| it["kind"] == "cache" && it["state"] == state);
    wait_until!(has_state(), TIMEOUT, "not {state}: {}", status(cluster, at));
}

#[test]
fn with_two_of_five_members_lost_a_cache_is_as_the_status_says() {
    let mut cluster = start(setup(5), "");
    let (left, mut lost) = placement(&cluster);
    let outside = (0..5).find(|at| !lost.contains(at)).expect("a member without a replica");
    lost.retain(|at| *at != left);
    cluster.kill(lost[0]);
    cluster.kill(outside);
    await_state(&cluster, left, "under-replicated");
    retry(&cluster, left, "SET a 1");

    cluster.restart(outside);
    cluster.kill(lost[1]);
    await_state(&cluster, left, "no-quorum");
    let reply = Redis::at(&cluster, outside).try_call("SET b 1");
    assert!(reply.as_ref().map_or(true, |reply| reply.starts_with("-MASTERDOWN")), "{reply:?}");

    let [a, b] = [0, 1].map(|at| format!("m{}", lost[at]));
    let plan = cluster.retry(&[left], &["recover", &a, &b, "--apply"], TIMEOUT);
    assert!(plan.contains("cache jobs"), "{plan}");
    await_state(&cluster, left, "healthy");
    assert_eq!(retry(&cluster, outside, "INCR a"), "2");
    cluster.kill(left);
    assert_eq!(retry(&cluster, outside, "GET a"), "2");
}

#[test]
fn a_large_state_is_read_in_the_background_and_repaired_if_damaged() {
    let mut cluster = start(setup(3), "");
    let value = "x".repeat(500_000);
    (0..40).for_each(|key| _ = retry(&cluster, 0, &format!("SET {key} {value}")));
    await_health(&cluster, 1);
    (0..3).for_each(|at| cluster.stop(at));
    let files = std::fs::read_dir(cluster.data_dir(1).join("state-2")).expect("the cache's state");
    for file in files.flatten().map(|file| file.path()).filter(|file| file.extension().is_some()) {
        let mut bytes = std::fs::read(&file).expect("read");
        bytes.iter_mut().skip(1 << 20).step_by(10_000).for_each(|byte| *byte ^= 1);
        std::fs::write(&file, bytes).expect("written");
    }
    cluster.start_all();
    cluster.member_mut(1).says("reading the state of a cache");
    cluster.member_mut(1).says("is set aside");
    await_health(&cluster, 1);
    // Kill member 0, so that the next write needs the repaired replica for its majority.
    cluster.kill(0);
    retry(&cluster, 1, "SET last 1");

    cluster.kill(2);
    cluster.launch_with(1, &["--force-new-cluster"]);
    cluster.await_ready(1);
    assert_eq!(retry(&cluster, 1, "DBSIZE"), "41");
    assert!(retry(&cluster, 1, "GET 39") == value);
}
