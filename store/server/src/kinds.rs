//! The registry: the one place that lists the services.

use quorate_admin::Registry;
use quorate_config::Config;

use crate::start::error::StartError;
use crate::start::running::Node;

pub static REGISTRY: Registry = Registry::new(&[
    &quorate_etcd_admin::REGISTRATION,
    &quorate_s3_admin::REGISTRATION,
    &quorate_kafka_admin::REGISTRATION,
    &quorate_redis_admin::REGISTRATION,
    &quorate_amqp_admin::REGISTRATION,
    &quorate_operations::REGISTRATION,
]);

impl Node {
    /// Starts a member. The member serves clients only after it has applied all entries that were committed
    /// before the start. To get that far, it must be able to reach a majority of the members.
    ///
    /// # Errors
    /// Fails for any of the reasons in [`StartError`]. A failed start loses no data on disk.
    pub fn start(config: Config) -> Result<Node, StartError> {
        Node::start_with(config, &REGISTRY)
    }
}
