//! The table of kinds: the one place that says which service runs the groups of a kind.

use quorate_config::Config;
use quorate_etcd_host::EtcdBuilder;
use quorate_kafka_host::KafkaBuilder;
use quorate_kv::GroupKind;
use quorate_node::cluster::ServiceBuilder;
use quorate_redis_host::RedisBuilder;
use quorate_s3_host::S3Builder;

use crate::admin;
use crate::backup;
use crate::start::error::StartError;
use crate::start::running::Node;

/// Returns the service of a kind; this is the server's [`Table`](crate::start::services::Table). The match
/// has no catch-all, so a kind without an arm does not compile.
#[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
fn service_of(kind: GroupKind, config: &Config) -> Result<Option<Box<dyn ServiceBuilder>>, StartError> {
    Ok(match kind {
        GroupKind::Keyspace => {
            let calls = &[
                admin::FILES,
                admin::BUCKETS,
                admin::OBJECTS,
                admin::STREAMS,
                admin::CACHES,
                admin::TRANSACTIONS,
                admin::ACTIVITY,
                backup::BACKUPS,
            ];
            Some(Box::new(EtcdBuilder::new(config, calls)?))
        }
        GroupKind::Bucket => Some(Box::new(S3Builder::new(config).map_err(StartError::S3)?)),
        GroupKind::Shard => Some(Box::new(KafkaBuilder)),
        GroupKind::Cache => Some(Box::new(RedisBuilder)),
        GroupKind::Volume => None,
    })
}

impl Node {
    /// Starts a member. The member serves clients only after it has applied all entries that were committed
    /// before the start. To get that far, it must be able to reach a majority of the members.
    ///
    /// # Errors
    /// Fails for any of the reasons in [`StartError`]. A failed start loses no data on disk.
    pub fn start(config: Config) -> Result<Node, StartError> {
        Node::start_with(config, service_of)
    }
}
