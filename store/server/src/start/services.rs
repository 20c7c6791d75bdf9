//! The services of a member that is starting.

use std::sync::Arc;

use quorate_admin::Registry;
use quorate_config::Config;
use quorate_kv::GroupKind;
use quorate_node::Cluster;
use quorate_node::cluster::ServiceBuilder;
use quorate_node::ports::Listener;

use super::error::StartError;

pub struct Services(Vec<(GroupKind, Box<dyn ServiceBuilder>)>);

impl Services {
    /// Creates a builder for each registered service.
    ///
    /// # Errors
    /// Fails if a service cannot use its configuration.
    pub fn new(registry: &'static Registry, config: &Config) -> Result<Self, StartError> {
        for kind in GroupKind::ALL {
            let has_service = registry.services.iter().any(|service| service.kind == kind);
            assert_eq!(has_service, kind.has_consensus(), "{kind:?} has a service if it has groups");
        }
        let mut services = Vec::new();
        for service in registry.services {
            services.push((service.kind, (service.build)(config, registry).map_err(start_error)?));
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

fn start_error(error: Box<dyn std::error::Error + Send + Sync>) -> StartError {
    match error.downcast() {
        Ok(error) => StartError::AuthToken(*error),
        Err(error) if error.is::<quorate_s3_admin::BadSetting>() => StartError::S3(error.to_string()),
        Err(error) => StartError::Service(error.to_string()),
    }
}
