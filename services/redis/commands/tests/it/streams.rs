//! What the differential test cannot compare about streams: waiting, times, trimming and costs.

use quorate_commands::ClientId;
use quorate_resp::Frame;
use quorate_table::{Edit, StreamId};

use crate::common::{Driver, OPERATOR, START_MS, show_all};

const FIRST: &str = "[['s' [['1-0' ['f' 'v']]]]]";
const SECOND: &str = "[['s' [['2-0' ['f' 'v']]]]]";

/// Returns a cache whose stream `s` has this many entries, and a group `g` that has read none.
fn with_entries(len: usize) -> Driver {
    let mut driver = Driver::new();
    assert_eq!(driver.ask(OPERATOR, "XGROUP CREATE s g 0 MKSTREAM"), "OK");
    for id in 1..=len {
        driver.ask(OPERATOR, &format!("XADD s {id} f v"));
    }
    driver
}

fn blocked(driver: &mut Driver, line: &str) -> ClientId {
    let client = driver.connect();
    assert_eq!(driver.ask(client, line), "");
    client
}

#[test]
fn a_new_entry_wakes_all_readers_that_wait_below_it() {
    let mut driver = with_entries(1);
    let readers = ["s $", "other s $ 1", "s 2"]
        .map(|streams| blocked(&mut driver, &format!("XREAD BLOCK 500 STREAMS {streams}")));
    driver.advance(400);
    driver.ask(OPERATOR, "XADD s 2 f v");
    assert_eq!(readers.map(|reader| show_all(&driver.replies(reader))), [SECOND, SECOND, ""]);
    driver.advance(101);
    assert_eq!(show_all(&driver.replies(readers[2])), "*nil");
}

#[test]
fn a_reader_keeps_its_id_when_the_stream_is_replaced() {
    let mut driver = with_entries(1);
    let reader = blocked(&mut driver, "XREAD BLOCK 0 STREAMS s $");
    for line in ["SET s text", "DEL s", "XADD s 1 f v", "XADD s 2 f v"] {
        driver.ask(OPERATOR, line);
    }
    assert_eq!(show_all(&driver.replies(reader)), SECOND);
}

#[test]
fn waiting_consumers_get_entries_in_turn_also_from_a_new_leader() {
    let mut driver = with_entries(0);
    let readers = ["a", "b"]
        .map(|name| blocked(&mut driver, &format!("XREADGROUP GROUP g {name} BLOCK 0 STREAMS s >")));
    assert!(driver.ask(OPERATOR, "XINFO GROUPS s").contains("'consumers' 2"));
    driver.ask(OPERATOR, "XADD s 1 f v");
    driver.change_leader();
    driver.ask(OPERATOR, "XADD s 2 f v");
    assert_eq!(readers.map(|reader| show_all(&driver.replies(reader))), [FIRST, SECOND]);
    assert_eq!(driver.ask(OPERATOR, "XPENDING s g"), "[2 '1-0' '2-0' [['a' '1'] ['b' '1']]]");
    driver.assert_replicated();
}

#[test]
fn a_waiting_consumer_fails_when_its_group_is_gone() {
    for line in ["XGROUP DESTROY s g", "DEL s", "FLUSHALL", "SWAPDB 0 1", "RENAME s t", "SET s text"] {
        let mut driver = with_entries(0);
        let reader = blocked(&mut driver, "XREADGROUP GROUP g a BLOCK 0 STREAMS s >");
        driver.ask(OPERATOR, line);
        let reply = show_all(&driver.replies(reader));
        assert!(
            reply.starts_with(if line == "SET s text" { "-WRONGTYPE" } else { "-NOGROUP" }),
            "{line}: {reply}"
        );
    }
}

#[test]
fn changes_of_groups_do_not_abort_a_transaction() {
    let mut driver = with_entries(1);
    for line in ["WATCH s", "XREADGROUP GROUP g a STREAMS s >", "XACK s g 1", "XGROUP DESTROY s g", "MULTI"] {
        driver.ask(OPERATOR, line);
    }
    assert_eq!(driver.ask(OPERATOR, "EXEC"), "[]");
}

#[test]
fn idle_polls_write_once_a_second() {
    let mut driver = with_entries(1);
    assert_eq!(driver.ask(OPERATOR, "XREADGROUP GROUP g a STREAMS s >"), FIRST);
    let mut writes = 0;
    for _ in 0..25 {
        driver.advance(100);
        let position = driver.engine.table().position();
        assert_eq!(driver.ask(OPERATOR, "XREADGROUP GROUP g a STREAMS s >"), "*nil");
        assert_eq!(driver.ask(OPERATOR, "XAUTOCLAIM s g a 9000 0"), "['0-0' [] []]");
        writes += usize::from(driver.engine.table().position() > position);
    }
    assert_eq!(writes, 2);
    assert_eq!(
        driver.ask(OPERATOR, "XINFO CONSUMERS s g"),
        "[['name' 'a' 'pending' 1 'idle' 500 'inactive' 2500]]"
    );
}

