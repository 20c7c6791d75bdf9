//! The recorded encodings of what members send each other and write to the log.

use bytes::Bytes;
use quorate_amqp::Settings;
use quorate_amqp_wire::method::QueuePurge;
use quorate_amqp_wire::{Exception, ReplyCode, ShortString, Table, Value};
use quorate_feed::FeedId;
use quorate_golden::encodings::{Form, check, variant};
use quorate_protocol::NodeId;
use quorate_queues::{
    Action, Command, Defaults, DefaultsChange, Entry, ImportOutcome, ImportStep, Message, Operation,
    Settlement,
};

use crate::calls::{Definition, Error, Peeked, QueueDetails, Request, Response, Summary};
use crate::login::{Login, Proof};
use crate::session::Opening;

const FEED: FeedId = FeedId { member: NodeId(1), generation: 2 };

fn name(text: &str) -> ShortString {
    ShortString::truncated(text)
}

fn message() -> Message {
    Message { exchange: name("x"), routing_key: name("k"), body: Bytes::from("body"), ..Message::default() }
}

fn arguments() -> Table {
    Table::from_iter([("x-expires", Value::I64(1))])
}

fn purge() -> quorate_amqp_wire::Method {
    QueuePurge { queue: name("q"), ..QueuePurge::default() }.into()
}

#[test]
fn entries_are_those_of_level_7() {
    let operations = vec![
        Operation::Publish { is_mandatory: true, message: message() },
        Operation::Settle { tag: 1, multiple: true, settlement: Settlement::Requeue },
        Operation::SettleAll { last_tag: 2, settlement: Settlement::Reject },
    ];
    let actions = [
        Action::Connect { wants_cancel: true },
        Action::Method { channel: 1, method: purge() },
        Action::Publish { channel: 2, is_mandatory: true, message: message() },
        Action::Raise { channel: 3, exception: Exception::new(ReplyCode::NotFound, "why") },
        Action::Credit { deliveries: 4 },
        Action::Disconnect,
        Action::Commit { channel: 5, operations },
        Action::SetDefaults {
            channel: 6,
            change: DefaultsChange { prefix: name("p"), arguments: Some(arguments()), is_forced: true },
        },
    ];
    check("tests/encodings/actions-level-7.txt", &Form::of(variant), actions);
    let commands = vec![Command { connection: 4, action: Action::Disconnect }];
    let of_feeds = [
        quorate_feed::Entry::Open { feed: FEED, nonce: 3 },
        quorate_feed::Entry::Commands { feed: FEED, number: 3, commands },
        quorate_feed::Entry::End { feed: FEED },
    ];
    check("tests/encodings/feeds-level-7.txt", &Form::of(variant), of_feeds);
    let entries = [
        Entry::Continue,
        Entry::Expire { now_ms: 1, last_id: 2, quota_bytes: 3, leading_since_ms: 4 },
        Entry::Import { member: 1, request: 2, step: ImportStep::Finish { attempt: 3, pages: 4 } },
    ];
    check("tests/encodings/entries-level-7.txt", &Form::of(variant), entries);
}

#[test]
fn further_entries_are_those_of_level_8() {
    let actions = [
        Action::Time { now_ms: 1 },
        Action::Dismiss,
        Action::Move { channel: 2, from: name("a"), to: name("b"), count: 3 },
        Action::DeleteIdle { channel: 2, queue: name("a") },
    ];
    let entries = [Entry::Level(8), Entry::Resume { now_ms: 1 }, Entry::Arrivals(vec![(2, 3)])];
    let in_entry = |action| {
        let commands = vec![Command { connection: 4, action }];
        Entry::Feed(quorate_feed::Entry::Commands { feed: FEED, number: 3, commands })
    };
    assert!(actions.clone().map(in_entry).iter().chain(&entries).all(|entry| entry.level() == 8));
    check("tests/encodings/actions-level-8.txt", &Form::of(variant), actions);
    check("tests/encodings/entries-level-8.txt", &Form::of(variant), entries);
}

#[test]
fn calls_are_those_of_level_7() {
    let requests = [
        Request::Report(FEED),
        Request::Summary,
        Request::Queues { after: "q".into() },
        Request::Queue { name: "q".into(), messages: 1 },
        Request::Method(purge()),
        Request::Publish(message()),
        Request::Move { from: name("a"), to: name("b"), count: 1 },
        Request::Import { step: ImportStep::Begin { origin: Bytes::from("origin") }, bytes: 1 },
        Request::Defaults,
        Request::Define(vec![Definition::Method(purge()), Definition::Defaults(DefaultsChange::default())]),
    ];
    check("tests/encodings/requests-level-7.txt", &Form::of(variant), requests);
    let messages = vec![Peeked { message: message(), body_bytes: 4, is_redelivered: true }];
    let responses = [
        Response::Done,
        Response::Summary(Summary {
            messages: 1,
            bytes: 2,
            block_reason: Some("why".into()),
            ..Summary::default()
        }),
        Response::Queues { queues: vec![Default::default()], has_more: true },
        Response::Queue(Some(QueueDetails {
            bindings: vec![Default::default()],
            messages,
            ..Default::default()
        })),
        Response::Method(purge()),
        Response::Imported(ImportOutcome::Accepted { attempt: 1 }),
        Response::Moved(1),
        Response::Defaults(vec![Defaults { prefix: name("p"), arguments: arguments() }]),
    ];
    check("tests/encodings/responses-level-7.txt", &Form::of(variant), responses);
    let errors = [
        Error::Unavailable("why".into()),
        Error::OutcomeUnknown,
        Error::Refused { code: 404, text: "why".into() },
        Error::Unroutable,
        Error::Full("why".into()),
    ];
    check("tests/encodings/errors-level-7.txt", &Form::of(variant), errors);
    let login = Login { user: "ada".into(), proof: Proof::Password { revision: 3 } };
    let opening =
        Opening { group: 1, member: 2, login, settings: Settings::default(), input: Bytes::from("input") };
    check("tests/encodings/openings-level-7.txt", &Form::of(variant), [opening]);
}
