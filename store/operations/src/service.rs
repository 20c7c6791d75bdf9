//! The administration as a [`Service`] of a member. It runs no replicas, only background tasks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::MetricType::Gauge;
use quorate_admin::{BuildResult, Registry};
use quorate_config::{ClusterState, Config};
use quorate_kv::Directory;
use quorate_kv::trust::Fingerprint;
use quorate_node::cluster::{Hosted, Job, NewReplica, ServiceBuilder};
use quorate_node::metrics::family::{Family, Value};
use quorate_node::ports::{Listener, Port, PortOpener};
use quorate_node::replica::replay::{Replay, ReplayResult};
use quorate_node::workers::report_failure;
use quorate_node::{Cluster, Service, Task};
use quorate_storage::StorageError;
use tokio::time::sleep;
use tonic::Status;

use crate::applications::upkeep;
use crate::certificates::{self, Issuer};
use crate::{defaults, enrollment, events, exposure, revocation, rotation, trash, voters};

const OBSERVATION_INTERVAL: Duration = Duration::from_secs(2);
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

struct Builder {
    registry: &'static Registry,
    issuer: Option<Arc<Issuer>>,
}

pub fn build(config: &Config, registry: &'static Registry) -> BuildResult {
    let Some(settings) = &config.authority else { return Ok(Box::new(Builder { registry, issuer: None })) };
    // That flag would move the data directory aside, with the configuration and the secrets in it.
    if config.replace_lost_disk {
        return Err("replace this member with `quorate join --replace-lost-disk`, in an empty folder".into());
    }
    // The first member lists no other, so without its log it would found a second cluster.
    let would_found = config.initial_cluster_state == ClusterState::New && !config.has_run();
    if would_found && settings.folder.admin().cert_file.exists() {
        return Err(
            "this member has run before, but its log is missing: see `quorate join --replace-lost-disk`"
                .into(),
        );
    }
    Ok(Box::new(Builder { registry, issuer: Some(Arc::new(Issuer::open(config, settings)?)) }))
}

impl ServiceBuilder for Builder {
    fn listeners(&self, _: &Config) -> Vec<Listener> {
        Vec::new()
    }

    fn replay(&self, _: Replay<'_>) -> ReplayResult {
        unreachable!("only the first service of a kind runs its replicas")
    }

    fn build(self: Box<Self>, cluster: &Arc<Cluster>) -> Arc<dyn Service> {
        self.issuer.iter().for_each(|issuer| issuer.renew(cluster));
        Arc::new(Operations {
            cluster: Arc::clone(cluster),
            registry: self.registry,
            issuer: self.issuer,
            reviewing: Default::default(),
            rotating: Default::default(),
        })
    }
}

pub struct Operations {
    pub cluster: Arc<Cluster>,
    pub registry: &'static Registry,
    pub issuer: Option<Arc<Issuer>>,
    /// The revoked keys at the last review. It is held from reading the directory until acting on it, so that
    /// older decisions never follow newer ones.
    pub reviewing: parking_lot::Mutex<BTreeSet<Fingerprint>>,
    /// Held likewise, for a step of a rotation.
    pub rotating: Arc<tokio::sync::Mutex<()>>,
}

type Duty = for<'a> fn(&'a Arc<Cluster>, &'static Registry) -> Task<'a, Result<(), Status>>;

/// What the leader of the first group does at intervals. Each has its own task, so none delays another.
const DUTIES: [(&str, Duty); 4] = [
    ("replica-count", |cluster, _| Box::pin(defaults::follow_members(cluster))),
    ("applications", |cluster, registry| Box::pin(upkeep::settle_all(cluster, registry))),
    ("application-quotas", |cluster, registry| Box::pin(upkeep::enforce_quotas(cluster, registry))),
    ("trash", |cluster, registry| Box::pin(trash::purge_expired(cluster, registry))),
];

impl Operations {
    async fn repeat(self: Arc<Self>, name: &str, duty: Duty) {
        loop {
            sleep(UPKEEP_INTERVAL).await;
            if self.cluster.first.leadership.is_leader()
                && let Err(status) = duty(&self.cluster, self.registry).await
            {
                report_failure(format_args!("the task {name} is held up: {}", status.message()));
            }
        }
    }

    async fn observe(self: Arc<Self>) {
        let mut observations = events::Observations::default();
        loop {
            observations.update(&self.cluster);
            sleep(OBSERVATION_INTERVAL).await;
        }
    }
}

