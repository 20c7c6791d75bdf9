//! The administration that spans all services.
//!
//! | module | content |
//! |---|---|
//! | `enrollment`, [`token`], `certificates` | clusters of `quorate init` and `quorate join` |
//! | `revocation`, `rotation` | withdrawing certificates, and replacing the authority |
//! | `exposure` | the secrets that removed members' disks have |
//! | `defaults` | what every cluster sets by itself |
//! | `applications` | `quorate app` |
//! | `trash` | `quorate trash` |
//! | `balancing` | `quorate balance` |
//! | `voters` | `quorate voters`, and the choice of the voters |
//! | `events` | `quorate events` |
//! | `activity` | the members' recent history, for the console |
//! | `backup`, `transactions` | the two gRPC services whose methods belong to several services |
//!
//! Only the last two name other services. All else reaches them through the registry.
#![forbid(unsafe_code)]

mod activity;
mod applications;
mod backup;
mod balancing;
mod certificates;
mod console;
mod defaults;
mod enrollment;
mod events;
mod exposure;
mod revocation;
mod rotation;
mod routes;
mod service;
pub mod token;
mod transactions;
mod trash;
mod voters;

use quorate_admin::Registration;
use quorate_kv::GroupKind;

pub static REGISTRATION: Registration = Registration {
    apis: routes::APIS,
    console: console::FILES,
    ..Registration::new(GroupKind::Keyspace, service::build)
};
