//! Members that speak TLS with each other.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_harness::{Cluster, Setup, TIMEOUT, raw, run_async};
use quorate_tls::issue::Subject;
use quorate_tls::rustls::pki_types::ServerName;
use quorate_tls::rustls::{ClientConnection, StreamOwned};
use quorate_tls::{Client, ClientSettings};

use super::office::{Office, channel};
use crate::common::{Process, free_ports, quorate, setup};

/// Starts three members whose peer URLs have `https`.
fn three(client_scheme: &'static str, flags: Vec<String>) -> Cluster {
    let mut setup = Setup { client_scheme, peer_scheme: "https", ..setup(3) };
    setup.flags.extend(flags);
    Cluster::start(setup)
}

/// Puts through one member, and reads through the others.
fn works(cluster: &Cluster, key: &str) {
    cluster.retry(&[0], &["put", key, "1"], TIMEOUT);
    for at in 1..3 {
        assert_eq!(cluster.ok(at, &["get", key]), format!("{key}\n1\n"));
    }
}

#[test]
fn members_with_certificates_form_a_cluster_and_others_stay_out() {
    let (office, elsewhere) = (Office::new(), Office::new());
    office.server();
    let peer = [
        ("peer-cert-file", "server.pem"),
        ("peer-key-file", "server.key"),
        ("peer-trusted-ca-file", "ca.pem"),
    ];
    let mut cluster = three("http", office.flags(&peer));
    works(&cluster, "a");

    // A peer without a valid certificate gets no answer, not even the hello that opens a peer connection.
    let port = cluster.peer_port(0);
    let stranger = elsewhere.client("member");
    let far = office.issue("far", &Subject::new("member", &["10.255.255.1"]));
    let client = office.issue("nameless", &Subject::new("alice", &[]));
    let neighbour = office.issue("neighbour", &Subject::new("bob", &["localhost"]));
    for (who, certificate) in [
        ("nobody", None),
        ("a stranger", Some(&stranger)),
        ("another host", Some(&far)),
        ("a client", Some(&client)),
        ("a client with the name of its host", Some(&neighbour)),
    ] {
        assert_eq!(greet(port, office.trusting(certificate)), 0, "{who} is answered");
    }
    assert!(greet(port, office.trusting(Some(&office.server()))) > 0, "a member is not answered");
    let mut plain = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    plain.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    plain.write_all(&hello()).expect("sent");
    let mut answer = Vec::new();
    let _ = plain.read_to_end(&mut answer);
    assert!(answer.len() < 10, "more than an alert: {answer:?}");

    // A member comes back and catches up, with a renewed certificate.
    cluster.kill(2);
    (0..3).for_each(|_| cluster.await_write(&[0]));
    office.server();
    cluster.restart(2);
    works(&cluster, "b");
}

#[test]
fn a_member_whose_certificate_is_revoked_loses_its_links() {
    let office = Office::new();
    let pairs = [0, 1, 2].map(|at| office.issue(&format!("m{at}"), &Subject::new("member", &["127.0.0.1"])));
    office.revoke(&[]);
    let mut cluster = Cluster::prepare(Setup { peer_scheme: "https", ..setup(3) });
    for at in 0..3 {
        let [cert, key] = ["pem", "key"].map(|suffix| format!("m{at}.{suffix}"));
        let mut files =
            vec![("peer-cert-file", &*cert), ("peer-key-file", &*key), ("peer-trusted-ca-file", "ca.pem")];
        // The revoked member does not cooperate.
        files.extend((at < 2).then_some(("peer-crl-file", "crl.pem")));
        cluster.launch_with(at, &Vec::from_iter(office.flags(&files).iter().map(String::as_str)));
    }
    (0..3).for_each(|at| cluster.await_ready(at));
    works(&cluster, "a");

    office.revoke(&[&pairs[2]]);
    let is_cut_off = || !cluster.run(&[2], &["get", "a", "--command-timeout=1s"]).status.success();
    let closed = |at| cluster.log(at).matches("a connection is closed").count();
    quorate_harness::wait_until!(closed(0) >= 2 && closed(1) >= 2 && is_cut_off(), TIMEOUT, "it takes part");
    cluster.retry(&[0], &["put", "b", "1"], TIMEOUT);
    assert_eq!(cluster.ok(2, &["get", "b", "--consistency=s"]), "");
}

