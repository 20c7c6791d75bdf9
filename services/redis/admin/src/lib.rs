//! The registration of caches, and their administration on a member.
#![forbid(unsafe_code)]

mod caches;
mod console;
mod handlers;
mod options;
mod readiness;
mod resources;
mod routes;
mod shards;
mod succession;
mod users;

use quorate_admin::Registration;
use quorate_api::proto::quorate as pb;
use quorate_kv::GroupKind;
use quorate_redis_host::RedisBuilder;

pub use caches::provide;

pub static REGISTRATION: Registration = Registration {
    apis: routes::APIS,
    readiness: &[readiness::CACHES],
    console: console::FILES,
    backup: Some(|directory, entry| {
        pb::saved_group::Kind::Cache(caches::describe_settings(directory, entry))
    }),
    resources: Some(&resources::Caches),
    has_login: Some(|cluster, id| Box::pin(users::has_login(cluster, id))),
    ..Registration::new(GroupKind::Cache, |_, _| Ok(Box::new(RedisBuilder)))
};
