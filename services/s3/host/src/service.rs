//! The object store as a [`Service`] of a member.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorate_config::Config;
use quorate_files::bucket::BucketKind;
use quorate_files::{Error, ObjectStore};
use quorate_kv::{GroupKind, levels};
use quorate_node::cluster::{Cause, Hosted, Job, NewReplica, Reading, Refusals, ServiceBuilder};
use quorate_node::groups::GroupId;
use quorate_node::metrics::family::Family;
use quorate_node::ports::{Listener, Port, PortOpener};
use quorate_node::replica::replay::{Replay, ReplayResult};
use quorate_node::{Cluster, Service};
use quorate_s3::{Envelope, MasterKeys, Settings};
use quorate_storage::{StorageError, Store};
use quorate_volumes::Owner;
use tokio::runtime::Handle;

use crate::access_log::AccessLog;
use crate::applications::ClusterApplications;
use crate::bucket::BucketReplica;
use crate::comparison::Comparisons;
use crate::frontend::S3Frontend;
use crate::host::{BucketCalls, BucketRequest, MemberHost};
use crate::key_file::KeyFile;
use crate::observer::Observer;
use crate::reports::Reports;

/// How long a readiness probe on the S3 port waits for a majority of the first group to confirm a read.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

pub struct S3Builder {
    settings: Settings,
    observer: Arc<Observer>,
}

impl S3Builder {
    /// Reads the master keys, and opens the access log.
    ///
    /// # Errors
    /// Fails if a setting cannot be used. The text names its flag.
    pub fn new(config: &Config) -> Result<Self, String> {
        let files = &config.files;
        let unusable =
            |flag, path: &Path, error| format!("cannot use {} (--{flag}): {error}", path.display());
        let mut settings = Settings::default();
        settings.host_id.clone_from(&config.name);
        for text in &files.s3_trusted_proxies {
            settings.trusted_proxies.push(text.parse().map_err(|_| {
                format!(
                    "--s3-trusted-proxies has \"{text}\": write an address, or a network such as 10.0.0.0/24"
                )
            })?);
        }
        if let Some(path) = &files.s3_master_key_file {
            settings.master_keys =
                MasterKeys::load(path).map_err(|error| unusable("s3-master-key-file", path, error))?;
        }
        let open = |path| AccessLog::open(path).map_err(|error| unusable("s3-access-log", path, error));
        let observer = Arc::new(Observer::new(files.s3_access_log.as_deref().map(open).transpose()?));
        Ok(S3Builder { settings, observer })
    }
}

/// Returns true if this member reaches a majority. The probe asks no bucket, because a bucket that is down
/// is down at every member, and must not take them all out of a balancer.
async fn is_ready(cluster: Weak<Cluster>) -> bool {
    let Some(cluster) = cluster.upgrade() else { return false };
    let first = &cluster.first;
    !cluster.node.shutdown.is_draining()
        && first.leadership.leader().is_some()
        && first.confirm_read_by(first.deadline(Some(PROBE_TIMEOUT))).await.is_ok()
}

impl ServiceBuilder for S3Builder {
    fn listeners(&self, config: &Config) -> Vec<Listener> {
        let urls = config.files.listen_s3_urls.clone();
        // The port asks for no client certificate: requests are signed, and most clients
        // of S3 cannot present one.
        vec![Listener { flag: "listen-s3-urls", urls, has_http2: false, asks_for_certificates: false }]
    }

    fn replay(&self, replay: Replay<'_>) -> ReplayResult {
        replay.run(BucketKind::<Store>::default())
    }

    fn build(self: Box<Self>, cluster: &Arc<Cluster>) -> Arc<dyn Service> {
        let access = cluster.volumes().expect("the volumes exist before the services");
        let files = MemberHost::object_store(cluster, &access);
        let settings = &cluster.node.config.files;
        let options = quorate_s3::Options {
            root_key: settings.s3_root_key.clone(),
            domains: settings.s3_domains.clone(),
        };
        let S3Builder { mut settings, observer } = *self;
        let recorder = Arc::clone(&observer);
        let node = Arc::clone(&cluster.node);
        settings.observer = Some(Arc::new(move |served| {
            recorder.record(served);
            crate::events::record(&node, served);
        }));
        settings.applications = Some(Arc::new(ClusterApplications(Arc::downgrade(cluster))));
        let probed = Arc::downgrade(cluster);
        settings.readiness = Some(Arc::new(move || Box::pin(is_ready(probed.clone()))));
        let master_keys = settings.master_keys.clone();
        let s3 =
            quorate_s3::Service::with_settings(files.clone(), options, cluster.node.memory.clone(), settings);
        let key_file = Arc::new(KeyFile::new(master_keys.clone()));
        let reports =
            Arc::new(Reports { cluster: Arc::clone(cluster), runtime: access.runtime.clone(), key_file });
        Arc::new(S3Service {
            cluster: Arc::clone(cluster),
            files,
            s3,
            runtime: access.runtime,
            master_keys,
            reports,
            observer,
            comparisons: Arc::default(),
        })
    }
}

