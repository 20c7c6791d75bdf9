//! Starts, watches and stops the members of `quorate dev`.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use quorate_server::Node;
use quorate_server::config::Config;

use super::home::Home;
use crate::ending::{End, ExitReasons};

/// If the members are not ready after this long, a message says that there is no leader yet. The
/// wait then continues.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Cluster<'a> {
    home: &'a Home,
    endings: &'a ExitReasons,
    pub(super) nodes: Vec<(Config, Node)>,
}

impl<'a> Cluster<'a> {
    /// Starts a member for each of `configs`.
    ///
    /// # Errors
    /// Fails if a member does not start; the error says why. No member is left running then.
    pub(super) fn start(
        home: &'a Home,
        endings: &'a ExitReasons,
        configs: Vec<Config>,
    ) -> Result<Cluster<'a>, String> {
        check_ports(&configs)?;
        let mut cluster = Cluster { home, endings, nodes: Vec::new() };
        for config in configs {
            let started = Node::start(config.clone()).map_err(|error| error.to_string()).and_then(|node| {
                let watched = endings.watch(&config.name, &node);
                watched.map_err(|error| format!("cannot start a thread: {error}")).map(|()| node)
            });
            match started {
                Ok(node) => cluster.nodes.push((config, node)),
                Err(error) => {
                    cluster.stop();
                    return Err(format!("node {} does not start: {error}", config.name));
                }
            }
        }
        Ok(cluster)
    }

    /// Waits until every member serves. Returns a reason to exit if one arrives before that.
    pub(super) fn until_ready(&mut self) -> Option<End> {
        let begun = Instant::now();
        let mut said = false;
        loop {
            if let Some(end) = self.ended_within(Duration::ZERO) {
                return Some(end);
            }
            if self.nodes.iter().all(|(_, node)| node.wait_ready(Duration::from_millis(100))) {
                return None;
            }
            if !said && begun.elapsed() > TIMEOUT {
                said = true;
                eprintln!("quorate dev: no leader after {} s; waiting on", TIMEOUT.as_secs());
            }
        }
    }

    /// Blocks until the process should exit, for example because of a signal, and returns the reason.
    pub(super) fn wait(&mut self) -> End {
        loop {
            let end = self.endings.wait();
            if let Some(end) = self.resume_after(end) {
                return end;
            }
        }
    }

    /// Returns a reason to exit if one arrives within this time.
    pub(super) fn ended_within(&mut self, time: Duration) -> Option<End> {
        self.endings.within(time).and_then(|end| self.resume_after(end))
    }

    /// If `end` says that a member was removed from the cluster, stops only that member. Returns `None` if
    /// the cluster keeps running. Returns `end` if it is not a removal, or if no member is left.
    fn resume_after(&mut self, end: End) -> Option<End> {
        let End::Removed { member, .. } = &end else { return Some(end) };
        let removed = self.nodes.iter().position(|(config, _)| config.name == *member);
        if let Some(at) = removed {
            let (_, node) = self.nodes.remove(at);
            node.shutdown();
            self.home.set_aside(member);
        }
        if self.nodes.is_empty() {
            return Some(end);
        }
        println!("{member} was removed from the cluster; the other nodes go on");
        None
    }

    /// Stops all members at once. If they were stopped one after another, the last would wait for a quorum.
    pub(super) fn stop(self) {
        std::thread::scope(|scope| {
            for (_, node) in self.nodes {
                scope.spawn(move || node.shutdown());
            }
        });
    }

    /// Abandons the members without a graceful stop, because after a fatal error nothing more may be written.
    /// The threads end with the process.
    pub(super) fn abandon(self) {
        self.nodes.into_iter().for_each(|(_, node)| std::mem::forget(node));
    }
}

/// Checks that all ports are free, before the first member writes anything.
fn check_ports(configs: &[Config]) -> Result<(), String> {
    let clients = configs.iter().flat_map(|config| [&config.listen_client_urls, &config.listen_peer_urls]);
    let s3 = configs.iter().flat_map(|config| &config.files.listen_s3_urls);
    // Keep each listener open until the end, so that a collision between two of these ports is found too.
    let mut open = Vec::new();
    let kafka = configs.iter().flat_map(|config| &config.kafka.listen_urls).map(|url| (url, "kafka-port"));
    let clients = clients.flatten().map(|url| (url, "client-port"));
    for (url, flag) in clients.chain(s3.map(|url| (url, "s3-port"))).chain(kafka) {
        let free = url.bind_address().map(TcpListener::bind).transpose();
        open.push(
            free.map_err(|error| {
                format!("cannot listen on {url}: {error}; choose other ports with --{flag}")
            })?,
        );
    }
    Ok(())
}
