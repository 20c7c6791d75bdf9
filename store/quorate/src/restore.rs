//! `quorate snapshot restore`: creates a data directory from a snapshot of etcd or Quorate. The command takes
//! the same flags as etcd's tool `etcdutl`.

use quorate_ctl::Restore;
use quorate_server::{Revisions, Snapshot};

use crate::flags::{self, FlagError, Parsed};

/// Runs `quorate snapshot restore`.
///
/// # Errors
/// Fails if the snapshot file, the flags or the data directory cannot be used.
pub(crate) fn run(restore: &Restore) -> Result<(), String> {
    let name = &restore.name;
    let data_dir = restore.data_dir.clone().unwrap_or_else(|| format!("{name}.etcd"));
    let mut words = vec![
        format!("--name={name}"),
        format!("--data-dir={data_dir}"),
        format!("--initial-cluster={}", restore.initial_cluster),
        format!("--initial-cluster-token={}", restore.initial_cluster_token),
        format!("--initial-advertise-peer-urls={}", restore.initial_advertise_peer_urls),
        format!("--protocol={}", restore.protocol),
    ];
    words.extend(restore.wal_dir.iter().map(|directory| format!("--wal-dir={directory}")));
    write_directory(restore, &words).map_err(|error| error.to_string())?;
    eprintln!("restored {} into {data_dir}: start the member with the same flags", restore.file.display());
    eprintln!("{}", quorate_ctl::RIGHTS_OF_SNAPSHOT);
    Ok(())
}

fn write_directory(restore: &Restore, words: &[String]) -> Result<(), Box<dyn std::error::Error>> {
    // The environment is ignored, because its settings are meant for a running member.
    let Parsed::Values(values) = flags::parse(words, [])? else {
        return Err(FlagError::Syntax(words.join(" ")).into());
    };
    let revisions = Revisions { bump: restore.bump_revision, mark_compacted: restore.mark_compacted };
    let snapshot = Snapshot {
        path: restore.file.clone(),
        skip_hash_check: restore.skip_hash_check,
        revisions,
        keeps_history: restore.keep_history,
        may_open: restore.accept_open_target,
    };
    quorate_server::restore(&values.resolve()?.config, &snapshot)?;
    Ok(())
}