impl Service for Operations {
    fn start(self: Arc<Self>, _: Vec<Vec<Port>>, _: &PortOpener) -> Vec<(&'static str, Job)> {
        let node = &self.cluster.node;
        if let Some(issuer) = self.issuer.clone() {
            node.workers
                .spawn(&node.runtime, ("certificates", Box::pin(issuer.run(Arc::clone(&self.cluster)))));
            rotation::serve(&self.cluster);
            node.workers
                .spawn(&node.runtime, ("authority", Box::pin(rotation::run(Arc::clone(&self.cluster)))));
        }
        node.workers
            .spawn(&node.runtime, ("revocations", Box::pin(revocation::run(Arc::clone(&self.cluster)))));
        node.spawn_when_ready(
            &node.runtime,
            ("events", Box::pin(events::replicate(Arc::clone(&self.cluster)))),
        );
        node.spawn_when_ready(&node.runtime, ("observation", Box::pin(Arc::clone(&self).observe())));
        let identity = defaults::establish_identity(Arc::clone(&self.cluster));
        node.spawn_when_ready(&node.runtime, ("identity", Box::pin(identity)));
        let secrets = exposure::run(Arc::clone(&self.cluster), self.registry);
        node.spawn_when_ready(&node.runtime, ("exposed-secrets", Box::pin(secrets)));
        let selection = voters::select(Arc::clone(&self.cluster));
        node.spawn_when_ready(&node.runtime, ("voters", Box::pin(selection)));
        for (name, duty) in DUTIES {
            node.spawn_when_ready(&node.runtime, (name, Box::pin(Arc::clone(&self).repeat(name, duty))));
        }
        Vec::new()
    }

    fn start_replica(&self, _: NewReplica<'_>) -> Result<Hosted, StorageError> {
        unreachable!("only the first service of a kind runs its replicas")
    }

    fn check_before_serving(&self) -> Task<'_, Result<(), String>> {
        Box::pin(async {
            while let Err(status) = defaults::skip_restored_revisions(&self.cluster).await {
                report_failure(format_args!("the restored revision is not raised yet: {}", status.message()));
                sleep(OBSERVATION_INTERVAL).await;
            }
            while self.issuer.is_some()
                && let Err(status) = defaults::initialize(&self.cluster).await
            {
                report_failure(format_args!(
                    "no client is served until authentication is on: {}",
                    status.message()
                ));
                sleep(OBSERVATION_INTERVAL).await;
            }
            while let Err(status) = enrollment::tokens::list_first(self).await {
                report_failure(format_args!("the token of `init` is not listed yet: {}", status.message()));
                sleep(OBSERVATION_INTERVAL).await;
            }
            // The member has caught up, and may have missed a revocation.
            _ = revocation::review(&self.cluster).await;
            Ok(())
        })
    }

    fn before_replicas_change(&self, directory: &Directory) {
        revocation::follow(self, directory.trust());
    }

    fn warnings(&self) -> Vec<String> {
        let auth = self.cluster.users().unwrap_or_default();
        let mut warnings = certificates::warnings(&self.cluster.node.config);
        warnings.extend(self.issuer.iter().filter_map(|_| rotation::warning(&self.cluster)));
        warnings.extend(exposure::warnings(&self.cluster));
        warnings.extend(voters::warnings(&self.cluster));
        // The status has just taken a survey.
        if let Some(assessed) = self.cluster.last_survey(std::time::Duration::MAX) {
            warnings.extend(assessed.survey.reports().filter_map(|(member, report)| {
                let name = assessed.survey.members.name_of(member);
                Some(format!("A disk of {name} fails: {}.", report.disk_failures.as_ref()?))
            }));
        }
        warnings.extend(auth.applications().live().filter_map(|application| upkeep::warning(application)));
        if self.cluster.directory().balancing().is_off {
            warnings.push("Balancing is off: `quorate balance on` resumes it.".into());
        }
        if !auth.applications().is_empty() && self.cluster.directory().administration().last_backup_ms == 0 {
            warnings.push("No backup of the whole cluster is recorded: see `quorate backup`.".into());
        }
        warnings
    }

    fn metrics(&self) -> Vec<Family> {
        let directory = self.cluster.directory();
        // Clusters can share a job of Prometheus, and one's backup must not hide that another has none.
        let labels = vec![("cluster_identity", format!("{:016x}", directory.lineage().cluster))];
        let backup_seconds = directory.administration().last_backup_ms / 1000;
        let backup = Family {
            name: "quorate_last_backup_timestamp_seconds",
            help: "When the last complete backup began; 0 if none is recorded",
            kind: Gauge,
            samples: vec![(labels, Value::Number(backup_seconds as i64))],
        };
        let auth = self.cluster.users().unwrap_or_default();
        let samples = Vec::from_iter(
            auth.applications()
                .live()
                .map(|it| (vec![("application", it.name.clone())], Value::Number(it.is_full.into()))),
        );
        let help = "1 while an application is above its quota of bytes";
        let full = (!samples.is_empty()).then_some(Family {
            name: "quorate_application_full",
            help,
            kind: Gauge,
            samples,
        });
        [Some(backup), full, certificates::metric(&self.cluster.node.config)]
            .into_iter()
            .flatten()
            .chain(voters::metrics(&self.cluster))
            .collect()
    }
}
