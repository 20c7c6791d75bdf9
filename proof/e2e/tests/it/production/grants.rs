//! Tests grants, the rotation of secrets, and the rights that a transaction over keys and records needs.

use quorate_amqp_wire::method::QueuePurge;
use quorate_harness::amqp::short;
use serde_json::{Value, json};

use super::application::{App, KINDS, Kind, QUEUE, command};
use super::calls::{Grpc, Responses, encode, method};
use super::machine::{CLIENT_PORT, Machine, cluster};
use super::{Result, assert_fails, describe, retry};

const WATCHED: &str = "watched";

fn watch(app: &App) -> Responses {
    let request = json!({ "create_request": { "key": encode(WATCHED) } });
    let mut watch = app.etcd().and_then(|it| it.begin(method("Watch"), &request)).expect("a watch");
    let first = watch.receive().expect("an answer");
    assert!(first["created"] == true && first["canceled"] != true, "{first}");
    watch
}

fn is_notified(watch: &mut Responses, writer: &App) -> bool {
    writer.write(Kind::Keyspace, WATCHED).expect("written");
    watch.receive().is_ok_and(|answer| answer["events"].is_array())
}

#[test]
fn a_grant_gives_one_right_until_it_is_revoked() {
    let [machine] = cluster("");
    let shop = machine.create_app("shop");
    let guest = machine.create_app("billing").visiting(&shop);
    shop.write_all("first");
    for kind in KINDS {
        let resource = shop.resource(kind);
        machine.ok(&format!("app grant billing read {resource}"));
        assert_eq!(KINDS.map(|it| guest.read(it).is_ok()), KINDS.map(|it| it == kind), "{resource}");
        assert_fails(guest.write(kind, "refused"), &kind.denial());
        machine.ok(&format!("app grant billing write {resource}"));
        let mut session = guest.open(kind).expect("a login");
        session.write("second").expect(&resource);
        assert_fails(administer(&guest, kind), &kind.denial());
        machine.ok(&format!("app revoke billing {resource}"));
        assert!(session.read().is_err() && session.write("revoked").is_err(), "{resource}");
    }
    shop.assert_has(&KINDS, &["first", "second"]);
    streams_end_with_their_grant(&machine, &shop, &guest);
    for kind in KINDS {
        machine.ok(&format!("app grant billing admin {}/sho*", kind.noun()));
        assert_eq!(administer(&guest, kind), Ok(()), "{kind:?}");
    }
    a_policy_names_an_application_across_rotations(&machine, &shop);
}

fn a_policy_names_an_application_across_rotations(machine: &Machine, shop: &App) {
    machine.ok("app revoke billing bucket/sho*");
    let allow = |principal: &str| {
        let statement = json!({
            "Effect": "Allow",
            "Principal": { "AWS": principal },
            "Action": "s3:PutObject",
            "Resource": "arn:aws:s3:::shop/*",
        });
        let policy = json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string();
        let request = quorate_harness::s3::Request::new("PUT", "/shop").query("policy", "");
        shop.s3().send(&request.body(policy.as_bytes())).expect("a policy");
    };
    let write_after = |line: &str| App::parse(&machine.ok(line)).visiting(shop).write(Kind::Bucket, "third");
    allow("app.shop");
    assert_fails(write_after("app env billing"), "AccessDenied");
    allow("app.billing");
    assert_eq!(["app env billing", "app rotate billing"].map(write_after), [Ok(()), Ok(())]);
}

/// Sends a request that needs the privilege `admin`.
fn administer(app: &App, kind: Kind) -> Result<()> {
    match kind {
        Kind::Keyspace => app.etcd()?.call("Compact", json!({ "revision": 2 })).map(drop),
        Kind::Bucket => {
            let request = quorate_harness::s3::Request::new("DELETE", "/shop").query("policy", "");
            app.s3().send(&request).map(drop).map_err(describe)
        }
        Kind::Topic => app.delete_topic(),
        Kind::Cache => command(&mut app.redis()?, "FLUSHALL").map(drop),
        Kind::VirtualHost => app
            .amqp()?
            .call(QueuePurge { queue: short(QUEUE), ..Default::default() })
            .map(drop)
            .map_err(describe),
    }
}

