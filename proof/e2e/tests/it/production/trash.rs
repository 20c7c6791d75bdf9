//! Deletes keyspaces, topics, caches, virtual hosts and applications, and restores them.

use std::collections::BTreeSet;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use quorate_harness::TIMEOUT;
use quorate_harness::s3::Request;

use super::application::{App, KINDS, Kind};
use super::machine::{Machine, cluster, restart};
use super::{assert_fails, await_failure, items, retry};

const DELETABLE: [Kind; 4] = [Kind::Keyspace, Kind::Topic, Kind::Cache, Kind::VirtualHost];

fn deletion(resource: &str) -> String {
    resource.replace('/', " delete ")
}

#[track_caller]
fn await_empty_trash(machine: &Machine) {
    retry(|| {
        let trash = machine.json("trash list");
        items(&trash["items"]).is_empty().then_some(()).ok_or_else(|| trash.to_string())
    });
}

#[test]
fn a_name_or_port_that_is_in_use_again_needs_a_flag() {
    let [machine] = cluster("");
    assert_eq!(machine.json("trash retention")["retention_ms"], 24 * 3_600_000);
    let shop = machine.create_app("shop");
    shop.write_all("old");
    machine.ok("keyspace delete shop");
    machine.ok("cache delete shop");
    machine.ok("vhost delete shop");
    shop.delete_topic().expect("deleted");
    let mut moved = machine.create_app("shop");
    moved.assert_has(&DELETABLE, &[]);
    moved.write_all("new");
    for resource in DELETABLE.map(|kind| shop.resource(kind)) {
        assert_fails(machine.run(&format!("trash restore {resource}")), "--replace");
        machine.ok(&format!("trash restore {resource} --replace"));
    }
    shop.assert_has(&DELETABLE, &["old"]);

    let replaced = machine.json("trash list");
    for (kind, port) in [(Kind::Keyspace, 4001), (Kind::Cache, 4002)] {
        let resource = shop.resource(kind);
        machine.ok(&deletion(&resource));
        machine.ok(&format!("keyspace create other{port} --port {}", moved.ports[kind as usize]));
        assert_fails(machine.run(&format!("trash restore {resource}")), "--id");
        let item = items(&replaced["items"]).iter().find(|it| it["kind"] == kind.noun()).expect("an item");
        let restore = format!("trash restore {resource} --id {}", item["id"]);
        assert_fails(machine.run(&restore), "--port");
        machine.ok(&format!("{restore} --port {port}"));
        moved.ports[kind as usize] = port;
        moved.assert_has(&[kind], &["new"]);
    }
    machine.ok("trash empty topic/shop.orders");
    assert_fails(machine.run("trash restore topic/shop.orders"), "the trash has no");
    machine.ok("trash empty --all");
    machine.ok("trash retention off");
    machine.ok("keyspace delete shop");
    await_empty_trash(&machine);
    shop.assert_has(&[Kind::Topic], &["old"]);
}

#[test]
fn an_item_changes_its_owner_only_on_request() {
    let [machine] = cluster("");
    let old = machine.create_app("shop");
    old.write_all("old");
    for line in ["keyspace delete shop", "cache delete shop", "vhost delete shop"] {
        machine.ok(line);
    }
    old.delete_topic().expect("deleted");
    for line in ["app delete shop", "trash empty app/shop", "keyspace create plain", "keyspace delete plain"]
    {
        machine.ok(line);
    }
    let restore = |kind, flags: &str| machine.run(&format!("trash restore {} {flags}", old.resource(kind)));
    for kind in DELETABLE {
        assert_fails(restore(kind, ""), "no application would own it");
    }
    let new = machine.create_app("shop");
    for kind in DELETABLE {
        assert_fails(restore(kind, "--replace"), "the present application shop would own it");
    }
    new.assert_has(&DELETABLE, &[]);
    restore(Kind::Topic, "--replace --adopt").expect("it is asked for");
    new.assert_has(&[Kind::Topic], &["old"]);
    machine.ok("app create plain --cache-memory 0");
    assert_fails(machine.run("trash restore keyspace/plain --replace"), "belonged to no application");
}

