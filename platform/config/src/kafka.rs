//! The settings of the Kafka ports. With the defaults, a member holds its share of the topics but does not
//! serve Kafka's clients.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::{Config, ConfigError, Url};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaSettings {
    /// The URLs that serve Kafka's protocol. With `https`, they use the same certificate as the client ports.
    pub listen_urls: Vec<Url>,
    /// The URLs that Kafka clients are told to connect to, one for each of `listen_urls`. If it is empty,
    /// [`Config::advertised_kafka_urls`] derives them.
    pub advertise_urls: Vec<Url>,
    /// If true, a topic is created when a client first asks for it.
    pub creates_topics: bool,
    /// Those of `listen_urls` whose TLS asks for no client certificate.
    pub password_urls: Vec<Url>,
}

impl Default for KafkaSettings {
    fn default() -> Self {
        KafkaSettings {
            listen_urls: Vec::new(),
            advertise_urls: Vec::new(),
            creates_topics: true,
            password_urls: Vec::new(),
        }
    }
}

fn is_wildcard(url: &Url) -> bool {
    url.host().is_empty() || url.host().parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
}

impl Config {
    /// Returns the address that is advertised to the clients of each Kafka listener. By default it is the
    /// listener's own address, with a wildcard host replaced by the host of the first advertised client URL.
    pub fn advertised_kafka_urls(&self) -> Vec<Url> {
        let client =
            self.advertise_client_urls.iter().find(|url| url.socket_path().is_none() && !is_wildcard(url));
        let own = |url: &Url| match is_wildcard(url) {
            true => url.with_host(client.map_or("localhost", Url::host)),
            false => url.clone(),
        };
        match &self.kafka.advertise_urls[..] {
            [] => self.kafka.listen_urls.iter().map(own).collect(),
            urls => urls.to_vec(),
        }
    }

    pub(super) fn validate_kafka(&self) -> Result<(), ConfigError> {
        let KafkaSettings { listen_urls, advertise_urls, .. } = &self.kafka;
        let mut bound = BTreeSet::new();
        for url in listen_urls {
            let address = url.bind_address().filter(|address| address.port() != 0);
            let unusable = || ConfigError::KafkaAddress { flag: "listen-kafka-urls", url: url.clone() };
            if !bound.insert(address.ok_or_else(unusable)?) {
                return Err(ConfigError::ListenTwice { flag: "listen-kafka-urls", url: url.clone() });
            }
        }
        if let Some(url) =
            self.kafka.password_urls.iter().find(|it| !it.is_secure() || !listen_urls.contains(it))
        {
            return Err(ConfigError::KafkaPasswordUrl { url: url.clone() });
        }
        if !advertise_urls.is_empty() && advertise_urls.len() != listen_urls.len() {
            return Err(ConfigError::KafkaCounts {
                listened: listen_urls.len(),
                advertised: advertise_urls.len(),
            });
        }
        let is_unusable = |url: &&Url| url.socket_path().is_some() || url.port() == 0 || is_wildcard(url);
        match advertise_urls.iter().find(is_unusable) {
            Some(url) => Err(ConfigError::KafkaAddress { flag: "advertise-kafka-urls", url: url.clone() }),
            None => Ok(()),
        }
    }
}
