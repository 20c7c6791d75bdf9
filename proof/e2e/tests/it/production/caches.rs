//! Tests whose quotas a cache's clients use, which events they leave, and how caches follow revocations and
//! restores.

use std::time::{Duration, Instant};

use quorate_harness::redis::Redis;

use super::application::{App, KINDS, Kind, Session, command};
use super::machine::{Machine, cluster};
use super::{assert_fails, await_failure, describe, items, retry};

const PASSWORD: &str = "a-password-that-is-never-shown";

fn connect(machine: &Machine, port: u16) -> Redis {
    retry(|| Redis::dial(&machine.port(port).dialer()).map_err(describe))
}

fn create_open_cache(machine: &Machine, name: &str, port: u16) -> Redis {
    machine.ok(&format!("cache create {name} --memory 8MB --port {port} --no-password"));
    connect(machine, port)
}

/// Sends requests that the member takes as one batch, since they gather behind a blocked one.
fn pipeline(cache: &mut Redis, lines: &[&str]) -> Vec<String> {
    cache.send("BLPOP absent 0.5").expect("sent");
    lines.iter().for_each(|line| cache.send(line).expect("sent"));
    cache.receive().expect("a timeout");
    lines.iter().map(|line| cache.receive().expect(line)).collect()
}

/// Opens a connection, and waits until the quota admits it.
fn admitted(app: &App, kind: Kind) -> Session {
    retry(|| app.open(kind).and_then(|mut it| it.read().map(|_| it)))
}

fn connections_count_for_their_login(machine: &Machine, shop: &App, guest: &App) {
    machine.ok("app set shop --connections 1");
    machine.ok("app set billing --connections 1");
    let mut anonymous = connect(machine, shop.ports[Kind::Cache as usize]);
    assert_fails(command(&mut anonymous, &format!("AUTH {} wrong", shop.login)), "WRONGPASS");
    assert_eq!(anonymous.call("PING"), "PONG");
    let Session::Cache(mut visitor) = admitted(guest, Kind::Cache) else { panic!("another kind") };
    assert!(guest.read(Kind::Cache).is_err(), "the grantee has a second connection");

    // The owner still has its one connection, in each protocol at the same time.
    let mut own = KINDS.map(|kind| admitted(shop, kind));
    assert!(shop.read(Kind::Cache).is_err(), "the owner has a second connection");
    own.iter_mut().for_each(|session| session.write("more").expect("written"));

    assert_eq!(visitor.call("RESET"), "RESET");
    admitted(guest, Kind::Cache);
    assert_eq!([anonymous.call("PING"), visitor.call("PING")], ["PONG"; 2]);
}

fn requests_count_for_their_login(machine: &Machine, shop: &App, guest: &App) {
    machine.ok("app set shop --connections 0 --rate 5");
    machine.ok("app set billing --connections 0");
    // These requests are worth a minute of the owner's rate.
    let pings = ["PING"; 300];
    let mut anonymous = connect(machine, shop.ports[Kind::Cache as usize]);
    let begun = Instant::now();
    pipeline(&mut anonymous, &pings);
    pipeline(&mut guest.redis().expect("a login"), &pings);
    shop.read(Kind::Cache).expect("a read");
    assert!(begun.elapsed() < Duration::from_secs(30), "the owner has paid for others");

    // A login that begins and ends within one pipeline is charged too, but only in this protocol.
    machine.ok("app set billing --rate 5");
    machine.ok("app grant billing read bucket/shop");
    let login = format!("AUTH {} {}", guest.login, guest.secret);
    let begun = Instant::now();
    pipeline(&mut anonymous, &[&[login.as_str()][..], &pings[..30], &["RESET"][..]].concat());
    guest.read(Kind::Bucket).expect("S3 has a rate of its own");
    guest.read(Kind::Cache).expect("only a delay");
    assert!(begun.elapsed() > Duration::from_secs(4), "the grantee has not paid");
}

fn events_name_the_user_of_each_executed_command(machine: &Machine, shop: &App) {
    let mut cache = create_open_cache(machine, "audited", 4000);
    let lines = format!(
        "PING;ACL SETUSER bob on >{PASSWORD} +@all -flushdb;CONFIG SET unknown 1;MULTI;FLUSHDB;DISCARD;\
         AUTH bob {PASSWORD};FLUSHDB;MULTI;CONFIG SET requirepass {PASSWORD};EXEC;\
         EVAL redis.call('flushall') 0;ACL DELUSER ann"
    );
    let replies = pipeline(&mut cache, &Vec::from_iter(lines.split(';')));
    assert_eq!(replies.iter().filter(|it| it.starts_with('-')).count(), 2, "{replies:?}");
    pipeline(
        &mut shop.redis().expect("a login"),
        &[&["PING"], &["FLUSHDB"; 100][..], &["FLUSHALL"]].concat(),
    );
    let event = machine.await_event("cache command", "shop: FLUSHALL");
    assert!(event["user"] == shop.login.as_str() && event["address"] == "127.0.0.1", "{event}");

    let list = machine.json("events --limit 0");
    assert!((1..=2).contains(&list.to_string().matches("shop: FLUSHDB").count()), "{list}");
    let events = items(&list["events"]).iter().filter(|it| it["user"] == "a user of cache audited");
    let expected = [
        "audited as default: ACL SETUSER bob",
        "audited as bob: CONFIG SET requirepass",
        "audited as bob: flushall",
        "audited as bob: ACL DELUSER ann",
    ];
    assert_eq!(Vec::from_iter(events.filter_map(|it| it["detail"].as_str())), expected);
    assert!(!list.to_string().contains(PASSWORD) && !machine.log().contains(PASSWORD));
}

