//! The object store on a node: the world around [`quorate_files::Files`], which decides everything.
//!
//! It has threads of its own, so that hashing and copying uploads never stands in a queue before a client of a keyspace.
//! They have a lower priority: where uploads take all processors, that more than halves the latency of a put.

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

/// Added to the threads' nice value. They get a tenth of a processor for which they compete with one other thread.
const NICENESS: i32 = 10;

/// How long a write of a block may take to end when the node stops.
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

/// Only on Linux has a thread a priority of its own. A thread inherits its parent's, so it counts from that of the process.
fn lower_priority() {
    use rustix::process::{getpid, getpriority_process, setpriority_process};
    if cfg!(target_os = "linux") {
        // Where that is not allowed, it stays as it is.
        _ = getpriority_process(Some(getpid())).and_then(|nice| setpriority_process(None, nice + NICENESS));
    }
}

/// The object store of a running node.
pub struct RunningFiles {
    cluster: Arc<Group>,
    runtime: Option<Runtime>,
    folder: Arc<Folder>,
    pub buckets: Arc<BucketReplicas>,
}

impl RunningFiles {
    /// Serve other members at once, and begin to repair when the node is ready. `cluster`: the first group.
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

    /// End its tasks and close its disk. Node and object store hold each other until then.
    pub fn stop(&mut self) {
        self.cluster.node.peers.set_tunnels(Purpose::Files, None);
        self.cluster.set_object_store(None);
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_timeout(STOP_TIMEOUT);
            self.folder.close();
        }
    }
}