#[test]
fn a_revoked_certificate_does_not_open_the_peer_port() {
    let office = Office::new();
    office.server();
    let files = [
        ("peer-cert-file", "server.pem"),
        ("peer-key-file", "server.key"),
        ("peer-trusted-ca-file", "ca.pem"),
    ];
    let mut cluster = three("http", office.flags(&files));
    cluster.await_level();
    let former = office.issue("former", &Subject::new("member", &["127.0.0.1"]));
    let revoke =
        |name| cluster.run(&[0], &["certificate", "revoke", &office.path(name).display().to_string()]);
    let is_answered = |at| greet(cluster.peer_port(at), office.trusting(Some(&former))) > 0;
    assert!((0..3).all(is_answered));
    assert!(revoke("former.pem").status.success());
    assert!(!(0..3).any(is_answered));
    assert!(String::from_utf8_lossy(&revoke("server.pem").stderr).contains("a member uses this key"));
    works(&cluster, "a");

    // A member that is down is barred, as after other revocations.
    office.client("alice");
    cluster.kill(2);
    cluster.await_write(&[0]);
    cluster.ok(
        0,
        &["certificate", "revoke", &office.path("alice.pem").display().to_string(), "--command-timeout=60s"],
    );
    assert!(cluster.log(0).contains("member m2 has missed a change"));
}

#[test]
fn a_member_with_tls_sends_nothing_to_a_peer_url_with_http() {
    let cluster = Cluster::start(Setup { peer_scheme: "https", ..setup(1) }.flag("--peer-auto-tls"));
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("--peer-urls=http://{}", listener.local_addr().expect("an address"));
    cluster.ok(0, &["member", "add", "plain", "--learner", &url]);
    let (mut socket, _) = listener.accept().expect("a connection");
    assert_eq!(socket.read(&mut [0; 64]).expect("its end"), 0);
}

#[test]
fn a_peer_port_without_certificates_answers_no_other_user_of_the_machine() {
    let cluster = Cluster::start(setup(1));
    assert_answers_no_other_user(cluster.peer_port(0));
}

#[test]
fn a_peer_port_of_dev_answers_no_other_user_of_the_machine() {
    let home = tempfile::tempdir().expect("a directory");
    let port = free_ports(3);
    let mut dev = Process::start(
        quorate().args(["dev", "--client-port", &port.to_string(), "--data-dir"]).arg(home.path()),
    );
    dev.prints("Ctrl-C ends it.");
    assert_answers_no_other_user(port + 1);
}

fn assert_answers_no_other_user(port: u16) {
    const NOBODY: u32 = 65_534;
    let script = format!("exec 3<>/dev/tcp/127.0.0.1/{port}; cat >&3; head -c 1 <&3");
    let is_answered = |user: u32| {
        let mut command = Command::new("bash");
        command.args(["-c", &script]).current_dir("/").uid(user).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().ok()?;
        child.stdin.take().expect("a pipe").write_all(&hello()).expect("sent");
        Some(!child.wait_with_output().expect("its end").stdout.is_empty())
    };
    let Some(is_root_answered) = is_answered(0) else {
        return quorate_harness::skip("only root can act as another user");
    };
    assert!(is_root_answered);
    assert_eq!(is_answered(NOBODY), Some(false));
}

fn hello() -> Vec<u8> {
    quorate_wire::Hello::stranger("raft", 0).to_frame().concat()
}

/// Sends the hello of a joining member to a peer port. Returns the number of bytes received in reply.
fn greet(port: u16, settings: ClientSettings) -> usize {
    let config = Client::new(ClientSettings { protocols: &[], ..settings }).expect("settings").config();
    let name = ServerName::try_from("localhost").expect("a name");
    let socket = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    socket.set_read_timeout(Some(Duration::from_secs(10))).expect("a timeout");
    let mut stream = StreamOwned::new(ClientConnection::new(config, name).expect("a client"), socket);
    if stream.write_all(&hello()).is_err() {
        return 0;
    }
    stream.read(&mut [0; 64]).unwrap_or(0)
}

#[test]
fn members_make_certificates_themselves() {
    let flags = vec!["--peer-auto-tls".into()];
    let cluster = three("http", flags);
    works(&cluster, "a");
    let careless = ClientSettings { skips_verification: true, ..ClientSettings::default() };
    assert!(greet(cluster.peer_port(0), careless) > 0, "a peer port does not speak TLS");
}

