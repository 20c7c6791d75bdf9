//! Tests that a growing cluster gets more volumes and shards, and that moves show their progress.

mod long {
    use std::time::Duration;

    use quorate_harness::{Cluster, TIMEOUT, wait_until};
    use quorate_kafka::Code;
    use serde_json::{Value, json};

    use crate::topics::{client, setup, start};

    const MEMBERS: usize = 13;
    const PARTITIONS: i32 = 13;
    const GROWTH_TIMEOUT: Duration = Duration::from_secs(240);

    fn run(cluster: &Cluster, line: &str) -> Value {
        let words = Vec::from_iter(line.split(' ').chain(["-w", "json"]));
        serde_json::from_str(&cluster.retry(&[0], &words, TIMEOUT)).expect("JSON")
    }

    fn shards_of(cluster: &Cluster, topic: &str) -> Vec<u64> {
        let shown = run(cluster, &format!("topic show {topic}"));
        let partitions = shown["partitions"].as_array().expect("partitions");
        partitions.iter().map(|it| it["shard"].as_u64().expect("a number")).collect()
    }

    /// Returns the records of a partition. Those of the first are large enough to be offloaded.
    fn values(index: i32) -> Vec<String> {
        vec![index.to_string().repeat(if index == 0 { 600_000 } else { 1 }); 3]
    }

    fn fill(cluster: &Cluster, topic: &str) {
        let client = &mut client(cluster, &[0]);
        client.create_topic(topic, PARTITIONS, &[]);
        for index in 0..PARTITIONS {
            let mut producer = client.producer(topic, index);
            values(index).iter().for_each(|value| _ = producer.send(client, &[value]));
        }
        assert_eq!(client.commit("readers", topic, 0, 2), Code::NONE);
    }

    fn check(cluster: &Cluster, at: usize) {
        let client = &mut client(cluster, &[at]);
        for topic in ["old", "new"] {
            assert_eq!(client.metadata(topic).topics[0].partitions.len(), PARTITIONS as usize);
            assert!((0..PARTITIONS).all(|index| client.values(topic, index) == values(index)), "{topic}");
            assert_eq!(client.committed("readers", topic, 0), 2);
        }
    }

    #[test]
    fn a_cluster_grows_to_thirteen_members_and_is_restored_into_one() {
        let mut cluster = Cluster::found(setup(MEMBERS).with_stable_leader(), 3);
        fill(&cluster, "old");
        let before = shards_of(&cluster, "old");
        for at in 3..MEMBERS {
            run(&cluster, &format!("member add m{at} --peer-urls {}", cluster.peer_url(at)));
            cluster.launch_among(at, &Vec::from_iter(0..=at), &["--initial-cluster-state=existing"]);
            cluster.await_ready(at);
        }
        wait_until!(run(&cluster, "files status")["volumes"] == 130, GROWTH_TIMEOUT, "no volumes are added");
        let mut probes = (0..).map(|number| format!("probe-{number}"));
        let mut has_added_shard = || {
            let name = probes.next().expect("a name");
            client(&cluster, &[0]).create_topic(&name, PARTITIONS, &[]);
            shards_of(&cluster, &name).contains(&12)
        };
        wait_until!(has_added_shard(), GROWTH_TIMEOUT, "no shard is added");
        fill(&cluster, "new");
        assert_eq!(shards_of(&cluster, "new")[..2], [12, 0]);
        assert_eq!(shards_of(&cluster, "old"), before);
        check(&cluster, MEMBERS - 1);

        let folder = cluster.home().join("backups");
        let folder = folder.to_str().expect("a path");
        cluster.retry(&[0], &["backup", folder], TIMEOUT);
        (0..MEMBERS).for_each(|at| cluster.kill(at));
        let small = start(1);
        small.retry(&[0], &["restore", folder], TIMEOUT);
        assert!(!shards_of(&small, "new").contains(&12));
        check(&small, 0);
    }

    #[test]
    fn a_drain_shows_its_progress() {
        let mut cluster = Cluster::prepare(setup(2).with_stable_leader());
        (0..2).for_each(|at| cluster.launch_with(at, &["--snapshot-rate-bytes=500000"]));
        (0..2).for_each(|at| cluster.await_ready(at));
        run(&cluster, "keyspace create k --replicas=1");
        run(&cluster, "keyspace move k m1");
        (0..50).for_each(|key| _ = run(&cluster, &format!("put {key} {} --keyspace=k", "x".repeat(100_000))));
        let node = |name: &str| {
            let nodes = run(&cluster, "node list")["nodes"].take();
            nodes.as_array().expect("a list").iter().find(|it| it["name"] == name).expect("a member").clone()
        };
        wait_until!(node("m1")["stored_bytes"].as_u64() > Some(5_000_000), TIMEOUT, "{}", node("m1"));
        std::thread::scope(|scope| {
            let drain = scope.spawn(|| cluster.run(&[0], &["node", "drain", "m1", "--command-timeout=60s"]));
            let first = || run(&cluster, "status --groups")["moves"][0].clone();
            let is_partial = |it: Value| it["done_bytes"] != 0 && it["done_bytes"] != it["total_bytes"];
            wait_until!(is_partial(first()), TIMEOUT, "{}", first());
            assert_eq!(first()["joining"], json!([node("m0")["id"]]));
            let status = cluster.run(&[0], &["status"]);
            assert!(String::from_utf8_lossy(&status.stderr).contains("1 move in progress: "), "{status:?}");
            let output = drain.join().expect("it ends");
            let has_progress = String::from_utf8_lossy(&output.stderr).contains("MB copied");
            assert!(output.status.success() && has_progress, "{output:?}");
        });
    }
}
