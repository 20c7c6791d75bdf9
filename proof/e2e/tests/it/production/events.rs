//! Tests what `quorate events` and the log say about changes, and what they must not say.

use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt;

use serde_json::json;

use super::application::{App, command};
use super::calls::SOURCE;
use super::machine::{cluster, restart, token_of};
use super::{assert_fails, items, retry};
use crate::common::Process;

#[test]
fn changes_by_all_protocols_are_recorded_without_secrets() {
    const PASSWORD: &str = "a-password-that-is-never-shown";
    let [machine] = cluster("");
    let mut follower = Process::start(&mut machine.command("events --follow"));
    let shop = machine.create_app("shop");
    assert!(shop.s3().create_bucket("refused").is_err() && shop.create_topic("refused", 1).is_err());
    assert!(shop.etcd().expect("a login").call("RoleAdd", json!({ "name": "refused" })).is_err());
    assert!(machine.run("keyspace delete refused").is_err());
    shop.s3().create_bucket("shop-more").expect("a bucket");
    shop.delete_topic().expect("deleted");
    let token = token_of(&machine.ok("token"));
    let rotated = App::parse(&machine.ok("app rotate shop"));
    machine.ok(&format!("user add ann:{PASSWORD}"));
    machine.ok(&format!("files key create uploader --admin * --id uploader --secret {PASSWORD}"));
    let changed = machine.json("cache set shop --new-password");
    let cache_password = changed["password"].as_str().expect("a password");
    let mut cache = shop.with_login("default", cache_password).redis().expect("a login");
    for line in [
        &*format!("ACL SETUSER bob on >{PASSWORD}"),
        &format!("CONFIG SET requirepass {PASSWORD}"),
        "FLUSHALL",
    ] {
        command(&mut cache, line).expect(line);
    }
    for (action, detail, user) in [
        ("app create", "shop", "root"),
        ("topic create", "shop.orders", "shop"),
        ("bucket create", "shop-more", "shop"),
        ("topic delete", "shop.orders", "shop"),
        ("token", "", "root"),
        ("app rotate", "shop", "root"),
        ("user add", "ann", "root"),
        ("key create", "uploader", "root"),
        ("cache command", "SETUSER", ""),
        ("cache command", "FLUSHALL", ""),
    ] {
        let event = machine.await_event(action, detail);
        assert!(event["user"].as_str().unwrap_or_default().contains(user), "{event}");
        assert!(event["address"] == "127.0.0.1" && event["uncertain"] != true, "{event}");
        assert_eq!(event["member"], machine.address.to_string());
        assert!(
            machine.log().lines().any(|line| line.contains("event") && line.contains(action)),
            "{action}"
        );
    }
    follower.prints("FLUSHALL");
    // This call is aborted after it has recorded the application.
    assert_fails(machine.run("app create huge --cache-memory 100GB"), "is not complete");
    assert_eq!(machine.await_event("app create", "huge")["uncertain"], true);
    assert_eq!(items(&machine.json("events --limit 2")["events"]).len(), 2);
    let events = machine.ok("events --limit 0");
    assert!(!events.contains("refused"), "{events}");
    for text in [events, machine.log(), machine.ok("app show shop"), machine.metrics()] {
        for secret in [PASSWORD, cache_password, &token, &shop.secret, &rotated.secret, "PRIVATE KEY"] {
            assert_eq!(text.lines().find(|line| line.contains(secret)), None);
        }
    }
}

mod long {
    use super::*;

    #[test]
    fn events_name_the_client_of_a_relayed_call_and_are_replicated() {
        let mut machines = cluster::<3>("");
        machines[0].ok("keyspace create single --replicas 1");
        for (at, machine) in machines.iter().enumerate() {
            let role = format!("role{at}");
            let root = machine.root().expect("a connection").with("quorate-keyspace", "single");
            retry(|| root.call("RoleAdd", json!({ "name": role })));
            let event = machines[0].await_event("role add", &role);
            assert!(event["user"] == "root" && event["address"] == SOURCE.to_string().as_str(), "{event}");
        }
        let last = machines[2].address.to_string();
        machines[0].await_event("join", &last);
        machines[0].await_event("member promoted", &last);
        machines[2].kill();
        machines[0].await_event("member down", &last);
        let before = machines[0].json("events --limit 0");
        assert_eq!(items(&before["events"]).iter().filter(|it| it["action"] == "role add").count(), 3);
        machines[1].kill();
        retry(|| (machines[0].json("events")["stale"] == true).then_some(()).ok_or("not stale".into()));
        restart(&mut machines);
        for machine in &machines {
            let after = machine.json("events --limit 0");
            assert!(items(&after["events"]).starts_with(items(&before["events"])), "{before}\n{after}");
            assert!(!machine.log().contains("Q1.") && !after.to_string().contains("Q1."));
        }
    }
}

#[test]
fn a_file_that_gets_a_secret_becomes_private() {
    let [machine] = cluster("");
    for (line, mode) in [
        ("app create shop --cache-memory 0", 0o600),
        ("token", 0o600),
        ("files key create reports --read reports", 0o600),
        ("cache create sessions --port 6379 --memory 8MB", 0o600),
        ("authority bundle", 0o644),
    ] {
        let file = File::create(machine.path("output")).expect("a file");
        file.set_permissions(Permissions::from_mode(0o644)).expect("a mode");
        let output = machine.command(line).stdout(file.try_clone().expect("a copy")).output().expect(line);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(file.metadata().expect("a mode").permissions().mode() & 0o777, mode, "{line}");
    }
}
