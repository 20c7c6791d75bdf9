//! Tests `quorate app create`: its formats, its refusals, and its completion after a failure.

use serde_json::{Value, json};

use super::application::{App, KINDS, Kind, variables};
use super::machine::{cluster, restart};
use super::{assert_fails, items, retry};
use crate::common::Process;

#[test]
fn a_failed_creation_is_completed_and_existing_names_are_adopted_on_request() {
    let [machine] = cluster("");
    assert_fails(machine.run("app create shop --cache-memory 100GB"), "memory");
    let shop = machine.create_app("shop");
    for kind in KINDS {
        assert_eq!(shop.write(kind, "first"), Ok(()));
    }
    let file = machine.ok("app create shop");
    assert_eq!(App::parse(&file), shop);
    shop.assert_has(&KINDS, &["first"]);

    let object: Value = serde_json::from_str(&machine.ok("app env shop --format json")).expect("JSON");
    assert_eq!(object, json!(variables(&file)));
    let secret = yaml_rust2::YamlLoader::load_from_str(&machine.ok("app env shop --format secret"));
    let data = &secret.expect("YAML")[0]["stringData"];
    assert_eq!(data["ETCDCTL_PASSWORD"].as_str(), Some(&*shop.secret));
    assert_eq!(data["ca.pem"].as_str(), Some(&*machine.read("tls/ca.pem")));
    assert!(!machine.ok("app env shop --host balancer.invalid").contains(&machine.address.to_string()));

    for name in ["shop-eu", "default --adopt", "Upper", "a/b"] {
        assert!(machine.run(&format!("app create {name}")).is_err(), "{name}");
    }
    assert_fails(machine.run("auth disable"), "applications");
    machine.ok("keyspace create legacy");
    machine.ok("put old value --keyspace legacy");
    assert_fails(machine.run("app create legacy"), "--adopt");
    assert_eq!(items(&machine.json("app list")["applications"]).len(), 1);
    App::parse(&machine.ok("app create legacy --adopt")).assert_has(&[Kind::Keyspace], &["old"]);
}

mod long {
    use super::*;

    #[test]
    fn a_creation_is_completed_after_a_crash_at_each_step() {
        let mut machines = cluster::<1>("");
        for (step, list) in ["ApplicationList", "KeyspaceList", "BucketList", "CacheList"].iter().enumerate()
        {
            let name = format!("shop{step}");
            let root = machines[0].root().expect("a connection");
            let command = Process::start(&mut machines[0].command(&format!("app create {name}")));
            let is_listed = || root.call(list, json!({})).is_ok_and(|it| it.to_string().contains(&name));
            quorate_harness::wait_until!(is_listed(), quorate_harness::TIMEOUT, "{}", command.everything());
            drop(command);
            restart(&mut machines);
            retry(|| machines[0].run(&format!("app create {name}")));
            let app = machines[0].create_app(&name);
            app.write_all(&name);
            app.assert_has(&KINDS, &[&name]);
        }
    }
}
