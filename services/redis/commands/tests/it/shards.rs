//! Two shards, between which the slot of the hash tag `m` moves. The tag `s` stays at the source, and `t` is
//! the target's own.

use quorate_commands::shard_steps::{Inventory, Piece, ShardReply, ShardStatus, ShardStep, Update};
use quorate_commands::{ClientId, ShardRole};
use quorate_golden::encodings::{Form, check, variant};
use quorate_protocol::codec::{Reader, Writer};
use quorate_resp::Frame;
use quorate_table::{Ownership, SlotSet, key_slot};

use crate::common::{Driver, OPERATOR, show, show_all};

const CLIENT: ClientId = OPERATOR + 1;
const VERSION: u64 = 3;

fn slots(tags: &str) -> SlotSet {
    tags.bytes()
        .map(|tag| key_slot(&[tag]))
        .fold(SlotSet::default(), |all, it| all.union(&SlotSet::of(it..=it)))
}

fn step(shard: &mut Driver, step: ShardStep) -> Result<ShardReply, String> {
    match shard.call(OPERATOR, &[&b"SHARD"[..], &b"STEP"[..], &Writer::whole(&step)[..]]) {
        Frame::Bulk(bytes) => Ok(Reader::whole(bytes.into()).unwrap()),
        other => Err(show(&other)),
    }
}

fn assign(shard: &mut Driver, version: u64, tags: &str) {
    step(shard, ShardStep::Assign { version, slots: slots(tags) }).unwrap();
}

/// Sends each request, and compares the beginning of its reply with the text after `=>`.
#[track_caller]
fn expect(shard: &mut Driver, script: &str) {
    for line in script.split(';') {
        let (request, wanted) = line.split_once("=>").unwrap_or((line, ""));
        let reply = shard.ask(CLIENT, request);
        assert!(reply.starts_with(wanted.trim()), "{line}: {reply}");
        assert!(!wanted.is_empty() || !reply.starts_with(['-', 'D']), "{line}: {reply}");
    }
}

fn shards() -> [Driver; 2] {
    ["ms", "t"].map(|tags| {
        let mut shard = Driver::new();
        shard.connect();
        assign(&mut shard, 2, tags);
        shard
    })
}

fn begin(source: &mut Driver, target: &mut Driver) {
    step(target, ShardStep::BeginImport { version: VERSION, slots: slots("m") }).unwrap();
    step(source, ShardStep::BeginExport { version: VERSION, slots: slots("m"), piece_bytes: 400 }).unwrap();
}

/// Moves one piece, and returns true if it was the last.
fn move_piece(source: &mut Driver, target: &mut Driver) -> Result<bool, String> {
    let ShardReply::Piece(piece) = step(source, ShardStep::Pull { version: VERSION })? else { panic!() };
    let is_last = piece.is_last;
    assert!(piece.bytes.len() <= 2_000);
    step(target, ShardStep::Push { version: VERSION, piece }).map(|_| is_last)
}

fn complete(source: &mut Driver, target: &mut Driver) {
    while !move_piece(source, target).unwrap() {}
}

/// Returns shards between which `{m}a`, `{m}b` and `{m}h` have been copied, but not all keys.
fn halfway() -> [Driver; 2] {
    let [mut source, mut target] = shards();
    expect(&mut source, "SET {m}a 1 PX 100; SET {m}b 1 PX 100; HSETEX {m}h PX 100 FIELDS 1 f 1; SET s 1");
    expect(&mut source, "SETRANGE {m}y 150 x; SETRANGE {m}z 70000 x");
    begin(&mut source, &mut target);
    assert_eq!(move_piece(&mut source, &mut target), Ok(false));
    assert!(target.engine.table().len(0) >= 3);
    [source, target]
}

