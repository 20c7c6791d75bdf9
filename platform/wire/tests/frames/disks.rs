//! Tests how a hello is judged by the disks and the spans that it names.

use super::*;

#[test]
fn members_that_disagree_about_a_disk_refuse_each_other() {
    let known = disks(&[(0xb, 1), (0xa, 2), (0xc, 3)]);
    let check = |pairs: &[_], level| Hello { disks: disks(pairs), ..greeting() }.check_disks(&known, level);
    assert_eq!(check(&[(0xa, 2), (0xb, 1), (0xd, 4)], 8), Ok(()));
    assert_eq!(check(&[(0xa, 9)], 3), Err(HelloError::PeerDisk(0xa)));
    assert_eq!(check(&[(0xa, 2), (0xc, 9), (0xb, 9)], 3), Err(HelloError::OwnDisk { by: 0xa, me: 0xb }));
    assert_eq!(check(&[(0xa, 9), (0xb, 9)], 3), Err(HelloError::BothDisks(0xa)));
    assert_eq!(check(&[(0xa, 2), (0xc, 9)], 3), Err(HelloError::ThirdDisk { from: 0xa, about: 0xc }));
    assert_eq!([check(&[], 7), check(&[], 8)], [Ok(()), Err(HelloError::NoDisk(0xa))]);
}

fn span(member: u64, start: u64, frames: std::ops::Range<u64>) -> Span {
    Span { member: NodeId(member), start, from: frames.start, to: frames.end }
}

fn spans(all: impl IntoIterator<Item = Span>) -> Spans {
    let mut spans = Spans::default();
    all.into_iter().for_each(|span| spans.learn(span));
    spans
}

#[test]
fn a_log_that_has_lost_frames_is_recognised_even_after_it_has_grown_past_them() {
    let own = span(0xb, 2, 50..90);
    let known = spans([span(0xa, 1, 10..70), span(0xa, 1, 10..20), span(0xc, 1, 10..70)]);
    let own_rollback = Err(HelloError::OwnRollback { by: 0xa });
    for (heard, expected) in [
        (span(0xb, 1, 10..50), Ok(())),
        (span(0xb, 2, 50..90), Ok(())),
        (span(0xb, 1, 10..51), own_rollback.clone()),
        (span(0xb, 2, 50..91), own_rollback.clone()),
        (span(0xb, 3, 95..99), own_rollback),
        (span(0xa, 1, 10..60), Ok(())),
        (span(0xa, 2, 70..80), Ok(())),
        (span(0xa, 2, 69..80), Err(HelloError::PeerRollback(0xa))),
        (span(0xc, 0, 1..10), Ok(())),
        (span(0xc, 2, 30..31), Err(HelloError::ThirdRollback { from: 0xa, about: 0xc })),
    ] {
        let hello = Hello { spans: spans([heard]), ..greeting() };
        assert_eq!(hello.check_spans(&own, &known), expected, "{heard:?}");
    }
}

#[test]
fn the_encodings_of_level_8_never_change() {
    let hellos = Form {
        kind: |hello: &Hello| hello.spans.is_empty().to_string(),
        encode: |hello: &Hello| hello.to_frame().concat().into(),
        decode: |bytes| {
            Hello::from_frame(decode(&bytes, &[99]).expect("a frame").remove(0)).expect("a greeting")
        },
    };
    let span = span(0xa, 1, 2..3);
    let hello = Hello {
        levels: Some(Levels { min: 3, max: 8 }),
        disks: disks(&[(0xa, 1), (0xb, Disk::INHERITED)]),
        spans: spans([span]),
        ..greeting()
    };
    encodings::check("tests/encodings/greeting-level-8.txt", &hellos, [hello]);
    let written = PeerRequest::Written { span };
    encodings::check("tests/encodings/notices-level-8.txt", &Form::of(variant), [written]);
}

#[test]
fn the_hello_of_a_large_cluster_fits_earlier_releases_and_has_the_disks_and_spans_of_both_ends() {
    let to = NodeId(900);
    let hello = Hello {
        levels: Some(Levels::OWN),
        protocol: "paxos".into(),
        disks: disks(&Vec::from_iter((1..=1000).map(|member| (member, member)))).for_hello(to),
        spans: spans((2..=1000).map(|member| span(member, 1, 1..2))).for_hello(span(1, 1, 1..2), to),
        ..greeting()
    };
    assert!(hello.to_frame().concat().len() <= 1024);
    assert!([1, 900, 1000].into_iter().all(|member| hello.spans.of(NodeId(member)).is_some()));
    assert_eq!([1, 900].map(|member| hello.disks.of(NodeId(member))), [Some(1), Some(900)]);
}
