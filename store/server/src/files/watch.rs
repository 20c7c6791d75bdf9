//! Checks the [`Folder`] once a second, and gives the object store its id.

use std::sync::Arc;
use std::time::Duration;

use quorate_files::{Files, Request};
use quorate_keyspace::request::level_of;
use quorate_kv::{Command, KeyspaceChange};

use super::folder::{Folder, Known};
use crate::group::Group;

const INTERVAL: Duration = Duration::from_secs(1);

/// Checks the folder until the member stops. `cluster` is the first group.
pub async fn watch_folder(cluster: Arc<Group>, folder: Arc<Folder>, files: Files) {
    cluster.node.readiness.wait().await;
    let mut is_confirmed = false;
    loop {
        // Only a folder that is not in use yet can be waiting for a confirmed read.
        is_confirmed = is_confirmed || (folder.has_failed() && cluster.confirm_read().await.is_ok());
        let (known, checked) = (known(&cluster, is_confirmed), Arc::clone(&folder));
        match tokio::task::spawn_blocking(move || checked.check(&known)).await {
            Ok(Ok(true)) => _ = files.serve(Request::Repair).await,
            Ok(Ok(false)) => {}
            Ok(Err(error)) => return cluster.node.stop_signal.fail(error.to_string()),
            Err(_) => return,
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Gives the store an id, and returns once it has one. The leader proposes `id`, which is random, when there
/// are volumes and the level allows it.
pub async fn identify_store(cluster: Arc<Group>, id: u64) {
    let command = Command::Keyspace(KeyspaceChange::IdentifyStore { id });
    loop {
        let known = known(&cluster, false);
        if known.directory.store_id().is_some() {
            return;
        }
        if cluster.leadership.is_leader()
            && cluster.node.level.get() >= level_of(&command)
            && known.has_volumes()
        {
            // A failed proposal is repeated in the next iteration.
            _ = cluster.propose_as_node(&command).await;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

fn known(cluster: &Group, is_confirmed: bool) -> Known {
    let state = cluster.state.read();
    let meta = state.meta();
    Known {
        directory: meta.directory.clone().unwrap_or_default(),
        members: Arc::clone(&meta.members),
        is_confirmed,
    }
}
