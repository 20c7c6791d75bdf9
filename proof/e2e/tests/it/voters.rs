//! Tests clusters in which only five members vote.

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use serde_json::Value;

use crate::common::setup;
use crate::files::outages::{holders, said, status};

/// Returns the members that vote in a group and are up to date, as the member `at` sees them.
fn current(cluster: &Cluster, at: usize, group: &str) -> Vec<usize> {
    let status = status(cluster, at);
    let groups = status["groups"].as_array().into_iter().flatten();
    let healthy = groups.filter(|it| it["name"] == group && it["absent"] == Value::Array(Vec::new()));
    let mut members = Vec::from_iter(healthy.flat_map(|it| holders(&status, it)));
    members.sort_unstable();
    members
}

/// Waits until the default keyspace has this many voters, and returns them and the other running members.
fn await_voters(cluster: &Cluster, at: usize, count: usize) -> (Vec<usize>, Vec<usize>) {
    let mut voters;
    wait_until!(
        {
            std::thread::sleep(std::time::Duration::from_millis(200));
            voters = current(cluster, at, "default");
            voters.len() == count
        },
        2 * TIMEOUT,
        "{}",
        said(&cluster.run(&[at], &["status", "--groups"]))
    );
    (0..cluster.len()).filter(|at| cluster.runs(*at)).partition(|at| voters.contains(at))
}

#[test]
fn an_operator_sets_the_number_of_voters() {
    let cluster = Cluster::start(setup(6));
    cluster.retry(&[0], &["voters", "5"], TIMEOUT);
    let (_, observers) = await_voters(&cluster, 0, 5);
    let at = observers[0];
    cluster.await_write(&[at]);
    assert!(cluster.ok(at, &["voters", "-w", "simple"]).contains(&format!("m{at}, , observer")));
    assert!(!cluster.ok(at, &["member", "list"]).contains("true"), "an observer is not a learner");
    cluster.shows(at, "quorate_member_is_observer 1");
    cluster.shows(at, "quorate_cluster_fault_tolerance 2");
    cluster.retry(&[at], &["voters", "all"], TIMEOUT);
    await_voters(&cluster, 0, 6);
}

mod long {
    use quorate_api::proto::etcdserverpb as pb;
    use quorate_harness::{Setup, raw, run_async, under_each_protocol};

    use super::*;
    use crate::common::program;
    use crate::released::{program_of, releases};
    use crate::topics::client::Client;
    use crate::zones::await_finding;

    under_each_protocol!(always observers_serve_and_replace_voters, an_observer_continues_without_any_voter);

    fn assert_serves(cluster: &Cluster, at: usize, other: usize) {
        run_async(async {
            assert!(!raw::status(&cluster.endpoint(at)).await.expect("a status").is_learner);
            let request = pb::WatchCreateRequest { key: "k".into(), ..Default::default() };
            let mut watch = raw::Watching::open(&cluster.raw(at), request).await.expect("a watch");
            assert!(watch.next().await.expect("it is created").created);
            let granted = cluster.retry(&[at], &["lease", "grant", "600"], TIMEOUT);
            let lease = granted.split(' ').nth(1).expect("an id");
            cluster.retry(&[other], &["put", "k", lease, "--lease", lease], TIMEOUT);
            assert!(cluster.retry(&[at], &["get", "k"], TIMEOUT).contains(lease));
            cluster.retry(&[at], &["lease", "keep-alive", "--once", lease], TIMEOUT);
            assert!(!watch.next().await.expect("the put").events.is_empty());
        });
    }

    fn observers_serve_and_replace_voters(protocol: &str) {
        let mut cluster = Cluster::start(setup(9).protocol(protocol).with_kafka());
        let (voters, observers) = await_voters(&cluster, 0, 5);
        let at = observers[0];
        assert_serves(&cluster, at, voters[0]);
        let mut kafka = Client::new(vec![cluster.kafka_port(at)]);
        kafka.create_topic("t", 1, &[]);
        let refusal = || said(&cluster.run(&voters, &["move-leader", &format!("m{at}")]));
        wait_until!(refusal().contains("bad leader transferee"), TIMEOUT, "{}", refusal());

        cluster.retry(&[at], &["node", "drain", &format!("m{}", voters[0])], TIMEOUT);
        wait_until!(
            !await_voters(&cluster, at, 5).0.contains(&voters[0]),
            TIMEOUT,
            "the drained member votes"
        );
        cluster.kill(voters[1]);
        let (replaced, _) = await_voters(&cluster, at, 5);
        wait_until!(current(&cluster, at, ".catalog") == replaced, TIMEOUT, "{}", status(&cluster, at));
        assert!(cluster.retry(&[at], &["events"], TIMEOUT).contains("voters changed"));
        cluster.restart(voters[1]);
        assert_serves(&cluster, voters[1], at);
        kafka.producer("t", 0).send(&mut kafka, &["v"]);

        for (removed, count) in [(voters[2], 5), (voters[0], 7)] {
            cluster.retry(&[at], &["member", "remove", &format!("m{removed}")], TIMEOUT);
            cluster.ends_as_removed(removed);
            await_voters(&cluster, at, count);
        }
        wait_until!(current(&cluster, at, ".catalog").len() == 7, TIMEOUT, "{}", status(&cluster, at));
    }

