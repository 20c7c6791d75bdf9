//! The Kafka ports of a cluster's members.

use super::{Cluster, Setup};

impl Setup {
    /// Gives every member a Kafka port, without TLS.
    pub fn with_kafka(self) -> Setup {
        Setup { kafka_scheme: Some("http"), ..self }
    }
}

impl Cluster {
    pub fn kafka_port(&self, at: usize) -> u16 {
        self.client_port(at) + 4
    }

    /// Returns the address that Kafka's clients take as their bootstrap server.
    pub fn kafka_server(&self, at: usize) -> String {
        format!("{}:{}", self.address(at), self.kafka_port(at))
    }

    pub fn kafka_url(&self, at: usize) -> String {
        format!("{}://{}", self.setup.kafka_scheme.unwrap_or("http"), self.kafka_server(at))
    }

    /// Returns the flag that opens the Kafka port of a member.
    pub fn kafka_flag(&self, at: usize) -> String {
        format!("--listen-kafka-urls={}", self.kafka_url(at))
    }
}
