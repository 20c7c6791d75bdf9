//! Scripts for what the random ones leave out: errors that close the connection, and rare arguments.

use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Properties, Table, Value};

use super::script::Script;
use crate::client::{body, consume, declare, get, header, message, method, short, strings, table, to};

type Case = (&'static str, Vec<Vec<u8>>);

pub fn all() -> impl Iterator<Item = (String, Script)> {
    let exact = [
        channel_errors(),
        connection_errors(),
        rare_declarations(),
        rare_messages(),
        rare_methods(),
        shared_prefetch(),
    ]
    .into_iter()
    .flatten();
    let cases = exact.map(|case| (case, true)).chain(with_own_texts().into_iter().map(|case| (case, false)));
    cases.map(|((name, requests), compares_texts)| {
        let mut script = Script::new();
        script.compares_texts = compares_texts;
        script.call(0, 1, declare("q0"));
        for (number, bytes) in requests.into_iter().enumerate() {
            script.send(0, format!("request {number}"), bytes);
            script.poll(1, 1, "q0");
        }
        (name.into(), script)
    })
}

fn exchange(name: &str, kind: &str) -> ExchangeDeclare {
    ExchangeDeclare { exchange: short(name), kind: short(kind), ..Default::default() }
}

fn bind(exchange: &str, arguments: Table) -> QueueBind {
    QueueBind { queue: short("q0"), exchange: short(exchange), arguments, ..Default::default() }
}

fn publish(body: &[u8]) -> Vec<u8> {
    message(1, to("", "q0"), &Properties::default(), body)
}

fn with_headers(publish: BasicPublish, headers: &Table) -> Vec<u8> {
    message(1, publish, &Properties::default().with_headers(headers), b"body")
}

fn channel_errors() -> Vec<Case> {
    let reply_to = Properties::decode([&[2, 0, 21][..], b"amq.rabbitmq.reply-to"].concat().into()).unwrap();
    vec![
        ("reserved queue name", vec![method(1, declare("amq.q"))]),
        ("reserved exchange name", vec![method(1, exchange("amq.x", "direct"))]),
        ("default exchange declared", vec![method(1, exchange("", "direct"))]),
        ("unknown exchange type", vec![method(1, exchange("x0", "ring"))]),
        ("long error text", vec![method(1, get(&"q".repeat(255)))]),
        ("no previous queue", vec![method(2, ChannelOpen::default()), method(2, get(""))]),
        ("commit without a transaction", vec![method(1, TxCommit {})]),
        ("reply-to without a consumer", vec![message(1, to("", "q0"), &reply_to, b"")]),
        ("CC is not an array", vec![with_headers(to("", "q0"), &table([("CC", "q1".into())]))]),
        (
            "commands behind an error do nothing",
            vec![
                [method(1, get("q1")), publish(b"lost"), method(1, declare("q1"))].concat(),
                [method(1, ChannelCloseOk {}), method(1, ChannelOpen::default())].concat(),
                method(1, get("q0")),
                method(1, get("q1")),
            ],
        ),
        (
            "both sides close a channel",
            vec![
                method(1, get("q1")),
                method(1, ChannelClose::default()),
                method(1, ChannelCloseOk {}),
                method(1, ChannelOpen::default()),
            ],
        ),
    ]
}

fn connection_errors() -> Vec<Case> {
    let tagged = || method(1, BasicConsume { consumer_tag: short("c"), ..consume("q0") });
    vec![
        ("channel not open", vec![method(2, get("q0"))]),
        ("channel opened twice", vec![method(1, ChannelOpen::default())]),
        ("consumer tag used twice", vec![tagged(), tagged()]),
        (
            "immediate",
            vec![message(1, BasicPublish { immediate: true, ..to("", "q0") }, &Properties::default(), b"")],
        ),
        ("prefetch in bytes", vec![method(1, BasicQos { prefetch_size: 7, ..Default::default() })]),
        ("recover without requeue", vec![method(1, BasicRecover { requeue: false })]),
        ("flow off", vec![method(1, ChannelFlow { active: false })]),
        ("a server's method", vec![method(1, QueueBindOk {})]),
        ("body without a method", vec![body(1, b"x")]),
        ("method in place of a header", vec![[method(1, to("", "q0")), method(1, get("q0"))].concat()]),
        (
            "method in place of a body",
            vec![[method(1, to("", "q0")), header(1, 1), method(1, get("q0"))].concat()],
        ),
    ]
}

fn rare_declarations() -> Vec<Case> {
    let classic = table([("x-queue-type", "classic".into()), ("unknown", Value::I8(1))]);
    vec![
        (
            "generated names",
            vec![method(1, QueueDeclare { exclusive: true, ..declare("") }), method(1, consume(""))],
        ),
        (
            "line breaks in names",
            vec![
                method(1, declare("q\r\n1")),
                method(1, exchange("x\n0", "topic")),
                method(1, bind("x0\n", Table::default())),
            ],
        ),
        (
            "classic is the default type",
            vec![method(1, QueueDeclare { arguments: classic, ..declare("q0") })],
        ),
        (
            "standard exchange declared",
            vec![method(1, ExchangeDeclare { durable: true, ..exchange("amq.topic", "topic") })],
        ),
    ]
}

fn rare_messages() -> Vec<Case> {
    let ordered = [("a", Value::I32(1)), ("b", Value::I32(2))];
    let unbind = QueueUnbind {
        queue: short("q0"),
        exchange: short("amq.match"),
        arguments: table([ordered[1], ordered[0]]),
        ..Default::default()
    };
    let returned = |exchange, headers: &Table| {
        with_headers(BasicPublish { mandatory: true, ..to(exchange, "") }, headers)
    };
    let to_default =
        ExchangeDeclare { arguments: table([("alternate-exchange", "".into())]), ..exchange("x0", "direct") };
    vec![
        (
            "empty and large bodies",
            vec![
                [publish(b""), method(1, get("q0"))].concat(),
                [publish(&[7; 300_000]), method(1, get("q0"))].concat(),
            ],
        ),
        (
            "order of arguments",
            vec![
                method(1, bind("amq.match", table(ordered))),
                method(1, unbind),
                returned("amq.match", &table(ordered)),
            ],
        ),
        ("BCC of a returned message", vec![returned("amq.direct", &strings("BCC", &["k"]))]),
        (
            "default exchange as alternate",
            vec![
                method(1, to_default),
                [with_headers(to("x0", "q0"), &table(ordered)), method(1, get("q0"))].concat(),
            ],
        ),
    ]
}

fn rare_methods() -> Vec<Case> {
    vec![
        (
            "access request and flow on",
            vec![method(1, AccessRequest::default()), method(1, ChannelFlow { active: true })],
        ),
        ("secret updated", vec![method(0, ConnectionUpdateSecret::default())]),
        ("cancel answered", vec![method(1, BasicCancelOk::default())]),
    ]
}

fn shared_prefetch() -> Vec<Case> {
    let qos = |prefetch_count, global| method(1, BasicQos { prefetch_count, global, ..Default::default() });
    let consumer = |no_ack| method(1, BasicConsume { consumer_tag: short("c"), no_ack, ..consume("q0") });
    let fill = || [publish(b"1"), publish(b"2"), publish(b"3"), publish(b"4")].concat();
    let ack = method(1, BasicAck { delivery_tag: 1, multiple: false });
    vec![
        ("shared prefetch", vec![fill(), qos(1, true), consumer(false), ack, qos(2, true)]),
        ("shared prefetch is replaced", vec![fill(), qos(1, true), consumer(false), qos(2, false)]),
        ("shared prefetch without acknowledgements", vec![fill(), qos(1, true), consumer(true)]),
    ]
}

/// RabbitMQ's texts for these are Erlang terms.
fn with_own_texts() -> Vec<Case> {
    let frame = |kind: u8, payload: &[u8], end: u8| {
        [&[kind, 0, 1, 0, 0, 0, payload.len() as u8], payload, &[end]].concat()
    };
    let alternate = ExchangeDeclare {
        arguments: table([("alternate-exchange", Value::I8(1))]),
        ..exchange("x0", "direct")
    };
    vec![
        ("unknown frame type", vec![frame(9, b"", 0xce)]),
        ("wrong end marker", vec![frame(3, b"x", 0)]),
        ("frame too large", vec![vec![3, 0, 1, 0, 3, 0, 0]]),
        ("truncated method", vec![frame(1, &[0, 50, 0, 10, 0], 0xce)]),
        ("name is not UTF-8", vec![frame(1, &[0, 60, 0, 70, 0, 0, 1, 0xff, 0], 0xce)]),
        ("heartbeat on a channel", vec![frame(8, b"", 0xce)]),
        ("content on channel 0", vec![body(0, b"x")]),
        ("channel method on channel 0", vec![method(0, get("q0"))]),
        ("connection method on a channel", vec![method(1, ConnectionClose::default())]),
        ("bad x-match", vec![method(1, bind("amq.match", table([("x-match", "some".into())])))]),
        ("bad alternate exchange", vec![method(1, alternate)]),
    ]
}
