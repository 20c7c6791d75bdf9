//! No restore brings a withdrawn right back unannounced.

use quorate_harness::process::output;

use super::application::{App, KINDS, Kind};
use super::machine::{Machine, cluster};

/// Returns what a restore says besides its result.
fn restore(machine: &Machine, line: &str) -> String {
    let output = output(&mut machine.command(&format!("restore {line}")));
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).expect("text")
}

#[test]
fn a_restored_application_keeps_its_revocations() {
    let [machine] = cluster("");
    let folder = machine.path("backups");
    let revoked = machine.create_app("shop");
    revoked.write_all("saved");
    machine.ok("files key create reader --read=shop");
    for line in ["app grant shop read topic/other", &format!("backup {folder}"), "app rotate shop"] {
        machine.ok(line);
    }
    for line in ["app rotate shop --finish", "app revoke shop topic/other"] {
        machine.ok(line);
    }
    let present = App::parse(&machine.ok("app env shop"));
    machine.ok("app delete shop");
    let said = restore(&machine, &format!("{folder} --only app/shop"));
    for kind in KINDS {
        assert!(revoked.read(kind).is_err(), "the revoked login reads the {kind:?}");
    }
    present.assert_has(&KINDS, &["saved"]);
    assert!(!machine.ok("app show shop").contains("other") && said.contains("went to the trash"), "{said}");

    let [new] = cluster("");
    let said = restore(&new, &folder);
    for subject in
        ["users and roles", "access keys", "caches", "application shop come back as they were at 20"]
    {
        assert!(said.contains(subject), "{subject}: {said}");
    }
}

#[test]
fn an_application_that_went_to_the_trash_before_the_run_lends_it_no_secret() {
    let [machine] = cluster("");
    let folder = machine.path("backups");
    let withdrawn = machine.create_app("shop");
    machine.ok("app delete shop");
    let earlier = machine.json("trash list")["items"][0]["id"].clone();
    let present = machine.create_app("shop");
    present.write_all("saved");
    machine.ok(&format!("backup {folder}"));
    machine.ok("app delete shop");
    let trash = machine.json("trash list");
    let later = trash["items"].as_array().into_iter().flatten().find(|item| item["id"] != earlier);
    machine.ok(&format!("trash empty app/shop --id {}", later.expect("two items")["id"]));
    let said = restore(&machine, &format!("{folder} --only app/shop"));
    assert!(said.contains("application shop come back as they were"), "{said}");
    assert!(withdrawn.read(Kind::Bucket).is_err(), "the withdrawn login reads the bucket");
    let restored = App::parse(&machine.ok("app env shop"));
    restored.assert_has(&KINDS, &["saved"]);
    present.assert_has(&[Kind::Bucket], &["saved"]);
}
