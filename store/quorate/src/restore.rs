//! `quorate snapshot restore`: a data directory from a snapshot of etcd or Quorate, with the flags of
//! `etcdutl`.

use std::path::PathBuf;

use quorate_server::{Revisions, Snapshot};

use crate::flags::{self, FlagError, Parsed};

/// Make the data directory of a member of a new cluster
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Restore {
    /// What `snapshot save` has stored
    file: PathBuf,
    /// The directory to make; [default: NAME.etcd]
    #[arg(long)]
    data_dir: Option<String>,
    /// Directory for the log [default: inside the data directory]
    #[arg(long)]
    wal_dir: Option<String>,
    /// The member's name
    #[arg(long, default_value = "default")]
    name: String,
    /// All members of the new cluster
    #[arg(long, default_value = "default=http://localhost:2380")]
    initial_cluster: String,
    #[arg(long, default_value = "etcd-cluster")]
    initial_cluster_token: String,
    /// This member's URLs in --initial-cluster
    #[arg(long, default_value = "http://localhost:2380")]
    initial_advertise_peer_urls: String,
    /// The consensus protocol of the new cluster
    #[arg(long, default_value = "raft")]
    protocol: String,
    /// Accept a file without a hash: a copy of a member's file `db`
    #[arg(long)]
    skip_hash_check: bool,
    /// Add this to the last revision, so that it is greater than any that a client has seen
    #[arg(long, default_value_t = 0)]
    bump_revision: u64,
    /// Compact everything up to the last revision, so that clients watch anew; needs --bump-revision
    #[arg(long, requires = "bump_revision")]
    mark_compacted: bool,
}

impl Restore {
    /// # Errors
    /// A problem with the file, the flags or the directory.
    pub(crate) fn run(&self) -> Result<(), String> {
        let (data_dir, name) = (self.data_dir.clone(), &self.name);
        let data_dir = data_dir.unwrap_or_else(|| format!("{name}.etcd"));
        let mut words = vec![
            format!("--name={name}"),
            format!("--data-dir={data_dir}"),
            format!("--initial-cluster={}", self.initial_cluster),
            format!("--initial-cluster-token={}", self.initial_cluster_token),
            format!("--initial-advertise-peer-urls={}", self.initial_advertise_peer_urls),
            format!("--protocol={}", self.protocol),
        ];
        words.extend(self.wal_dir.iter().map(|directory| format!("--wal-dir={directory}")));
        self.restore(&words).map_err(|error| error.to_string())?;
        eprintln!("restored {} into {data_dir}: start the member with the same flags", self.file.display());
        Ok(())
    }

    fn restore(&self, words: &[String]) -> Result<(), Box<dyn std::error::Error>> {
        // The environment is ignored, because its settings are meant for a running member.
        let Parsed::Values(values) = flags::parse(words, [])? else {
            return Err(FlagError::Syntax(words.join(" ")).into());
        };
        let revisions = Revisions { bump: self.bump_revision, mark_compacted: self.mark_compacted };
        let (path, skip_hash_check) = (self.file.clone(), self.skip_hash_check);
        quorate_server::restore(&values.resolve()?.config, &Snapshot { path, skip_hash_check, revisions })?;
        Ok(())
    }
}
