//! A source that has moved misleads no client, and no copy is more open than its original.

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_harness::{Cluster, Process, TIMEOUT, raw, wait_until};

use crate::common::{quorate, setup, start};

const ROOT: &str = "--user=root:word";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[track_caller]
fn assert_fails(output: &std::process::Output, why: &str) {
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(why), "{output:?}");
}

fn switch(old: &Cluster, new: &Cluster) {
    crate::common::ok(&["follow", "--from", &old.endpoint(0), "--to", &new.endpoint(0), "--switch"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_source_confirms_no_lease_read_or_watch() {
    let [old, new] = [0, 1].map(|_| start(1));
    old.ok(0, &words("put k old"));
    old.raw(0).call(pb::LeaseGrantRequest { id: 8, ttl: 600 }).await.expect("a lease");
    let begin = |line| Process::start(quorate().args(["--endpoints", &old.endpoint(0)]).args(words(line)));
    let mut watch = begin("watch k --rev=1");
    watch.prints("old");
    let mut holder = begin("lock --ttl=4 L -- sleep 120");
    wait_until!(old.ok(0, &words("get L --prefix")).contains("L/"), TIMEOUT, "{}", holder.everything());
    switch(&old, &new);
    new.ok(0, &words("put k new"));
    let lines =
        ["get k", "get k --consistency=bounded=60000", "lease keep-alive --once 8", "lease timetolive 8"];
    for line in lines.into_iter().chain(["lease list", "watch k"]) {
        assert_fails(&old.run(&[0], &words(line)), "corrupt cluster");
    }
    watch.ends_with(1, &["corrupt cluster"]);
    assert!(!holder.ends().success(), "{}", holder.everything());
    assert_eq!(old.ok(0, &words("get k --consistency=any")), "k\nold\n");
    for command in ["snapshot save", "backup"] {
        old.ok(0, &words(&format!("{command} {}", old.home().join(&command[..6]).display())));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_source_is_reopened_only_on_request() {
    let [old, new] = [0, 1].map(|_| start(1));
    old.ok(0, &words("put k old"));
    switch(&old, &new);
    let alarm = |action: AlarmAction, member_id, alarm: pb::AlarmType| {
        old.raw(0).call(pb::AlarmRequest { action: action.into(), member_id, alarm: alarm.into() })
    };
    alarm(AlarmAction::Activate, 7, pb::AlarmType::Nospace).await.expect("an alarm");
    alarm(AlarmAction::Deactivate, quorate_api::MOVED, pb::AlarmType::Corrupt).await.expect_err("it stays");
    for line in ["alarm disarm", "alarm disarm --force"] {
        assert_fails(&old.run(&[0], &words(line)), "--reopen");
    }
    assert!(!old.ok(0, &words("alarm list")).contains("NOSPACE"));
    assert_fails(&old.run(&[0], &words("put k stray")), "corrupt cluster");
    let revision_of_put = async |cluster: &Cluster| {
        cluster.raw(0).call(raw::put("token", "")).await.expect("a put").header.expect("a header").revision
    };
    let issued = revision_of_put(&new).await;
    old.ok(0, &words("alarm disarm --reopen"));
    assert_eq!(old.ok(0, &words("get k")), "k\nold\n");
    assert!(revision_of_put(&old).await > issued, "a fencing token is used twice");
}

#[test]
fn no_copy_is_more_open_than_its_original_unless_that_is_accepted() {
    let [closed, other, open] = [0, 1, 2].map(|_| Cluster::start(setup(1).flag("--bcrypt-cost=4")));
    let run = |cluster: &Cluster, line: &str| cluster.run(&[0], &words(&format!("{line} {ROOT}")));
    let ok = |cluster: &Cluster, line: &str| cluster.ok(0, &words(&format!("{line} {ROOT}")));
    for cluster in [&closed, &other] {
        cluster.ok(0, &words("user add root:word"));
        cluster.ok(0, &words("auth enable"));
    }
    ok(&closed, "app create shop --cache-memory=0");
    ok(&closed, "keyspace create plain");
    let [whole, part] = ["whole", "part"].map(|name| closed.home().join(name).display().to_string());
    for keyspace in ["shop", "plain"] {
        closed.retry(&[0], &["put", "k", "secret", "--keyspace", keyspace, ROOT], TIMEOUT);
    }
    ok(&closed, &format!("backup {whole}"));
    ok(&closed, &format!("backup {part} --only=keyspace/shop"));

    for (target, line, why) in [
        (&closed, format!("restore {whole} --only=keyspace/shop --as=shop-before"), "application shop"),
        (&closed, format!("restore {whole} --only=bucket/shop --as=before"), "application shop"),
        (&other, format!("restore {whole} --only=keyspace/shop"), "application shop"),
        (&other, format!("restore {part} --only=keyspace/shop"), "application shop"),
        (&open, format!("restore {whole} --only=plain --as=before"), "required a login"),
    ] {
        assert_fails(&run(target, &line), why);
        assert!(!ok(target, "keyspace list").contains("before"));
    }
    ok(&closed, &format!("restore {whole} --only=bucket/shop --as=shop-before"));
    ok(&other, &format!("restore {whole} --only=plain"));
    ok(&open, &format!("restore {whole} --only=plain --accept-open-target"));

    let follow = |keyspace: &str, target: &Cluster, flags: &str| {
        let [from, to] = [&closed, target].map(|cluster| cluster.endpoint(0));
        let sides = format!("--from {from} --from-keyspace={keyspace} --to {to} --to-keyspace=copy");
        crate::common::run(&words(&format!("follow {sides} {ROOT} {flags}")))
    };
    for target in [&other, &open] {
        ok(target, "keyspace create copy --keep-history");
    }
    assert_fails(&follow("shop", &other, "--switch"), "belongs to an application");
    assert_fails(&follow("plain", &open, "--switch"), "is a closed keyspace");
    assert_eq!(open.ok(0, &words("get k --keyspace=copy")), "");
    for output in
        [follow("plain", &other, "--switch"), follow("shop", &open, "--switch --accept-open-target")]
    {
        assert!(output.status.success(), "{output:?}");
    }
}

#[test]
fn a_snapshot_is_loaded_with_less_protection_only_on_request() {
    let [closed, open] = [0, 1].map(|_| Cluster::start(setup(1).flag("--bcrypt-cost=4")));
    let run = |cluster: &Cluster, line: &str| cluster.run(&[0], &words(&format!("{line} {ROOT}")));
    let ok = |cluster: &Cluster, line: &str| cluster.ok(0, &words(&format!("{line} {ROOT}")));
    closed.ok(0, &words("user add root:word"));
    closed.ok(0, &words("auth enable"));
    ok(&closed, "app create shop --cache-memory=0");
    ok(&closed, "keyspace create plain");
    let [shop, plain] = ["shop", "plain"].map(|keyspace| {
        let file = closed.home().join(keyspace).display().to_string();
        closed.retry(&[0], &["put", "k", "secret", "--keyspace", keyspace, ROOT], TIMEOUT);
        ok(&closed, &format!("snapshot save {file} --keyspace={keyspace}"));
        file
    });
    for (target, file, why) in
        [(&closed, &shop, "belonged to an application"), (&open, &plain, "cluster's users")]
    {
        assert_fails(&run(target, &format!("keyspace create copy --snapshot={file}")), why);
        assert_fails(&run(target, &format!("keyspace load copy {file}")), why);
        assert_fails(&run(target, "get k --keyspace=copy"), "closed until its restore or load");
        ok(target, &format!("keyspace load copy {file} --accept-open-target"));
    }
    ok(&closed, &format!("keyspace create alike --snapshot={plain}"));
    ok(&closed, "app create billing --cache-memory=0");
    ok(&closed, &format!("keyspace load billing {shop}"));

    let founded = Cluster::prepare(setup(1));
    assert_fails(&founded.restore(0, plain.as_ref(), &[]), "--accept-open-target");
    assert!(founded.restore(0, plain.as_ref(), &["--accept-open-target"]).status.success());
}

#[test]
fn follow_copies_nothing_for_a_user_whom_the_source_has_deleted() {
    let [old, new] = [0, 1].map(|_| Cluster::start(setup(1).flag("--bcrypt-cost=4")));
    let ok = |cluster: &Cluster, line: &str| cluster.ok(0, &words(&format!("{line} {ROOT}")));
    for line in ["user add root:word", "user add ann:word", "put k public", "auth enable"] {
        old.ok(0, &words(line));
    }
    let line = format!("follow --from {} --to {} {ROOT}", old.endpoint(0), new.endpoint(0));
    let mut follow = Process::start(quorate().args(words(&line)));
    follow.says("has caught up");
    ok(&old, "user delete ann");
    ok(&old, "put k secret");
    follow.ends_with(1, &["users or roles have changed"]);
    assert_eq!(ok(&new, "get k --consistency=any"), "k\npublic\n");
}

#[test]
fn follow_ends_when_its_source_becomes_more_protected_than_its_target() {
    let [old, new] = [0, 1].map(|_| Cluster::start(setup(1).flag("--bcrypt-cost=4")));
    let ok = |cluster: &Cluster, line: &str| cluster.ok(0, &words(&format!("{line} {ROOT}")));
    for (cluster, keyspace) in [(&old, "shop"), (&new, "copy")] {
        cluster.ok(0, &words("user add root:word"));
        cluster.ok(0, &words("auth enable"));
        ok(cluster, &format!("keyspace create {keyspace} --keep-history"));
    }
    ok(&old, "put k public --keyspace=shop");
    let [from, to] = [&old, &new].map(|cluster| cluster.endpoint(0));
    let line = format!("follow --from {from} --from-keyspace=shop --to {to} --to-keyspace=copy {ROOT}");
    let mut follow = Process::start(quorate().args(words(&line)));
    follow.says("has caught up");
    ok(&old, "app create shop --adopt --cache-memory=0");
    old.retry(&[0], &["put", "k", "secret", "--keyspace=shop", ROOT], TIMEOUT);
    follow.ends_with(1, &["belongs to an application"]);
    assert_eq!(ok(&new, "get k --keyspace=copy --consistency=any"), "k\npublic\n");
}
