//! Tests SCRAM, and Kafka's calls for credentials, ACLs and quotas.

mod acls;

use quorate_harness::kafka::Connection;
use quorate_kafka::Code;
use quorate_kafka::messages::{self as m, alter_user_scram_credentials as credentials};
use quorate_scram::Mechanism::{self, Sha256, Sha512};
use serde_json::json;

use super::application::{App, Kind};
use super::calls::encode;
use super::machine::{Machine, cluster};
use super::{Result, assert_fails, describe, retry};

/// The hash of the password `allmine`, which is all that etcd and release 0.4 store.
const HASH: &str = "$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga";

fn outcome(code: Code, message: &Option<String>) -> Result<()> {
    if code == Code::NONE { Ok(()) } else { Err(describe((code, message))) }
}

fn scram(app: &App, mechanism: Mechanism) -> Result<Connection> {
    let mut connection = Connection::dial(&app.port(Kind::Topic).dialer()).expect("a connection");
    let code = connection.log_in_with(mechanism, &app.login, &app.secret).expect("an answer");
    outcome(code, &None).map(|()| connection)
}

/// Returns whether SCRAM-SHA-256, SCRAM-SHA-512 and PLAIN accept a login.
fn logins(app: &App) -> [bool; 3] {
    [scram(app, Sha256).is_ok(), scram(app, Sha512).is_ok(), app.kafka().is_ok()]
}

fn is_open(connection: &mut Connection) -> bool {
    connection.call(12, &m::metadata::Request::default()).is_ok()
}

/// Sets a credential, or deletes it if there is no password.
fn alter(root: &mut Connection, user: &str, kind: Mechanism, password: Option<&str>) -> Result<()> {
    let mut request = credentials::Request::default();
    let name = user.to_owned();
    let mechanism = kind as i8 + 1;
    match password {
        None => request.deletions.push(credentials::RequestDeletion { name, mechanism }),
        Some(password) => request.upsertions.push(credentials::RequestUpsertion {
            name,
            mechanism,
            iterations: 4097,
            salt: "salt".into(),
            salted_password: kind.salt_password(password.as_bytes(), b"salt", 4097).into(),
        }),
    }
    let results = root.call(0, &request).expect("an answer").results;
    outcome(results[0].error, &results[0].message)
}

fn start() -> (Machine, App, Connection) {
    let [machine] = cluster("");
    let shop = machine.create_app("shop");
    for line in ["user add operator:secret", "user grant-role operator root", "user add alice:first"] {
        machine.ok(line);
    }
    let root = scram(&shop.with_login("operator", "secret"), Sha512).expect("a login");
    (machine, shop, root)
}

fn check_no_password_comes_back(shop: &App, root: &mut Connection) {
    for (kind, password) in [(Sha256, Some("old")), (Sha512, Some("new")), (Sha512, None)] {
        assert_eq!(alter(root, "bob", kind, password), Ok(()));
    }
    let bob = shop.with_login("bob", "old");
    assert_eq!(logins(&bob), [true, false, false]);
    assert_eq!(alter(root, "bob", Sha512, Some("old")), Ok(()));
    assert_eq!(logins(&bob), [true; 3]);
}

#[test]
fn acls_and_quotas_are_those_of_roles_and_applications() {
    let (machine, shop, mut root) = start();
    acls::check_users(&machine, &shop.with_login("alice", "first"), &mut root);
    acls::check_refusals(&mut root);
    acls::check_other_roles(&machine, &mut root);
    acls::check_applications(&mut root);
    check_quotas(&machine, &mut root);
    check_no_password_comes_back(&shop, &mut root);
    machine.ok(&format!("snapshot save {}", machine.path("snapshot")));
    retry(|| machine.log().find("passwords from Kafka's tools").ok_or_else(|| describe("no warning")));
}

fn check_quotas(machine: &Machine, root: &mut Connection) {
    use m::alter_client_quotas::{Entity, Request, RequestEntry, RequestOp};
    let mut set = |user: &str, key: &str, value: f64, validate_only: bool| {
        let entity = vec![Entity { entity_type: "user".into(), name: Some(user.into()) }];
        let entries =
            vec![RequestEntry { entity, ops: vec![RequestOp { key: key.into(), value, remove: false }] }];
        let entries = root.call(1, &Request { entries, validate_only }).expect("an answer").entries;
        outcome(entries[0].error, &entries[0].message)
    };
    assert_eq!(set("app.shop", "request_rate", 4321.0, false), Ok(()));
    assert_eq!(set("app.shop", "connections", 1.0, true), Ok(()));
    assert_fails(set("app.shop", "partitions", f64::NAN, false), "whole number");
    assert_fails(set("app.shop", "producer_byte_rate", 1.0, false), "no quota producer_byte_rate");
    assert_fails(set("alice", "request_rate", 1.0, false), "only applications");
    let entries = root.call(1, &m::describe_client_quotas::Request::default()).expect("an answer").entries;
    let values =
        Vec::from_iter(entries.iter().flatten().flat_map(|it| &it.values).map(|it| (&*it.key, it.value)));
    assert_eq!(values, [("request_rate", 4321.0), ("partitions", 1000.0)]);
    assert!(machine.ok("app show shop -w json").contains("4321"));
    machine.await_event("app set", "shop request_rate=4321");
}

