//! The registration of virtual hosts, and their administration on a member.
#![forbid(unsafe_code)]

mod backup;
mod console;
mod definitions;
mod fields;
mod handlers;
mod management;
mod port;
mod queues;
mod resources;
mod routes;
mod virtual_hosts;

use quorate_admin::Registration;
use quorate_amqp_host::AmqpBuilder;
use quorate_api::proto::quorate as pb;
use quorate_kv::GroupKind;

pub static REGISTRATION: Registration = Registration {
    ports: &[port::PORT],
    flags: &[port::ANNOUNCED_VERSION],
    apis: routes::APIS,
    http: Some(management::API),
    console: console::FILES,
    backup: Some(|_, entry| pb::saved_group::Kind::VirtualHost(virtual_hosts::describe_settings(entry))),
    resources: Some(&resources::VirtualHosts),
    ..Registration::new(GroupKind::VirtualHost, |config, _| {
        Ok(Box::new(AmqpBuilder { announced_version: port::ANNOUNCED_VERSION.value(config).into() }))
    })
};
