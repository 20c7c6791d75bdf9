//! The flags of `quorate snapshot restore`, which are those of `etcdutl`.

use std::path::PathBuf;

/// Makes the data directory that the flags describe. The error is the message for the user.
pub type RestoreFn = fn(&Restore) -> Result<(), String>;

/// Make the data directory of a member of a new cluster
#[derive(Debug, Clone, clap::Args)]
pub struct Restore {
    /// What `snapshot save` has stored
    pub file: PathBuf,
    /// The directory to make; [default: NAME.etcd]
    #[arg(long)]
    pub data_dir: Option<String>,
    /// Directory for the log [default: inside the data directory]
    #[arg(long)]
    pub wal_dir: Option<String>,
    /// The member's name
    #[arg(long, default_value = "default")]
    pub name: String,
    /// All members of the new cluster
    #[arg(long, default_value = "default=http://localhost:2380")]
    pub initial_cluster: String,
    #[arg(long, default_value = "etcd-cluster")]
    pub initial_cluster_token: String,
    /// This member's URLs in --initial-cluster
    #[arg(long, default_value = "http://localhost:2380")]
    pub initial_advertise_peer_urls: String,
    /// The consensus protocol of the new cluster
    #[arg(long, default_value = "raft")]
    pub protocol: String,
    /// Accept a file without a hash: a copy of a member's file `db`
    #[arg(long)]
    pub skip_hash_check: bool,
    /// Add this to the last revision, so that it is greater than any that a client has seen
    #[arg(long, default_value_t = 0)]
    pub bump_revision: u64,
    /// Compact everything up to the last revision, so that clients watch anew; needs --bump-revision
    #[arg(long, requires = "bump_revision")]
    pub mark_compacted: bool,
}
