//! Tests Quorate as a drop-in replacement for etcd. Members are started with exactly the command lines and
//! environment variables that existing tools and packages use for etcd.

use std::path::Path;
use std::process::Command;

use quorate_harness::run_async;
use quorate_tls::issue::Subject;

use crate::common::{Process, free_ports, ok, program, quorate};
use crate::http::get;
use crate::tls::office::{Office, connect, refused};

/// Returns a command that runs the binary through a link named `etcd`, the name by which scripts call it.
fn etcd(directory: &Path) -> Command {
    let link = directory.join("etcd");
    std::os::unix::fs::symlink(program(), &link).expect("a link");
    quorate_harness::cluster::bare(&link)
}

#[test]
fn every_flag_that_genuine_etcd_explains_is_known() {
    let genuine = quorate_harness::etcd::find();
    for binary in genuine {
        let output = Command::new(&binary).arg("--help").output().expect("it runs");
        let help = [output.stdout, output.stderr].concat();
        let help = String::from_utf8_lossy(&help);
        let flags: Vec<&str> =
            help.lines().filter_map(|line| line.strip_prefix("  --")?.split(' ').next()).collect();
        assert!(flags.len() > 50, "{help}");
        for flag in flags {
            // The flags before `--help` are still parsed. So an unknown flag is reported, and no member is
            // started.
            let output = crate::common::run(&["serve", &format!("--{flag}="), "--help"]);
            let said = String::from_utf8_lossy(&output.stderr);
            assert!(!said.contains("not defined"), "{}: {said}", binary.display());
        }
    }
}

/// Returns the command that kubeadm writes into `/etc/kubernetes/manifests/etcd.yaml`. `more` has the flags
/// that differ between its releases.
fn kubeadm(office: &Office, port: u16, more: &[&str]) -> Command {
    let (client, peer, metrics) = (port, port + 1, port + 2);
    let path = |name: &str| office.path(name).display().to_string();
    let mut command = etcd(office.directory.path());
    command.args([
        format!("--advertise-client-urls=https://127.0.0.2:{client}"),
        format!("--cert-file={}", path("server.pem")),
        "--client-cert-auth=true".into(),
        format!("--data-dir={}", path("data")),
        format!("--initial-advertise-peer-urls=https://127.0.0.2:{peer}"),
        format!("--initial-cluster=control-plane=https://127.0.0.2:{peer}"),
        format!("--key-file={}", path("server.key")),
        format!("--listen-client-urls=https://127.0.0.1:{client},https://127.0.0.2:{client}"),
        format!("--listen-metrics-urls=http://127.0.0.1:{metrics}"),
        format!("--listen-peer-urls=https://127.0.0.2:{peer}"),
        "--name=control-plane".into(),
        format!("--peer-cert-file={}", path("peer.pem")),
        "--peer-client-cert-auth=true".into(),
        format!("--peer-key-file={}", path("peer.key")),
        format!("--peer-trusted-ca-file={}", path("ca.pem")),
        "--snapshot-count=10000".into(),
        format!("--trusted-ca-file={}", path("ca.pem")),
    ]);
    command.args(more);
    command
}

/// Covers two sets of flags: those of kubeadm up to 1.33, and those of kubeadm from 1.34 on, for etcd 3.6.
#[test]
fn kubeadms_static_pod_starts_and_answers_the_kubelet() {
    for more in [
        ["--experimental-initial-corrupt-check=true", "--experimental-watch-progress-notify-interval=5s"],
        ["--feature-gates=InitialCorruptCheck=true", "--watch-progress-notify-interval=5s"],
    ] {
        let (office, port) = (Office::new(), free_ports(1));
        for name in ["server", "peer"] {
            office.issue(name, &Subject::new("control-plane", &["localhost", "127.0.0.1", "127.0.0.2"]));
        }
        let mut member = Process::start(&mut kubeadm(&office, port, &more));
        member.says("ready to serve client requests");
        let probes = format!("http://127.0.0.1:{}", port + 2);
        for path in
            ["/health?exclude=NOSPACE&serializable=true", "/health?serializable=false", "/livez", "/readyz"]
        {
            assert_eq!(get(&probes, path).status, 200, "{path}");
        }
        run_async(async {
            let apiserver = office.client("kube-apiserver-etcd-client");
            connect(port, office.trusting(Some(&apiserver))).await.expect("the API server is served");
            refused(port, office.trusting(None), "it has no certificate").await;
        });
        member.stop(rustix::process::Signal::TERM);
    }
}