#[test]
fn a_return_that_is_repeated_after_a_migration_has_no_effect() {
    let give_back = |shard: &mut Driver, id: u32, key: &str| {
        shard.ask(OPERATOR, &format!("TRANSFER RETURN {} {id} 0 RPUSH {key} job{id}", id % 2))
    };
    let [mut source, mut target] = halfway();
    assert_eq!([give_back(&mut source, 1, "{m}l"), give_back(&mut source, 2, "{m}k")], ["1", "1"]);
    assert_eq!(give_back(&mut target, 4, "t"), "1");
    complete(&mut source, &mut target);
    target.change_leader();
    for (id, key) in [(1, "{m}l"), (3, "{m}l"), (1, "{m}l"), (4, "t")] {
        give_back(&mut target, id, key);
    }
    assert_eq!(target.ask(OPERATOR, "LRANGE {m}l 0 -1"), "['job1' 'job3']");
    assert_eq!(target.ask(OPERATOR, "LRANGE t 0 -1"), "['job4']");
    target.assert_replicated();
}

#[test]
fn keys_have_the_slots_of_redis_cluster() {
    assert_eq!(
        ["123456789", "foo", "a{foo}{b}", ""].map(|it| key_slot(it.as_bytes())),
        [12739, 12182, 12182, 0]
    );
    assert_ne!(key_slot(b"{}{foo}"), 12182);
}

#[test]
fn a_shard_executes_only_what_lies_in_one_of_its_slots() {
    let [mut shard, _] = shards();
    expect(
        &mut shard,
        "SET t 1 => DECLINED; WATCH t => DECLINED; SPUBLISH t x => DECLINED; SSUBSCRIBE t => DECLINED;
        MGET m s => -CROSSSLOT; MGET m t => -CROSSSLOT; MSET m 1 {m}a 2; CLUSTER COUNTKEYSINSLOT 15627 => 2;
        MULTI; SET m 2; SET s 2; EXEC => -CROSSSLOT; MULTI; SET t 1; EXEC => DECLINED; DISCARD;
        SELECT 1 => -ERR SELECT is not; MOVE m 1 => -ERR MOVE is not; COPY m m DB 1 => -ERR Copying;
        SWAPDB 0 1 => -ERR SWAPDB is not; SORT s BY w* => -ERR BY option; SORT s GET *{s} => -ERR GET option;
        SORT s BY {s}* GET # => []; SHARD SERVES 2; SHARD SERVES 3 => DECLINED; SHARD ENABLE => -NOPERM;
        EVAL 'redis.call([[DEL]], [[m]]) redis.pcall([[GET]], [[t]])' 0 => -ERR Script; GET m => '1';
        DEL m; CLUSTER GETKEYSINSLOT 15627 9 => ['{m}a']",
    );
    assert_eq!(shard.ask(OPERATOR, "MSET m 1 s 1"), "OK");
    assert!(shard.ask(OPERATOR, "MSET m 1 t 1").starts_with("-TRYAGAIN"));
}

#[test]
fn a_script_searches_only_within_a_slot_of_its_shard() {
    let [mut shard, _] = shards();
    expect(
        &mut shard,
        "SET {m}a 1; EVAL 'redis.call([[FLUSHALL]])' 0 => -ERR A script;
        EVAL 'redis.call([[SCAN]], 0)' 0 => -ERR A script;
        EVAL 'redis.call([[KEYS]], ARGV[1])' 0 *{m}* => -ERR A script;
        EVAL 'return redis.call([[KEYS]], ARGV[1])' 0 {m}* => ['{m}a']",
    );
}

#[test]
fn a_cache_becomes_a_shard_only_if_it_uses_one_database() {
    let mut cache = Driver::new();
    cache.connect();
    expect(&mut cache, "SET m 1; SELECT 2; SET a 1");
    assert!(cache.ask(OPERATOR, "SHARD ENABLE").starts_with("-ERR database 2 has keys"));
    expect(&mut cache, "DEL a");
    assert_eq!(cache.ask(OPERATOR, "SHARD ENABLE"), "OK");
    expect(&mut cache, "SET a 1 => -ERR the cache has become; SELECT 0; CLUSTER COUNTKEYSINSLOT 15627 => 1");
}

