//! Which runs of a folder are known to be of the same cluster.
//!
//! From level 8 on, a run has its cluster's random identity. An earlier run has the random id of the object
//! store, if the cluster had one, and later runs link that id to the identity. A run with neither could be of
//! any cluster, so it counts as the only run of its own.

use quorate_api::proto::quorate as pb;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    Cluster(u64),
    Store(u64),
    /// The run at this position.
    Unknown(usize),
}

/// Returns the origin of each run.
pub fn origins(runs: &[pb::BackupManifest]) -> Vec<Origin> {
    let ids = Vec::from_iter(
        runs.iter().map(|run| run.settings.as_ref().map_or((0, 0), |it| (it.cluster, it.store_id))),
    );
    let origin = |(at, &(cluster, store)): (usize, &(u64, u64))| match (cluster, store) {
        (0, 0) => Origin::Unknown(at),
        (0, _) => ids
            .iter()
            .find(|it| it.0 != 0 && it.1 == store)
            .map_or(Origin::Store(store), |it| Origin::Cluster(it.0)),
        _ => Origin::Cluster(cluster),
    };
    ids.iter().enumerate().map(origin).collect()
}
