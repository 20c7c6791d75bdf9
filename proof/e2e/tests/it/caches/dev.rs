//! The cache `default` of `quorate dev`.

use std::net::TcpListener;
use std::path::Path;

use quorate_harness::process::output;
use quorate_tls::{ClientSettings, KeyPair};
use rustix::process::Signal;

use super::client::Redis;
use crate::common::{Process, free_ports, quorate};
use crate::tls::office::{exchange, secure};

/// Starts a cluster, and returns it with the ports that it announces for the cache.
fn dev(port: u16, home: &Path, flags: &[&str]) -> (Process, Vec<u16>) {
    let mut process = Process::start(
        quorate().args(["dev", "--client-port", &port.to_string(), "--data-dir"]).arg(home).args(flags),
    );
    process.prints("Ctrl-C ends it.");
    let text = process.everything();
    let urls = text.lines().find_map(|line| line.strip_prefix("Redis: ")).unwrap_or_else(|| panic!("{text}"));
    (process, urls.split(' ').filter_map(|url| url.rsplit(':').next()?.parse().ok()).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cache_keeps_its_data_on_other_ports_and_with_tls() {
    let home = tempfile::tempdir().expect("a directory");
    let port = free_ports(3);
    let (mut process, ports) = dev(port, home.path(), &[]);
    assert!(ports == [port + 4_000, port + 4_010, port + 4_020] || process.said().contains("is in use"));
    let counts = ports.iter().map(|port| Redis::connect(*port).expect("it listens").call("INCR count"));
    assert_eq!(Vec::from_iter(counts), ["1", "2", "3"]);
    process.stop(Signal::TERM);

    let _taken = TcpListener::bind(("127.0.0.1", port + 4_010));
    let (mut process, ports) = dev(port, home.path(), &["--tls"]);
    process.says("is in use");
    let file = |name| home.path().join("tls").join(name);
    let settings = ClientSettings {
        certificate: Some(KeyPair { cert_file: file("client.pem"), key_file: file("client-key.pem") }),
        trusted_ca_file: Some(file("ca.pem")),
        ..ClientSettings::default()
    };
    for port in ports {
        let stream = secure(port, settings.clone()).await.expect("a handshake");
        assert_eq!(exchange(stream, b"GET count\r\nQUIT\r\n").await, "$1\r\n3\r\n+OK\r\n");
    }
}

#[test]
fn a_command_gets_the_url_unless_it_has_one() {
    for (own, expected) in [(None, "redis://127.0.0.1:"), (Some(("REDIS_URL", "own")), "own")] {
        let port = free_ports(1).to_string();
        let words = ["dev", "--nodes=1", "--client-port", &port, "--", "printenv", "REDIS_URL"];
        let output = output(quorate().env_remove("REDIS_URL").envs(own).args(words));
        assert!(output.stdout.starts_with(expected.as_bytes()), "{output:?}");
    }
}
