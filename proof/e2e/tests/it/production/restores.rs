//! No restore brings a withdrawn right back unannounced, or gives data to another owner unasked.

use quorate_harness::process::output;

use super::application::{App, KINDS, Kind};
use super::machine::{Machine, cluster};
use super::{assert_fails, retry};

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

#[test]
fn an_unfinished_restore_opens_an_application_to_nobody_and_can_be_completed() {
    let [machine] = cluster("");
    let folder = machine.path("backups");
    let shop = machine.create_app("shop");
    shop.write_all("saved");
    for line in [
        "user add ann:word",
        "role add all",
        "role grant-permission all read a --from-key",
        "user grant-role ann all",
        "files bucket create shop-beyond-quota",
        "app set shop --buckets 1",
    ] {
        machine.ok(line);
    }
    let run = machine.json(&format!("backup {folder}"))["run"].clone();
    let file = format!("{folder}/runs/{}/cache-shop.journal", run.as_str().expect("a name"));
    let hidden = machine.path("hidden");
    let from_backup = format!("restore {folder} --only app/shop");
    let interrupt = || {
        machine.ok("app delete shop");
        machine.ok("trash empty --all");
        std::fs::rename(&file, &hidden).expect("renamed");
        assert_fails(machine.run(&from_backup), "it waits for cache shop");
        std::fs::rename(&hidden, &file).expect("renamed");
    };

    interrupt();
    assert!(machine.ok("get saved --keyspace shop").contains("saved"));
    let ann = shop.with_login("ann", "word");
    let session = retry(|| ann.etcd());
    let read = session.call("Range", serde_json::json!({ "key": super::calls::encode("saved") }));
    assert_fails(read, &Kind::Keyspace.denial());
    assert_eq!(KINDS.map(|kind| shop.read(kind).is_ok()), [false; 5]);
    for line in ["app env shop", "app rotate shop", "app create shop"] {
        assert_fails(machine.run(line), "is unfinished");
    }
    let meanwhile = machine.path("meanwhile");
    assert_fails(machine.run(&format!("backup {meanwhile}")), "all is saved but");
    assert_fails(machine.run(&format!("restore {meanwhile} --only app/shop")), "has no app/shop");
    machine.ok(&from_backup);
    shop.assert_has(&KINDS, &["saved"]);
    assert_eq!(machine.json("app show shop")["quota"]["buckets"], 1);

    interrupt();
    let anew = App::parse(&machine.ok("app create shop --adopt"));
    anew.assert_has(&[Kind::Keyspace, Kind::Bucket], &["saved"]);
    anew.assert_has(&[Kind::Cache], &[]);
}

#[test]
fn a_saved_part_changes_its_owner_only_on_request() {
    let [machine] = cluster("");
    let folder = machine.path("backups");
    machine.create_app("shop").write_all("saved");
    machine.ok("files bucket create plain");
    machine.ok("keyspace create plain");
    for line in [&format!("backup {folder}"), "app rotate shop", "app rotate shop --finish"] {
        machine.ok(line);
    }
    let restore = |flags: &str| machine.run(&format!("restore {folder} {flags}"));
    restore("--only bucket/shop --as shop-before").expect("it is the same application");
    assert_fails(restore("--only bucket/plain --as shop-plain"), "--adopt");
    assert_fails(restore("--only keyspace/plain --as default"), "would replace the cluster's");

    machine.ok("app delete shop");
    machine.ok("keyspace create shop");
    assert_fails(restore("--only app/shop"), "would own keyspace/shop");
    machine.ok("keyspace delete shop");
    let other = machine.create_app("shop");
    for flags in ["--only bucket/shop", "--only topic/shop.orders --as shop.before", ""] {
        assert_fails(restore(flags), "--adopt");
    }
    other.assert_has(&KINDS, &[]);
    restore("--only bucket/shop --adopt").expect("it is asked for");
    other.assert_has(&[Kind::Bucket], &["saved"]);
}
