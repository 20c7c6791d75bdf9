//! `quorate cache follow` into sharded caches, and from a Redis Cluster.

mod long {
    use super::super::*;

    /// Returns two primaries, and a replica of the second.
    fn redis_cluster() -> Option<[Source; 3]> {
        let start = || Source::start("VALKEY_SERVER", "--cluster-enabled yes --masterauth p@ss");
        let mut nodes = [start()?, start()?, start()?];
        nodes[0].run("CLUSTER SET-CONFIG-EPOCH 1; CLUSTER ADDSLOTSRANGE 0 8000");
        nodes[1].run("CLUSTER SET-CONFIG-EPOCH 2; CLUSTER ADDSLOTSRANGE 8001 16383");
        for port in [nodes[0].port, nodes[2].port] {
            nodes[1].run(&format!("CLUSTER MEET 127.0.0.1 {port} {}", port + 1));
        }
        for node in &mut nodes {
            wait_until!(node.redis.call("CLUSTER INFO").contains("state:ok"), TIMEOUT, "no cluster forms");
        }
        let second = nodes[1].redis.call("CLUSTER MYID");
        nodes[2].run(&format!("CLUSTER REPLICATE {second}"));
        wait_until!(nodes[2].redis.call("INFO").contains("link_status:up"), TIMEOUT, "no replica");
        Some(nodes)
    }

    fn follow(cluster: &Cluster, source: &Source) -> Process {
        let line = format!("{} --replace --endpoints {}", source.line(), cluster.endpoint(0));
        let mut process = Process::start(quorate().args(line.split(' ')));
        process.says("Following");
        process
    }

    /// Increments 200 keys. Each node redirects those of the others.
    fn increment(nodes: &mut [Source]) {
        for node in nodes {
            (0..200).for_each(|key| node.redis.send(&format!("INCR k{key}")).expect("sent"));
            (0..200).for_each(|_| drop(node.redis.receive()));
        }
    }

    #[test]
    fn all_primaries_of_a_cluster_are_followed() {
        let Some(mut nodes) = redis_cluster() else { return };
        for (flags, expected) in [("", "2"), ("--shards 3 --proxy", "4")] {
            let cluster = start(setup(1).at_highest_level(), flags);
            increment(&mut nodes);
            let mut process = follow(&cluster, &nodes[2]);
            increment(&mut nodes);
            nodes[..2].iter_mut().for_each(|node| node.run(LOAD_LIBRARY));
            assert!(process.ends().success(), "{}", process.everything());
            let mut cache = Redis::at(&cluster, 0);
            (0..200).for_each(|key| assert_eq!(cache.call(&format!("GET k{key}")), expected));
            assert_eq!(cache.call("FCALL seven 1 a"), "7");
        }
    }

    #[test]
    fn a_flush_a_migration_and_a_failover_end_the_import() {
        let Some(mut nodes) = redis_cluster() else { return };
        let cluster = start(setup(1).at_highest_level(), "--shards 2 --proxy");
        let migration = format!("CLUSTER SETSLOT 0 MIGRATING {}", nodes[1].redis.call("CLUSTER MYID"));
        for (at, line, cause) in [
            (1, "FLUSHALL", "FLUSHALL at one primary"),
            (0, migration.as_str(), "migrating slots"),
            (0, "CLIENT KILL TYPE replica", "connection to the source has failed"),
            (2, "CLUSTER FAILOVER TAKEOVER", "failover"),
        ] {
            nodes[0].run("CLUSTER SETSLOT 0 STABLE");
            let mut process = follow(&cluster, &nodes[0]);
            nodes[at].run(line);
            process.ends_with(1, &[cause, "--replace"]);
            assert!(Redis::at(&cluster, 0).call("GET a").starts_with("-LOADING"));
        }
        assert_refused(&cluster, "cache set jobs --shards 3", "import into the cache is unfinished");
    }

    #[test]
    fn the_commands_of_a_single_server_are_split_by_slot() {
        let Some(mut source) = Source::start("VALKEY_SERVER", "") else { return };
        let cluster = start(setup(1).at_highest_level(), "--shards 3 --proxy");
        increment(std::slice::from_mut(&mut source));
        let mut process = follow(&cluster, &source);
        source.run("FLUSHALL; MSET a 1 b 2 c 3 d 4; DEL c d; RENAME a {a}x");
        assert!(process.ends().success(), "{}", process.everything());
        assert_eq!(["DBSIZE", "GET {a}x", "GET b"].map(|line| retry(&cluster, 0, line)), ["2", "1", "2"]);
        for (lines, cause) in [("RENAME b a", "different slots"), ("SELECT 1; SET a 1", "only database 0")] {
            let mut process = follow(&cluster, &source);
            source.run(lines);
            process.ends_with(1, &[cause]);
        }
    }
}
