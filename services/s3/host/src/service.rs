//! The object store as a [`Service`] of a member.

use std::sync::Arc;

use quorate_config::Config;
use quorate_files::ObjectStore;
use quorate_files::bucket::BucketKind;
use quorate_node::cluster::{Hosted, Job, NewReplica, Reading, ServiceBuilder};
use quorate_node::groups::GroupId;
use quorate_node::ports::{Listener, Port, PortOpener};
use quorate_node::replica::replay::{Replay, ReplayResult};
use quorate_node::{Cluster, Service};
use quorate_storage::{StorageError, Store};
use quorate_volumes::Owner;
use tokio::runtime::Handle;

use crate::bucket::BucketReplica;
use crate::frontend::S3Frontend;
use crate::host::{BucketCalls, BucketRequest, MemberHost};

pub struct S3Builder;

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
        let s3 = quorate_s3::Service::with_memory(files.clone(), options, cluster.node.memory.clone());
        Arc::new(S3Service { cluster: Arc::clone(cluster), files, s3, runtime: access.runtime })
    }
}

pub struct S3Service {
    cluster: Arc<Cluster>,
    pub files: ObjectStore,
    pub s3: quorate_s3::Service,
    /// The runtime in which the object store's requests run.
    pub runtime: Handle,
}

impl Service for S3Service {
    fn start(self: Arc<Self>, ports: Vec<Vec<Port>>, opener: &PortOpener) -> Vec<(&'static str, Job)> {
        let node = &self.cluster.node;
        self.files.workers().into_iter().for_each(|worker| _ = node.spawn_when_ready(&self.runtime, worker));
        let files = self.files.clone();
        self.cluster.rpc.serve::<BucketCalls, _>(&self.runtime, move |BucketRequest(request)| {
            let files = files.clone();
            async move { files.serve(request).await }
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

    fn readings(&self) -> Vec<Reading> {
        vec![("s3_requests_total", self.s3.requests())]
    }

    fn owner(&self, name: &str, group: GroupId) -> Option<Box<dyn Owner>> {
        Some(self.files.owner(name, group))
    }
}
