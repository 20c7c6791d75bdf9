//! The registration of etcd's API, and the part of keyspaces in applications and the trash.
//!
//! The handlers are in `quorate-etcd-host`, since each call acts on the keyspace that it addresses.
#![forbid(unsafe_code)]

mod console;
mod resources;

use quorate_admin::Registration;
use quorate_api::proto::quorate as pb;
use quorate_kv::GroupSettings;

pub static REGISTRATION: Registration = Registration {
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
    ..quorate_etcd_host::REGISTRATION
};