#[test]
fn only_entries_that_are_idle_long_enough_are_claimed() {
    let mut driver = with_entries(2);
    for expected in [FIRST, SECOND] {
        assert_eq!(driver.ask(OPERATOR, "XREADGROUP GROUP g a COUNT 1 STREAMS s >"), expected);
        driver.advance(100);
    }
    assert_eq!(driver.ask(OPERATOR, "XPENDING s g IDLE 200 - + 9"), "[['1-0' 'a' 200 1]]");
    assert_eq!(driver.ask(OPERATOR, "XCLAIM s g b 201 1 2"), "[]");
    assert_eq!(driver.ask(OPERATOR, "XCLAIM s g b 200 1 1 2 IDLE 7"), "[['1-0' ['f' 'v']]]");
    assert_eq!(driver.ask(OPERATOR, "XAUTOCLAIM s g c 100 0 JUSTID"), "['0-0' ['2-0'] []]");
    assert_eq!(driver.ask(OPERATOR, "XPENDING s g - + 9"), "[['1-0' 'b' 7 2] ['2-0' 'c' 0 1]]");
}

#[test]
fn automatic_ids_rise_even_if_the_clock_goes_back() {
    let mut driver = Driver::new();
    assert_eq!(driver.ask(OPERATOR, "XADD s * f v"), format!("'{START_MS}-0'"));
    driver.set_time(START_MS - 5);
    assert_eq!(driver.ask(OPERATOR, "XADD s * f v"), format!("'{START_MS}-1'"));
}

#[test]
fn approximate_trims_remove_whole_hundreds_or_everything() {
    let mut driver = with_entries(550);
    let trims = ["MAXLEN ~ 451", "MAXLEN ~ 450", "MAXLEN ~ 0 LIMIT 199", "MINID ~ 500", "MAXLEN ~ 0"];
    let removed = trims.map(|trim| driver.ask(OPERATOR, &format!("XTRIM s {trim}")));
    assert_eq!(removed, ["0", "100", "100", "200", "150"]);
}

#[test]
fn a_read_that_is_repeated_for_its_size_loses_no_entry() {
    let mut driver = with_entries(1);
    driver.ask(OPERATOR, "XGROUP CREATE large g 0 MKSTREAM");
    for _ in 0..5 {
        driver.ask(OPERATOR, &format!("XADD large *{}", " f v".repeat(4000)));
    }
    assert!(driver.ask(OPERATOR, "XREADGROUP GROUP g a STREAMS s large > >").starts_with("[['s' [['1-0'"));
    assert_eq!(driver.slow_calls, 1);
    driver.assert_replicated();
}

#[test]
fn trimmed_entries_do_not_count_as_lag() {
    let mut driver = with_entries(7);
    let read = "XREADGROUP GROUP g a COUNT 1 STREAMS s >";
    for (line, end) in [(read, "1 'lag' 6]]"), ("XTRIM s MAXLEN 3", "1 'lag' 3]]"), (read, "5 'lag' 2]]")] {
        driver.ask(OPERATOR, line);
        assert!(driver.ask(OPERATOR, "XINFO GROUPS s").ends_with(end), "{line}");
    }
}

#[test]
fn a_reader_of_new_entries_keeps_its_position_at_the_next_leader() {
    let mut driver = with_entries(1);
    let reader = driver.connect();
    assert_eq!(driver.ask(reader, "XREAD BLOCK 0 STREAMS s $"), "");
    driver.change_leader_after(2, "XADD s 2 f v");
    assert_eq!(show_all(&driver.replies(reader)), SECOND);
    driver.change_leader();
    assert_eq!(driver.ask(reader, "PING"), "PONG");
}

#[test]
fn a_payload_must_have_a_possible_number_of_added_entries() {
    // `XADD` can raise `entries_added` beyond what a payload may hold, so `DUMP` caps it.
    for (entries_added, expected) in [(1, "-ERR Bad data format"), (2, "OK"), (1 << 63, "OK")] {
        let mut driver = with_entries(2);
        let edit =
            Edit::SetStreamIds { last_id: StreamId::MAX, max_deleted_id: StreamId::MIN, entries_added };
        driver.engine.table_mut().write(0, b"s", edit);
        let Frame::Bulk(payload) = driver.call(OPERATOR, &["DUMP", "s"]) else { panic!("no payload") };
        assert_eq!(show_all(&[driver.call(OPERATOR, &[&b"RESTORE"[..], b"t", b"0", &payload])]), expected);
    }
}

#[test]
fn an_approximate_trim_goes_by_the_size_of_entries_and_by_the_settings() {
    for (settings, value_bytes, len) in [
        ("stream-node-max-bytes 4096", 5000, "10"),
        ("stream-node-max-bytes 4096", 900, "13"),
        ("stream-node-max-bytes 4096", 1, "25"),
        ("stream-node-max-bytes 0", 5000, "25"),
        ("stream-node-max-entries 7", 1, "13"),
    ] {
        let mut driver = Driver::new();
        let client = driver.connect();
        driver.ask(client, &format!("CONFIG SET {settings}"));
        for id in 1..=125 {
            for head in ["a MAXLEN ~ 10", "b"] {
                driver.ask(client, &format!("XADD {head} {id} frame {}", "x".repeat(value_bytes)));
            }
        }
        driver.ask(client, "XTRIM b MINID ~ 116");
        assert_eq!(["XLEN a", "XLEN b"].map(|line| driver.ask(client, line)), [len; 2], "{value_bytes}");
    }
}
