//! Memcached's protocol, from a client's bytes to the engine. `proof/clients/redis/memcached.py` compares the
//! ordinary replies with those of Memcached.

use quorate_commands::{ClientId, Origin};
use quorate_memcached::{Adapter, Process};
use quorate_resp::{Frame, Reply, split_request};
use quorate_table::{SYSTEM, Value};

use crate::common::{Driver, OPERATOR, START_MS};

struct Port {
    driver: Driver,
    client: ClientId,
    adapter: Adapter,
}

fn encode(frame: Frame, reply: &mut Reply) {
    match frame {
        Frame::Bulk(bytes) => reply.bulk(&bytes),
        Frame::Status(text) => reply.status(&text),
        Frame::Error(text) => reply.error(&text),
        Frame::Integer(value) => reply.integer(value),
        Frame::Array(items) => {
            reply.array(items.len());
            items.into_iter().for_each(|item| encode(item, reply));
        }
        other => panic!("unexpected: {other:?}"),
    }
}

impl Port {
    fn new(mut driver: Driver) -> Port {
        let client =
            driver.connect_from(Origin { address: "c:1".into(), is_operator: true, ..Origin::default() });
        Port { driver, client, adapter: Adapter::new(false) }
    }

    /// In both texts, `|` stands for a line break.
    fn ask(&mut self, text: &str) -> String {
        let mut output = Vec::new();
        for piece in text.replace('|', "\r\n").as_bytes().chunks(1 + text.len() / 100) {
            if self.adapter.wants_input() {
                self.adapter.input().extend_from_slice(piece);
            }
            loop {
                self.exchange();
                output.extend_from_slice(&self.adapter.take_output());
                if self.adapter.is_idle() {
                    break;
                }
            }
        }
        String::from_utf8(output).unwrap().replace("\r\n", "|")
    }

    fn exchange(&mut self) {
        let requests = self.adapter.translate();
        let mut rest = &requests[..];
        let mut words = Vec::new();
        while let Some(after) = split_request(rest, &mut words) {
            let mut reply = Reply::new(false);
            encode(self.driver.call(self.client, &words), &mut reply);
            self.adapter.on_replies(reply.bytes(), &Process::default);
            rest = after;
        }
    }

    fn new_cas(&mut self) -> u64 {
        self.ask("ms k 1 c|x|md k q|").trim_matches(|it: char| !it.is_ascii_digit()).parse().unwrap()
    }
}

#[test]
fn items_keep_their_flags_and_cas_numbers_at_a_failover() {
    let mut port = Port::new(Driver::new());
    assert_eq!(port.ask("set k 7 9 1 noreply|b|append k 0 0 1|c|prepend k 0 0 1|a|"), "STORED|STORED|");
    port.driver.change_leader();
    let cas = START_MS * 1000 + 2;
    assert_eq!(port.ask("gets x k|mg k t|"), format!("VALUE k 7 3 {cas}|abc|END|HD t9|"));
    assert_eq!(port.ask(&format!("cas k 0 1 1 {cas}|d|").repeat(2)), "STORED|EXISTS|");
    assert!(
        port.ask("stats|")
            .contains("|STAT cas_badval 1|STAT cmd_set 2|STAT cmd_flush 0|STAT total_items 1|END")
    );
    port.driver.advance(1001);
    assert_eq!(port.ask("get k|"), "END|");
    port.driver.assert_replicated();
}

#[test]
fn cas_numbers_grow_although_the_next_leader_has_an_earlier_clock() {
    let mut port = Port::new(Driver::new());
    let first = port.new_cas();
    port.driver.set_time(START_MS - 60_000);
    port.driver.change_leader();
    assert!(port.new_cas() > first);
}

