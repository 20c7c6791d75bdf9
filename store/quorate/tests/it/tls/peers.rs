//! Members that speak TLS with each other.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::{TIMEOUT, raw, run_async};
use quorate_tls::issue::Subject;
use quorate_tls::rustls::pki_types::ServerName;
use quorate_tls::rustls::{ClientConnection, StreamOwned};
use quorate_tls::{Client, ClientSettings};

use super::office::{Office, channel};
use crate::common::{Process, free_ports, ok, quorate, run};

/// Three members.
struct Three<'a> {
    office: &'a Office,
    port: u16,
    /// Of the URLs for clients.
    scheme: &'static str,
    flags: Vec<String>,
}

impl Three<'_> {
    fn start(&self, at: u16) -> Process {
        let client = format!("{}://127.0.0.1:{}", self.scheme, self.port + at * 10);
        let peer = |at: u16| format!("https://127.0.0.1:{}", self.port + at * 10 + 1);
        let cluster: Vec<String> = (0..3).map(|at| format!("m{at}={}", peer(at))).collect();
        let mut command = quorate();
        command.arg("serve").args(&self.flags).args([
            format!("--name=m{at}"),
            format!("--data-dir={}", self.office.path(&format!("m{at}")).display()),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={}", peer(at)),
            format!("--initial-advertise-peer-urls={}", peer(at)),
            format!("--initial-cluster={}", cluster.join(",")),
            "--wal-segment-bytes=4194304".into(),
        ]);
        Process::start(&mut command)
    }

    fn start_all(&self) -> Vec<Process> {
        let mut members: Vec<Process> = (0..3).map(|at| self.start(at)).collect();
        members.iter_mut().for_each(|member| member.says("ready to serve client requests"));
        members
    }

    fn endpoint(&self, at: u16) -> String {
        format!("127.0.0.1:{}", self.port + at * 10)
    }

    /// Puts through one member, and reads through the others.
    fn works(&self, key: &str) {
        let begun = Instant::now();
        while !run(&["put", key, "1", "--endpoints", &self.endpoint(0)]).status.success() {
            assert!(begun.elapsed() < TIMEOUT, "{key} is never put");
        }
        for at in 1..3 {
            assert_eq!(ok(&["get", key, "--endpoints", &self.endpoint(at)]), format!("{key}\n1\n"));
        }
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
    let three = Three { office: &office, port: free_ports(3), scheme: "http", flags: office.flags(&peer) };
    let mut members = three.start_all();
    three.works("a");

    // Whoever has no right certificate gets no answer: not even a hello.
    let port = three.port + 1;
    let stranger = elsewhere.client("member");
    let far = office.issue("far", &Subject::new("member", &["10.255.255.1"]));
    for (who, certificate) in
        [("nobody", None), ("a stranger", Some(&stranger)), ("another host", Some(&far))]
    {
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
    members[2].kill();
    three_puts(&three);
    office.server();
    members[2] = three.start(2);
    members[2].says("ready to serve client requests");
    three.works("b");
}

fn three_puts(three: &Three<'_>) {
    for key in ["x", "y", "z"] {
        let begun = Instant::now();
        while !run(&["put", key, "1", "--endpoints", &three.endpoint(0)]).status.success() {
            assert!(begun.elapsed() < TIMEOUT, "{key} is never put");
        }
    }
}

fn hello() -> Vec<u8> {
    quorate_wire::Hello::stranger("raft", 0).to_frame().concat()
}

/// Greets a peer port as a node that is about to join. Returns the number of bytes that are answered.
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
    let office = Office::new();
    let flags = vec!["--peer-auto-tls".into()];
    let three = Three { office: &office, port: free_ports(3), scheme: "http", flags };
    let _members = three.start_all();
    three.works("a");
    let careless = ClientSettings { skips_verification: true, ..ClientSettings::default() };
    assert!(greet(three.port + 1, careless) > 0, "a peer port does not speak TLS");
}

/// A member without the keyspace says who calls, and believes no client that says so itself.
#[test]
fn a_certificate_names_the_user_of_a_keyspace_that_another_member_has() {
    let office = Office::new();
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
    let three = Three { office: &office, port: free_ports(3), scheme: "https", flags };
    let _members = three.start_all();
    let by = |user: &str, at: u16, words: &[&str]| {
        let path = |file: String| office.path(&file).display().to_string();
        let (ca, cert, key) =
            (path("ca.pem".into()), path(format!("{user}.pem")), path(format!("{user}.key")));
        let endpoint = format!("https://{}", three.endpoint(at));
        run(&[words, &["--endpoints", &endpoint, "--cacert", &ca, "--cert", &cert, "--key", &key]].concat())
    };
    let done = |output: std::process::Output| assert!(output.status.success(), "{output:?}");
    let alice = office.client("alice");
    office.client("root");
    done(by("root", 0, &["keyspace", "create", "t", "--replicas", "1"]));
    for words in [
        &["user", "add", "root:secret"][..],
        &["user", "grant-role", "root", "root"],
        &["user", "add", "alice:secret"],
        &["role", "add", "r"],
        &["role", "grant-permission", "r", "readwrite", "a"],
        &["user", "grant-role", "alice", "r"],
        &["auth", "enable"],
    ] {
        done(by("root", 0, &[words, &["--keyspace", "t"]].concat()));
    }
    for at in 0..3 {
        done(by("alice", at, &["put", "a", "1", "--keyspace", "t"]));
        let denied = by("alice", at, &["put", "z", "1", "--keyspace", "t"]);
        assert!(String::from_utf8_lossy(&denied.stderr).contains("permission denied"), "{denied:?}");
        run_async(async {
            let connected = channel(three.port + at * 10, office.trusting(Some(&alice))).await;
            let raw = raw::Raw::new(connected.expect("a connection"));
            let raw = raw.with_keyspace("t").with("quorate-certificate-name", "root");
            let put = pb::PutRequest { key: "z".into(), ..Default::default() };
            let refused = raw.call(put).await.expect_err("alice may not");
            assert_eq!(refused.message(), "etcdserver: permission denied", "member {at}");
        });
    }
}
