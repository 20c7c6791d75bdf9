//! Checks that the excuses for Redis hide no other differences.

use quorate_resp::Frame;

use super::exceptions::{Watches, is_same_score, respell_scores};
use super::request::Request;

fn bulk(text: &str) -> Frame {
    Frame::Bulk(text.into())
}

#[test]
fn only_long_spellings_of_one_double_and_negative_zero_are_excused() {
    for (ours, theirs, is_excused) in [
        ("0.1", "0.10000000000000001", true),
        ("-850000000000000.3", "-850000000000000.2", true),
        ("100000000000000000", "1e+17", true),
        ("0", "-0", true),
        ("-0", "0", false),
        ("0.1", "0.10000000000000002", false),
        ("0.1", "-0.10000000000000001", false),
        ("1", "1.0", false),
        ("1e+100", "1.00000000000000e+100", false),
        ("1e-17", "0.00000000000000001", false),
        ("inf", "+inf", false),
        ("1234567890123456-1", "1234567890123456-2", false),
    ] {
        assert_eq!(is_same_score(&bulk(ours), &bulk(theirs)), is_excused, "{ours} {theirs}");
    }
    assert!(!is_same_score(&bulk("0.1"), &Frame::Double("0.10000000000000001".into())));
}

#[test]
fn nothing_but_scores_is_respelled() {
    for (line, ours, theirs, is_excused) in [
        ("ZSCAN k 0", "a 0.1", "a LONG", true),
        ("EVAL s 0 ZMPOP 1 k MIN", "k a 0.1", "k a LONG", true),
        ("ZSCAN k 0", "0.1 1", "LONG 1", false),
        ("ZSCAN k 0", "a 0.1", "b LONG", false),
        ("ZSCAN k 0", "a 0.1", "a LONG b 1", false),
        ("ZSCAN k 0", "a 0.1 b 1", "a LONG b 2", false),
        ("ZRANGE k 0 -1", "a 0.1", "a LONG", false),
        ("HSCAN k 0", "a 0.1", "a LONG", false),
        ("EVAL s 0 MGET a b", "0 0", "-0 -0", false),
    ] {
        let [mut ours, mut theirs] = [ours, &theirs.replace("LONG", "0.10000000000000001")]
            .map(|words| Frame::Array(words.split(' ').map(bulk).collect()));
        respell_scores(&Request::new(line), &mut ours, &mut theirs);
        assert_eq!(ours == theirs, is_excused, "{line}: {theirs:?}");
    }
}

#[test]
fn only_a_failed_bitfield_on_a_watched_key_excuses_an_abort() {
    let executed = Frame::Array(Vec::new());
    for (key, result, is_excused) in
        [("k", Frame::Null, true), ("other", Frame::Null, false), ("k", Frame::Integer(0), false)]
    {
        let mut watches = Watches::default();
        watches.observe(1, &Request::new("WATCH k"), &Frame::Status("OK".into()));
        let request = Request::on("BITFIELD _ OVERFLOW FAIL INCRBY u1 9 1", key);
        watches.observe(0, &request, &Frame::Array(vec![result]));
        assert_eq!(watches.excuse(1, &Frame::Null, &executed), is_excused);
        assert!(!watches.excuse(0, &Frame::Null, &executed));
        assert!(!watches.excuse(1, &executed, &Frame::Null));
        watches.forget(1);
        assert!(!watches.excuse(1, &Frame::Null, &executed));
    }
}
