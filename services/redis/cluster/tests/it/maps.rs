//! Requests about all keys, from clients that may have an outdated map.

use quorate_redis_cluster::Published;

use crate::world::World;

/// Returns a world with one key in each shard, in which this node is the master of `b` and `c`.
fn filled() -> World {
    let mut world = World::new(false);
    world.set_leader(1, Some(1));
    world.check(1, "SET b 1; SET c 1", "OK; OK");
    world.operate(2, b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n");
    world
}

/// Returns the next cursor, and the keys.
fn page(world: &mut World, cursor: u64) -> (u64, String) {
    let reply = world.ask(1, &format!("SCAN {cursor}")).replace(['[', ']'], "");
    let mut words = reply.split_whitespace();
    (words.next().and_then(|it| it.parse().ok()).expect(&reply), words.collect())
}

fn scan_from(world: &mut World, mut cursor: u64) -> String {
    let mut all = String::new();
    for _ in 0..10 {
        let (next, keys) = page(world, cursor);
        all += &keys;
        if next == 0 {
            return all;
        }
        cursor = next;
    }
    panic!("the scan does not end: {all}");
}

#[test]
fn a_node_answers_for_its_shards_while_clients_have_seen_one_map() {
    let mut world = filled();
    world.ask(2, "CLUSTER SLOTS");
    // Nobody sees this map.
    world.set_leader(1, Some(2));
    world.set_leader(1, Some(1));
    world.check(1, "DBSIZE; GET b; KEYS *", "2; 1; [b c]");
    assert_eq!(scan_from(&mut world, 0), "bc");
}

#[test]
fn after_a_second_map_a_scan_covers_all_shards_and_a_listing_is_refused() {
    for request in ["CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER NODES", "GET c", "MULTI; GET c", "DBSIZE"] {
        let mut world = filled();
        world.check(1, "DBSIZE", "2");
        world.set_leader(1, Some(2));
        world.ask(2, request);
        world.set_leader(1, Some(1));
        world.ask(1, "CLUSTER SLOTS");
        world.check(1, "DBSIZE; KEYS *; DBSIZE; GET b", "ERR; ERR; ERR; 1");
        assert_eq!(scan_from(&mut world, 0), "bca");
    }
}

#[test]
fn a_member_confirms_no_map_after_a_restart_or_a_change_of_the_members() {
    let mut published = Published::default();
    assert!(!published.can_confirm(1, 3));
    published.on_created(3);
    assert!(published.can_confirm(1, 3) && !published.can_confirm(1, 4));
}

#[test]
fn a_scan_outlasts_changes_of_the_leaders() {
    let mut world = filled();
    let (cursor, keys) = page(&mut world, 0);
    assert_eq!(keys, "b");
    world.set_leader(1, Some(2));
    let (cursor, keys) = page(&mut world, cursor);
    world.set_leader(0, Some(3));
    assert_eq!(keys + &scan_from(&mut world, cursor), "bca");
}

#[test]
fn the_only_master_of_a_cache_always_answers() {
    let mut world = World::new(false);
    world.migrate(1, 0);
    world.migrate(2, 0);
    world.layout.ranges = vec![(0..=16383, 0)];
    world.layout.version = 0;
    world.announce();
    world.check(1, "SET a 1; DBSIZE", "OK; 1");
    world.ask(1, "CLUSTER SLOTS");
    world.set_leader(0, Some(2));
    world.check(1, "DBSIZE", "CLUSTERDOWN");
    world.set_leader(0, Some(1));
    world.check(1, "DBSIZE", "1");
}

#[test]
fn keys_can_be_used_at_the_node_that_has_just_scanned_them() {
    let mut world = filled();
    world.published = Published::default();
    let moved = "MOVED 15495 fd00::3:6379";
    world.check(1, "GET a", moved);
    scan_from(&mut world, 0);
    world.check(1, "GET a; DEL a", "1; 1");
    world.now_ms += 7_000;
    world.check(1, "GET a", moved);
}

#[test]
fn a_flush_at_any_master_reaches_all_shards() {
    let mut world = filled();
    world.set_leader(1, Some(2));
    world.check(2, "FLUSHALL", "OK");
    world.set_leader(1, Some(1));
    world.check(2, "GET b; GET c", "nil; nil");
}