#[test]
fn keys_in_transit_are_invisible_and_expire_only_at_their_owner() {
    let [mut source, mut target] = halfway();
    let listener = target.connect();
    target.ask(listener, "PSUBSCRIBE *");
    expect(&mut target, "CONFIG SET notify-keyspace-events KAn");
    expect(&mut source, "PERSIST {m}a; HPERSIST {m}h FIELDS 1 f");
    target.advance(200);
    expect(&mut target, "DBSIZE => 0; KEYS * => []; SCAN 0 => ['0' []]; RANDOMKEY => nil; GET m => DECLINED");
    complete(&mut source, &mut target);
    assert_eq!(target.pushes(listener), []);
    (0..2).for_each(|_| target.advance(100));
    expect(&mut target, "DBSIZE => 4; GET {m}a => '1'; HGET {m}h f => '1'; STRLEN {m}z => 70001");
    assert!(show_all(&target.pushes(listener)).ends_with("{m}b' 'expired']"));
    expect(&mut source, "GET m => DECLINED; FLUSHALL => DECLINED; DBSIZE => DECLINED; GET s => '1'");
    assign(&mut source, VERSION + 1, "s");
    expect(&mut source, "DBSIZE => 1; KEYS * => ['s']");
    source.advance(10);
    assert_eq!(source.engine.table().len(0), 1);
    [source, target].iter_mut().for_each(Driver::assert_replicated);
}

#[test]
fn what_is_rolled_back_is_not_exported() {
    let [mut source, mut target] = halfway();
    expect(&mut source, "INCR {m}a");
    expect(
        &mut source,
        "EVAL 'redis.call([[DEL]], [[{m}a]], [[{m}z]]) redis.call([[GET]], [[t]])' 0 => -ERR",
    );
    complete(&mut source, &mut target);
    expect(&mut target, "GET {m}a => '2'; EXISTS {m}z => 1");
}

#[test]
fn a_flush_or_a_new_leader_on_either_side_ends_a_migration() {
    for (side, flushes) in [(0, true), (1, true), (0, false), (1, false)] {
        let mut shards = halfway();
        if flushes {
            expect(&mut shards[side], "FLUSHALL")
        } else {
            shards[side].change_leader()
        }
        let [source, target] = &mut shards;
        assert!(move_piece(source, target).is_err());
        target.advance(10_000);
        assert_eq!(target.engine.table().len(0), 0);
        assert!(step(target, ShardStep::BeginImport { version: VERSION, slots: slots("m") }).is_err());
    }
}

#[test]
fn a_full_target_evicts_its_own_keys_or_gives_the_import_up() {
    for policy in ["noeviction", "allkeys-lru", "volatile-ttl"] {
        let [mut source, mut target] = halfway();
        expect(
            &mut target,
            &format!("CONFIG SET maxmemory-policy {policy}; SETRANGE t 60000 x; EXPIRE t 99"),
        );
        target.conditions.memory_limit = 110_000;
        let outcome =
            std::iter::repeat_with(|| move_piece(&mut source, &mut target)).find(|it| *it != Ok(false));
        if policy == "noeviction" {
            assert!(outcome.unwrap().unwrap_err().contains("memory is full"));
            expect(&mut target, "KEYS * => ['t']; SET {t}a 1");
        } else {
            expect(&mut target, "EXISTS t => 0; DBSIZE => 5");
        }
    }
}

#[test]
fn writes_pause_briefly_for_an_export_that_falls_behind() {
    let [mut source, _] = halfway();
    expect(&mut source, &format!("SET {{m}}a {:01000}; SET m 1 => DECLINED; GET m => nil; SET s 2", 0));
    source.advance(30);
    expect(&mut source, "SET m 1");
}

#[test]
fn clients_that_depend_on_a_slot_learn_that_it_leaves() {
    let [mut source, mut target] = shards();
    let lines = ["BLPOP m 0", "XREAD BLOCK 0 STREAMS m $", "BLPOP s 0", "SSUBSCRIBE m", "HELLO 3"];
    let [popping, reading, staying, subscriber, tracker] = lines.map(|line| {
        let client = source.connect();
        source.ask(client, line);
        client
    });
    source.ask(tracker, "CLIENT TRACKING on");
    expect(&mut source, "WATCH m");
    begin(&mut source, &mut target);
    complete(&mut source, &mut target);
    assert_eq!(show_all(&source.replies(popping)), "DECLINED");
    assert!(show_all(&source.replies(reading)).ends_with("'m' '0-0']"));
    assert_eq!(source.replies(staying), []);
    assert!(source.is_closed(subscriber));
    assert_eq!(show_all(&source.pushes(tracker)), ">['invalidate' nil]");
    expect(&mut source, "MULTI; GET s; EXEC => *nil");
    source.change_leader();
    assert_eq!(source.ask(reading, "PING"), "PONG");
}

