//! The flags of `quorate snapshot restore`, which are those of `etcdutl`.

use std::path::PathBuf;

/// A function that creates a data directory for `quorate snapshot restore`. Its error is the message for the
/// user.
pub type RestoreFn = fn(&Restore) -> Result<(), String>;

/// Is printed whenever a snapshot is restored or loaded. A snapshot does not say when it was taken.
pub const RIGHTS_OF_SNAPSHOT: &str = "users, passwords and roles are the snapshot's: withdraw again what you have withdrawn since it was taken";

/// Create the data directory for a member of a new cluster from a snapshot
#[derive(Debug, Clone, clap::Args)]
pub struct Restore {
    /// Snapshot file written by `snapshot save`
    pub file: PathBuf,
    /// Data directory to create [default: NAME.etcd]
    #[arg(long)]
    pub data_dir: Option<String>,
    /// Directory for the write-ahead log [default: inside the data directory]
    #[arg(long)]
    pub wal_dir: Option<String>,
    /// The member's name
    #[arg(long, default_value = "default")]
    pub name: String,
    /// All members of the new cluster, as NAME=PEER_URL, separated by commas
    #[arg(long, default_value = "default=http://localhost:2380")]
    pub initial_cluster: String,
    #[arg(long, default_value = "etcd-cluster")]
    pub initial_cluster_token: String,
    /// This member's peer URLs, as listed in --initial-cluster
    #[arg(long, default_value = "http://localhost:2380")]
    pub initial_advertise_peer_urls: String,
    /// The consensus protocol of the new cluster
    #[arg(long, default_value = "raft")]
    pub protocol: String,
    /// Do not verify the snapshot's hash; needed for a copy of a member's `db` file, which has no hash
    #[arg(long)]
    pub skip_hash_check: bool,
    /// Continue at the snapshot's revision, with its history. Clients that have seen later revisions then
    /// miss changes. Give it to all members or to none
    #[arg(long)]
    pub keep_history: bool,
    /// Raise the revision by at least this number
    #[arg(long, default_value_t = 0)]
    pub bump_revision: u64,
    /// Compact the history up to the new revision. That happens anyway, unless --keep-history is given
    #[arg(long, requires = "bump_revision", conflicts_with = "keep_history")]
    pub mark_compacted: bool,
    /// Restore the snapshot of a closed keyspace, although every client of the new cluster can then read it
    #[arg(long)]
    pub accept_open_target: bool,
}
