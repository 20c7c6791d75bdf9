//! Tests restores and purges that meet an obstacle: a port or a name in use, a member that is down, an open
//! transaction, or a `root` who could not log in.

mod long {
    use std::time::Duration;

    use quorate_api::proto::quorate::TransactionListRequest;
    use quorate_harness::{TIMEOUT, wait_until};

    use crate::common::start;
    use crate::deletions::puts;
    use crate::production::application::{App, KINDS, Kind};
    use crate::production::machine::{Machine, cluster};
    use crate::production::{assert_fails, describe, items, retry};

    #[test]
    fn a_restore_takes_free_ports_and_changes_nothing_if_it_is_refused() {
        let [machine] = cluster("");
        let folder = tempfile::tempdir().expect("a directory");
        let path = |name: &str| folder.path().join(name).display().to_string();
        a_root_without_a_password_needs_a_cluster_of_init(&machine, &path("users"));
        let shop = machine.create_app("shop");
        shop.write_all("old");
        machine.ok(&format!("backup {} --only app/shop", path("shop")));
        (0..2).for_each(|_| _ = machine.ok("app delete shop"));
        machine.await_event("app delete", "in the trash already");
        assert_fails(machine.run("app delete never"), "application");
        for port in [Kind::Keyspace, Kind::Cache].map(|kind| shop.ports[kind as usize]) {
            retry(|| machine.run(&format!("keyspace create other{port} --port {port}")));
        }
        let from_backup = format!("restore {} --only app/shop", path("shop"));
        for (kind, restore, cause) in [
            ("files bucket", &*from_backup, "would own bucket/shop-eu"),
            ("files bucket", "trash restore app/shop", "would own bucket/shop-eu"),
            ("app", &*from_backup, "overlaps"),
            ("app", "trash restore app/shop", "overlaps"),
        ] {
            machine.ok(&format!("{kind} create shop-eu"));
            assert_fails(machine.run(restore), cause);
            assert_fails(machine.run("keyspace show shop"), "there is no keyspace");
            machine.ok(&format!("{kind} delete shop-eu"));
        }
        machine.ok("files bucket create shop-us");
        let output = quorate_harness::process::output(&mut machine.command("trash restore app/shop --adopt"));
        assert!(output.status.success() && describe(&output).contains("app env shop"), "{output:?}");
        let moved = App::parse(&machine.ok("app env shop"));
        let is_moved = |kind: Kind| moved.ports[kind as usize] != shop.ports[kind as usize];
        assert_eq!(KINDS.map(is_moved), [true, false, false, true, false]);
        assert_fails(machine.run(&from_backup), "the application shop exists");
        shop.visiting(&moved).assert_has(&KINDS, &["old"]);
        machine.ok("app delete shop");
        assert_fails(machine.run("app create shop --cache-memory 100GB"), "memory");
        assert_fails(machine.run(&from_backup), "the application shop exists");
    }

    fn a_root_without_a_password_needs_a_cluster_of_init(machine: &Machine, backup: &str) {
        machine.ok("put key value");
        machine.ok(&format!("backup {backup}"));
        let plain = start(1);
        let output = plain.run(&[0], &["restore", backup, "--only=keyspace/default"]);
        assert!(!output.status.success() && describe(&output).contains("root has no password"), "{output:?}");
        assert!(plain.ok(0, &["auth", "status"]).contains("false"));
        let is_logged = || plain.member(0).said().contains(r#"begins call="restore keyspace""#);
        wait_until!(is_logged(), TIMEOUT, "the call is not in the log");
        assert!(!plain.member(0).said().contains(r#"action="restore keyspace""#), "it has left an event");
        let [new] = cluster("");
        new.ok(&format!("restore {backup}"));
        assert!(new.ok("get key").contains("value"));
        assert_ne!(new.await_event("restore keyspace", "")["uncertain"], true);
    }

    #[test]
    fn an_unfinished_deletion_or_restore_is_listed_and_can_be_repeated() {
        const UNFINISHED: &str = "is not complete";
        let mut machines = cluster::<3>("");
        // No change of an application completes while a cache that is granted to it is down.
        let cache = machines[0].json("cache create common --memory 8MB --replicas 1 --port 4002");
        let members = machines[0].json("member list");
        let holder = items(&members["members"]).iter().find(|it| it["ID"] == cache["replicas"][0]);
        let name = holder.and_then(|it| it["name"].as_str()).expect("a member");
        machines.sort_by_key(|it| it.address.to_string() != name);
        let [holder, machine, _] = &mut machines;
        let apps = ["shop", "billing"].map(|name| machine.create_app(name));
        for app in &apps {
            app.write_all("old");
            machine.ok(&format!("app grant {} read cache/common", app.name));
        }
        machine.ok("app delete shop");
        holder.kill();
        for line in ["app delete billing", "trash restore app/shop"] {
            retry(|| {
                let why = machine.run(line).expect_err(line);
                why.contains(UNFINISHED).then_some(()).ok_or(why)
            });
        }
        let list = machine.ok("trash list");
        assert!(list.contains("(deleting)") && list.contains("(restoring)"), "{list}");
        assert_fails(machine.run("trash restore app/shop"), UNFINISHED);
        assert_fails(machine.run("trash empty app/shop"), "being restored");
        assert_fails(machine.run("trash restore app/billing"), "must be completed first");
        holder.serve();
        holder.await_ready();
        machine.await_event("deletion completed", "app/billing");
        // The cluster may complete a restore before the command does.
        retry(|| {
            let results = ["billing", "shop"].map(|name| machine.run(&format!("trash restore app/{name}")));
            items(&machine.json("trash list")["items"]).is_empty().then_some(()).ok_or(describe(results))
        });
        apps.iter().for_each(|app| app.assert_has(&KINDS, &["old"]));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_keyspace_for_which_a_transaction_waits_is_purged_only_by_force() {
        let mut cluster = start(3);
        // The keyspace `down` loses its majority with the member m2.
        for line in [
            "trash retention 24h",
            "keyspace create up",
            "keyspace create down --replicas=2",
            "keyspace move down m0 m2",
        ] {
            cluster.retry(&[0], &Vec::from_iter(line.split(' ')), TIMEOUT);
        }
        cluster.kill(2);
        cluster.await_write(&[0]);
        let is_in_doubt = async || {
            let member = cluster.raw(0).with_timeout(Duration::from_secs(1));
            assert!(member.call(puts(&["up", "default", "down"], "key", 0)).await.is_err());
            cluster.raw(0).call(TransactionListRequest {}).await.expect("a list").transactions.len() >= 2
        };
        wait_until!(is_in_doubt().await, TIMEOUT, "no transaction is prepared");
        for (name, why) in [("down", "start m2 first"), ("up", "unfinished transactions")] {
            cluster.ok(0, &["keyspace", "delete", name, "--command-timeout=30s"]);
            let output = cluster.run(&[0], &["trash", "empty", name]);
            assert!(!output.status.success() && describe(&output).contains(why), "{output:?}");
        }
        cluster.ok(0, &["trash", "empty", "down", "--force"]);
        cluster.retry(&[0], &["trash", "empty", "--all"], TIMEOUT);
        assert_eq!(cluster.retry(&[0], &["get", "key"], TIMEOUT), "");
    }
}
