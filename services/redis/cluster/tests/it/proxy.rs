//! What a client of the proxy sees.

use std::collections::BTreeSet;

use crate::world::World;

#[test]
fn commands_with_many_keys_are_split() {
    let mut world = World::new(true);
    world.check(1, "MSET a 1 b 2 c 3 a 4; MGET c a x b a; EXISTS a a b x; DBSIZE", "OK; [3 4 nil 2 4]; 3; 3");
    world.check(
        1,
        "MSET a 1 b; RENAME a b; DEL a b a; RANDOMKEY; FLUSHALL; KEYS *",
        "ERR; CROSSSLOT; 2; c; OK; []",
    );
    world.check(
        1,
        "CLIENT REPLY SKIP; INCR a; CLIENT REPLY OFF; INCR b; CLIENT REPLY ON; MGET a b",
        "OK; [1 1]",
    );
    let info = world.ask(1, "INFO all");
    for part in ["redis_mode:standalone", "maxmemory_human:192.00M", "cmdstat_incr:calls=2,"] {
        assert!(info.contains(part), "{part}: {info}");
    }
    world.check(1, "GET a; QUIT; GET a", "1; OK");
}

#[test]
fn a_login_holds_at_all_shards_until_it_is_reset() {
    let mut world = World::new(true);
    world.configure("requirepass", "old");
    world.check(1, "AUTH old; WATCH c", "OK; OK");
    world.everywhere(&["ACL", "SETUSER", "default", ">new"]);
    world.check(1, "INCR a; CLIENT SETNAME n; MULTI; INCR c; EXEC", "1; OK; OK; QUEUED; [1]");
    world.check(1, "RESET; GET a; AUTH new; GET a", "RESET; NOAUTH; OK; 1");
    world.check(2, "AUTH new; CLIENT KILL ID 1", "OK; 1");
    assert!(world.closed.contains(&1));
}

#[test]
fn a_new_password_closes_all_but_its_author_at_all_shards() {
    let mut world = World::new(true);
    world.configure("requirepass", "old");
    (1..3).for_each(|client| world.check(client, "AUTH old; MGET a b c", "OK; [nil nil nil]"));
    world.ask(1, "CONFIG SET requirepass new");
    (1..3).for_each(|shard| world.share_with(shard));
    world.settle();
    world.routers[1].on_shared(Ok(()));
    world.check(1, "MGET a b c", "OK; [nil nil nil]");
    assert_eq!(world.closed, BTreeSet::from([2]));
}

#[test]
fn transactions_stay_atomic() {
    let mut world = World::new(true);
    world.check(1, "WATCH a", "OK");
    world.check(2, "INCR a", "1");
    world.check(
        1,
        "MULTI; INCR a; EXEC; MULTI; PING; INCR a; EXEC",
        "OK; QUEUED; nil; OK; QUEUED; QUEUED; [PONG 2]",
    );
    world.check(1, "WATCH a b; MULTI; INCR a; EXEC", "CROSSSLOT; OK; QUEUED; nil");
    world.check(1, "WATCH a", "OK");
    world.migrate(2, 0);
    world.check(1, "MULTI; INCR a; EXEC", "OK; QUEUED");
    world.announce();
    world.check(1, "GET a", "nil; 2");
    world.check(1, "MULTI; GET a; EXEC", "OK; QUEUED; [2]");
    world.everywhere(&["ACL", "SETUSER", "default", "-multi"]);
    world.check(1, "MULTI; INCR a; EXEC; GET a", "OK; QUEUED; EXECABORT; 2");
    world.check(3, "MULTI; INCR a; EXEC; GET a", "OK; QUEUED; EXECABORT; 2");
}

#[test]
fn a_scan_finds_every_key_or_fails() {
    let mut world = World::new(true);
    world.ask(1, &String::from_iter((0..40).map(|key| format!("SET {key} x;"))));
    let mut cursors = vec![0u64];
    let mut keys = BTreeSet::new();
    while cursors.len() == 1 || cursors.last() != Some(&0) {
        let reply =
            world.ask(1, &format!("SCAN {} COUNT 1", cursors.last().unwrap())).replace(['[', ']'], "");
        let mut numbers = reply.split_whitespace().map(|word| word.parse::<u64>().unwrap());
        cursors.extend(numbers.next());
        assert!(numbers.all(|key| keys.insert(key)));
    }
    assert!(keys.len() == 40 && cursors.iter().all(|cursor| *cursor < 1 << 53));
    world.migrate(2, 0);
    world.check(1, &format!("SCAN {}", cursors[cursors.len() - 2]), "");
    world.check(2, "DBSIZE", "");
    world.announce();
    world.check(1, "", "ERR");
    world.check(2, "", "40");
}