    fn an_observer_continues_without_any_voter(protocol: &str) {
        let mut cluster = Cluster::start(setup(8).protocol(protocol).with_kafka());
        let (voters, left) = await_voters(&cluster, 0, 5);
        Client::new(vec![cluster.kafka_port(0)]).create_topic("kept", 1, &[]);
        wait_until!(current(&cluster, 0, ".catalog") == voters, TIMEOUT, "{}", status(&cluster, 0));
        // The member that continues must have the latest log.
        left[1..].iter().for_each(|at| cluster.kill(*at));
        cluster.retry(&[left[0]], &["put", "k", "v"], TIMEOUT);
        voters.iter().for_each(|at| cluster.kill(*at));
        cluster.shows(left[0], "etcd_server_has_leader 0");
        cluster.stop(left[0]);
        for at in &left[1..] {
            cluster.launch_monitored(*at);
            quorate_harness::cluster::shows(&cluster.spare_url(*at), "etcd_server_has_leader 0");
        }
        let names = Vec::from_iter(left.iter().map(|at| format!("m{at}"))).join(",");
        cluster.launch_with(left[0], &["--force-new-cluster", "--surviving-members", &names]);
        left.iter().for_each(|at| cluster.await_ready(*at));
        await_voters(&cluster, left[0], 3);
        assert_eq!(cluster.retry(&[left[2]], &["get", "k"], TIMEOUT), "k\nv\n");
        cluster.run(&[left[0]], &["recover", "--apply"]);
        wait_until!(current(&cluster, left[0], ".catalog") == left, TIMEOUT, "{}", status(&cluster, left[0]));
    }

    #[test]
    fn twenty_four_members_start_together_and_accept_another_while_an_observer_is_down() {
        let mut cluster = Cluster::found(setup(25).with_stable_leader(), 24);
        let (voters, observers) = await_voters(&cluster, 0, 5);
        cluster.kill(observers[0]);
        cluster.grow(24, observers[1], &Vec::from_iter(0..25));
        assert_serves(&cluster, 24, voters[0]);
        assert_eq!(await_voters(&cluster, 24, 5).0, voters);
    }

    #[test]
    fn founders_that_restart_before_the_last_takes_part_choose_five_voters() {
        // The level cannot rise without the last member.
        let mut cluster = Cluster::found_without_last(setup(8));
        (0..7).for_each(|at| cluster.stop(at));
        (0..7).for_each(|at| cluster.launch(at));
        (0..7).for_each(|at| cluster.await_ready(at));
        cluster.restart(7);
        await_voters(&cluster, 0, 5);
    }

    #[test]
    fn a_large_cluster_keeps_its_voters_through_an_upgrade() {
        let Some(release) = releases().into_iter().next() else { return };
        let directory = tempfile::tempdir().expect("a directory");
        let mut cluster = Cluster::start(Setup::new(program_of(&release, directory.path()), 8));
        for at in 0..8 {
            cluster.stop(at);
            cluster.set_binary(at, program().as_ref());
            cluster.restart(at);
        }
        await_finding(&cluster, 0, "All 8 members vote");
        std::thread::sleep(std::time::Duration::from_secs(5));
        await_voters(&cluster, 0, 8);
        cluster.retry(&[0], &["voters", "5"], TIMEOUT);
        await_voters(&cluster, 0, 5);
    }

    #[test]
    fn a_cluster_with_a_write_quorum_has_no_observers() {
        let cluster = Cluster::start(setup(8).protocol("paxos").flag("--write-quorum=3"));
        assert!(said(&cluster.run(&[0], &["voters", "5"])).contains("--write-quorum"));
        std::thread::sleep(std::time::Duration::from_secs(5));
        await_voters(&cluster, 0, 8);
    }
}
