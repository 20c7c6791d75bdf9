//! The start of a connection.

use bytes::{Bytes, BytesMut};
use quorate_amqp::{Handshake, Identity, Step};
use quorate_amqp_wire::frame::PROTOCOL_HEADER;
use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Method, Value};

use crate::client::{Received, error, handshake, login, method, names, short, table, tuning};
use crate::cluster::Cluster;

/// Sends these frames after the protocol header, and returns the last answer. The socket must then be closed.
fn refusal(frames: &[Vec<u8>]) -> (u16, String) {
    let mut cluster = Cluster::new(1);
    let socket = cluster.accept(0);
    let answers = cluster.exchange(socket, &[&PROTOCOL_HEADER, &frames.concat()[..]].concat());
    assert!(cluster.sockets[socket].is_closed());
    error(&answers[answers.len() - 1..])
}

fn step_after(start: ConnectionStartOk) -> Step {
    let mut input = BytesMut::from(&[&PROTOCOL_HEADER, &method(0, start)[..]].concat()[..]);
    Handshake::new(Identity::default()).receive(&mut input, &mut Vec::new())
}

#[test]
fn the_server_announces_a_rabbitmq_that_celery_treats_well() {
    let mut cluster = Cluster::new(1);
    let socket = cluster.accept(0);
    let [Received { method: Method::ConnectionStart(start), .. }] =
        &cluster.exchange(socket, b"AMQP\x01\x01\0\x09")[..]
    else {
        panic!("the old header is refused");
    };
    let property = |name| start.server_properties.get(name).and_then(Value::as_str).unwrap();
    assert_eq!([property("product"), property("version")], ["RabbitMQ", "3.13.7"]);
    assert!(property("platform").starts_with("Quorate 0."));
    let Some(Value::Table(capabilities)) = start.server_properties.get("capabilities") else {
        panic!("{start:?}")
    };
    assert_eq!(
        ["consumer_priorities", "direct_reply_to"].map(|it| capabilities.get(it)),
        [Some(Value::Bool(true)); 2]
    );
}

#[test]
fn a_client_of_another_protocol_is_told_the_right_one() {
    for greeting in [&b"GET / HTTP/1.1\r\n"[..], b"AMQP\0\x01\0\0"] {
        let mut cluster = Cluster::new(1);
        let socket = cluster.accept(0);
        cluster.send(socket, greeting);
        cluster.settle();
        assert_eq!(cluster.sockets[socket].output, &PROTOCOL_HEADER[..]);
        assert!(cluster.sockets[socket].is_closed());
    }
}

#[test]
fn the_handshake_may_arrive_byte_by_byte() {
    let mut cluster = Cluster::new(1);
    let socket = cluster.accept(0);
    let answers: Vec<_> =
        handshake(0).concat().into_iter().flat_map(|byte| cluster.exchange(socket, &[byte])).collect();
    assert_eq!(names(&answers), ["connection.start", "connection.tune", "connection.open_ok"]);
}

#[test]
fn both_mechanisms_yield_the_credentials_and_no_log_shows_the_password() {
    let response = table([("LOGIN", "ada".into()), ("PASSWORD", "secret".into())]).as_bytes().clone();
    for (mechanism, response) in
        [("AMQPLAIN", response), ("PLAIN", "\0ada\0secret".into()), ("PLAIN", "ada\0ada\0secret".into())]
    {
        let step = step_after(ConnectionStartOk { mechanism: short(mechanism), response, ..login() });
        assert_eq!(format!("{step:?}"), r#"Login(Credentials { user: "ada", .. })"#);
        assert!(matches!(step, Step::Login(it) if it.password == b"secret"));
    }
}

#[test]
fn bad_logins_are_refused() {
    let with = |mechanism, response: &'static str| {
        refusal(&[method(
            0,
            ConnectionStartOk { mechanism: short(mechanism), response: response.into(), ..login() },
        )])
        .0
    };
    assert_eq!(with("PLAIN", "\0guest\0wrong"), 403);
    assert_eq!(with("PLAIN", "root\0guest\0guest"), 502);
    assert_eq!(with("PLAIN", "guest"), 502);
    assert_eq!(with("AMQPLAIN", "\0guest\0guest"), 502);
    assert_eq!(with("CRAM-MD5", ""), 503);
    let large = ConnectionStartOk { response: Bytes::from(vec![0; 9_000]), ..login() };
    assert_eq!(refusal(&[method(0, large)[..100].to_vec()]).0, 501);
}

#[test]
fn no_step_can_be_skipped() {
    let open = |name| method(0, ConnectionOpen { virtual_host: short(name), ..Default::default() });
    assert_eq!(refusal(&[method(0, tuning(0)), open("/")]).0, 503);
    assert_eq!(refusal(&[method(0, login()), open("/")]).0, 503);
    assert_eq!(refusal(&[method(0, login()), method(1, ChannelOpen::default())]).0, 505);
    let unknown = refusal(&[method(0, login()), method(0, tuning(0)), open("shop")]);
    assert_eq!(unknown, (530, "NOT_ALLOWED - vhost shop not found".into()));
}

#[test]
fn a_client_cannot_ask_for_more_than_is_offered() {
    for (channel_max, frame_max, text) in [
        (1, 0, "frame_max = 0 (no limit) is higher"),
        (1, 131_073, "frame_max = 131073 is higher"),
        (1, 4_095, "frame_max = 4095 is lower"),
        (2_048, 4_096, "channel_max = 2048 is higher"),
    ] {
        let (code, found) = refusal(&[
            method(0, login()),
            method(0, ConnectionTuneOk { channel_max, frame_max, heartbeat: 0 }),
        ]);
        assert!(code == 530 && found.contains(text), "{found}");
    }
}
