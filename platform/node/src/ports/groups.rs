//! The ports that serve one group each.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_kv::{Directory, DirectoryEntry, GroupKind};
use quorate_ports::{Frontend, Listener};
use tokio::task::AbortHandle;

use super::listener::PortOpener;
use crate::node::groups::GroupId;

/// The port number of a group (0 if it has no port of its own), and the tasks that listen on that port.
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

/// The ports of all groups of one kind.
pub struct GroupPorts {
    kind: GroupKind,
    listener: Listener,
    opener: PortOpener,
    /// The ports by the names of their groups, without the kind's prefix.
    ports: BTreeMap<String, Port>,
}

impl GroupPorts {
    /// Creates an empty set of ports. `flag` and `has_http2` are as in a [`Listener`].
    pub fn new(kind: GroupKind, flag: &'static str, has_http2: bool, opener: &PortOpener) -> Self {
        let listener = Listener { flag, urls: Vec::new(), has_http2, asks_for_certificates: true };
        GroupPorts { kind, listener, opener: opener.clone(), ports: BTreeMap::new() }
    }

    pub fn sockets(&self) -> usize {
        self.ports.values().map(|port| port.listeners.len()).sum()
    }

    /// Closes the ports of deleted groups. Returns the names of all deleted groups, with or without a port.
    pub fn close_deleted(&mut self, directory: &Directory) -> Vec<String> {
        let is_deleted = |name: &String, port: &mut Port| {
            directory.get(&self.kind.name(name)).is_none_or(|entry| entry.id != port.id)
        };
        let close = |(name, mut port): (String, Port)| {
            port.close();
            name
        };
        self.ports.extract_if(.., is_deleted).map(close).collect()
    }

    /// Listens on the port in a group's settings, at the hosts of `--listen-client-urls`. If the port is
    /// in use, the next call tries again.
    pub fn update(&mut self, name: &str, entry: &DirectoryEntry, frontend: &dyn Fn() -> Arc<dyn Frontend>) {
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
        let config = &self.opener.node.config;
        let hosts = config.listen_client_urls.iter().filter(|url| url.socket_path().is_none());
        let urls = hosts.map(|url| config.keyspace_url(number, url)).collect();
        match self.opener.bind(&Listener { urls, ..self.listener }) {
            Ok(ports) => {
                known.listeners =
                    ports.into_iter().filter_map(|port| self.opener.open(port, frontend())).collect();
                known.number = number;
            }
            Err(error) => tracing::warn!(group = format!("{} {name}", self.kind.noun()), "{error}"),
        }
    }
}
