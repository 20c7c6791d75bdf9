//! The cache `default` of `quorate dev`: its ports, and how clients reach it.

use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use quorate_server::Node;
use quorate_server::config::Config;

use super::{Dev, HOST};

const MEMORY_BYTES: u64 = 256 << 20;

/// The cache's port is the client port plus this offset, which maps etcd's 2379 to Redis's 6379.
const PORT_DISTANCE: u16 = 4_000;

/// How many free ports are tried if the usual one cannot be used.
const ATTEMPTS: usize = 100;

/// How long the members may take to open the cache's ports.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

impl Dev {
    /// Picks the first member's port for the cache, such that every member's corresponding port is free. The
    /// members must not be running yet.
    pub(super) fn cache_port(&self, configs: &[Config]) -> Result<u16, String> {
        let is_planned = |port: u16| {
            let listeners = configs.iter().flat_map(Config::listeners);
            let peers = configs.iter().flat_map(|config| &config.listen_peer_urls);
            listeners.flat_map(|(_, urls)| urls).chain(peers).any(|url| url.port() == port)
        };
        let is_free = |first: &u16| {
            let port =
                |config: &Config| first.checked_add(config.listen_client_urls[0].port() - self.client_port);
            let can_bind = |port| !is_planned(port) && TcpListener::bind((HOST, port)).is_ok();
            configs.iter().all(|config| port(config).is_some_and(can_bind))
        };
        let usual = self.client_port.checked_add(PORT_DISTANCE);
        let any = |_| Some(TcpListener::bind((HOST, 0)).ok()?.local_addr().ok()?.port());
        let port = usual.into_iter().chain((0..ATTEMPTS).filter_map(any)).find(is_free);
        let port = port.ok_or("cannot find a port for the cache")?;
        if let Some(usual) = usual.filter(|usual| *usual != port) {
            eprintln!(
                "quorate dev: one of the cache's ports from {usual} on is in use; they begin at {port} instead"
            );
        }
        Ok(port)
    }
}

/// Creates the cache unless it exists, and returns its URL at each member once it answers. A failure is only
/// reported, since the other services are of use without the cache.
pub(super) fn provide(nodes: &[(Config, Node)], port: u16) -> Vec<String> {
    if let Some(Err(status)) =
        nodes.first().map(|(_, node)| node.provide_cache("default", port, MEMORY_BYTES))
    {
        eprintln!("quorate dev: the cache \"default\" does not serve: {}", status.message());
        return Vec::new();
    }
    let begun = Instant::now();
    let url_of = |(config, _): &(Config, Node)| {
        let url = config.keyspace_url(port, &config.listen_client_urls[0]);
        while TcpStream::connect((HOST, url.port())).is_err() && begun.elapsed() < OPEN_TIMEOUT {
            std::thread::sleep(Duration::from_millis(5));
        }
        format!("{}://{}", if url.is_secure() { "rediss" } else { "redis" }, url.authority())
    };
    nodes.iter().map(url_of).collect()
}

/// Returns example commands. `flags` name the certificates, if there are any.
pub(super) fn examples(url: &str, flags: &str) -> String {
    format!("The cache, with any client of Redis:\n\n  redis-cli -u {url}{flags} set greeting hello\n\n")
}
