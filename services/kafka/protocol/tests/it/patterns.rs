//! Tests of the regular expressions with which consumers subscribe.

use quorate_kafka::patterns::{Pattern, match_all};

#[test]
fn an_expression_matches_whole_names() {
    for (expression, matched, other) in [
        ("a|ab", "ab", "abc"),
        ("orders.*?", "orders-eu", "my-orders"),
        (r"(^a\d+$)|(^b)", "a12", "b1"),
        (r"(?i)[^x]\w\b", "Ab", "Xb"),
        (r"\Qa.b\E\..*", "a.b.c", "axb.c"),
    ] {
        let pattern = Pattern::new(expression).unwrap();
        assert!(pattern.is_match(matched) && !pattern.is_match(other), "{expression}");
        assert_eq!(match_all(expression, [matched, other].into_iter()), Ok(vec![true, false]));
    }
}

#[test]
fn a_subscription_can_have_many_unanchored_alternatives() {
    let alternatives = Vec::from_iter((0..100).map(|team| format!("(?:team{team}-.*)"))).join("|");
    let names = ["eu.team17-orders", "team100-orders"].into_iter();
    assert_eq!(match_all(&format!(".*(?:{alternatives}).*"), names), Ok(vec![true, false]));
}

#[test]
fn an_invalid_or_costly_expression_is_refused_with_the_cause() {
    for (expression, cause) in
        [("a)(b", "unopened group"), ("a\\", "escape"), ("(a{1000}){1000}", "limit"), (".*a.{40}", "limit")]
    {
        let message = Pattern::new(expression).err().expect(expression);
        assert!(message.contains(cause), "{message}");
    }
}
