//! Tests keyspaces that have replicas on only some of the members. Clients must not notice when these
//! replicas move.
//!
//! `QUORATE_TEST_KEYSPACES` sets the number of keyspaces in the test in which members join and leave. The
//! default is small.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quorate_harness::{Cluster, raw, wait_until};
use serde_json::Value;
use tonic::Status;

use crate::common::{Process, ok, quorate, refused, setup, start};

quorate_harness::under_each_protocol!(async a_replica_that_comes_back_knows_what_it_promised);

/// Runs a command, such as `keyspace show` or `node list`, and returns its output as JSON.
fn json(endpoint: &str, words: &[&str]) -> Value {
    let shown = ok(&[words, &["-w", "json", "--endpoints", endpoint]].concat());
    serde_json::from_str(&shown).expect("JSON")
}

fn ids(members: &Value) -> Vec<u64> {
    members.as_array().expect("a list").iter().map(|id| id.as_u64().expect("an id")).collect()
}

fn replicas(endpoint: &str, keyspace: &str) -> Vec<u64> {
    ids(&json(endpoint, &["keyspace", "show", keyspace])["keyspaces"][0]["replicas"])
}

async fn a_replica_that_comes_back_knows_what_it_promised(protocol: &str) {
    let mut cluster = Cluster::start(setup(4).protocol(protocol));
    let endpoint = cluster.endpoint(0);
    ok(&["keyspace", "create", "t", "--endpoints", &endpoint]);
    let of: BTreeMap<u64, usize> =
        (0..4).map(|at| (u64::from_str_radix(&cluster.id(at, 0), 16).expect("an id"), at)).collect();
    let first = replicas(&endpoint, "t");
    assert_eq!(first.len(), 3);
    let outside = *of.keys().find(|id| !first.contains(id)).expect("one of four");
    let at_each = |cluster: &Cluster, words: &[&str]| {
        for at in 0..4 {
            ok(&[words, &["--keyspace", "t", "--endpoints", &cluster.endpoint(at)]].concat());
        }
    };
    at_each(&cluster, &["put", "k", "1"]);

    // Move each replica in turn to the member that has none, and then back.
    let move_to = |cluster: &Cluster, members: &[u64]| {
        let members: Vec<String> = members.iter().map(|id| format!("{id:x}")).collect();
        let members: Vec<&str> = members.iter().map(String::as_str).collect();
        ok(&[&["keyspace", "move", "t"][..], &members, &["--endpoints", &cluster.endpoint(1)]].concat());
    };
    for leaves in &first {
        let others: Vec<u64> = first.iter().copied().filter(|id| id != leaves).chain([outside]).collect();
        move_to(&cluster, &others);
        at_each(&cluster, &["put", "k", "2"]);
        let gone = cluster.data_dir(of[leaves]).join("state-2");
        wait_until!(!gone.exists(), Duration::from_secs(20), "{} is still there", gone.display());
        move_to(&cluster, &first);
        at_each(&cluster, &["put", "k", "3"]);
    }

    // Move a replica away from a member, restart that member, and move the replica back. Then kill another
    // member with a replica, so that writes need the vote of the restarted one.
    let others: Vec<u64> = first[1..].iter().copied().chain([outside]).collect();
    move_to(&cluster, &others);
    cluster.stop(of[&first[0]]);
    cluster.launch_among(of[&first[0]], &[0, 1, 2, 3], &[]);
    cluster.await_ready(of[&first[0]]);
    move_to(&cluster, &first);
    cluster.kill(of[&first[1]]);
    let left: Vec<usize> = (0..4).filter(|at| *at != of[&first[1]]).collect();
    cluster.retry(&left, &["put", "k", "4", "--keyspace", "t"], Duration::from_secs(40));
    for at in left {
        let read = cluster.ok(at, &["get", "k", "--keyspace", "t", "--print-value-only"]);
        assert_eq!(read, "4\n");
    }
}

fn keyspace(number: usize) -> String {
    format!("tenant-{number}")
}

/// Writers that put keys into many keyspaces, through the members in turn.
#[derive(Clone)]
struct Writers {
    members: Arc<Mutex<Vec<raw::Raw>>>,
    keyspaces: usize,
    over: Arc<AtomicBool>,
    /// The acknowledged puts, as the number of the keyspace and the number of the put.
    acknowledged: Arc<Mutex<BTreeSet<(usize, u64)>>>,
    /// The errors of each put that failed, and failed again when it was retried at the next member.
    failed: Arc<Mutex<Vec<String>>>,
}

impl Writers {
    fn member(&self, turn: u64) -> raw::Raw {
        let members = self.members.lock().expect("a list");
        members[turn as usize % members.len()].clone()
    }

