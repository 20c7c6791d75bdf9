//! The volumes on a member: the threads, disk and network for [`quorate_volumes::Volumes`], which makes all
//! decisions.
//!
//! Block I/O has threads of its own, so that hashing and copying uploads never delays a small request. These
//! threads have a lower priority, for the sake of keyspaces when uploads use all processors.

mod disk;
mod growth;
mod host;
mod recent_reads;
mod scrub_file;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use quorate_config::Config;
use quorate_volumes::Volumes;
use tokio::runtime::Runtime;

use crate::cluster::{Cluster, VolumeAccess};
use crate::node::workers::Worker;
use crate::node::{entropy, threads};
pub use host::unavailable;
use host::{BlockCalls, VolumeHost};
pub use quorate_disks::{FolderError, Folders, Holder, Known};

/// These threads get half the processor share of normal ones. With less, the busy clients of any other
/// service would starve those of S3.
const NICENESS: i32 = 3;

/// How long a block write may take to finish when the member stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Creates the runtime for block I/O. Its threads have a lowered priority.
///
/// # Errors
/// Fails if the system cannot start more threads.
pub fn runtime(config: &Config) -> std::io::Result<Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .max_blocking_threads(disk::max_threads(config))
        .thread_name("files")
        .on_thread_start(|| threads::lower_priority_by(NICENESS))
        .enable_all()
        .build()
}

/// The volumes of a running member. They stop when this is dropped.
pub struct RunningVolumes {
    cluster: Arc<Cluster>,
    volumes: Volumes,
    runtime: Option<Runtime>,
    folders: Arc<Folders>,
}

impl RunningVolumes {
    /// Makes the volumes [available](Cluster::volumes) to the services.
    pub fn new(cluster: &Arc<Cluster>, runtime: Runtime, folders: Folders) -> Self {
        folders.set_page_cache(&cluster.node.accounts.page_cache);
        let folders = Arc::new(folders);
        let volumes = VolumeHost::volumes(cluster, runtime.handle(), &folders);
        cluster.set_volumes(Some(VolumeAccess {
            volumes: volumes.clone(),
            runtime: runtime.handle().clone(),
            folders: Arc::clone(&folders),
        }));
        RunningVolumes { cluster: Arc::clone(cluster), volumes, runtime: Some(runtime), folders }
    }

    /// Starts answering other members' calls at once, and begins repairs when this member is ready. Call it
    /// only after the first group has started.
    pub fn start(&self) {
        let Some(runtime) = self.runtime.as_ref().map(Runtime::handle) else { return };
        let cluster = &self.cluster;
        let watch =
            watch::watch_folders(Arc::clone(cluster), Arc::clone(&self.folders), self.volumes.clone());
        let identify = watch::identify_store(Arc::clone(cluster), entropy());
        let own: [Worker; 2] = [("folder", Box::pin(watch)), ("store-id", Box::pin(identify))];
        for worker in own.into_iter().chain(self.volumes.workers()) {
            cluster.node.spawn_when_ready(runtime, worker);
        }
        let growth = growth::run(Arc::clone(cluster), self.volumes.clone());
        cluster.node.spawn_when_ready(runtime, ("volume-growth", Box::pin(growth)));
        let volumes = self.volumes.clone();
        cluster.rpc.serve::<BlockCalls, _>(runtime, move |request| {
            let volumes = volumes.clone();
            async move { volumes.serve(request).await }
        });
        cluster.rpc.open(&cluster.node.runtime);
    }

    /// Stops all tasks in the volumes' runtime, and closes the disk. This also breaks the reference cycle
    /// between the cluster and the volumes.
    pub fn stop(&mut self) {
        self.cluster.rpc.close();
        self.cluster.set_volumes(None);
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_timeout(STOP_TIMEOUT);
            self.folders.close();
        }
    }
}

impl Drop for RunningVolumes {
    fn drop(&mut self) {
        self.stop();
    }
}
