//! Tests a cluster of release 0.5 with users, an application and old grants: its upgrade under load by the
//! changelog's steps, and the restore of the backup that precedes it.

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use quorate_harness::{Cluster, Setup, TIMEOUT};
use quorate_kafka::Code;
use quorate_protocol::Levels;

use super::archives::{Release, program_of};
use crate::common::{program, run, setup};
use crate::topics::client::{Client, batch};

const GROUP: &str = "billing.invoices";
const WRITE_PAUSE: Duration = Duration::from_millis(100);

/// Each user has a role of the same name, which may read and write the keys with these prefixes. `prepared`
/// is like `wide`, after the upgrade steps.
const USERS: [(&str, &[&str]); 3] =
    [("narrow", &["kafka/topic/orders"]), ("wide", &["k"]), ("prepared", &["k", "kafka/topic/"])];

fn with_services(setup: Setup) -> Setup {
    setup.with_kafka().with_caches().flag("--bcrypt-cost=4")
}

/// Runs the program that the first member has.
fn as_root(cluster: &Cluster, line: &str) -> String {
    let words = line.split(' ').chain(["--user=root:p", "--command-timeout=30s"]);
    cluster.retry(&[0], &Vec::from_iter(words), TIMEOUT)
}

fn kafka(cluster: &Cluster, user: &str, password: &str) -> Client {
    Client::new((0..cluster.len()).map(|at| cluster.kafka_port(at)).collect()).with_login(user, password)
}

/// Runs the current build. Returns false if a right is lacking.
fn is_allowed(cluster: &Cluster, user: &str, line: &str) -> bool {
    let line = format!("{line} --user={user}:p --endpoints={} --command-timeout=30s", cluster.endpoint(0));
    let output = run(&Vec::from_iter(line.split(' ')));
    let is_denied = String::from_utf8_lossy(&output.stderr).contains("permission denied");
    assert!(output.status.success() || is_denied, "{line}: {output:?}");
    !is_denied
}

/// Returns the cluster, and the login and the secret of the application `billing`.
fn start(old: &Path, members: usize) -> (Cluster, [String; 2]) {
    let cluster = Cluster::start(with_services(Setup { level: Some(7), ..Setup::new(old, members) }));
    let ok = |line: &str| as_root(&cluster, line);
    for line in ["user add root:p", "user grant-role root root", "auth enable --all-keyspaces"] {
        ok(line);
    }
    for (user, prefixes) in USERS {
        ok(&format!("user add {user}:p"));
        ok(&format!("role add {user}"));
        ok(&format!("user grant-role {user} {user}"));
        for prefix in prefixes {
            ok(&format!("role grant-permission {user} readwrite {prefix} --prefix"));
        }
    }
    ok("role add keyspace/billing");
    ok("user grant-role prepared keyspace/billing");
    ok(&format!("keyspace create billing --port {}", cluster.client_port(0) + 2));
    let file = ok("app create billing --adopt --cache-memory 0");
    let login = ["KAFKA_SASL_USERNAME=", "KAFKA_SASL_PASSWORD="]
        .map(|name| file.lines().find_map(|line| line.strip_prefix(name)).expect(name).to_string());
    kafka(&cluster, "root", "p").create_topic("orders", 2, &[]);
    ok("app grant billing read topic/orders");
    assert_eq!(kafka(&cluster, "wide", "p").produce("orders", 1, batch(&["v"], 0, None)), Ok(0));
    assert_eq!(kafka(&cluster, &login[0], &login[1]).commit(GROUP, "orders", 1, 1), Code::NONE);
    (cluster, login)
}

