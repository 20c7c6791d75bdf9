//! Checks the logins of AMQP, and sends each method and each command for queues with each privilege.

use std::collections::BTreeSet;

use quorate_amqp_wire::{Method, Properties, method as m};
use quorate_harness::amqp::{self, Amqp, Login, short};
use serde_json::json;

use crate::production::application::{App, Kind};
use crate::production::calls::encode;
use crate::production::machine::{CLIENT_PORT, Machine};
use crate::production::{assert_fails, describe};

/// In ascending order. Each includes the ones before it.
const PRIVILEGES: [&str; 3] = ["read", "write", "admin"];

/// The methods that only the server sends, or that concern only the sender's own channel and deliveries.
const WITHOUT_SUBJECT: &str = "access.request basic.qos basic.cancel basic.return basic.deliver \
    basic.get_empty basic.ack basic.reject basic.nack basic.recover basic.recover_async confirm.select";

pub fn check(machine: &Machine, owner: &App, other: &App) {
    check_logins(machine, owner, other);
    check_user_id(owner, other);
    check_management_api(machine, owner, other, false);
    let guest = &other.visiting(owner);
    for (rank, privilege) in PRIVILEGES.into_iter().enumerate() {
        machine.ok(&format!("app grant {} {privilege} {}", other.name, owner.resource(Kind::VirtualHost)));
        let granted = &PRIVILEGES[..=rank];
        check_methods(owner, guest, granted);
        check_transaction(owner, guest, granted);
        check_routes(machine, owner, guest, granted);
        check_management_api(machine, owner, other, true);
    }
    machine.ok(&format!("app revoke {} {}", other.name, owner.resource(Kind::VirtualHost)));
    check_coverage();
}

fn check_logins(machine: &Machine, owner: &App, other: &App) {
    let port = owner.port(Kind::VirtualHost);
    let refusal = |login, name: &str| Amqp::dial(&port.dialer(), login, name).err().and_then(|it| it.code());
    machine.ok("user add ann:secret");
    let foreign = Login::Plain { user: &other.login, password: &other.secret };
    assert_eq!(refusal(Login::GUEST, &owner.name), Some(403));
    assert_eq!(refusal(Login::Plain { user: &owner.login, password: &other.secret }, &owner.name), Some(403));
    assert_eq!(refusal(Login::Plain { user: "root", password: "" }, &owner.name), Some(403));
    assert_eq!(refusal(Login::External, &owner.name), Some(503));
    for name in [&*owner.name, "/", "absent"] {
        assert_eq!(refusal(foreign, name), Some(530), "{name}");
        assert_eq!(refusal(Login::Plain { user: "ann", password: "secret" }, name), Some(530), "{name}");
    }
    let listed = machine.ok("vhost list");
    assert!(!listed.lines().any(|row| row.starts_with("default")), "{listed}");

    let external = |name| {
        let dialer = port.clone().presenting(machine.certificate(name)).dialer();
        Amqp::dial(&dialer, Login::External, &owner.name).map(drop).map_err(describe)
    };
    assert_eq!(external("admin"), Ok(()));
    assert_fails(external("member"), "ConnectionClosed");
}

fn check_user_id(owner: &App, other: &App) {
    let publish_as = |user: &str| {
        let encoded = [&[0, 0x10, user.len() as u8], user.as_bytes()].concat();
        let properties = Properties::decode(encoded.into()).expect("properties");
        assert_eq!(properties.user_id(), Some(user.as_bytes()));
        let mut amqp = owner.amqp().expect("a login");
        amqp.declare("signed").expect("a queue");
        amqp.publish("", "signed", &properties, b"").and_then(|()| amqp.await_confirms()).map_err(describe)
    };
    assert_fails(publish_as(&other.login), "user_id property");
    assert_eq!(publish_as(&owner.login), Ok(()));
    assert_eq!(owner.amqp().expect("a login").count("signed").expect("a count"), 1);
}

