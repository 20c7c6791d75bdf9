//! The files in `packaging/` use metrics, flags and commands. These tests check that the binary has them all.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::{Cluster, Setup, TIMEOUT, process::output, wait_until};

use crate::common::{ok, program, start};
use crate::http::{get, post};

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging")
}

pub fn read(file: &str) -> String {
    fs::read_to_string(folder().join(file)).expect(file)
}

pub const MONITORING: [&str; 2] = ["monitoring/alerts.yaml", "monitoring/dashboard.json"];

/// The prefix of the metrics that exist only in a cluster with topics. `topics::operation` checks them.
pub const TOPIC_METRICS: &str = "quorate_streams_";

/// The prefix of the metrics of caches. `caches::monitoring` checks them.
pub const CACHE_METRICS: &str = "quorate_cache_";

/// The prefix of the metrics of mirrors. `mirror::packaging` checks them.
pub const MIRROR_METRICS: &str = "quorate_mirror_";

/// The metrics that need TLS or an application. `proof/clients/production.sh` checks them.
const SECURE_METRICS: [&str; 2] =
    ["quorate_certificate_expiry_timestamp_seconds", "quorate_application_full"];

/// Returns the names of all metrics that occur in a file.
pub fn named_metrics(file: &str) -> BTreeSet<String> {
    let text = read(file);
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words
        .filter(|word| {
            ["etcd_", "quorate_", "grpc_server_", "process_"].iter().any(|of| word.starts_with(of))
        })
        .map(str::to_owned)
        .collect()
}

#[test]
fn alerts_and_the_dashboard_name_metrics_that_exist() {
    let cluster = start(2);
    assert_eq!(post(&cluster.endpoint(0), "/v3/kv/put", r#"{"key":"eA=="}"#).status, 200);
    // The metric of round-trip times appears only once the members have connected, so wait for it.
    let metrics = || get(&cluster.endpoint(0), "/metrics").body;
    let round_trips = "\netcd_network_peer_round_trip_time_seconds_bucket{";
    wait_until!(metrics().contains(round_trips), TIMEOUT, "{}", metrics());
    // The metrics of keyspaces appear only once a keyspace has been created.
    cluster.retry(&[0], &["keyspace", "create", "tenant"], TIMEOUT);
    wait_until!(metrics().contains("\nquorate_keyspace_"), TIMEOUT, "{}", metrics());
    let metrics = metrics();
    let samples = metrics.lines().filter(|line| !line.starts_with('#'));
    let known: BTreeSet<&str> =
        samples.filter_map(|line| line.split(['{', ' ']).next()).chain(SECURE_METRICS).collect();
    for file in MONITORING {
        let named = named_metrics(file);
        assert!(named.len() > 10, "{file}: {named:?}");
        let needs_service =
            |name: &str| [TOPIC_METRICS, CACHE_METRICS, MIRROR_METRICS].iter().any(|it| name.starts_with(it));
        let is_missing = |name: &&String| !known.contains(name.as_str()) && !needs_service(name);
        let missing: Vec<&String> = named.iter().filter(is_missing).collect();
        assert!(missing.is_empty(), "{file}: no metric is called {missing:?}");
    }
    serde_json::from_str::<serde_json::Value>(&read("monitoring/dashboard.json")).expect("JSON");
}

/// The configuration of `quorate init` is in the data directory, so it is lost with the disk.
#[test]
fn the_service_founds_no_cluster_unless_its_members_are_named() {
    let prefix = tempfile::tempdir().expect("a directory");
    let path = |name: &str| prefix.path().join(name);
    ["bin", "lib/quorate", "data"].iter().for_each(|name| fs::create_dir_all(path(name)).expect(name));
    symlink("/bin/true", path("bin/quorate")).expect("a link");
    symlink(folder().join("serve"), path("lib/quorate/serve")).expect("a link");
    let serve = |data: &Path, members: &str| {
        let mut command = Command::new("sh");
        command.arg(path("lib/quorate/serve")).env("ETCD_DATA_DIR", data);
        output(command.env("ETCD_INITIAL_CLUSTER", members)).status.code()
    };
    assert_eq!([serve(&path("data"), ""), serve(&path("missing"), "")], [Some(2); 2]);
    assert_eq!(serve(&path("data"), "default=http://localhost:2380"), Some(0));
    assert_eq!(serve(&start(1).data_dir(0), ""), Some(0), "a member that exists starts again");
}

/// Runs the backup script as its systemd unit does. Returns whether it succeeded.
fn back_up(endpoint: &str, home: &Path) -> bool {
    let path = format!("{}:{}", home.display(), std::env::var("PATH").unwrap_or_default());
    let mut command = Command::new("sh");
    command.arg(folder().join("backup")).env("PATH", path).env("ETCDCTL_ENDPOINTS", endpoint);
    output(command.env("BACKUP_DIR", home.join("backups"))).status.success()
}

#[test]
fn the_backup_has_all_keyspaces_and_deletes_no_snapshot() {
    let cluster = start(1);
    let created = post(&cluster.endpoint(0), "/v3/keyspace/create", r#"{"name":"tenant-7"}"#);
    assert_eq!(created.status, 200, "{}", created.body);
    let home = tempfile::tempdir().expect("a directory");
    let (home, backups) = (home.path(), home.path().join("backups"));
    symlink(program(), home.join("quorate")).expect("a link");
    fs::create_dir(&backups).expect("a directory");
    let old = backups.join("default-20200101T000000Z.db");
    fs::File::create(&old).and_then(|file| file.set_modified(std::time::UNIX_EPOCH)).expect("a file");
    assert!(!back_up("127.0.0.1:1", home));
    assert!(back_up(&cluster.endpoint(0), home));
    assert!(old.exists(), "it may be the only backup of a lost cluster");
    let listed = ok(&["backup", "list", backups.to_str().expect("a path"), "--run=latest"]);
    assert!(listed.contains("default") && listed.contains("tenant-7"), "{listed}");
}

#[test]
fn the_backup_saves_snapshots_until_the_upgrade_has_ended() {
    let Some(release) = crate::files::released::release() else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let old = crate::released::program_of(&release, directory.path());
    let mut cluster = Cluster::start(Setup::new(old, 1));
    for name in ["own-users", "tenant-7"] {
        cluster.retry(&[0], &["keyspace", "create", name], TIMEOUT);
    }
    cluster.ok(0, &["user", "add", "root:other", "--keyspace=own-users"]);
    cluster.ok(0, &["auth", "enable", "--keyspace=own-users"]);
    cluster.ok(0, &["upgrade", "hold"]);
    cluster.stop(0);
    cluster.set_binary(0, program().as_ref());
    cluster.restart(0);
    let home = cluster.home();
    let backups = home.join("backups");
    let refusal = cluster.run(&[0], &["backup", backups.to_str().expect("a path")]);
    assert!(String::from_utf8_lossy(&refusal.stderr).contains("release 0.4"), "{refusal:?}");
    symlink(program(), home.join("quorate")).expect("a link");
    assert!(!back_up(&cluster.endpoint(0), home), "one keyspace cannot be saved");
    let files = fs::read_dir(&backups).expect("files").flatten();
    let names: Vec<String> = files.map(|file| file.file_name().to_string_lossy().into_owned()).collect();
    assert!(names.len() == 2 && names.iter().any(|name| name.starts_with("tenant-7-")), "{names:?}");
}
