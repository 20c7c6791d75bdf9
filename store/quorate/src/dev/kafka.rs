//! Kafka's protocol in `quorate dev`. Only the first member listens, so the cluster is one broker, and one
//! published port is enough.

use quorate_server::config::{Config, Url};

use super::{Dev, HOST};

impl Dev {
    pub(super) fn apply_kafka_flags(&self, first: &mut Config) {
        first.kafka.listen_urls.extend(self.kafka_port.map(|port| Url::http(HOST, port)));
        first.kafka.advertise_urls.extend(self.advertise_kafka_url.clone());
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