/// The owner has the queue `signed`.
fn check_management_api(machine: &Machine, owner: &App, other: &App, is_granted: bool) {
    let basic = |user: &str, password: &str| {
        ("Authorization", format!("Basic {}", encode(&format!("{user}:{password}"))))
    };
    let send = |line: &str, headers: &[(&str, String)]| machine.port(CLIENT_PORT).http(line, headers, "");
    let own = basic(&owner.login, &owner.secret);
    let foreign = [basic(&other.login, &other.secret)];
    let one = format!("/api/queues/{}/signed", owner.name);
    for (path, name_is_needed) in
        [(&*one, true), (one.trim_end_matches("/signed"), true), ("/api/queues", false)]
    {
        let get = |headers: &[(&str, String)]| {
            let (status, text) = send(&format!("GET {path}"), headers);
            (status, text.contains("signed"))
        };
        assert_eq!(get(std::slice::from_ref(&own)), (200, true), "{path}");
        assert_eq!(
            get(&foreign),
            (if is_granted || !name_is_needed { 200 } else { 401 }, is_granted),
            "{path}"
        );
        assert_eq!([get(&[]), get(&[basic(&owner.login, &other.secret)])], [(401, false); 2], "{path}");
        assert_eq!(get(&[own.clone(), ("Origin", "https://example.com".into())]), (403, false), "{path}");
    }
    assert_eq!(send("GET /api/overview", &[]).0, 401);
    assert_eq!(send("GET /api/overview", &foreign).1.contains(r#""queues":0"#), !is_granted);
    assert_eq!(send(&format!("DELETE {one}"), &[own]).0, 405);
}

/// Returns methods for the queue `q` and the exchange `x`, each with the privilege that it needs.
fn samples() -> Vec<(&'static str, Method)> {
    let q = || short("q");
    let x = || short("x");
    let declare_queue =
        |passive| m::QueueDeclare { queue: q(), durable: true, passive, ..Default::default() };
    let declare_exchange =
        |passive| m::ExchangeDeclare { exchange: x(), kind: short("fanout"), passive, ..Default::default() };
    vec![
        ("read", declare_queue(true).into()),
        ("read", declare_exchange(true).into()),
        ("read", m::BasicGet { queue: q(), ..Default::default() }.into()),
        ("read", m::BasicConsume { queue: q(), ..Default::default() }.into()),
        ("write", declare_queue(false).into()),
        ("write", declare_exchange(false).into()),
        ("write", m::BasicPublish::default().into()),
        ("write", m::QueueBind { queue: q(), exchange: x(), ..Default::default() }.into()),
        ("write", m::QueueUnbind { queue: q(), exchange: x(), ..Default::default() }.into()),
        ("write", m::ExchangeBind { destination: x(), source: x(), ..Default::default() }.into()),
        ("write", m::ExchangeUnbind { destination: x(), source: x(), ..Default::default() }.into()),
        ("admin", m::QueuePurge { queue: q(), ..Default::default() }.into()),
        ("admin", m::QueueDelete { queue: q(), ..Default::default() }.into()),
        ("admin", m::ExchangeDelete { exchange: x(), ..Default::default() }.into()),
    ]
}

fn check_coverage() {
    let sampled = BTreeSet::from_iter(samples().iter().map(|(_, method)| method.name()));
    for name in Method::all().iter().map(Method::name) {
        let is_local = ["connection.", "channel.", "tx."].iter().any(|class| name.starts_with(class));
        let is_exempt = is_local || name.ends_with("_ok") || WITHOUT_SUBJECT.split(' ').any(|it| it == name);
        assert!(is_exempt || sampled.contains(name), "{name} needs a sample");
    }
}

fn send(amqp: &mut Amqp, method: Method) -> amqp::Result<()> {
    if method.has_content() { amqp.put("q", "foreign") } else { amqp.call(method).map(drop) }
}

fn check_methods(owner: &App, guest: &App, granted: &[&str]) {
    let mut own = owner.amqp().expect("a login");
    own.declare("q").expect("a queue");
    own.put("q", "own").expect("confirmed");
    own.call(m::ExchangeDeclare { exchange: short("x"), kind: short("fanout"), ..Default::default() })
        .expect("an exchange");
    for (needed, method) in samples() {
        let before = own.count("q");
        let mut amqp = guest.amqp().expect("a login");
        let outcome = send(&mut amqp, method.clone());
        if granted.contains(&needed) {
            outcome.and_then(|()| amqp.close()).unwrap_or_else(|why| panic!("{method:?}: {why}"));
            if before.is_err() {
                own.open_channel().expect("a channel");
            }
        } else {
            assert_eq!(outcome.err().and_then(|it| it.code()), Some(403), "{method:?} with {granted:?}");
            assert_eq!(own.count("q").expect("a count"), before.expect("a count"), "{method:?}");
        }
    }
}

fn check_transaction(owner: &App, guest: &App, granted: &[&str]) {
    let mut own = owner.amqp().expect("a login");
    own.declare("committed").expect("a queue");
    let before = own.count("committed").expect("a count");
    let mut amqp = guest.amqp().expect("a login");
    amqp.select_transactions().expect("a channel");
    amqp.publish("", "committed", &Properties::default(), b"").expect("sent");
    let refusal = amqp.call(m::TxCommit {}).err().map(|it| it.code());
    let can_write = granted.contains(&"write");
    assert_eq!(refusal, (!can_write).then_some(Some(403)));
    assert_eq!(own.count("committed").expect("a count"), before + u32::from(can_write));
}

fn check_routes(machine: &Machine, owner: &App, guest: &App, granted: &[&str]) {
    owner.amqp().expect("a login").declare("routed").expect("a queue");
    let caller = machine.port(CLIENT_PORT).grpc().and_then(|it| it.log_in(&guest.login, &guest.secret));
    let caller = caller.expect("a login");
    let queue = json!({ "virtual_host": owner.name, "name": "routed" });
    let host = json!({ "name": owner.name });
    for (needed, name, request) in [
        ("read", "QueueList", &json!({ "virtual_host": owner.name })),
        ("read", "QueueGet", &queue),
        ("write", "QueuePublish", &json!({ "virtual_host": owner.name, "routing_key": "routed" })),
        (
            "write",
            "QueueMove",
            &json!({ "virtual_host": owner.name, "from": "routed", "to": "signed", "count": 1 }),
        ),
        ("read", "QueueDefaultsList", &json!({ "virtual_host": owner.name })),
        ("admin", "QueueDefine", &json!({ "virtual_host": owner.name, "queues": [{ "name": "defined" }] })),
        ("admin", "QueuePurge", &queue),
        ("admin", "QueueDelete", &queue),
        ("root", "VirtualHostSet", &host),
        ("root", "VirtualHostSave", &host),
        ("root", "VirtualHostDelete", &host),
    ] {
        let answer = caller.call(name, request.clone());
        if granted.contains(&needed) {
            answer.expect(name);
        } else {
            assert_fails(answer, "permission denied");
        }
    }
}
