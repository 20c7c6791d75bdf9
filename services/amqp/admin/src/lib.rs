//! The registration of virtual hosts, and their administration on a member.
#![forbid(unsafe_code)]

mod backup;
mod console;
mod definitions;
mod fields;
mod handlers;
mod queues;
mod resources;
mod routes;
mod virtual_hosts;

use quorate_admin::{Port, Registration};
use quorate_amqp_host::{AmqpBuilder, LISTEN_FLAG};
use quorate_api::proto::quorate as pb;
use quorate_kv::GroupKind;

pub static REGISTRATION: Registration = Registration {
    kind: GroupKind::VirtualHost,
    build: |_, _| Ok(Box::new(AmqpBuilder)),
    ports: &[Port {
        flag: LISTEN_FLAG,
        help: "where AMQP 0-9-1, RabbitMQ's protocol, is served; https:// means TLS",
        usual: 5672,
        dev_offset: 6,
    }],
    apis: routes::APIS,
    readiness: &[],
    console: console::FILES,
    backup: Some(|_, entry| pb::saved_group::Kind::VirtualHost(virtual_hosts::describe_settings(entry))),
    resources: Some(&resources::VirtualHosts),
};
