//! The ports that services register, in `quorate dev`.

use std::net::TcpListener;

use quorate_server::REGISTRY;
use quorate_server::config::{Config, Url};

use super::{DEFAULT_PORT, Dev, HOST};

/// How clients reach a port.
pub(super) struct Announced {
    pub protocol: &'static str,
    pub variable: &'static str,
    pub url: String,
    pub examples: String,
}

/// Returns those ports of a member that their services describe.
pub(super) fn announced(config: &Config) -> Vec<Announced> {
    let ports = REGISTRY.ports().filter_map(|port| {
        let client = port.dev_client.as_ref()?;
        let url = (client.url)(config.listen_urls(port.flag).first()?);
        let examples = (client.examples)(&url);
        Some(Announced { protocol: client.protocol, variable: client.variable, url, examples })
    });
    ports.collect()
}

impl Dev {
    /// Gives the first member each port that it still lacks. If a number is taken, any free one is used.
    pub(super) fn add_registered_ports(&self, first: &mut Config) -> Result<(), String> {
        for port in REGISTRY.ports() {
            let urls = first.listen_urls_mut(port.flag);
            if !urls.is_empty() {
                continue;
            }
            let wanted = if self.client_port == DEFAULT_PORT {
                port.usual
            } else {
                self.client_port + port.dev_offset
            };
            let free = TcpListener::bind((HOST, wanted)).or_else(|_| TcpListener::bind((HOST, 0)));
            let address = free
                .and_then(|listener| listener.local_addr())
                .map_err(|error| format!("cannot find a port for --{}: {error}", port.flag))?;
            urls.push(Url::http(HOST, address.port()));
        }
        Ok(())
    }
}
