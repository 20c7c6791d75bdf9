//! The registration of etcd's API, and the part of keyspaces in applications and the trash.
//!
//! The handlers are in `quorate-etcd-host`, since each call acts on the keyspace that it addresses.
#![forbid(unsafe_code)]

mod console;
mod resources;
mod routes;

use quorate_admin::Registration;
use quorate_api::proto::quorate as pb;
use quorate_etcd_host::EtcdBuilder;
use quorate_kv::{GroupKind, GroupSettings};

pub static REGISTRATION: Registration = Registration {
    kind: GroupKind::Keyspace,
    build: |config, registry| Ok(Box::new(EtcdBuilder::new(config, registry)?)),
    ports: &[("listen-client-urls", 2379)],
    apis: routes::APIS,
    readiness: &[],
    console: console::FILES,
    backup: Some(|_, entry| {
        let GroupSettings { port, quota_bytes, replicas, writes_per_second } = entry.settings;
        pb::saved_group::Kind::Keyspace(pb::KeyspaceSettings {
            port: port.into(),
            quota_bytes,
            replicas,
            writes_per_second,
        })
    }),
    resources: Some(&resources::Keyspaces),
};