/// Sets every variable of Debian's `/etc/default/etcd` and Red Hat's `/etc/etcd/etcd.conf`, including those
/// that are commented out there. It also sets the variables that Bitnami's image adds.
#[test]
fn a_service_that_is_configured_by_variables_starts() {
    let (directory, port) = (tempfile::tempdir().expect("a directory"), free_ports(1));
    let (client, peer) = (format!("http://127.0.0.1:{port}"), format!("http://127.0.0.1:{}", port + 1));
    let data = directory.path().join("default.etcd").display().to_string();
    let cluster = format!("node1={peer}");
    let mut command = etcd(directory.path());
    command.envs([
        ("ETCD_NAME", "node1"),
        ("ETCD_DATA_DIR", &data),
        ("ETCD_LISTEN_PEER_URLS", &peer),
        ("ETCD_LISTEN_CLIENT_URLS", &client),
        ("ETCD_INITIAL_ADVERTISE_PEER_URLS", &peer),
        ("ETCD_ADVERTISE_CLIENT_URLS", &client),
        ("ETCD_INITIAL_CLUSTER", &cluster),
    ]);
    for line in VARIABLES.lines() {
        let (name, value) = line.split_once('=').expect("a variable");
        command.env(name, value.trim_matches('"'));
    }
    let mut member = Process::start(&mut command);
    member.says("ready to serve client requests");
    assert_eq!(ok(&["put", "a", "1", "--endpoints", &client]), "OK\n");
    assert_eq!(get(&client, "/health").status, 200);
    drop(member);

    // The member keeps its identity if it is restarted with flags instead of environment variables.
    let words = [
        format!("--data-dir={data}"),
        format!("--listen-client-urls={client}"),
        format!("--advertise-client-urls={client}"),
    ];
    let mut member =
        Process::start(quorate().arg("serve").args(words).arg(format!("--listen-peer-urls={peer}")));
    member.says("ready to serve client requests");
    assert_eq!(ok(&["get", "a", "--endpoints", &client]), "a\n1\n");
}

const VARIABLES: &str = r#"ETCD_CORS=""
ETCD_WAL_DIR=""
ETCD_MAX_SNAPSHOTS="5"
ETCD_MAX_WALS="5"
ETCD_SNAPSHOT_COUNT="100000"
ETCD_HEARTBEAT_INTERVAL="100"
ETCD_ELECTION_TIMEOUT="1000"
ETCD_QUOTA_BACKEND_BYTES="0"
ETCD_MAX_REQUEST_BYTES="1572864"
ETCD_GRPC_KEEPALIVE_MIN_TIME="5s"
ETCD_GRPC_KEEPALIVE_INTERVAL="2h0m0s"
ETCD_GRPC_KEEPALIVE_TIMEOUT="20s"
ETCD_DISCOVERY=""
ETCD_DISCOVERY_FALLBACK="proxy"
ETCD_DISCOVERY_PROXY=""
ETCD_DISCOVERY_SRV=""
ETCD_INITIAL_CLUSTER_TOKEN="etcd-cluster"
ETCD_INITIAL_CLUSTER_STATE="new"
ETCD_STRICT_RECONFIG_CHECK="true"
ETCD_AUTO_COMPACTION_RETENTION="0"
ETCD_AUTO_COMPACTION_MODE="periodic"
ETCD_ENABLE_V2="true"
ETCD_PROXY="off"
ETCD_PROXY_FAILURE_WAIT="5000"
ETCD_PROXY_REFRESH_INTERVAL="30000"
ETCD_PROXY_DIAL_TIMEOUT="1000"
ETCD_PROXY_WRITE_TIMEOUT="5000"
ETCD_PROXY_READ_TIMEOUT="0"
ETCD_CERT_FILE=""
ETCD_KEY_FILE=""
ETCD_CLIENT_CERT_AUTH="false"
ETCD_TRUSTED_CA_FILE=""
ETCD_AUTO_TLS="false"
ETCD_PEER_CERT_FILE=""
ETCD_PEER_KEY_FILE=""
ETCD_PEER_CLIENT_CERT_AUTH="false"
ETCD_PEER_TRUSTED_CA_FILE=""
ETCD_PEER_AUTO_TLS="false"
ETCD_DEBUG="false"
ETCD_LOG_PACKAGE_LEVELS=""
ETCD_LOG_OUTPUT="default"
ETCD_FORCE_NEW_CLUSTER="false"
ETCD_VERSION="false"
ETCD_AUTH_TOKEN="simple"
ETCD_LOG_LEVEL="info"
ETCD_UNSUPPORTED_ARCH="arm64"
ETCD_ON_K8S="yes"
ETCD_START_FROM_SNAPSHOT="no"
ETCD_DISASTER_RECOVERY="no"
ETCD_INIT_SNAPSHOT_FILENAME=""
ALLOW_NONE_AUTHENTICATION="yes"
ETCDCTL_API="3""#;
