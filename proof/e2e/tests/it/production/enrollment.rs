//! Tests `quorate init`, `join` and `token`.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use serde_json::json;

use super::application::KINDS;
use super::machine::{CLIENT_PORT, Machine, cluster, token_of};
use super::{assert_fails, retry};
use crate::common::refused;

#[test]
fn a_machine_is_set_up_once_and_bad_tokens_are_refused_with_their_cause() {
    let mut first = Machine::new();
    let foreign = token_of(&first.set_up("init").expect("set up"));
    std::fs::remove_dir_all(first.path("")).expect("removed");
    let token = token_of(&first.set_up("init --zone north").expect("set up"));
    assert!(first.port(CLIENT_PORT).grpc().is_err(), "it serves despite --no-start");
    let files = ["quorate.yaml", "admin.env", "master.key", "tls/ca-key.pem"];
    let before = files.map(|name| first.read(name));
    first.start("init --zone b");
    assert_eq!(files.map(|name| first.read(name)), before);
    assert_eq!(first.process().output(), "", "a second run prints no token");
    first.ok("put greeting hello");
    assert!(before[0].starts_with('#') && before[0].lines().count() < 50, "{}", before[0]);
    retry(|| first.run("node list").and_then(|it| it.contains("north").then_some(()).ok_or(it)));

    let mut second = Machine::new();
    let expired = token_of(&first.ok("token --ttl 1s"));
    std::thread::sleep(Duration::from_secs(1));
    for (token, cause) in [
        ("wrong", "not a token"),
        (&token[..token.len() - 4], "damaged"),
        (&expired, "expired"),
        (&foreign, "another cluster"),
    ] {
        assert_fails(second.set_up(&format!("join {token}")), cause);
        assert!(files.iter().all(|name| std::fs::metadata(second.path(name)).is_err()), "{cause}");
    }
    let stranger = first.port(CLIENT_PORT).grpc().expect("a connection");
    assert_fails(stranger.call("Join", json!({ "token": foreign })), "not made by this cluster");
    for password in ["", "!"] {
        assert_fails(stranger.clone().log_in("root", password), "authentication failed");
    }
    assert_fails(first.run("token --ttl 169h"), "168h");
    first.await_voters(1);

    assert_fails(second.set_up("join"), "not a token");
    let address = second.address.to_string();
    let exposed =
        refused(&["join", &token, "--no-start", "--data-dir", &second.path(""), "--address", &address], 1);
    assert!(exposed.contains("among the arguments"), "{exposed}");
    second.set_up_as_printed(&first.ok("token")).expect("set up");
    // A member that has not started costs no majority.
    first.ok("put greeting again");
    second.start(&format!("join {expired}"));
    second.await_voters(2);
    assert_eq!(second.ok("get greeting"), "greeting\nagain\n");
    assert_eq!(second.read("master.key"), first.read("master.key"));
    for path in files.iter().flat_map(|name| [first.path(name), second.path(name)]) {
        assert_eq!(std::fs::metadata(&path).expect("a file").permissions().mode() & 0o077, 0, "{path}");
    }
}

#[test]
fn init_founds_no_second_cluster_after_the_loss_of_its_disk() {
    let first = Machine::new();
    let shared = tempfile::tempdir().expect("a directory");
    let init = format!("init --token-file {}/token", shared.path().display());
    first.set_up(&init).expect("set up");
    std::fs::remove_file(first.path("quorate.yaml")).expect("removed");
    first.set_up(&init).expect("an interrupted run is completed");
    std::fs::remove_dir_all(first.path("")).expect("removed");
    (0..2).for_each(|_| assert_fails(first.set_up(&init), "--replace-lost-disk"));
}

mod long {
    use super::*;

    #[test]
    fn five_members_survive_the_loss_of_two() {
        let mut machines = cluster::<5>("");
        let shop = machines[4].create_app("shop");
        shop.write_all("first");
        machines[4].await_event("replicas", "5");
        machines[4].await_tolerance(2);
        machines[..2].iter_mut().for_each(Machine::kill);
        shop.write_all("second");
        shop.at(&machines[2]).assert_has(&KINDS, &["first", "second"]);
    }

    #[test]
    fn an_application_of_the_first_member_is_replicated_to_later_ones() {
        let [mut first] = cluster("");
        ["apart from the backups", "master.key", "ca-key.pem"].iter().for_each(|it| first.process().says(it));
        let shop = first.create_app("shop");
        shop.write_all("first");
        let mut others = [Machine::new(), Machine::new()];
        others.iter_mut().for_each(|it| it.start(&format!("join {}", token_of(&first.ok("token")))));
        first.await_tolerance(1);
        first.kill();
        shop.at(&others[0]).assert_has(&KINDS, &["first"]);
    }

    #[test]
    fn losing_the_first_machine_loses_no_ability() {
        let [mut first, second, third] = cluster("");
        let shop = second.create_app("shop");
        shop.write_all("first");
        second.await_tolerance(1);
        first.kill();
        std::fs::remove_dir_all(first.path("")).expect("removed");
        shop.write_all("second");
        let billing = third.create_app("billing");
        billing.write_all("own");

        let join = format!("join {}", token_of(&retry(|| third.run("token"))));
        let mut fourth = Machine::new();
        fourth.start(&join);
        assert_fails(first.set_up(&join), "--replace-lost-disk");
        first.start(&format!("{join} --replace-lost-disk"));
        first.await_voters(4);
        first.await_tolerance(1);
        for machine in [&first, &fourth] {
            shop.at(machine).assert_has(&KINDS, &["first", "second"]);
            billing.at(machine).assert_has(&KINDS, &["own"]);
        }
    }
}
