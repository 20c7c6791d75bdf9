//! Shards that fail, slots that move, and topologies that lag.

use quorate_protocol::Random;

use crate::world::World;

#[test]
fn a_failed_shard_costs_only_its_own_requests() {
    let mut world = World::new(true);
    world.stalled.insert(1);
    world.check(1, "INCR b; INCR c; INCR a", "1");
    world.check(2, "GET a; GET c", "1");
    world.set_leader(1, None);
    world.check(1, "", "UNCERTAIN; 1");
    world.now_ms += 7_000;
    world.check(2, "GET c; GET b; CLIENT SETNAME n", "MASTERDOWN; MASTERDOWN; 1; OK");
    world.check(2, "WAITAOF 1 0 0", "[1 0]");
    assert!(world.ask(2, "INFO cluster").contains("quorate_shards_missing:1"));
    world.stalled.clear();
    world.set_leader(1, Some(2));
    world.settle();
    world.check(3, "SUBSCRIBE news", "[subscribe news 1]");
    world.check(1, "MULTI; INCR c; PUBLISH news x; EXEC", "OK; QUEUED; QUEUED; [1 1]");
    world.set_leader(1, None);
    world.check(3, "", "[message news x]");
    assert_eq!(Vec::from_iter(world.closed), [3]);
}

#[test]
fn a_subscription_fails_while_a_shard_is_out_of_reach() {
    let mut world = World::new(true);
    world.set_leader(1, None);
    world.now_ms += 7_000;
    world.check(1, "SUBSCRIBE news", "MASTERDOWN");
    world.check(2, "SSUBSCRIBE a", "[ssubscribe a 1]");
    assert_eq!(Vec::from_iter(world.closed), [1]);
}

#[test]
fn a_subscriber_is_closed_when_a_shard_goes_or_comes() {
    let mut world = World::new(true);
    world.migrate(2, 1);
    world.announce();
    world.check(1, "SUBSCRIBE news", "[subscribe news 1]");
    let shard = world.layout.shards.pop();
    world.announce();
    world.check(2, "SUBSCRIBE news", "[subscribe news 1]");
    world.check(3, "SSUBSCRIBE a", "[ssubscribe a 1]");
    assert_eq!(Vec::from_iter(&world.closed), [&1]);
    world.layout.shards.extend(shard);
    world.announce();
    world.settle();
    assert_eq!(Vec::from_iter(world.closed), [1, 2]);
}

#[test]
fn a_shard_without_slots_publishes_nothing() {
    let mut world = World::new(false);
    world.set_leader(0, Some(2));
    world.migrate(2, 1);
    world.set_leader(2, Some(1));
    world.stalled.insert(2);
    world.check(1, "PUBLISH news x", "0");
}

#[test]
fn clients_log_in_without_the_first_shard() {
    let mut world = World::new(true);
    world.configure("requirepass", "p");
    world.set_leader(0, None);
    world.check(1, "GET a; AUTH p; PING; INCR a; INCR c", "NOAUTH; OK; PONG; 1; 1");
}

#[test]
fn blocked_requests_outlive_their_shard() {
    let mut world = World::new(true);
    world.check(1, "XADD a 1-1 f v; XREAD BLOCK 0 STREAMS a $; INCR b", "1-1");
    world.migrate(2, 1);
    world.settle();
    world.layout.shards.pop();
    world.announce();
    world.check(2, "GET b", "nil");
    world.check(2, "XADD a 2-1 f v", "2-1");
    world.check(1, "BLPOP c 0", "[[a [[2-1 [f v]]]]]; 1");
    world.routers[1].end_input();
    world.settle();
    world.check(2, "RPUSH c x; LLEN c", "1; 1");
    assert_eq!(Vec::from_iter(world.closed), [1]);
}

#[test]
fn a_request_that_is_declined_for_too_long_fails_without_effect() {
    let mut world = World::new(true);
    world.migrate(2, 1);
    world.check(1, "MULTI; INCR a; EXEC", "OK; QUEUED");
    world.now_ms += 7_000;
    world.check(1, "", "TRYAGAIN");
    world.migrate(2, 2);
    world.check(1, "INCR a", "1");
}

/// Returns a random request, and the reply of a single server that has these counters.
fn draw(random: &mut Random, counters: &mut [u64; 3]) -> (String, String) {
    let at = random.below(3) as usize;
    let key = ["a", "b", "c"][at];
    let kind = random.below(12);
    counters[at] += u64::from(kind > 2);
    let count = counters[at];
    match kind {
        0 => ("MGET a b c".into(), format!("{counters:?}").replace(',', "")),
        1 => ("DBSIZE".into(), "3".into()),
        2 => (format!("CLIENT SETNAME n{count}"), "OK".into()),
        3 | 4 => (format!("MULTI; INCR {key}; EXEC"), format!("OK; QUEUED; [{count}]")),
        _ => (format!("INCR {key}"), count.to_string()),
    }
}

