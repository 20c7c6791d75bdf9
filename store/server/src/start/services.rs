//! The services of a member that is starting.

use std::sync::Arc;

use quorate_config::Config;
use quorate_kv::GroupKind;
use quorate_node::Cluster;
use quorate_node::cluster::ServiceBuilder;
use quorate_node::ports::Listener;

use super::error::StartError;

/// Returns the service of a kind, or `None` for a kind without [consensus](GroupKind::has_consensus).
pub type Table = fn(GroupKind, &Config) -> Result<Option<Box<dyn ServiceBuilder>>, StartError>;

pub struct Services(Vec<(GroupKind, Box<dyn ServiceBuilder>)>);

impl Services {
    /// Creates a builder for the service of each group kind that has consensus.
    ///
    /// # Errors
    /// Fails if a service cannot use its configuration.
    pub fn new(table: Table, config: &Config) -> Result<Self, StartError> {
        let mut services = Vec::new();
        for kind in GroupKind::ALL {
            let service = table(kind, config)?;
            assert_eq!(
                service.is_some(),
                kind.has_consensus(),
                "the table has a service for {kind:?} if it has groups"
            );
            services.extend(service.map(|service| (kind, service)));
        }
        Ok(Services(services))
    }

    pub fn of(&self, kind: GroupKind) -> Option<&dyn ServiceBuilder> {
        self.0.iter().find(|(own, _)| *own == kind).map(|(_, service)| &**service)
    }

    /// Returns the listeners of each service.
    pub fn listeners(&self, config: &Config) -> Vec<Vec<Listener>> {
        self.0.iter().map(|(_, service)| service.listeners(config)).collect()
    }

    /// Builds the services and adds them to the cluster, in the order in which `listeners` returns them.
    pub fn build(self, cluster: &Arc<Cluster>) {
        self.0.into_iter().for_each(|(kind, service)| cluster.add_service(kind, service.build(cluster)));
    }
}
