//! The recorded encodings of what members exchange and store.

use quorate_cache::{Call, Content, Entry, Request};
use quorate_commands::{Answer, Reason, Response, SessionUpdate};
use quorate_golden::encodings::{Form, check, variant};

#[test]
fn entries_keep_their_encoding() {
    let contents = [
        Content::Piece("ab".into()),
        Content::LastPiece("c".into()),
        Content::BeginRewrite((1, 2)),
        Content::EndRewrite,
    ];
    let numbered = contents.map(|content| Entry::Numbered { epoch: 3, number: 400, content });
    let others = [Entry::Noop, Entry::Begin { ends: 1, round: 2, nonce: 3, seed: (4, u64::MAX) }];
    let form = Form::of(|entry| match entry {
        Entry::Numbered { content, .. } => variant(content),
        other => variant(other),
    });
    check("tests/encodings/entries-level-6.txt", &form, numbered.into_iter().chain(others));
}

#[test]
fn requests_keep_their_encoding() {
    let call = |session| Request::Call(Call { session, requests: "requests".into(), waited_ms: 300 });
    let samples = [call(None), call(Some("session".into())), Request::Detach, Request::Cancel];
    check("tests/encodings/requests-level-6.txt", &Form::of(|request| format!("{request:?}")), samples);
}

#[test]
fn responses_keep_their_encoding() {
    let plain = || Answer { consumed: 300, replies: "+OK".into(), ..Answer::default() };
    let samples = [
        Response::Answer(Answer { is_authenticated: true, ..plain() }),
        Response::Answer(Answer {
            is_subscribed: true,
            session: SessionUpdate::Append("a".into()),
            ..plain()
        }),
        Response::Answer(Answer {
            is_tracking: true,
            reads_locally: true,
            is_large_read: false,
            session: SessionUpdate::Replace("r".into()),
            ..plain()
        }),
        Response::Answer(Answer { closes: true, ..plain() }),
        Response::Push("message".into()),
        Response::Detached(Reason::SteppedDown),
        Response::Detached(Reason::NotServing),
        Response::Detached(Reason::Loading),
        Response::Closed,
    ];
    check("tests/encodings/responses-level-6.txt", &Form::of(|response| format!("{response:?}")), samples);
}

#[test]
fn a_decline_keeps_its_encoding() {
    let samples = [None, Some("request".into())].map(|rewritten| Response::Declined { rewritten });
    check("tests/encodings/declines-level-7.txt", &Form::of(|response| format!("{response:?}")), samples);
}