/// At level 7, the permissions of `narrow` have not been converted yet, and so still reach keys.
fn assert_rights(cluster: &Cluster, [login, secret]: &[String; 2], is_converted: bool) {
    let lines =
        ["topic write orders --partition 1 v", "put kafka/topic/orders v", "put k v --keyspace billing"];
    let rights = USERS.map(|(user, _)| lines.map(|line| is_allowed(cluster, user, line)));
    assert_eq!(rights, [[true, !is_converted, false], [false, true, false], [true; 3]]);
    let mut billing = kafka(cluster, login, secret);
    assert_eq!(billing.committed(GROUP, "orders", 1), 1);
    assert_eq!(billing.fetch("orders", 1, 0).expect("records").0[0].value, b"v");
    assert_eq!(billing.produce("orders", 1, batch(&["v"], 0, None)), Err(Code::TOPIC_AUTHORIZATION_FAILED));
}

/// Has `narrow` produce while `steps` run. Returns the number of records.
fn produce_during(cluster: &mut Cluster, steps: impl FnOnce(&mut Cluster)) -> i64 {
    let mut client = kafka(cluster, "narrow", "p");
    let mut producer = client.producer("orders", 0);
    std::thread::scope(|scope| {
        let (running, ended) = mpsc::channel::<()>();
        let writer = scope.spawn(move || {
            let mut count = 0;
            loop {
                let has_ended = ended.recv_timeout(WRITE_PAUSE) != Err(RecvTimeoutError::Timeout);
                assert_eq!(producer.send(&mut client, &[count.to_string()]), count);
                count += 1;
                if has_ended {
                    return count;
                }
            }
        });
        steps(cluster);
        drop(running);
        writer.join().expect("no write has failed")
    })
}

#[test]
fn old_grants_become_acls_while_their_user_produces() {
    let Some(release) = Release::v0_5() else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let (mut cluster, billing) = start(&program_of(&release.folder, directory.path()), 3);
    as_root(&cluster, "upgrade hold");
    let count = produce_during(&mut cluster, |cluster| {
        for at in 0..3 {
            as_root(cluster, &format!("node can-stop m{at}"));
            cluster.stop(at);
            cluster.set_binary(at, program().as_ref());
            cluster.restart(at);
        }
        assert_rights(cluster, &billing, false);
        as_root(cluster, "upgrade resume");
        (0..3).for_each(|at| cluster.member_mut(at).says(&format!("at level {}", Levels::OWN.max)));
        assert_rights(cluster, &billing, true);
    });
    (0..3).for_each(|at| cluster.launch(at));
    (0..3).for_each(|at| cluster.await_ready(at));
    let values = Vec::from_iter((0..count).map(|it| it.to_string()));
    assert_eq!(kafka(&cluster, "narrow", "p").values("orders", 0), values);
    assert_rights(&cluster, &billing, true);
    as_root(&cluster, "role revoke-acl narrow topic/orders*");
    assert!(!is_allowed(&cluster, "narrow", "topic write orders v"));
}

#[test]
fn the_backup_before_an_upgrade_is_restored_by_both_releases() {
    let Some(release) = Release::v0_5() else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let old = program_of(&release.folder, directory.path());
    let (mut source, billing) = start(&old, 1);
    let folder = directory.path().join("backups");
    assert!(is_allowed(&source, "root", &format!("backup {}", folder.display())));
    let part = directory.path().join("part").display().to_string();
    as_root(&source, &format!("backup {part} --only topic/orders"));
    source.kill(0);
    let restore = |setup| {
        let target = Cluster::start(with_services(setup));
        // This attempt ends once it has restored the users.
        target.run(&[0], &["restore", folder.to_str().expect("a path")]);
        as_root(&target, &format!("restore {}", folder.display()));
        target
    };
    let target = restore(setup(1));
    assert_rights(&target, &billing, true);
    // Such a run does not name the owners.
    let output = target.run(&[0], &["restore", &part, "--only=topic/orders", "--as=copy", "--user=root:p"]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("--accept-open-target"), "{output:?}");
    as_root(&target, &format!("restore {part} --only=topic/orders --as=copy --accept-open-target"));
    drop(target);
    let target = restore(Setup { level: Some(release.level), ..Setup::new(old, 1) });
    assert_eq!(kafka(&target, &billing[0], &billing[1]).committed(GROUP, "orders", 1), 1);
}
