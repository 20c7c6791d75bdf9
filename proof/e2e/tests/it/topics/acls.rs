//! Tests that rights to keys and rights to topics do not derive from each other.

use quorate_harness::Cluster;

use super::commands::{assert_refused, ok, said};
use super::setup;

fn start() -> Cluster {
    Cluster::start(setup(1).flag("--bcrypt-cost=4"))
}

/// Creates the topic `t`, and for each grant a user with a role of the same name.
fn fill(cluster: &Cluster, grants: &[(&str, &str)]) {
    for line in ["topic create t", "user add root:r", "user grant-role root root"] {
        ok(cluster, 0, line);
    }
    for (name, grant) in grants {
        ok(cluster, 0, &format!("user add {name}:p"));
        ok(cluster, 0, &format!("role add {name}"));
        ok(cluster, 0, &format!("user grant-role {name} {name}"));
        ok(cluster, 0, &format!("role {}", grant.replacen(' ', &format!(" {name} readwrite "), 1)));
    }
    ok(cluster, 0, "auth enable");
}

fn assert_rights(cluster: &Cluster, user: &str, has_topics: bool) {
    let mut lines = ["put kafka/topic/t v", "topic write t v"].map(|line| format!("{line} --user {user}:p"));
    lines.rotate_left(has_topics.into());
    ok(cluster, 0, &lines[0]);
    assert_refused(cluster, 0, &lines[1], "permission denied");
}

#[test]
fn a_right_to_keys_is_none_to_topics_also_after_a_restore() {
    let source = &start();
    fill(source, &[("wide", "grant-permission k --prefix"), ("narrow", "grant-permission kafka/ --prefix")]);
    ["wide", "narrow"].into_iter().for_each(|user| assert_rights(source, user, false));
    for line in
        ["user add acl:p", "role add acl", "user grant-role acl acl", "role grant-acl acl write topic/t*"]
    {
        ok(source, 0, &format!("{line} --user root:r"));
    }
    assert_rights(source, "acl", true);
    assert!(ok(source, 0, "role get acl --user root:r").ends_with("KV Write:\nKafka Write:\n\ttopic/t*\n"));
    assert!(!ok(source, 0, "role get narrow --user root:r").contains("Kafka"));
    assert_refused(source, 0, "role grant-acl acl read t --user root:r", "write topic/NAME");

    let folder = source.home().join("backups");
    ok(source, 0, &format!("backup {} --user root:r", folder.display()));
    let target = &start();
    // This attempt can end once it has restored the users.
    said(target, 0, &format!("restore {}", folder.display()));
    ok(target, 0, &format!("restore {} --user root:r", folder.display()));
    [("narrow", false), ("acl", true)].into_iter().for_each(|(user, it)| assert_rights(target, user, it));
}
