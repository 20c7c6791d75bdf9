//! Brings an application to each of its quotas, while no request of another one may fail.

use std::time::{Duration, Instant};

use quorate_kafka::Code;
use serde_json::json;

use super::application::{App, KINDS, Kind};
use super::calls::encode;
use super::grants::commit;
use super::machine::{Machine, cluster};
use super::{assert_fails, await_failure, describe, retry};

fn start() -> (Machine, App, App) {
    let [machine] = cluster("");
    let [shop, other] = ["shop", "billing"].map(|name| machine.create_app(name));
    shop.write_all("first");
    other.write_all("first");
    (machine, shop, other)
}

#[track_caller]
fn assert_unaffected(other: &App) {
    for mut session in KINDS.map(|kind| other.open(kind).expect("a login")) {
        assert_eq!(session.write("more"), Ok(()));
    }
}

#[test]
fn partitions_buckets_and_connections_are_limited() {
    let (machine, shop, other) = start();
    machine.ok("app set shop --partitions 3 --buckets 2");
    assert_fails(shop.create_topic("shop.wide", 3), &describe(Code::POLICY_VIOLATION));
    shop.create_topic("shop.narrow", 2).expect("within the quota");
    machine.ok("topic delete shop.narrow");
    assert_fails(shop.create_topic("shop.next", 1), &describe(Code::POLICY_VIOLATION));
    shop.s3().create_bucket("shop-a").expect("within the quota");
    assert_fails(shop.s3().create_bucket("shop-b").map_err(describe), "TooManyBuckets");
    other.create_topic("billing.wide", 4).expect("a topic");
    other.s3().create_bucket("billing-a").expect("a bucket");
    let usage = &machine.json("app show shop")["usage"];
    assert!(usage["partitions"] == 3 && usage["buckets"] == 2, "{usage}");

    machine.ok("app set shop --connections 1");
    for kind in KINDS {
        let mut only = retry(|| shop.open(kind).and_then(|mut it| it.read().map(|_| it)));
        assert!(shop.read(kind).is_err(), "a second connection of {kind:?} is served");
        assert_unaffected(&other);
        assert_eq!(only.write("more"), Ok(()), "{kind:?}");
    }
}

mod long {
    use super::*;

    #[test]
    fn a_full_application_can_only_read_and_delete() {
        let (machine, shop, other) = start();
        machine.ok("app set shop --bytes 2MB");
        shop.s3().put("shop", "large", &vec![7; 3 << 20]).expect("written");
        machine.await_event("quota exceeded", "shop");
        for kind in [Kind::Keyspace, Kind::Bucket, Kind::Topic, Kind::VirtualHost] {
            await_failure(|| shop.write(kind, "first"));
            assert!(shop.read(kind).expect("a read").contains("first"));
        }
        let etcd = shop.etcd().expect("a login");
        assert_fails(commit(&etcd, "shop", "shop.orders", "refused"), "quota");
        let alone = |part: serde_json::Value| etcd.call("TransactionCommit", json!({ "parts": [part] }));
        let key = json!({ "key": encode("refused") });
        assert_fails(alone(json!({ "keyspace": "shop", "success": [{ "request_put": key }] })), "quota");
        assert_fails(alone(json!({ "keyspace": "topic/shop.orders", "success_records": [key] })), "quota");
        alone(json!({ "keyspace": "shop", "success": [{ "request_delete_range": key }] })).expect("deleted");
        assert_unaffected(&other);
        etcd.call("DeleteRange", json!({ "key": encode("first") })).expect("deleted");
        shop.s3().delete("shop", "large").expect("deleted");
        shop.write_all("first");
        shop.assert_has(&KINDS, &["first"]);
    }

    #[test]
    fn requests_beyond_the_rate_are_refused_or_delayed() {
        const REQUESTS: usize = 40;
        let (machine, shop, other) = start();
        machine.ok("app set shop --rate 5");
        let burst = |app: &App, kind| {
            let mut session = retry(|| app.open(kind));
            let begun = Instant::now();
            (0..REQUESTS).try_for_each(|_| session.write("more")).map(|()| begun.elapsed())
        };
        for kind in KINDS {
            let limited = burst(&shop, kind);
            let free = std::thread::scope(|scope| {
                let mut excessive = retry(|| shop.open(kind));
                let free = scope.spawn(|| burst(&other, kind));
                while !free.is_finished() {
                    _ = excessive.write("more");
                }
                free.join().expect("no panic").expect("the other application has no limit")
            });
            match kind {
                Kind::Keyspace => assert_fails(limited, "too many requests"),
                Kind::Bucket => assert_fails(limited, "SlowDown"),
                Kind::Topic | Kind::Cache | Kind::VirtualHost => {
                    let limited = limited.expect("only a delay");
                    assert!(limited > Duration::from_secs(5).max(free), "{kind:?}: {limited:?}, {free:?}");
                }
            }
        }
        machine.ok("app set shop --rate 0");
        assert_unaffected(&shop);
    }
}