/// A member without a replica of the keyspace relays the call, along with the user name from the caller's
/// certificate. The member does not trust an identity that the caller merely claims.
#[test]
fn a_certificate_names_the_user_of_a_keyspace_that_another_member_has() {
    certificates_name_users(&["--keyspace", "t"], &["--keyspace", "t"], "keyspace:t:");
}

#[test]
fn a_certificate_names_the_clusters_user_in_a_closed_keyspace() {
    certificates_name_users(&[], &["--all-keyspaces"], "");
}

fn with_client_cert_auth(office: &Office) -> Cluster {
    office.server();
    let files = [
        ("cert-file", "server.pem"),
        ("key-file", "server.key"),
        ("trusted-ca-file", "ca.pem"),
        ("peer-cert-file", "server.pem"),
        ("peer-key-file", "server.key"),
        ("peer-trusted-ca-file", "ca.pem"),
    ];
    let mut flags = office.flags(&files);
    flags.push("--client-cert-auth".into());
    three("https", flags)
}

/// Checks that a client's certificate identifies its user. `adding` has extra flags for the commands that add
/// the users. `enabling` has extra flags for `auth enable`. The common names of these users begin with
/// `prefix`.
fn certificates_name_users(adding: &[&str], enabling: &[&str], prefix: &str) {
    let office = Office::new();
    let cluster = with_client_cert_auth(&office);
    let by = |user: &str, at: usize, words: &[&str]| {
        let path = |file: String| office.path(&file).display().to_string();
        let (ca, cert, key) =
            (path("ca.pem".into()), path(format!("{user}.pem")), path(format!("{user}.key")));
        cluster.run(&[at], &[words, &["--cacert", &ca, "--cert", &cert, "--key", &key]].concat())
    };
    let done = |output: std::process::Output| assert!(output.status.success(), "{output:?}");
    let issue = |file: &str, name: &str| office.issue(file, &Subject::new(name, &[]));
    let alice = issue("alice", &format!("{prefix}alice"));
    office.client("root");
    issue("zoë", &format!("{prefix}zoë"));
    done(by("root", 0, &["keyspace", "create", "t", "--replicas", "1"]));
    for words in [
        &["user", "add", "root:secret"][..],
        &["user", "grant-role", "root", "root"],
        &["user", "add", "alice:secret"],
        &["role", "add", "r"],
        &["role", "grant-permission", "r", "readwrite", "a"],
        &["user", "grant-role", "alice", "r"],
        &["user", "add", "zoë:secret"],
        &["user", "grant-role", "zoë", "r"],
    ] {
        done(by("root", 0, &[words, adding].concat()));
    }
    done(by("root", 0, &[&["auth", "enable"], enabling].concat()));
    for name in ["alice", "keyspace:t:alice", "keyspace:u:alice", "keyspace:u:root"] {
        issue("other", name);
        let output = by("other", 0, &["get", "a", "--keyspace", "t"]);
        let is_nobody = String::from_utf8_lossy(&output.stderr).contains("user name is empty");
        assert_eq!(is_nobody, name != format!("{prefix}alice"), "{name}: {output:?}");
    }
    // While the cluster's authentication is off, the admin token of these commands would admit them.
    if prefix.is_empty() {
        issue("tenant", "keyspace:t:root");
        let output = by("tenant", 0, &["keyspace", "delete", "t"]);
        assert!(String::from_utf8_lossy(&output.stderr).contains("user name is empty"), "{output:?}");
    }
    done(by("root", 0, &["get", "a", "--keyspace", "t"]));
    for at in 0..3 {
        done(by("alice", at, &["put", "a", "1", "--keyspace", "t"]));
        done(by("zoë", at, &["put", "a", "1", "--keyspace", "t"]));
        let denied = by("alice", at, &["put", "z", "1", "--keyspace", "t"]);
        assert!(String::from_utf8_lossy(&denied.stderr).contains("permission denied"), "{denied:?}");
        run_async(async {
            let connected = channel(cluster.client_port(at), office.trusting(Some(&alice))).await;
            let raw = raw::Raw::new(connected.expect("a connection"));
            let raw = raw.with_keyspace("t").with("quorate-certificate-name", "root");
            let refused = raw.call(raw::put("z", "")).await.expect_err("alice may not");
            assert_eq!(refused.message(), "etcdserver: permission denied", "member {at}");
        });
    }
}