#[test]
fn an_invalidation_never_overtakes_the_value() {
    let mut world = World::new(true);
    world.ask(1, "HELLO 3; CLIENT TRACKING ON OPTIN");
    world.stalled.insert(1);
    world.check(1, "GET c; CLIENT CACHING YES; GET a; GET b", "");
    world.check(2, "MSET a 1 b 1", "OK");
    world.stalled.clear();
    world.check(1, "", "nil; OK; nil; [invalidate [a]]; nil");
    world.ask(3, "HELLO 3; CLIENT TRACKING ON BCAST");
    world.check(2, "SET c 1", "OK");
    world.check(3, "", "[invalidate [c]]");
}

#[test]
fn shard_channels_are_counted_over_all_shards() {
    let mut world = World::new(true);
    world.check(1, "SSUBSCRIBE a; SSUBSCRIBE b", "[ssubscribe a 1]; [ssubscribe b 2]");
    world.check(2, "SPUBLISH a x; PUBSUB SHARDNUMSUB a b", "1; [a 1 b 1]");
    world.check(1, "SUNSUBSCRIBE; GET a", "[smessage a x]; [sunsubscribe b 1]; [sunsubscribe a 0]; nil");
}

#[test]
fn a_change_of_settings_is_answered_once_it_is_shared() {
    let mut world = World::new(true);
    world.check(1, "CONFIG SET maxmemory-policy allkeys-lru; PING", "");
    world.routers[1].on_shared(Ok(()));
    world.check(1, "", "OK; PONG");
}

#[test]
fn a_merged_reply_is_bounded() {
    let mut world = World::new(true);
    world.ask(1, "SETRANGE b 999999 x; SETRANGE f 999999 x");
    world.check(1, &format!("MGET {} s; PING", "b f ".repeat(35)), "ERR; PONG");
}

#[test]
fn replies_that_wait_for_their_turn_are_bounded() {
    let mut world = World::new(true);
    world.check(1, "SETRANGE a 299999 x", "300000");
    world.stalled.insert(1);
    world.check(1, &format!("GET c;{}", "GET a;".repeat(100)), "");
    assert!((1 << 20..2 << 20).contains(&world.routers[1].memory()));
    world.stalled.clear();
    world.settle();
    assert!((1 << 20..3 << 20).contains(&world.routers[1].output_memory()));
}

#[test]
fn a_split_write_is_refused_as_a_whole() {
    let mut world = World::new(true);
    world.check(1, "MSET a 1 b 1 c 1", "OK");
    world.everywhere(&["ACL", "SETUSER", "narrow", "on", "nopass", "~a", "~b", "+mset", "+del", "+unlink"]);
    world.check(2, "AUTH narrow x; MSET a 2 c 2; DEL a c; UNLINK c b", "OK; NOPERM; NOPERM; NOPERM");
    world.check(2, "SHARD MSET a 2; SHARD CHECK 1 mset a; MSET a 1 b 1", "NOPERM; NOPERM; OK");
    world.configure("maxmemory", "9000000");
    world.check(1, "SETRANGE c 9000000 x; MSET a 3 c 3; DEL c x", "9000001; OOM; 1");
    world.set_leader(1, None);
    world.now_ms += 7_000;
    world.check(1, "MSET a 4 c 4; DEL b c; MGET a b", "MASTERDOWN; MASTERDOWN; [1 1]");
}

#[test]
fn a_part_that_fills_its_shard_does_not_stop_the_next() {
    let mut world = World::new(true);
    world.configure("maxmemory", "9000000");
    world.check(1, "SETRANGE b 6000000 x", "6000001");
    // These keys have different slots of the same shard as `b`.
    let mut request = Vec::new();
    quorate_resp::encode_request(&["MSET", "f", &"x".repeat(4_000_000), "s", "1"], &mut request);
    world.routers[1].input().extend_from_slice(&request);
    world.check(1, "EXISTS f s; SET s 2", "OK; 2; OOM");
}

#[test]
fn a_split_write_that_fails_after_its_check_says_so() {
    let mut world = World::new(true);
    world.check(1, "PING", "PONG");
    world.stalled.insert(0);
    world.check(1, "MSET b 1 c 1", "");
    world.set_leader(1, None);
    world.now_ms += 7_000;
    world.stalled.clear();
    world.check(1, "MGET b", "UNCERTAIN; [1]");
}
