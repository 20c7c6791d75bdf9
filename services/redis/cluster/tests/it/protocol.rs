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

#[test]
fn a_client_with_an_outdated_map_is_refused_until_it_reads_the_map_again() {
    let mut world = World::new(false);
    world.set_leader(1, Some(1));
    world.check(1, "SET b 1; SET c 1", "OK; OK");
    world.ask(1, "CLUSTER SLOTS");
    world.check(2, "DBSIZE", "2");
    world.set_leader(1, Some(2));
    for request in ["DBSIZE", "KEYS *", "SCAN 0"] {
        world.check(2, request, "CLUSTERDOWN");
    }
    world.check(3, "CLIENT SETINFO lib-name other; DBSIZE", "OK; 1");
    world.ask(2, "CLUSTER SHARDS");
    // The first connection may be that of another process.
    world.check(1, "DBSIZE", "CLUSTERDOWN");
    world.ask(2, "CLUSTER SHARDS");
    world.check(1, "DBSIZE", "1");
    // The client follows a redirection, and the map that it has read becomes current again.
    world.set_leader(1, Some(3));
    world.check(1, "GET c", "MOVED 7365 fd00::3:6379");
    world.set_leader(1, Some(2));
    world.check(1, "DBSIZE", "CLUSTERDOWN");
}

/// Returns a world in which a process has read a map that lacks a master, and another has read the current
/// one on connection 1.
fn with_two_processes() -> World {
    let mut world = World::new(false);
    world.set_leader(1, Some(1));
    world.check(1, "SET b 1; SET c 1", "OK; OK");
    world.ask(1, "CLUSTER SLOTS");
    world.set_leader(1, Some(2));
    world.ask(1, "CLUSTER SLOTS");
    world
}

#[test]
fn the_map_of_one_process_does_not_vouch_for_another() {
    let mut world = with_two_processes();
    world.check(1, "DBSIZE", "1");
    for _ in 0..2 {
        world.check(2, "DBSIZE", "CLUSTERDOWN");
    }
    world.now_ms += 60_000;
    world.ask(1, "CLUSTER SLOTS");
    world.check(3, "DBSIZE", "CLUSTERDOWN");
    world.check(2, "DBSIZE", "1");
}

#[test]
fn a_refusal_admits_no_other_connection() {
    let mut world = with_two_processes();
    world.check(2, "DBSIZE", "CLUSTERDOWN");
    world.ask(2, "CLUSTER SLOTS");
    world.check(3, "DBSIZE", "CLUSTERDOWN");
}

/// The client has asked the shard's new leader before the move, and now asks the old one.
#[test]
fn a_shard_that_moves_between_two_masters_is_not_missed() {
    let mut world = World::new(false);
    world.set_leader(1, Some(1));
    world.ask(1, "CLUSTER SLOTS");
    world.set_leader(1, Some(3));
    world.ask(2, "CLUSTER SLOTS");
    world.check(3, "DBSIZE", "CLUSTERDOWN");
}

#[test]
fn what_another_member_knows_renews_the_doubt() {
    let mut world = with_two_processes();
    let (program, reading) = world.readers.all()[0];
    world.readers.merge(program, reading);
    world.check(1, "DBSIZE", "CLUSTERDOWN");
    world.ask(2, "CLUSTER SLOTS");
    world.check(1, "DBSIZE", "1");
}

#[test]
fn a_host_can_declare_that_it_has_no_older_maps() {
    let mut world = with_two_processes();
    world.check(3, "CLIENT SETINFO lib-name other; CLUSTER FORGET-MAPS", "OK; OK");
    world.check(2, "DBSIZE", "1");
    world.set_leader(1, Some(1));
    world.check(2, "DBSIZE", "CLUSTERDOWN");
}

#[test]
fn a_connection_is_checked_again_when_its_map_returns() {
    let mut world = with_two_processes();
    world.set_leader(1, Some(1));
    world.ask(2, "CLUSTER SLOTS");
    world.set_leader(1, Some(2));
    world.check(1, "DBSIZE", "CLUSTERDOWN");
}

#[test]
fn a_program_stays_in_doubt_when_the_table_overflows() {
    let mut world = with_two_processes();
    let (_, reading) = world.readers.all()[0];
    (1..20_000).for_each(|program| world.readers.record(program, reading.map));
    assert!(world.readers.all().len() < 17_000);
    world.check(2, "DBSIZE", "CLUSTERDOWN");
}

#[test]
fn a_flush_at_any_master_reaches_all_shards() {
    let mut world = with_two_processes();
    world.check(2, "FLUSHALL", "OK");
    world.set_leader(1, Some(1));
    world.check(2, "GET b; GET c", "nil; nil");
}

#[test]
fn a_scan_fails_if_a_shard_moves_between_two_other_nodes() {
    let mut world = World::new(false);
    world.set_leader(1, Some(1));
    let cursor = String::from_iter(world.ask(1, "SCAN 0").chars().filter(char::is_ascii_digit));
    world.check(1, &format!("SCAN {cursor}"), "[0 []]");
    world.set_leader(2, Some(2));
    world.check(1, &format!("SCAN {cursor}"), "ERR");
}