fn a_restore_replaces_only_an_empty_cache(machine: &Machine) {
    let folder = tempfile::tempdir().expect("a directory");
    let source = format!("{}/backups --only cache/saved", folder.path().display());
    assert_eq!(create_open_cache(machine, "saved", 4000).call("SET origin backup"), "OK");
    machine.ok(&format!("backup {source}"));
    for (name, port, line) in [
        ("keys", 4001, "SET other value"),
        ("users", 4002, "ACL SETUSER bob"),
        ("password", 4003, "CONFIG SET requirepass secret"),
    ] {
        let mut cache = create_open_cache(machine, name, port);
        assert_eq!(cache.call(line), "OK");
        assert_fails(machine.run(&format!("restore {source} --as {name}")), "the cache is in use");
        assert_eq!(cache.call("SETNX origin client"), "1", "{name}");
    }
    assert_eq!(connect(machine, 4001).call("GET other"), "value");
    create_open_cache(machine, "empty", 4004);
    machine.ok(&format!("restore {source} --as empty"));
    assert_eq!(retry(|| connect(machine, 4004).try_call("GET origin").map_err(describe)), "backup");
}

fn the_trash_brings_no_revoked_login_back(machine: &Machine) {
    let shop = machine.create_app("shop");
    let guest = machine.create_app("billing").visiting(&shop);
    for noun in ["cache", "app"] {
        machine.ok("app grant billing write cache/shop");
        retry(|| guest.write(Kind::Cache, "first"));
        machine.ok(&format!("{noun} delete shop"));
        machine.ok("app revoke billing cache/shop");
        machine.ok(&format!("trash restore {noun}/shop"));
        shop.assert_has(&[Kind::Cache], &["first"]);
        assert_fails(guest.read(Kind::Cache), "WRONGPASS");
    }
}

mod long {
    use super::*;

    #[test]
    fn events_and_quotas_go_by_the_login() {
        let [machine] = cluster("");
        let shop = machine.create_app("shop");
        let guest = machine.create_app("billing").visiting(&shop);
        machine.ok("app grant billing write cache/shop");
        machine.ok("cache set shop --no-password");
        events_name_the_user_of_each_executed_command(&machine, &shop);
        connections_count_for_their_login(&machine, &shop, &guest);
        requests_count_for_their_login(&machine, &shop, &guest);
    }

    #[test]
    fn logins_and_quotas_cover_all_shards() {
        let [machine] = cluster("");
        let old = App::parse(&machine.ok("app create shop --cache-shards 3"));
        let write =
            |cache: &mut Redis| (0..20).filter(|key| command(cache, &format!("INCR {key}")).is_ok()).count();
        let mut revoked = retry(|| old.redis());
        assert_eq!(write(&mut revoked), 20);
        let new = App::parse(&machine.ok("app rotate shop"));
        machine.ok("app rotate shop --finish");
        assert_eq!(write(&mut revoked), 0);
        drop(revoked);
        for line in ["app set shop --connections 1", "app delete shop", "trash restore app/shop"] {
            machine.ok(line);
        }
        let mut only = retry(|| new.redis());
        assert_eq!(write(&mut only), 20);
        assert_eq!(only.call("GET 7"), "2");
        assert!(new.read(Kind::Cache).is_err(), "there is a second connection");
    }

    #[test]
    fn restores_overwrite_no_data_and_undo_no_revocation() {
        let [machine] = cluster("");
        a_restore_replaces_only_an_empty_cache(&machine);
        the_trash_brings_no_revoked_login_back(&machine);
    }

    #[test]
    fn a_cache_without_a_leader_does_not_delay_a_revocation_elsewhere() {
        let mut machines = cluster::<3>("");
        let old = machines[0].create_app("shop");
        machines[0].await_tolerance(1);
        // By its name, this cache is the first that a revocation reaches.
        let alone = machines[0].json("cache create alone --memory 8MB --port 4000 --replicas 1");
        machines[0].ok("app grant shop read cache/alone");
        let new = App::parse(&machines[0].ok("app rotate shop"));
        let list = machines[0].json("member list");
        let holder = items(&list["members"]).iter().find(|it| it["ID"] == alone["replicas"][0]);
        let name = &holder.expect("a member")["name"];
        let dead = machines.iter().position(|it| *name == it.address.to_string().as_str());
        machines.swap(0, dead.expect("a machine"));
        let [dead, survivor, _] = &mut machines;
        dead.kill();

        let [mut old, mut new] = [old, new].map(|app| app.at(survivor));
        old.write_all("before");
        assert_fails(survivor.run("app rotate shop --finish"), "is not complete");
        for kind in KINDS {
            await_failure(|| old.read(kind));
        }
        assert_fails(old.read(Kind::Cache), "WRONGPASS");
        new.assert_has(&KINDS, &["before"]);

        // The cache catches up once it is back, without another command.
        dead.serve();
        old.ports[Kind::Cache as usize] = 4000;
        new.ports[Kind::Cache as usize] = 4000;
        new.assert_has(&[Kind::Cache], &[]);
        await_failure(|| old.read(Kind::Cache));
        assert_fails(old.read(Kind::Cache), "WRONGPASS");
    }
}