#[test]
fn pipelines_keep_their_order_while_slots_move() {
    for seed in 0..20 {
        let mut world = World::new(true);
        world.random = Random::new(seed);
        world.check(1, "MSET a 0 b 0 c 0", "OK");
        let mut counters = [0; 3];
        let mut expected = Vec::new();
        for _ in 0..600 {
            world.now_ms += 1;
            match world.random.below(100) as usize {
                range @ 0..3 => world.migrate(range, (world.layout.ranges[range].1 as usize + 1) % 3),
                3..10 => world.announce(),
                10..35 => {
                    let (request, reply) = draw(&mut world.random, &mut counters);
                    world.send(1, &request);
                    expected.push(reply);
                }
                _ => _ = world.step(),
            }
        }
        world.announce();
        assert_eq!(world.ask(1, ""), expected.join("; "), "seed {seed}");
    }
}

#[test]
fn a_write_is_noticed_wherever_it_waits_behind_reads() {
    let awaits_only_reads = |pieces: &[&str]| {
        let mut world = World::new(true);
        (0..3).for_each(|shard| world.set_leader(shard, None));
        for requests in pieces {
            world.send(1, requests);
            world.settle();
        }
        world.routers[1].awaits_only_reads()
    };
    let [get, set] = ["*2\r\n$3\r\nGET\r\n$1\r\nc\r", "*3\r\n$3\r\nSET\r\n$1\r\nc\r\n$1\r\n1\r"];
    assert!(awaits_only_reads(&["GET a; GET b", get]) && !awaits_only_reads(&["GET a; GET b", set]));
    // The router's own check of the login is a read that precedes the first request.
    for pieces in [&[][..], &["SET a 1"], &["GET a; LPOP b"], &["GET a", "SET b 1"], &["HELLO; SET a 1"]] {
        assert!(!awaits_only_reads(pieces), "{pieces:?}");
    }
}

#[test]
fn a_write_is_noticed_while_its_retry_waits_behind_the_routers_own_read() {
    let mut world = World::new(true);
    world.migrate(2, 1);
    world.set_leader(2, None);
    world.ask(1, "HELLO 3; CLIENT TRACKING ON BCAST");
    world.migrate(0, 1);
    world.ask(1, "FLUSHALL");
    // A client that tracks prefixes attaches to each shard that gets a leader.
    world.stalled.insert(2);
    world.set_leader(2, Some(3));
    world.settle();
    assert!(!world.routers[1].is_idle() && !world.routers[1].awaits_only_reads());
    world.stalled.clear();
    assert!(world.ask(1, "").contains("OK"));
}

#[test]
fn a_shard_that_may_have_missed_a_password_admits_nobody() {
    for old in ["old", ""] {
        let mut world = World::new(true);
        world.configure("requirepass", old);
        world.operate(0, b"*4\r\n$6\r\nCONFIG\r\n$3\r\nSET\r\n$11\r\nrequirepass\r\n$3\r\nnew\r\n");
        (1..3).for_each(|shard| world.doubt_users(shard));
        world.set_leader(1, Some(1));
        world.set_leader(0, Some(2));
        world.check(1, "GET c; AUTH default old; AUTH new; GET b", "NOAUTH; WRONGPASS; OK; nil");
        world.set_leader(0, None);
        world.check(2, "AUTH default old", "");
        world.now_ms += 7_000;
        world.check(2, "", "TRYAGAIN");
        world.share_with(2);
        world.check(3, "HELLO 2 AUTH default old; AUTH new", "WRONGPASS; OK");
    }
}

#[test]
fn a_shard_that_may_have_missed_a_revocation_serves_no_open_connection() {
    let mut world = World::new(true);
    world.everywhere(&["ACL", "SETUSER", "ann", "on", "nopass", "~*", "+@all"]);
    world.check(1, "AUTH ann x; SET c 1", "OK; OK");
    world.operate(0, b"*4\r\n$3\r\nACL\r\n$7\r\nSETUSER\r\n$3\r\nann\r\n$9\r\nresetkeys\r\n");
    world.doubt_users(1);
    world.check(1, "GET c", "");
    world.now_ms += 7_000;
    world.check(1, "GET c", "TRYAGAIN");
    world.share_with(1);
    world.check(1, "", "NOPERM");
}