#[test]
fn a_delayed_flush_outlives_its_leader_and_deletes_only_items() {
    let mut port = Port::new(Driver::new());
    port.driver.ask(OPERATOR, "MSET a redis memcached:foreign redis");
    assert_eq!(port.ask("add a 0 0 1|1|flush_all 5|set b 0 0 1|2|get foreign|"), "STORED|OK|STORED|END|");
    port.driver.change_leader();
    port.driver.advance(4_999);
    assert_eq!(port.ask("mg a|mg b|"), "HD|HD|");
    port.driver.set_time(START_MS + 5_000);
    assert_eq!(port.ask("get a b|mg b N0 v|flush_all 60|mg a|"), "END|VA 0 W||OK|EN|");
    assert!(port.driver.engine.wake_ms(port.driver.conditions).is_some_and(|ms| ms < 5_100));
    port.driver.advance(100);
    assert_eq!(port.driver.ask(OPERATOR, "EXISTS memcached:a"), "0");
    assert_eq!(port.driver.ask(OPERATOR, "DBSIZE"), "3");
    port.driver.assert_replicated();
}

#[test]
fn the_data_of_a_refused_request_are_never_executed() {
    let mut port = Port::new(Driver::new());
    let long_key = format!("set k 0 0 1|x|set {} 0 0 9|flush_all|mg k|", "k".repeat(251));
    assert_eq!(port.ask(&long_key), "STORED|CLIENT_ERROR bad command line format|HD|");
    let too_large = format!("set k 0 0 1048576|{}|mg k|", "mn|".repeat(1 << 18));
    assert_eq!(port.ask(&too_large), "SERVER_ERROR object too large for cache|EN|");
    assert_eq!(port.ask(&format!("set {} 0 0 2|mn|", "k".repeat(9_000))), "CLIENT_ERROR line too long|");
}

#[test]
fn a_write_into_a_full_cache_leaves_no_outdated_item() {
    let mut port = Port::new(Driver::new());
    port.ask("set k 0 0 1|x|");
    port.driver.conditions.is_disk_full = true;
    assert_eq!(port.ask("set k 0 0 1|y|get k|"), "SERVER_ERROR out of memory storing object|END|");
}

#[test]
fn rights_are_checked_at_each_request() {
    let mut port = Port::new(Driver::locked());
    assert_eq!(port.ask("get a b|mn|"), "SERVER_ERROR the cache is being created or restored|MN|");
    port.driver.ask(OPERATOR, "ACL SETUSER default on nopass ~* +@all -@dangerous");
    let large = format!("set k 0 0 50000|{}|", "x".repeat(50_000));
    assert_eq!(port.ask(&large), "STORED|");
    assert!(port.ask("flush_all|").starts_with("CLIENT_ERROR the rules"));
    let other = port.driver.connect();
    assert!(port.driver.ask(other, "MEMCACHED STATS certificate stats").starts_with("-NOPERM"));
    port.driver.ask(OPERATOR, "CONFIG SET requirepass secret");
    for request in ["delete k noreply|", &large] {
        assert!(port.ask(request).starts_with("CLIENT_ERROR unauthenticated"));
        assert!(port.adapter.is_closed() && port.adapter.memory() < 20_000);
        port.adapter = Adapter::new(false);
    }
    port.adapter = Adapter::new(true);
    assert_eq!(port.ask("mg k s|"), "HD s50000|");
}

#[test]
fn an_undelivered_write_without_a_reply_closes_the_connection() {
    let mut port = Port::new(Driver::locked());
    assert!(port.ask("delete k noreply|").starts_with("SERVER_ERROR") && port.adapter.is_closed());
}

#[test]
fn other_protocols_are_refused() {
    let mut port = Port::new(Driver::new());
    assert_eq!(port.ask("POST / HTTP/1.1||flush_all|"), "");
    let mut adapter = Adapter::new(false);
    adapter.input().extend_from_slice(&[0x80; 24]);
    assert!(adapter.translate().is_empty() && adapter.is_closed());
    assert!(adapter.take_output().starts_with(&[0x81, 0x80, 0, 0, 0, 0, 0, 0x83]));
}

#[test]
fn a_long_get_is_translated_in_parts() {
    let mut adapter = Adapter::new(true);
    adapter.input().extend_from_slice(format!("get{}\r\n", " k".repeat(50_000)).as_bytes());
    assert!((1..100_000).contains(&adapter.translate().len()));
    assert!(adapter.translate().is_empty() && !adapter.is_idle());
}

