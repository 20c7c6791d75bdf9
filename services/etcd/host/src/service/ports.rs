//! The ports that serve one keyspace each.

use std::collections::BTreeMap;

use quorate_config::Config;
use quorate_kv::{Directory, DirectoryEntry};
use quorate_node::groups::GroupId;
use quorate_node::ports::{Listener, PortOpener};
use tokio::task::AbortHandle;

use crate::edge::frontend::EtcdFrontend;

/// The port number of a keyspace (0 if it has no port of its own), and the tasks that listen on that port.
struct Port {
    id: GroupId,
    number: u16,
    listeners: Vec<AbortHandle>,
}

impl Port {
    fn close(&mut self) {
        self.listeners.drain(..).for_each(|listener| listener.abort());
        self.number = 0;
    }
}

pub struct KeyspacePorts {
    frontend: EtcdFrontend,
    opener: PortOpener,
    /// The ports of all keyspaces, by name.
    ports: BTreeMap<String, Port>,
}

impl KeyspacePorts {
    pub fn new(frontend: EtcdFrontend, opener: PortOpener) -> Self {
        KeyspacePorts { frontend, opener, ports: BTreeMap::new() }
    }

    pub fn sockets(&self) -> usize {
        self.ports.values().map(|port| port.listeners.len()).sum()
    }

    /// Closes the ports of deleted keyspaces. Returns the names of all deleted keyspaces, with or without a
    /// port.
    pub fn close_deleted(&mut self, directory: &Directory) -> Vec<String> {
        let is_deleted =
            |name: &String, port: &mut Port| directory.get(name).is_none_or(|entry| entry.id != port.id);
        let close = |(name, mut port): (String, Port)| {
            port.close();
            name
        };
        self.ports.extract_if(.., is_deleted).map(close).collect()
    }

    /// Listens on the port in a keyspace's settings, at the hosts of `--listen-client-urls`. If the port is
    /// in use, the next call tries again.
    pub fn update(&mut self, config: &Config, name: &str, entry: &DirectoryEntry) {
        let new = || Port { id: entry.id, number: 0, listeners: Vec::new() };
        let known = self.ports.entry(name.to_owned()).or_insert_with(new);
        let number = entry.settings.port;
        if known.number == number {
            return;
        }
        known.close();
        if number == 0 {
            return;
        }
        let hosts = config.listen_client_urls.iter().filter(|url| url.socket_path().is_none());
        let listener = Listener {
            flag: "listen-client-urls, for a keyspace",
            urls: hosts.map(|url| config.keyspace_url(number, url)).collect(),
            has_http2: true,
            asks_for_certificates: true,
        };
        match self.opener.bind(&listener) {
            Ok(ports) => {
                let frontend = || self.frontend.with_router(self.frontend.router.to(name, entry.id));
                known.listeners =
                    ports.into_iter().filter_map(|port| self.opener.open(port, frontend())).collect();
                known.number = number;
            }
            Err(error) => tracing::warn!(keyspace = name, "{error}"),
        }
    }
}