fn streams_end_with_their_grant(machine: &Machine, shop: &App, guest: &App) {
    machine.ok("app grant billing read keyspace/shop");
    let mut watch = watch(guest);
    assert!(is_notified(&mut watch, shop));
    machine.ok("app revoke billing keyspace/shop");
    assert!(!is_notified(&mut watch, shop));

    machine.ok("app grant billing read cache/shop");
    let mut subscriber = guest.redis().expect("a login");
    command(&mut subscriber, "SUBSCRIBE news").expect("a subscription");
    let mut is_delivered = || {
        command(&mut shop.redis().expect("a login"), "PUBLISH news text").expect("published");
        subscriber.receive().is_ok_and(|reply| !reply.starts_with('-'))
    };
    assert!(is_delivered());
    machine.ok("app revoke billing cache/shop");
    assert!(!is_delivered());

    machine.ok("app grant billing read vhost/shop");
    let mut publisher = shop.amqp().expect("a login");
    publisher.declare("news").expect("a queue");
    let mut consumer = guest.amqp().expect("a login");
    consumer.consume("news", 0).expect("a consumer");
    publisher.put("news", "granted").expect("confirmed");
    assert_eq!(consumer.delivery().expect("a delivery").text(), "granted");
    machine.ok("app revoke billing vhost/shop");
    assert_fails(consumer.delivery().map_err(describe), "no longer valid");
    retry(|| publisher.get("news").map_err(describe)?.ok_or("the delivery does not return".into()));
}

#[test]
fn both_secrets_work_until_a_rotation_is_finished() {
    let [machine] = cluster("");
    let old = machine.create_app("shop");
    old.write_all("before");
    let mut sessions = KINDS.map(|kind| old.open(kind).expect("a login"));
    let mut watch = watch(&old);
    let new = App::parse(&machine.ok("app rotate shop"));
    assert!(new.login != old.login && new.secret != old.secret);
    assert_fails(machine.run("app rotate shop"), "a rotation is unfinished");
    assert_eq!(App::parse(&machine.ok("app env shop")), new);
    for (kind, session) in KINDS.into_iter().zip(&mut sessions) {
        assert_eq!(session.write("old"), Ok(()), "{kind:?}");
        assert_eq!(old.write(kind, "old").and(new.write(kind, "new")), Ok(()));
        assert!(new.with_login(&new.login, &old.secret).read(kind).is_err(), "{kind:?}");
    }
    machine.ok("app rotate shop --finish");
    for (kind, session) in KINDS.into_iter().zip(&mut sessions) {
        assert!(session.write("late").is_err() && old.read(kind).is_err(), "{kind:?}");
    }
    new.assert_has(&KINDS, &["before", "new", "old"]);
    assert!(!is_notified(&mut watch, &new));
}

pub fn commit(caller: &Grpc, keyspace: &str, topic: &str, entry: &str) -> Result<Value> {
    let keys = json!({ "keyspace": keyspace, "success": [{ "request_put": { "key": encode(entry) } }] });
    let records =
        json!({ "keyspace": format!("topic/{topic}"), "success_records": [{ "value": encode(entry) }] });
    caller.call("TransactionCommit", json!({ "parts": [keys, records] }))
}

#[test]
fn the_rights_to_its_parts_suffice_for_a_transaction() {
    const DENIED: &str = "PermissionDenied";
    let [machine] = cluster("");
    let shop = machine.create_app("shop");
    machine.ok("topic create audit");
    machine.ok("keyspace create tenant");
    let own = shop.etcd().expect("a login");
    commit(&own, "shop", "shop.orders", "own").expect("committed");
    for (keyspace, topic) in [("shop", "audit"), ("tenant", "shop.orders"), ("default", "shop.orders")] {
        assert_fails(commit(&own, keyspace, topic, "refused"), DENIED);
    }
    let comparison = json!({ "parts": [{ "keyspace": "tenant", "compare": [{ "key": encode("a") }] }] });
    assert_fails(own.call("TransactionCommit", comparison), DENIED);
    machine.ok("app grant shop write keyspace/tenant");
    commit(&own, "tenant", "shop.orders", "granted").expect("committed");

    for line in ["user add ann:secret", "role add clerk", "user grant-role ann clerk"] {
        machine.ok(line);
    }
    let as_ann = |keyspace, entry| {
        commit(&machine.port(CLIENT_PORT).grpc()?.log_in("ann", "secret")?, keyspace, "shop.orders", entry)
    };
    machine.ok("role grant-permission clerk readwrite ann --prefix");
    assert_fails(as_ann("default", "ann-early"), DENIED);
    machine.ok("role grant-acl clerk write topic/shop.orders");
    as_ann("default", "ann").expect("committed");
    assert_fails(as_ann("default", "bob"), DENIED);

    // The keyspace's own `ann` is another user than the cluster's.
    for line in ["add root:other", "grant-role root root", "add ann:other", "grant-role ann root"] {
        machine.ok(&format!("user {line} --keyspace tenant"));
    }
    machine.ok("auth enable --keyspace tenant");
    assert_fails(as_ann("tenant", "ann-tenant"), DENIED);
    assert_fails(commit(&shop.etcd().expect("a login"), "tenant", "shop.orders", "late"), DENIED);
    shop.assert_has(&[Kind::Keyspace], &["own"]);
    shop.assert_has(&[Kind::Topic], &["ann", "granted", "own"]);
}