    async fn put(&self, keyspace: usize, number: u64, turn: u64) -> Result<(), Status> {
        let put = raw::put(format!("k{number}"), "");
        self.member(turn).with_keyspace(&self::keyspace(keyspace)).call(put).await.map(|_| ())
    }

    async fn write(self, seed: u64) {
        for number in (seed..).step_by(WRITERS as usize) {
            if self.over.load(Ordering::SeqCst) {
                return;
            }
            let at = number as usize % self.keyspaces;
            let mut done = self.put(at, number, number).await;
            if let Err(first) = &done {
                let first = first.to_string();
                done = self.put(at, number, number + 1).await;
                if let Err(second) = &done {
                    self.failed.lock().expect("a list").push(format!("{first}; {second}"));
                }
            }
            if done.is_ok() {
                self.acknowledged.lock().expect("a set").insert((at, number));
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

const WRITERS: u64 = 4;

/// Waits until no replica moves and no member exceeds its even share of replicas by more than 10 %. Returns
/// how long that took.
async fn wait_until_even(endpoint: &str, nodes: usize, keyspaces: usize) -> Duration {
    let begun = Instant::now();
    let bound = (keyspaces * 3 * 110).div_ceil(100 * nodes) as u64;
    loop {
        let listed = json(endpoint, &["node", "list"]);
        let number = |node: &Value, what: &str| node[what].as_u64().expect("a number");
        let in_use: Vec<&Value> = listed["nodes"]
            .as_array()
            .expect("a list")
            .iter()
            .filter(|node| node["drained"] == false)
            .collect();
        let is_even = |node: &&Value| number(node, "replicas") <= bound && number(node, "moving") == 0;
        let total: u64 = in_use.iter().map(|node| number(node, "replicas")).sum();
        if in_use.len() == nodes && in_use.iter().all(is_even) && total == 3 * keyspaces as u64 {
            return begun.elapsed();
        }
        assert!(begun.elapsed() < Duration::from_secs(300), "{listed}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[test]
fn what_cannot_be_moved_is_refused() {
    let cluster = start(1);
    let (endpoint, own) = (cluster.endpoint(0), cluster.id(0, 0));
    ok(&["keyspace", "create", "t", "--endpoints", &endpoint]);
    for (words, why) in [
        (&["keyspace", "move", "x", &own][..], "quorate: keyspace not found"),
        (&["keyspace", "move", "t", "1"], "member not found"),
        (&["keyspace", "move", "t", "1", "2"], "quorate: the keyspace has 1 replicas"),
        (&["node", "drain", "1"], "no member 1 votes in the cluster"),
        (&["node", "drain", &own], "quorate: the member has the only replica of a keyspace"),
    ] {
        let error = refused(&[words, &["--endpoints", &endpoint]].concat(), 1);
        assert!(error.contains(why), "{words:?}: {error}");
    }
    // There is no other member to move to, so the replica stays.
    ok(&["node", "zone", &own, "cellar", "--endpoints", &endpoint]);
    let listed = json(&endpoint, &["node", "list"]);
    assert_eq!((&listed["nodes"][0]["zone"], &listed["nodes"][0]["replicas"]), (&"cellar".into(), &1.into()));
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn members_come_and_go_below_many_keyspaces() {
        let keyspaces: usize =
            std::env::var("QUORATE_TEST_KEYSPACES").map_or(12, |count| count.parse().expect("a number"));
        let mut cluster = Cluster::found(setup(4).flag("--strict-reconfig-check=false"), 3);
        let endpoint = cluster.endpoint(1);
        (0..keyspaces)
            .for_each(|at| _ = ok(&["keyspace", "create", &keyspace(at), "--endpoints", &endpoint]));
        let connect = |at: usize| cluster.raw(at);
        let writers = Writers {
            members: Arc::new(Mutex::new((0..3).map(connect).collect())),
            keyspaces,
            over: Arc::default(),
            acknowledged: Arc::default(),
            failed: Arc::default(),
        };
        let tasks: Vec<_> = (0..WRITERS).map(|seed| tokio::spawn(writers.clone().write(seed))).collect();

        let newcomer = connect(3);
        cluster.grow(3, 1, &[0, 1, 2, 3]);
        writers.members.lock().expect("a list").push(newcomer);
        let joined = wait_until_even(&endpoint, 4, keyspaces).await;

        let first = cluster.id(0, 1);
        let begun = Instant::now();
        ok(&["node", "drain", &first, "--endpoints", &endpoint]);
        let drained = begun.elapsed();
        wait_until_even(&endpoint, 3, keyspaces).await;
        ok(&["member", "remove", &first, "--endpoints", &endpoint]);
        cluster.ends_as_removed(0);
        tokio::time::sleep(Duration::from_millis(500)).await;
        writers.over.store(true, Ordering::SeqCst);
        for task in tasks {
            task.await.expect("no panic");
        }
        let failed = writers.failed.lock().expect("a list").clone();
        assert!(failed.is_empty(), "{} puts failed twice: {:?}", failed.len(), failed.first());

        let acknowledged = writers.acknowledged.lock().expect("a set").clone();
        for at in 0..keyspaces {
            let request = raw::range("k", "l");
            let found = cluster.raw(3).with_keyspace(&keyspace(at)).call(request).await.expect("a range");
            let found: BTreeSet<&[u8]> = found.kvs.iter().map(|kv| &kv.key[..]).collect();
            for (_, number) in acknowledged.range((at, 0)..(at + 1, 0)) {
                assert!(
                    found.contains(format!("k{number}").as_bytes()),
                    "k{number} of {at} was acknowledged"
                );
            }
        }
        println!(
            "{keyspaces} keyspaces, {} puts; joined after {joined:.1?}, drained after {drained:.1?}",
            acknowledged.len()
        );
    }

    /// The only replica of a keyspace is on a member that restarts. Another member must hold a call
    /// for that keyspace until the restarted member accepts calls, which it does only once it has
    /// started all its replicas.
    #[test]
    fn a_call_waits_for_a_member_that_restarts() {
        // A longer election timeout lengthens the request timeout, which must cover the pause below and the
        // restart.
        let mut cluster = Cluster::start(setup(3).flag("--election-timeout=3000"));
        let endpoint = cluster.endpoint(0);
        // These keyspaces make the restart take longer: their replicas are started before that of `t`.
        for number in 0..40 {
            ok(&["keyspace", "create", &format!("before-{number}"), "--endpoints", &endpoint]);
        }
        ok(&["keyspace", "create", "t", "--replicas", "1", "--endpoints", &endpoint]);
        ok(&["put", "k", "v", "--keyspace", "t", "--endpoints", &endpoint]);
        let [holder] = replicas(&endpoint, "t")[..] else { panic!("more than one replica") };
        let is_holder = |at: &usize| cluster.id(*at, 0) == format!("{holder:x}");
        let at = (0..3).find(is_holder).expect("one of the members");
        cluster.stop(at);
        let other = cluster.endpoint((at + 1) % 3);
        let words = ["get", "k", "--keyspace", "t", "--command-timeout=30s", "--endpoints", &other];
        let read = std::thread::scope(|scope| {
            let read = scope.spawn(|| ok(&words));
            std::thread::sleep(Duration::from_millis(2500));
            cluster.restart(at);
            read.join().expect("it is answered")
        });
        assert_eq!(read, "k\nv\n");
    }

    /// The watch goes through one member. That member first has a replica, then loses it, and then gets one
    /// again.
    #[test]
    fn a_watch_misses_nothing_while_replicas_move() {
        let cluster = start(4);
        let (endpoint, all) = (cluster.endpoint(0), cluster.endpoints_of(&[0, 1, 2, 3]));
        ok(&["keyspace", "create", "t", "--endpoints", &endpoint]);
        let first = replicas(&endpoint, "t");
        let ids: Vec<String> = (0..4).map(|at| cluster.id(at, 0)).collect();
        let at = ids
            .iter()
            .position(|id| u64::from_str_radix(id, 16).is_ok_and(|id| id == first[0]))
            .expect("a place");
        let mut watch = quorate();
        // Start the watch at revision 2, the first put, because the process may connect only after that put.
        watch.args(["watch", "k", "--rev", "2", "--keyspace", "t", "--endpoints", &cluster.endpoint(at)]);
        let mut watch = Process::start(&mut watch);
        let mut number = 0;
        let mut put = |count| {
            for _ in 0..count {
                number += 1;
                ok(&["put", "k", &format!("value {number}"), "--keyspace", "t", "--endpoints", &all]);
            }
        };
        for round in 0..4 {
            put(5);
            let others =
                ids.iter().filter(|id| round % 2 == 1 || **id != ids[at]).take(3).map(String::as_str);
            let words: Vec<&str> = ["keyspace", "move", "t"].into_iter().chain(others).collect();
            std::thread::scope(|scope| {
                scope.spawn(|| ok(&[&words[..], &["--endpoints", &endpoint]].concat()));
                put(10);
            });
        }
        put(1);
        watch.prints(&format!("value {number}\n"));
        let seen = watch.output();
        let seen: Vec<&str> = seen.lines().filter(|line| line.starts_with("value ")).collect();
        let expected: Vec<String> = (1..=number).map(|number| format!("value {number}")).collect();
        assert_eq!(seen, expected);
    }
}
