//! What a client of Redis Cluster sees.

use crate::world::World;

const MOVED_A: &str = "MOVED 15495 fd00::3:6379";

#[test]
fn a_node_redirects_only_to_a_leader_that_clients_can_reach() {
    let mut world = World::new(false);
    world.check(
        1,
        "SET b 1; GET a; MGET a b; ASKING; CLUSTER KEYSLOT a",
        &format!("OK; {MOVED_A}; CROSSSLOT; OK; 15495"),
    );
    world.check(1, "MULTI; INCR b; INCR a; EXEC; GET b", &format!("OK; QUEUED; {MOVED_A}; EXECABORT; 1"));
    world.check(1, "MULTI; INCR b; INCR f; EXEC", "OK; QUEUED; QUEUED; CROSSSLOT");
    world.check(
        1,
        "CLUSTER COUNTKEYSINSLOT 3300; CLUSTER GETKEYSINSLOT 3300 9; CLUSTER MEET x 1",
        "1; [b]; ERR",
    );
    world.layout.migrating = Some(15495..=15495);
    world.layout.nodes[1].host = "fd00::1".into();
    world.announce();
    world.check(1, "INCR a; INCR c", "1; 1");
    world.layout.migrating = None;
    world.set_leader(2, None);
    world.check(1, "INCR a", "");
    world.set_leader(2, Some(3));
    world.check(1, "INCR a", &format!("2; {MOVED_A}"));
}

#[test]
fn a_node_is_the_master_of_the_shards_that_it_leads() {
    let mut world = World::new(false);
    world.set_leader(1, Some(1));
    let id = |member: u64| format!("{member:016x}{:024}", 0);
    let [one, two, three] = [1, 2, 3].map(|member| format!("[fd00::{member} 6379 {} []]", id(member)));
    world.check(1, "CLUSTER SLOTS", &format!("[[0 10922 {one} {two}] [10923 16383 {three}]]"));
    let nodes = world.ask(1, "CLUSTER NODES");
    assert!(nodes.contains("fd00::1:6379@0 myself,master - 0 0 1 connected 0-10922\n"), "{nodes}");
    assert!(nodes.contains(&format!("fd00::2:6379@0 slave {} 0 0 1 connected\n", id(1))), "{nodes}");
    world.check(1, "SET b 1; SET c 2; DBSIZE; KEYS *", "OK; OK; 2; [b c]");
    let said = world.ask(1, "HELLO; INFO; CLUSTER INFO; CLUSTER SHARDS");
    for part in [
        "mode cluster",
        "redis_mode:cluster",
        "cluster_enabled:1",
        "db0:keys=2,",
        "cluster_size:2",
        "slots [0 10922]",
    ] {
        assert!(said.contains(part), "{part}: {said}");
    }
}

#[test]
fn a_replica_serves_reads_after_readonly() {
    let mut world = World::new(false);
    (0..3).for_each(|shard| world.set_leader(shard, Some(3)));
    world.check(
        1,
        "GET a; READONLY; GET a; DEL a; FLUSHALL",
        &format!("{MOVED_A}; OK; nil; {MOVED_A}; READONLY"),
    );
}

#[test]
fn a_stranger_learns_nothing() {
    let mut world = World::new(false);
    world.configure("requirepass", "secret");
    world.check(
        1,
        "CLUSTER SLOTS; GET a; MULTI; AUTH secret; GET a",
        &format!("NOAUTH; NOAUTH; NOAUTH; OK; {MOVED_A}"),
    );
    world.check(2, &format!("*1\r\n$99999\r\n{}", "x".repeat(20_000)), "NOAUTH");
    assert!(world.closed.contains(&2));
}

#[test]
fn messages_come_from_all_shards_and_notifications_from_the_node() {
    let mut world = World::new(false);
    world.configure("notify-keyspace-events", "E$");
    world.check(
        1,
        "SUBSCRIBE news __keyevent@0__:set",
        "[subscribe news 1]; [subscribe __keyevent@0__:set 2]",
    );
    world.layout.migrating = Some(15495..=15495);
    world.announce();
    world.check(2, "MULTI; SET a 1; PUBLISH news x; EXEC", "OK; QUEUED; QUEUED; [OK 1]");
    world.check(2, "SET b 1", "OK");
    world.check(1, "GET b; PING", "[message news x]; [message __keyevent@0__:set b]; ERR; [pong ]");
}

#[test]
fn a_subscriber_is_closed_when_it_misses_an_event_of_a_slot_that_has_left_its_node() {
    for is_resharding in [false, true] {
        let mut world = World::new(false);
        world.set_leader(1, Some(1));
        world.configure("notify-keyspace-events", "E$");
        world.check(1, "SUBSCRIBE __keyevent@0__:set", "[subscribe __keyevent@0__:set 1]");
        world.check(3, "SUBSCRIBE news", "[subscribe news 1]");
        // Members forward the requests for a slot that migrates.
        world.layout.migrating = Some(7365..=15495);
        world.announce();
        world.check(2, "SET a 1", "OK");
        assert!(world.closed.is_empty(), "the node has all the slots that it had");
        if is_resharding {
            world.migrate(1, 2);
            world.announce();
        } else {
            world.hand_over(1, 2);
        }
        world.check(2, "SET c 1", "OK");
        assert_eq!(Vec::from_iter(world.closed), [1]);
    }
}
