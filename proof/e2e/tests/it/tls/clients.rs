//! Clients over TLS.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_harness::run_async;
use quorate_tls::ClientSettings;
use quorate_tls::issue::Subject;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};

use super::office::{Office, connect, exchange, refused, secure};
use crate::common::{free_ports, quorate};

const SERVER: [(&str, &str); 2] = [("cert-file", "server.pem"), ("key-file", "server.key")];

#[test]
fn certificates_decide_who_is_served_and_are_renewed_without_a_restart() {
    let (office, elsewhere, port) = (Office::new(), Office::new(), free_ports(1));
    office.server();
    let (alice, bob) = (office.client("alice"), office.client("bob"));
    office.revoke(&[&bob]);
    let more = [("trusted-ca-file", "ca.pem"), ("client-crl-file", "crl.pem")];
    let _member = office.serve(
        port,
        &format!("https://127.0.0.1:{port}"),
        &office.flags(&[&SERVER[..], &more].concat()),
    );
    run_async(async {
        let mut client = connect(port, office.trusting(Some(&alice))).await.expect("alice is served");
        client.put("a", "1", None).await.expect("a put");

        let late = office.issue("late", &Subject::new("late", &[]).expired());
        let stranger = elsewhere.client("alice");
        for (who, certificate) in [
            ("nobody", None),
            ("revoked", Some(&bob)),
            ("expired", Some(&late)),
            ("stranger", Some(&stranger)),
        ] {
            let refused = connect(port, office.trusting(certificate)).await;
            assert!(refused.is_err(), "{who} is served");
            for _ in 0..10 {
                let told = told(port, office.trusting(certificate)).await;
                assert!(told.contains("fatal alert"), "{who} is not told why: {told}");
            }
        }
        let misled = ClientSettings {
            trusted_ca_file: Some(elsewhere.path("ca.pem")),
            ..office.trusting(Some(&alice))
        };
        refused(port, misled, "it trusts another authority").await;

        let mut kept = connect(port, office.trusting(Some(&office.client("carol")))).await.expect("served");
        office.revoke(&[&alice]);
        refused(port, office.trusting(Some(&alice)), "its certificate is revoked now").await;
        connect(port, office.trusting(Some(&bob))).await.expect("bob no longer is");
        let revoked_at = std::time::Instant::now();
        while client.get("a", None).await.is_ok() {
            assert!(revoked_at.elapsed() < Duration::from_secs(10), "her open connection goes on");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        kept.get("a", None).await.expect("the connections of others go on");

        let before = server_certificate(port, office.trusting(Some(&bob))).await;
        office.server();
        let after = server_certificate(port, office.trusting(Some(&bob))).await;
        assert_ne!(before, after, "the new certificate is not in force");
        std::fs::write(office.path("server.pem"), "broken").expect("written");
        assert_eq!(server_certificate(port, office.trusting(Some(&bob))).await, after);
    });
}

/// Connects with settings that the server refuses, and returns the error that the client reads. With TLS 1.3
/// a client sends requests before it learns of the refusal. The server must let these writes succeed, because
/// many clients give up at a failed write, and never read the alert that explains the refusal.
async fn told(port: u16, settings: ClientSettings) -> String {
    let mut stream = secure(port, settings).await.expect("its half of a handshake");
    for _ in 0..3 {
        stream.write_all(PREFACE).await.expect("the connection is open");
        stream.flush().await.expect("the connection is open");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    stream.read_u8().await.expect_err("it is refused").to_string()
}

async fn server_certificate(port: u16, settings: ClientSettings) -> Vec<u8> {
    let stream = secure(port, settings).await.expect("a connection");
    let connection = stream.get_ref().1;
    assert_eq!(connection.alpn_protocol(), Some(&b"h2"[..]), "clients in Go insist on it");
    connection.peer_certificates().expect("a certificate")[0].to_vec()
}

const GET_VERSION: &[u8] = b"GET /version HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

#[test]
fn each_port_speaks_what_its_urls_say() {
    let (office, base) = (Office::new(), free_ports(2));
    let (secured, both) = (base, base + 10);
    office.server();
    let socket = office.path("socket");
    // The list has a duplicate URL, and an address with both `http` and `https`.
    let urls = format!(
        "https://127.0.0.1:{secured},https://127.0.0.1:{secured},http://127.0.0.1:{both},https://127.0.0.1:{both},unix://{}",
        socket.display()
    );
    let mut member = office.serve(base, &urls, &office.flags(&SERVER));
    run_async(async {
        let http1 = || ClientSettings { protocols: &["http/1.1"], ..office.trusting(None) };
        for port in [secured, both] {
            connect(port, office.trusting(None)).await.expect("gRPC over TLS");
            let answer = exchange(secure(port, http1()).await.expect("a connection"), GET_VERSION).await;
            assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("etcdserver"), "{answer}");
        }
        let plain =
            |port: u16| async move { TcpStream::connect(("127.0.0.1", port)).await.expect("a connection") };
        assert!(exchange(plain(both).await, GET_VERSION).await.starts_with("HTTP/1.1 200"));
        let local = UnixStream::connect(&socket).await.expect("a local socket");
        assert!(exchange(local, GET_VERSION).await.starts_with("HTTP/1.1 200"));

        let answer = exchange(plain(secured).await, GET_VERSION).await;
        assert!(answer.contains("Client sent an HTTP request to an HTTPS server"), "{answer}");
        let answer = exchange(plain(secured).await, PREFACE).await;
        assert!(answer.contains("this port speaks TLS"), "{answer}");
    });
    member.stop(rustix::process::Signal::TERM);
    assert!(!socket.exists(), "the socket's file is left");
}

#[test]
fn dev_makes_certificates_and_says_how_to_use_them() {
    let (temporary, port) = (tempfile::tempdir().expect("a directory"), free_ports(3));
    let mut command = quorate();
    command.env("TMPDIR", temporary.path()).args(["dev", "--tls", "--client-port", &port.to_string()]);
    let mut cluster = crate::common::Process::start(&mut command);
    cluster.prints("Ctrl-C ends it.");
    let output = cluster.output();
    let line = output.lines().find(|line| line.contains("put greeting")).expect("a command to try");
    let words: Vec<&str> = line.split_whitespace().skip(1).collect();
    assert!(words.contains(&"--cacert") && line.contains("https://127.0.0.1"), "{line}");
    assert_eq!(crate::common::ok(&words), "OK\n");
    bench(&words[3..]);
    let authority = words.iter().skip_while(|word| **word != "--cacert").nth(1).expect("a file");
    verify_strictly(Path::new(authority));
    let Ok(version) = Command::new("etcdctl").env("ETCDCTL_API", "3").arg("version").output() else {
        return quorate_harness::skip("etcdctl is not installed");
    };
    let put = Command::new("etcdctl").env("ETCDCTL_API", "3").args(&words).output().expect("etcdctl runs");
    assert_eq!(String::from_utf8_lossy(&put.stdout), "OK\n", "{put:?} {version:?}");
}

/// Verifies the certificates beside `authority` by all rules of RFC 5280, as Python does since 3.13.
fn verify_strictly(authority: &Path) {
    let mut command = Command::new("openssl");
    command.args(["verify", "-x509_strict", "-CAfile"]).arg(authority);
    command.args(["member.pem", "client.pem"].map(|name| authority.with_file_name(name)));
    let Ok(output) = command.output() else { return quorate_harness::skip("openssl is not installed") };
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Turns authentication on, and runs `quorate bench` over TLS as a user. `flags` name the endpoints and the
/// certificate files.
fn bench(flags: &[&str]) {
    for line in
        ["user add root:secret", "user grant-role root root", "auth enable", "--user root:secret user list"]
    {
        crate::common::ok(&[flags, &line.split(' ').collect::<Vec<_>>()].concat());
    }
    let load = ["bench", "range", "--fill", "--total=200", "--warmup=10", "--key-space=100", "--clients=8"];
    let all = [flags, &load, &["--idle-connections=3", "--slow-connections=3", "--json"]].concat();
    let refused = crate::common::run(&all);
    assert_eq!(refused.status.code(), Some(1), "nobody: {refused:?}");
    let range = crate::common::ok(&[&all[..], &["--user", "root:secret"]].concat());
    assert!(range.contains("\"succeeded\":200,") && range.contains("\"found\":200,"), "{range}");
    crate::common::ok(&[flags, &["auth", "disable", "--user", "root:secret"]].concat());
}

#[test]
fn a_certificate_of_its_own_making() {
    let (office, port) = (Office::new(), free_ports(1));
    let member = office.serve(port, &format!("https://127.0.0.1:{port}"), &["--auto-tls".into()]);
    run_async(async {
        let careless =
            ClientSettings { skips_verification: true, protocols: &["h2"], ..ClientSettings::default() };
        connect(port, careless).await.expect("a client that does not look");
        refused(port, office.trusting(None), "nobody has signed the server's certificate").await;
    });
    assert!(office.path(&format!("data-{port}/fixtures/client/cert.pem")).exists());
    drop(member);
}

mod long {
    use quorate_tls::rustls::ClientConnection;
    use tokio::task::JoinSet;
    use tokio_rustls::client::TlsStream;

    use super::*;

    const CLIENTS: usize = 1000;

    /// The operating system can delay a read during one burst of handshakes, but hardly during all.
    const BURSTS: usize = 5;

    /// Returns the first message of a TLS client.
    fn client_hello(settings: ClientSettings) -> Vec<u8> {
        let config = quorate_tls::Client::new(settings).expect("settings").config();
        let name = "localhost".try_into().expect("a name");
        let mut hello = Vec::new();
        ClientConnection::new(config, name).expect("a client").write_tls(&mut hello).expect("written");
        hello
    }

    /// An established connection of each protocol, since different threads serve them.
    struct Reader {
        grpc: etcd_client::Client,
        http1: TlsStream<TcpStream>,
    }

    impl Reader {
        async fn connect(port: u16, settings: ClientSettings) -> Reader {
            let grpc = connect(port, settings.clone()).await.expect("a client");
            let settings = ClientSettings { protocols: &["http/1.1"], ..settings };
            Reader { grpc, http1: secure(port, settings).await.expect("a connection") }
        }

        async fn read(&mut self) {
            self.grpc.get("a", None).await.expect("a read");
            self.http1.write_all(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n").await.expect("sent");
            while self.http1.read_u8().await.expect("an answer") != b'}' {}
        }
    }

    async fn open_sockets(port: u16) -> Vec<TcpStream> {
        let mut sockets = Vec::new();
        for _ in 0..CLIENTS {
            sockets.push(TcpStream::connect(("127.0.0.1", port)).await.expect("a connection"));
        }
        sockets
    }

    /// Begins a handshake on each socket, and counts the server's answers. Each costs the server a key
    /// exchange and a signature. The clients compute nothing, so that they are faster than the server.
    async fn begin_handshakes(sockets: Vec<TcpStream>, hello: Vec<u8>, answered: Arc<AtomicUsize>) {
        let record_type = hello[0];
        let mut answers = JoinSet::new();
        for mut socket in sockets {
            socket.write_all(&hello).await.expect("sent");
            let answered = Arc::clone(&answered);
            answers.spawn(async move {
                assert_eq!(socket.read_u8().await.expect("an answer"), record_type);
                answered.fetch_add(1, Ordering::Relaxed);
                socket
            });
        }
        answers.join_all().await;
    }

    /// Reads during a burst of handshakes. Returns the most handshakes that were answered during one read.
    async fn most_handshakes_during_a_read(port: u16, reader: &mut Reader, hello: &[u8]) -> usize {
        let _silent = open_sockets(port).await;
        let sockets = open_sockets(port).await;
        let answered = Arc::new(AtomicUsize::new(0));
        let burst = tokio::spawn(begin_handshakes(sockets, hello.to_vec(), Arc::clone(&answered)));
        let mut most = 0;
        let mut before = 0;
        while !burst.is_finished() {
            reader.read().await;
            let after = answered.load(Ordering::Relaxed);
            most = most.max(after - before);
            before = after;
        }
        burst.await.expect("all handshakes are answered");
        most.max(CLIENTS - before)
    }

    /// A thousand clients begin their handshakes at once, and another thousand connect but send nothing.
    /// Meanwhile an established client must still be served.
    #[test]
    fn handshakes_do_not_stall_the_serving_of_others() {
        let (office, port) = (Office::new(), free_ports(1));
        office.server();
        let _member = office.serve(port, &format!("https://127.0.0.1:{port}"), &office.flags(&SERVER));
        let hello = client_hello(office.trusting(None));
        run_async(async {
            let mut reader = Reader::connect(port, office.trusting(None)).await;
            let mut counts = Vec::new();
            for _ in 0..BURSTS {
                // If a read had to queue behind the handshakes, a large part of them would be answered during
                // that read. Unlike a duration, this count does not depend on the speed of the machine.
                let most = most_handshakes_during_a_read(port, &mut reader, &hello).await;
                println!("at most {most} handshakes were answered during one read");
                if most < CLIENTS / 10 {
                    return;
                }
                counts.push(most);
            }
            panic!("so many handshakes were answered during one read: {counts:?}");
        });
    }
}
