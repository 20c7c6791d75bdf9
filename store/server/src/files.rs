//! The object store on a member: the threads, disk and network for [`quorate_files::Files`], which makes all
//! decisions.
//!
//! The object store has threads of its own, so that hashing and copying uploads never delays a client of a
//! keyspace. They have a lower priority: where uploads take all processors, that more than halves the latency
//! of a put.

mod bucket;
mod disk;
mod folder;
mod frames;
mod host;
mod links;
mod scrub_file;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Runtime;

use crate::config::Config;
use crate::group::Group;
pub use crate::group::object_store::ObjectStore;
use crate::node::peers::tunnel::Purpose;
use crate::node::{descriptors, threads};
pub use bucket::{BucketReplica, BucketReplicas};
pub use folder::{Folder, FolderError, Known};
use host::NodeHost;

/// This is added to the threads' nice value. They get a tenth of a processor for which they compete with one
/// other thread.
const NICENESS: i32 = 10;

/// How long a block write may take to finish when the member stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// # Errors
/// The system has no room for threads.
pub fn runtime(config: &Config) -> std::io::Result<Runtime> {
    let nodes = config.nodes_in_process;
    tokio::runtime::Builder::new_multi_thread()
        .max_blocking_threads(descriptors::for_disk(nodes).min(threads::for_disk(nodes)))
        .thread_name("files")
        .on_thread_start(lower_priority)
        .enable_all()
        .build()
}

/// Lowers the calling thread's priority. Only Linux has per-thread priorities. A thread inherits its
/// parent's, so the new value is computed from that of the process.
fn lower_priority() {
    use rustix::process::{getpid, getpriority_process, setpriority_process};
    if cfg!(target_os = "linux") {
        // If that is not allowed, the priority stays unchanged.
        _ = getpriority_process(Some(getpid())).and_then(|nice| setpriority_process(None, nice + NICENESS));
    }
}

/// The object store of a running member.
pub struct RunningFiles {
    cluster: Arc<Group>,
    runtime: Option<Runtime>,
    folder: Arc<Folder>,
    pub buckets: Arc<BucketReplicas>,
}

impl RunningFiles {
    /// Starts the object store. It serves other members at once, and begins repairs when this member is
    /// ready. `cluster` is the first group.
    pub fn start(cluster: &Arc<Group>, runtime: Runtime, folder: Folder, entropy: fn() -> u64) -> Self {
        let folder = Arc::new(folder);
        let (node, buckets) = (&cluster.node, Arc::default());
        let files = NodeHost::files(cluster, &buckets, runtime.handle(), &folder, entropy());
        runtime.spawn(watch::watch_folder(Arc::clone(cluster), Arc::clone(&folder), files.clone()));
        runtime.spawn(watch::identify_store(Arc::clone(cluster), entropy()));
        for task in files.tasks() {
            let node = Arc::clone(node);
            runtime.spawn(async move {
                node.readiness.wait().await;
                task.await;
            });
        }
        let (served, handle) = (files.clone(), runtime.handle().clone());
        let serve = move |tunnel| drop(handle.spawn(links::serve(served.clone(), tunnel)));
        node.peers.set_tunnels(Purpose::Files, Some(Box::new(serve)));
        let (root_key, domains) =
            (node.config.files.s3_root_key.clone(), node.config.files.s3_domains.clone());
        let options = quorate_s3::Options { root_key, domains };
        let s3 = quorate_s3::Service::with_memory(files.clone(), options, node.memory.clone());
        cluster.set_object_store(Some(ObjectStore { files, s3, runtime: runtime.handle().clone() }));
        RunningFiles { cluster: Arc::clone(cluster), runtime: Some(runtime), folder, buckets }
    }

    /// Stops the object store's tasks and closes its disk. The first group and the object store hold each
    /// other until then.
    pub fn stop(&mut self) {
        self.cluster.node.peers.set_tunnels(Purpose::Files, None);
        self.cluster.set_object_store(None);
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_timeout(STOP_TIMEOUT);
            self.folder.close();
        }
    }
}