fn update(first: &mut Driver, shard: &mut Driver) -> ShardStep {
    let Ok(ShardReply::Inventory(inventory)) = step(shard, ShardStep::Inventory) else { panic!() };
    let Ok(ShardReply::Update(update)) = step(first, ShardStep::Compare(inventory)) else { panic!() };
    ShardStep::Adopt(update)
}

#[test]
fn a_shard_follows_the_first_one_and_never_goes_back() {
    let [mut first, mut shard] = shards();
    shard.engine.set_shard_role(ShardRole { cache_bytes: 256 << 20, is_further: true });
    let id = first.ask(CLIENT, "SCRIPT LOAD 'return 7'");
    expect(
        &mut first,
        "FUNCTION LOAD '#!lua name=l\nredis.register_function([[f]], function() return 8 end)'",
    );
    expect(&mut first, "ACL SETUSER ann on >secret +@all; CONFIG SET maxmemory 1000000");
    let old = update(&mut first, &mut shard);
    step(&mut shard, old.clone()).unwrap();
    expect(&mut shard, &format!("EVALSHA {id} 0 => 7; FCALL f 0 => 8; EVAL 'return 9' 0"));
    assert!(shard.ask(CLIENT, "INFO memory").contains("maxmemory:500000"));
    let ann = shard.connect();
    assert_eq!(shard.ask(ann, "AUTH ann secret"), "OK");
    expect(&mut first, "ACL DELUSER ann; SCRIPT FLUSH; FUNCTION FLUSH");
    for adoption in [update(&mut first, &mut shard), old] {
        assert_eq!(step(&mut shard, adoption), Ok(ShardReply::Done));
    }
    assert!(shard.is_closed(ann));
    assert!(shard.ask(CLIENT, "INFO memory").contains("number_of_cached_scripts:0"));
    expect(&mut shard, "FCALL f 0 => -ERR Function not found; AUTH ann secret => -WRONGPASS");
}

#[test]
fn steps_and_their_replies_keep_their_encoding() {
    let version = VERSION;
    let piece =
        Piece { number: 1, bytes: "a".into(), cas_counter: "b".into(), is_partial: false, is_last: true };
    let item = || ("key".into(), "field".into());
    let inventory = Inventory { base: (1, 2), digests: [(item(), "c".into())].into() };
    let update = Update { base: (1, 2), revision: (3, 4), changes: vec![(item(), None)], is_partial: true };
    let steps = [
        ShardStep::Survey(slots("ms")),
        ShardStep::Assign { version, slots: slots("m") },
        ShardStep::BeginImport { version, slots: slots("m") },
        ShardStep::BeginExport { version, slots: slots("m"), piece_bytes: 5 },
        ShardStep::Pull { version },
        ShardStep::Push { version, piece: piece.clone() },
        ShardStep::Fence { version },
        ShardStep::NoteStall("full".into()),
        ShardStep::Revision,
        ShardStep::Inventory,
        ShardStep::Compare(inventory.clone()),
        ShardStep::Adopt(update.clone()),
    ];
    check("tests/encodings/shard-steps-level-7.txt", &Form::of(|step: &ShardStep| variant(step)), steps);
    let ownership = Ownership { version, served: slots("s"), frozen: slots("m") };
    let replies = [
        ShardReply::Done,
        ShardReply::Status(ShardStatus {
            ownership,
            bytes: 1,
            room_bytes: 2,
            used_bytes: 3,
            can_evict: false,
            is_busy: true,
            is_loading: false,
        }),
        ShardReply::Piece(piece),
        ShardReply::Revision(Some((1, 2))),
        ShardReply::Inventory(inventory),
        ShardReply::Update(update),
        ShardReply::Behind,
    ];
    check(
        "tests/encodings/shard-replies-level-7.txt",
        &Form::of(|reply: &ShardReply| variant(reply)),
        replies,
    );
}