pub struct S3Service {
    cluster: Arc<Cluster>,
    pub files: ObjectStore,
    pub s3: quorate_s3::Service,
    /// The runtime in which the object store's requests run.
    pub runtime: Handle,
    pub master_keys: MasterKeys,
    pub reports: Arc<Reports>,
    observer: Arc<Observer>,
    comparisons: Arc<Comparisons>,
}

impl Service for S3Service {
    fn start(self: Arc<Self>, ports: Vec<Vec<Port>>, opener: &PortOpener) -> Vec<(&'static str, Job)> {
        let node = &self.cluster.node;
        self.files.workers().into_iter().for_each(|worker| _ = node.spawn_when_ready(&self.runtime, worker));
        if node.config.files.s3_master_key_file.is_some() {
            let reloads = Arc::clone(&self.reports.key_file).run();
            node.spawn_when_ready(&self.runtime, ("master-keys", Box::pin(reloads)));
        }
        let comparisons = Arc::clone(&self.comparisons).run(Arc::clone(&self.reports));
        node.spawn_when_ready(&self.runtime, ("comparison", Box::pin(comparisons)));
        self.reports.serve();
        let files = self.files.clone();
        let cluster = Arc::clone(&self.cluster);
        self.cluster.rpc.serve::<BucketCalls, _>(&self.runtime, move |BucketRequest(request)| {
            let files = files.clone();
            let level = cluster.node.level.get();
            let understood = move |error| match error {
                Error::IndexFull if level < levels::INDEX_FULL => Error::Full,
                error => error,
            };
            async move { files.serve(request).await.map_err(understood) }
        });
        let frontend = Arc::new(S3Frontend::new(node, self.s3.clone(), self.runtime.clone()));
        for port in ports.into_iter().flatten() {
            opener.open(port, Arc::clone(&frontend) as _);
        }
        Vec::new()
    }

    fn start_replica(&self, new: NewReplica<'_>) -> Result<Hosted, StorageError> {
        Ok(Hosted::new(&Arc::new(BucketReplica::new(new.replica, new.store))))
    }

    fn memory_of_groups(&self) -> Vec<(GroupId, u64)> {
        let memory = &self.cluster.node.memory;
        let directory = self.cluster.directory();
        let of_bucket = |(name, bytes): (String, usize)| {
            Some((directory.get(&GroupKind::Bucket.name(&name))?.id, bytes as u64))
        };
        memory.bodies.tenants().into_iter().chain(memory.blocks.tenants()).filter_map(of_bucket).collect()
    }

    fn report_refusals(&self, leads: &dyn Fn(GroupId) -> bool, refusals: &mut Refusals) {
        let has_port = !self.cluster.node.config.files.listen_s3_urls.is_empty();
        refusals.master_keys = has_port.then(|| self.master_keys.ids());
        let directory = self.cluster.directory();
        for (_, entry) in directory.live(GroupKind::Bucket).filter(|(_, entry)| leads(entry.id)) {
            let Some(bucket) = self.cluster.host::<BucketReplica>(entry.id) else { continue };
            let key = Envelope::master_key_in(|name| bucket.local_document(name));
            refusals.needed_keys.extend(key.map(|key| (entry.id, key)));
            refusals.groups.extend(bucket.is_nearly_at_quota().then_some((entry.id, Cause::AtLimit)));
            let is_disputed = *bucket.verdict.lock() == crate::bucket::Verdict::Disputed;
            refusals.groups.extend(is_disputed.then_some((entry.id, Cause::Corrupt)));
            refusals.groups.extend(bucket.is_index_full().then_some((entry.id, Cause::IndexFull)));
            if !self.files.volumes().has_space_in(entry) {
                refusals.groups.insert((entry.id, Cause::DiskFull));
            }
        }
    }

    fn metrics(&self) -> Vec<Family> {
        self.observer.metrics().into_iter().chain(self.comparisons.metrics(&self.cluster)).collect()
    }

    fn stop(&self) {
        self.observer.access_log.iter().for_each(AccessLog::flush);
    }

    fn readings(&self) -> Vec<Reading> {
        vec![("s3_requests_total", self.s3.requests())]
    }

    fn owner(&self, name: &str, group: GroupId) -> Option<Box<dyn Owner>> {
        Some(self.files.owner(name, group))
    }
}
