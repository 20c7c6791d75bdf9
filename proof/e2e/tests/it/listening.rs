//! Where a member listens, and what it advertises.

use std::net::{Ipv6Addr, TcpListener};

use crate::common::{Process, free_ports, ok, quorate, refused, start};

fn serve(port: u16, directory: &std::path::Path, words: &[String]) -> Process {
    let mut command = quorate();
    command.args(["serve", "--wal-segment-bytes=4194304", "--log-format=console"]);
    command.arg(format!("--data-dir={}", directory.display()));
    command.arg(format!("--advertise-client-urls=http://127.0.0.1:{port}")).args(words);
    let mut member = Process::start(&mut command);
    member.says("ready to serve client requests");
    member
}

/// As in Go, listening on `0.0.0.0` includes IPv6. That matters because some programs resolve `localhost` to
/// `::1`.
#[test]
fn all_addresses_are_those_of_ipv6_too() {
    if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_err() {
        quorate_harness::skip("this machine has no IPv6");
        return;
    }
    let (directory, port) = (tempfile::tempdir().expect("a directory"), free_ports(1));
    let member = serve(
        port,
        directory.path(),
        &[
            format!("--listen-client-urls=http://0.0.0.0:{port}"),
            format!("--listen-peer-urls=http://0.0.0.0:{}", port + 1),
            "--private-peer-network".into(),
            format!("--listen-metrics-urls=http://0.0.0.0:{}", port + 2),
        ],
    );
    for host in ["127.0.0.1", "[::1]"] {
        assert_eq!(ok(&["put", "a", "1", "--endpoints", &format!("http://{host}:{port}")]), "OK\n");
        for port in [port + 1, port + 2] {
            std::net::TcpStream::connect(format!("{host}:{port}")).expect("it listens");
        }
    }
    let members = ok(&["member", "list", "-w", "simple", "--endpoints", &format!("http://127.0.0.1:{port}")]);
    assert!(!members.contains("localhost"), "others would find themselves there: {members}");
    drop(member);

    // An explicit IPv6 address can still be listed next to `0.0.0.0`, on the same port.
    let urls = format!("--listen-client-urls=http://0.0.0.0:{port},http://[::1]:{port}");
    let member =
        serve(port, directory.path(), &[urls, format!("--listen-peer-urls=http://127.0.0.1:{}", port + 1)]);
    for host in ["127.0.0.1", "[::1]"] {
        assert_eq!(ok(&["get", "a", "--endpoints", &format!("http://{host}:{port}")]), "a\n1\n");
    }
    drop(member);
}

/// Starts a second process with the flags of a running founding member, but with an empty data directory. The
/// error must be that the port is in use. If the process contacted its peers before binding its ports, it
/// would wrongly report that the member has lost its disk.
#[test]
fn a_port_that_is_taken_is_noticed_before_peers_are_asked() {
    let cluster = start(2);
    let mut again = cluster.words(0);
    again.push(format!("--data-dir={}", cluster.home().join("empty").display()));
    let said = refused(&again.iter().map(String::as_str).collect::<Vec<_>>(), 1);
    assert!(said.contains("--listen-client-urls") && !said.contains("bootstrapped"), "{said}");
}