#[test]
fn a_write_is_noticed_behind_reads_that_wait_for_their_translation() {
    let holds_only_reads = |input: String| {
        let mut adapter = Adapter::new(false);
        adapter.input().extend_from_slice(input.replace('|', "\r\n").as_bytes());
        adapter.translate();
        adapter.holds_only_reads()
    };
    let keys = " k".repeat(5_000);
    for reads in ["get k|".repeat(5_000), "mg k v|".repeat(5_000), format!("get{keys}|")] {
        for rest in ["", "gets a b|", "mn|quit|"] {
            assert!(holds_only_reads(reads.clone() + rest), "{rest}");
        }
        for rest in ["set a 0 0 5|get a|", "gat 9 a|", "mg a T9|", "delete a|get a|", "flush_all|", "get"] {
            assert!(!holds_only_reads(reads.clone() + rest), "{rest}");
        }
    }
    assert!(!holds_only_reads(format!("gat 9{keys}|")));
}

#[test]
fn a_write_is_noticed_while_a_quota_delays_its_translation() {
    let mut adapter = Adapter::new(false);
    adapter.input().extend_from_slice(b"get k\r\n");
    adapter.translate();
    assert!(adapter.holds_only_reads());
    adapter.input().extend_from_slice(b"delete k\r\n");
    assert!(!adapter.holds_only_reads());
}

#[test]
fn items_keep_their_encoding() {
    let mut port = Port::new(Driver::new());
    port.ask("flush_all|flush_all 1|set k 7 0 1|x|md k I|mg k h|");
    let line = |(db, key): (u8, &str)| {
        let entry = port.driver.engine.table().get(db, key.as_bytes()).unwrap();
        let Value::String(text) = entry.value else { panic!("{key} has another type") };
        Vec::from_iter(text.bytes().iter().map(|byte| format!("{byte:02x}"))).concat() + " " + key + "\n"
    };
    let lines = [(0, "memcached:k"), (SYSTEM, "memcached-cas"), (SYSTEM, "memcached-flush")].map(line);
    assert_eq!(lines.concat(), include_str!("../encodings/memcached-level-7.txt"));
}

/// The replies are those of Memcached 1.6.45.
#[test]
fn meta_commands_have_the_flags_of_recent_releases() {
    let mut port = Port::new(Driver::new());
    for (requests, replies) in [
        // A reader that has won the right to refill an item hands it back.
        ("ms k 3 E7 c s|old|md k I E8|mg k c v|", "HD c7 s3|HD|VA 3 c8 X W|old|"),
        ("md k C8 E8 I|mg k c|mg k|", "HD|HD c8 X W|HD Z X|"),
        ("mg k C8 v|mg k C9 v|", "HD Z X|VA 3 Z X|old|"),
        ("md k I T30 x F5 E9|mg k v t f c|", "HD|VA 0 t30 f5 c9 X W||"),
        ("md k x|mg k v t f|md absent x|", "HD|VA 0 t-1 f0||NF|"),
        ("ms a 1 MA|x|ms a 2 MA N9 T5 F3 s|bc|ms a 1 MP N5 s|a|", "NS|HD s2|HD s3|"),
        ("mg a v t f|ms a 1 ME s|x|", "VA 3 t9 f3|abc|NS s1|"),
        ("mg v N9 E4 c|mg v E5 c|", "HD c4 W|HD c4 Z|"),
        ("ma n N0 J6 E2 q|mg n c v|ma n E3 c v|", "VA 1 c2|6|VA 1 c3|7|"),
        ("ms z 1 E0 c|x|ms z 1 C0|y|", "HD c0|EX|"),
    ] {
        assert_eq!(port.ask(requests), replies, "{requests}");
    }
    port.driver.assert_replicated();
}

#[test]
fn a_client_that_has_read_the_old_data_cannot_overwrite_a_tombstone() {
    let mut port = Port::new(Driver::new());
    assert_eq!(port.ask("ms k 1 E7|x|md k x|ms k 1 C7|y|mg k C7 v|"), "HD|HD|EX|VA 0||");
}