mod long {
    use super::*;

    #[test]
    fn a_verifier_lives_as_long_as_its_password() {
        let (machine, shop, _) = start();
        let call = |method, request| machine.root().and_then(|it| it.call(method, request)).expect("done");
        let [first, second] = ["first", "second"].map(|it| shop.with_login("alice", it));
        let mut open = scram(&first, Sha256).expect("a login");
        call("UserChangePassword", json!({ "name": "alice", "password": "second" }));
        assert!(!is_open(&mut open));
        assert_eq!([&first, &second].map(logins), [[false; 3], [true; 3]]);

        call("UserChangePassword", json!({ "name": "alice", "hashedPassword": encode(HASH) }));
        let upgraded = shop.with_login("alice", "allmine");
        assert_eq!(logins(&second), [false; 3]);
        assert!(scram(&upgraded, Sha256).is_err());
        let mut open = upgraded.kafka().expect("a login");
        retry(|| scram(&upgraded, Sha256));
        assert!(is_open(&mut open));
        machine.ok("user delete alice");
        assert_eq!(logins(&upgraded), [false; 3]);

        let mut open = scram(&shop, Sha512).expect("a login");
        let rotated = App::parse(&machine.ok("app rotate shop"));
        assert_eq!([&shop, &rotated].map(logins), [[true; 3]; 2]);
        assert_eq!(logins(&shop.with_login(&rotated.login, &shop.secret)), [false; 3]);
        machine.ok("app rotate shop --finish");
        assert!(!is_open(&mut open));
        assert_eq!([&shop, &rotated].map(logins), [[false; 3], [true; 3]]);
    }

    #[test]
    fn a_credential_is_the_password_of_a_user() {
        let (machine, shop, mut root) = start();
        let alice = |password| logins(&shop.with_login("alice", password));
        assert_fails(alter(&mut root, "alice", Sha256, None), "would still work");
        assert_fails(alter(&mut root, &shop.login, Sha256, Some("x")), "app rotate");
        assert_eq!(alter(&mut root, "alice", Sha256, Some("second")), Ok(()));
        assert_eq!(["first", "second"].map(alice), [[false; 3], [true, false, true]]);
        assert_eq!(alter(&mut root, "alice", Sha512, Some("second")), Ok(()));
        assert_eq!(alice("second"), [true; 3]);
        assert_eq!(Mechanism::ALL.map(|it| alter(&mut root, "alice", it, None)), [Ok(()), Ok(())]);
        assert_eq!(alice("second"), [false; 3]);

        assert_eq!(alter(&mut root, "bob", Sha512, Some("new")), Ok(()));
        assert_eq!(machine.await_event("user add", "bob SCRAM-SHA-512")["user"], "operator");
        assert!(shop.with_login("bob", "new").etcd().is_ok());
        let all = root.call(0, &m::describe_user_scram_credentials::Request::default()).expect("an answer");
        let counts = Vec::from_iter(all.results.iter().map(|it| (&*it.user, it.credentials.len())));
        assert_eq!(counts, [("app.shop", 2), ("bob", 1), ("operator", 2)]);
    }

    #[test]
    fn a_backup_has_verifiers_and_acls() {
        let (machine, shop, mut root) = start();
        assert_eq!(alter(&mut root, "bob", Sha512, Some("new")), Ok(()));
        assert_eq!(acls::add(&mut root, "bob Read topic shop.orders"), Ok(()));
        machine.ok(&format!("backup {}", machine.path("backup")));
        let [other] = cluster("");
        other.ok(&format!("restore {}", machine.path("backup")));
        let [alice, bob] =
            [("alice", "first"), ("bob", "new")].map(|it| shop.at(&other).with_login(it.0, it.1));
        assert_eq!([&alice, &bob].map(logins), [[true; 3], [false, true, true]]);
        bob.assert_has(&[Kind::Topic], &[]);
    }
}
