//! Kafka's protocol in `quorate dev`. Only the first member listens, so the cluster is one broker, and one
//! published port is enough.

use std::net::TcpListener;

use quorate_server::config::{Config, Url};

use super::{DEFAULT_PORT, Dev, HOST};

/// The port that Kafka's clients use by default.
const USUAL_PORT: u16 = 9092;

/// The Kafka port is the client port plus this offset, if `--client-port` is not the default.
const PORT_DISTANCE: u16 = 8;

impl Dev {
    /// Sets the first member's Kafka port. Without `--kafka-port`, any free port is used if the default port
    /// is taken.
    pub(super) fn add_kafka_port(&self, configs: &mut [Config]) -> Result<(), String> {
        let wanted =
            if self.client_port == DEFAULT_PORT { USUAL_PORT } else { self.client_port + PORT_DISTANCE };
        let free =
            || TcpListener::bind((HOST, wanted)).or_else(|_| TcpListener::bind((HOST, 0)))?.local_addr();
        let port = match self.kafka_port {
            Some(port) => port,
            None => free().map_err(|error| format!("cannot find a port for Kafka: {error}"))?.port(),
        };
        if let Some(first) = configs.first_mut() {
            first.kafka.listen_urls = vec![Url::http(HOST, port)];
            first.kafka.advertise_urls = self.advertise_kafka_url.iter().cloned().collect();
        }
        Ok(())
    }
}

/// Returns the address that Kafka's clients take as their bootstrap server.
pub(super) fn bootstrap_server(config: &Config) -> Option<String> {
    config.advertised_kafka_urls().first().map(Url::authority)
}

pub(super) fn examples(server: &str) -> String {
    format!(
        "Topics, with any client of Kafka:\n\n  \
         echo hello | kcat -b {server} -P -t demo\n  \
         kcat -b {server} -C -t demo -e\n\n"
    )
}