#[test]
fn an_application_inherits_nothing_from_a_deleted_one_and_object_lock_keeps_it() {
    let [machine] = cluster("");
    let old = machine.create_app("shop");
    old.write_all("old");
    machine.ok("trash retention off");
    machine.ok("app delete shop");
    let id = machine.json("trash list")["items"][0]["id"].clone();
    let new = machine.create_app("shop");
    new.assert_has(&KINDS, &[]);
    assert_eq!(KINDS.map(|kind| old.visiting(&new).read(kind).is_ok()), [false; 5]);
    assert_fails(machine.run("trash restore app/shop"), "another application");
    machine.ok("app delete shop");
    machine.ok(&format!("trash restore app/shop --id {id}"));
    machine.ok("trash empty app/shop");
    await_empty_trash(&machine);

    let locked = Request::new("PUT", "/shop-locked").header("x-amz-bucket-object-lock-enabled", "true");
    old.s3().send(&locked).expect("a bucket");
    old.s3().put("shop-locked", "invoice", b"content").expect("written");
    assert_fails(machine.run("app delete shop"), "Object Lock");
    old.assert_has(&KINDS, &["old"]);
}

/// Writes until a request fails, and returns the acknowledged entries. Drops `warming_up` after a few.
fn write_until_failure(app: &App, kind: Kind, warming_up: mpsc::Sender<()>, round: usize) -> Vec<String> {
    let mut session = retry(|| app.open(kind).and_then(|mut it| it.write("first").map(|()| it)));
    let mut warming_up = Some(warming_up);
    let mut written = Vec::new();
    let begun = Instant::now();
    loop {
        let entry = format!("{round}-{}-{}", app.host, written.len());
        if session.write(&entry).is_err() {
            return written;
        }
        written.push(entry);
        warming_up.take_if(|_| written.len() == 5);
        assert!(begun.elapsed() < TIMEOUT, "{kind:?} still takes writes at {}", app.host);
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Deletes a resource while each member has a writer of each kind, and restores it: first at once, and then
/// after a restart.
fn check_restores(machines: &mut [Machine], shop: &App, resource: &str, kinds: &[Kind]) {
    for round in 0..2 {
        let written = std::thread::scope(|scope| {
            let (warming_up, all_warm) = mpsc::channel();
            let mut writers = Vec::new();
            for (app, kind) in machines.iter().flat_map(|it| kinds.iter().map(|kind| (shop.at(it), *kind))) {
                let sender = warming_up.clone();
                writers.push(scope.spawn(move || (kind, write_until_failure(&app, kind, sender, round))));
            }
            drop(warming_up);
            _ = all_warm.recv();
            machines[1].ok(&deletion(resource));
            Vec::from_iter(writers.into_iter().map(|writer| writer.join().expect("a writer")))
        });
        assert!(written.iter().any(|(_, entries)| !entries.is_empty()));
        if round == 1 {
            restart(machines);
            retry(|| machines[2].run("trash list"));
        }
        if kinds == [Kind::VirtualHost] {
            // The application's next client creates an empty virtual host.
            shop.assert_has(kinds, &[]);
            machines[2].ok(&format!("trash restore {resource} --replace"));
            machines[2].ok(&format!("trash empty {resource}"));
        } else {
            kinds.iter().for_each(|&kind| _ = await_failure(|| shop.read(kind)));
            machines[2].ok(&format!("trash restore {resource}"));
        }
        for (kind, entries) in written {
            let lost = &BTreeSet::from_iter(entries) - &retry(|| shop.read(kind));
            assert!(lost.is_empty(), "{resource}, {kind:?}: {lost:?}");
        }
    }
    shop.write_all("last");
}

mod long {
    use super::*;

    #[test]
    fn each_kind_is_restored_with_every_acknowledged_write() {
        let mut machines = cluster::<3>("");
        let shop = machines[0].create_app("shop");
        for kind in DELETABLE {
            check_restores(&mut machines, &shop, &shop.resource(kind), &[kind]);
        }
    }

    #[test]
    fn an_application_is_restored_with_every_acknowledged_write() {
        let mut machines = cluster::<3>("");
        let shop = machines[0].create_app("shop");
        check_restores(&mut machines, &shop, "app/shop", &KINDS);
    }

    #[test]
    fn items_expire_after_the_retention_with_which_they_were_deleted() {
        let [machine] = cluster("");
        let [shop, billing] = ["shop", "billing"].map(|name| machine.create_app(name));
        shop.write_all("old");
        billing.write_all("old");
        machine.ok("keyspace create kept");
        machine.ok("keyspace delete kept");
        machine.ok("trash retention 2s");
        let resources = [&DELETABLE.map(|kind| shop.resource(kind))[..], &["app/billing".into()]].concat();
        for resource in &resources {
            machine.ok(&deletion(resource));
        }
        for resource in &resources {
            machine.await_event("trash expired", resource);
        }
        machine.ok("trash restore keyspace/kept");
        await_empty_trash(&machine);
        machine.create_app("billing").assert_has(&KINDS, &[]);
    }
}
