//! The registration of the object store, and its administration on a member.
#![forbid(unsafe_code)]

pub mod backup;
mod console;
mod files;
mod readiness;
mod resources;
mod routes;

use quorate_admin::{Port, Registration};
use quorate_api::proto::quorate as pb;
use quorate_kv::GroupKind;
use quorate_s3_host::S3Builder;

pub use files::{in_object_store, object_store};

/// A setting of the S3 port cannot be used. The text names its flag.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct BadSetting(String);

pub static REGISTRATION: Registration = Registration {
    ports: &[Port {
        flag: "listen-s3-urls",
        help: "where S3 is served; https:// with the certificates for clients",
        usual: 9000,
        dev_offset: 7,
        dev_client: None,
    }],
    apis: routes::APIS,
    readiness: &[readiness::BLOCKS],
    console: console::FILES,
    backup: Some(|_, entry| {
        pb::saved_group::Kind::Bucket(pb::SavedBucket { replicas: entry.settings.replicas })
    }),
    resources: Some(&resources::Buckets),
    // Every bucket needs an access key.
    has_login: Some(|cluster, _| {
        Box::pin(async move { cluster.directory().of_kind(GroupKind::Bucket).next().is_some() })
    }),
    ..Registration::new(GroupKind::Bucket, |config, _| {
        Ok(Box::new(S3Builder::new(config).map_err(BadSetting)?))
    })
};
