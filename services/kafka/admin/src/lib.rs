//! The registration of topics, and their administration on a member.
#![forbid(unsafe_code)]

pub mod backup;
mod console;
mod resources;
mod routes;
mod topics;

use quorate_admin::{Port, Registration};
use quorate_kafka_host::KafkaBuilder;
use quorate_kv::GroupKind;

pub use topics::transact;

pub static REGISTRATION: Registration = Registration {
    ports: &[Port {
        flag: "listen-kafka-urls",
        help: "where Kafka's protocol is served; https:// means TLS",
        usual: 9092,
        dev_offset: 8,
        dev_client: None,
    }],
    apis: routes::APIS,
    console: console::FILES,
    // A topic spans several shards, so `backup::plan` lists topics instead.
    backup: None,
    resources: Some(&resources::Topics),
    ..Registration::new(GroupKind::Shard, |_, _| Ok(Box::new(KafkaBuilder)))
};
