//! Checks the [`Folders`] of this member's blocks once a second, and assigns an id to the object store.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, join4};
use quorate_disks::{Folders, IndexMaintenance, Known};
use quorate_kv::{Command, DirectoryChange, levels};
use quorate_pool::next_period;
use quorate_volumes::{Request, Volumes};

use crate::cluster::Cluster;

const INTERVAL: Duration = Duration::from_secs(1);

/// Checks the folders of blocks periodically, until the member stops. A disk that hangs delays no other.
pub async fn watch_folders(cluster: Arc<Cluster>, folders: Arc<Folders>, volumes: Volumes) {
    let checks = (0..folders.count()).map(|number| watch_folder(&cluster, &folders, number, &volumes));
    let indexes = (0..folders.count()).map(|number| maintain_index(&cluster, &folders, number));
    join4(
        join_all(checks),
        join_all(indexes),
        watch_failures(&cluster, &folders),
        remove_duplicates(&folders),
    )
    .await;
}

/// Looks for disks that hang, and records an event when a folder begins or ceases to fail.
async fn watch_failures(cluster: &Cluster, folders: &Folders) {
    let mut failed = vec![false; folders.count()];
    loop {
        next_period(INTERVAL).await;
        folders.tick();
        for (number, had_failed) in failed.iter_mut().enumerate() {
            let state = folders.state_of(number);
            let has_failed = state.failure.is_some();
            if std::mem::replace(had_failed, has_failed) != has_failed {
                let action = if has_failed { "fault began" } else { "fault ended" };
                cluster.node.events.note(action, &format!("failed_folder {}", state.path.display()));
            }
        }
    }
}

async fn maintain_index(cluster: &Cluster, folders: &Arc<Folders>, number: usize) {
    let mut maintenance = IndexMaintenance::new(folders, number);
    loop {
        let may_save = cluster.node.level.get() >= levels::PAGED_INDEXES;
        let step = tokio::task::spawn_blocking(move || {
            maintenance.step(may_save);
            maintenance
        });
        let Ok(returned) = step.await else { return };
        maintenance = returned;
        next_period(INTERVAL).await;
    }
}

async fn remove_duplicates(folders: &Arc<Folders>) {
    while folders.count() > 1 {
        let searched = Arc::clone(folders);
        _ = tokio::task::spawn_blocking(move || searched.remove_duplicates()).await;
        next_period(INTERVAL).await;
    }
}

async fn watch_folder(cluster: &Cluster, folders: &Arc<Folders>, number: usize, volumes: &Volumes) {
    let mut is_confirmed = false;
    loop {
        let has_failed = folders.state_of(number).failure.is_some();
        // To decide to which member the folder of blocks belongs, `check` may need an up-to-date cluster
        // directory, which takes a linearizable read. Until that is decided, the folder counts as failed, so
        // only a failed folder needs that read.
        is_confirmed = is_confirmed || (has_failed && cluster.first.confirm_read().await.is_ok());
        let Some(known) = known(cluster, is_confirmed) else { return };
        let checked = Arc::clone(folders);
        match tokio::task::spawn_blocking(move || checked.check(number, &known)).await {
            Ok(Ok(true)) => _ = volumes.serve(Request::Repair).await,
            Ok(Ok(false)) => {}
            Ok(Err(error)) => return cluster.node.stop_signal.fail(error.to_string()),
            Err(_) => return,
        }
        next_period(INTERVAL).await;
    }
}

/// Gives the object store an id, and returns once the store has one. If this member is the leader, it
/// proposes the random `id` as soon as there are volumes and the cluster's level allows the command.
pub async fn identify_store(cluster: Arc<Cluster>, id: u64) {
    let command = Command::Keyspace(DirectoryChange::IdentifyStore { id });
    loop {
        let Some(known) = known(&cluster, false) else { return };
        if known.directory.store_id().is_some() {
            return;
        }
        if cluster.first.leadership.is_leader()
            && cluster.node.level.get() >= command.level()
            && known.has_volumes()
        {
            // A failed proposal is repeated in the next iteration.
            _ = cluster.propose(&command).await;
        }
        next_period(INTERVAL).await;
    }
}

fn known(cluster: &Cluster, is_confirmed: bool) -> Option<Known> {
    cluster.read_meta(|meta| Known {
        directory: meta.directory.clone().unwrap_or_default(),
        members: Arc::clone(&meta.members),
        is_confirmed,
    })
}
