//! Restores a snapshot of etcd or Quorate: creates the data directory for one member of a new cluster.
//!
//! Every member of the new cluster is given the same file and the same flags, so all begin with the same
//! state. The directory is created atomically, because a partial one would look like the first start of an
//! empty cluster. Only the staging directory `<data-dir>.restoring` is ever deleted. An existing data
//! directory is replaced only if listing it shows that it is empty.
//!
//! Source: etcd's `etcdutl/snapshot/v3_snapshot.go`.

use std::path::Path;

use super::data_dir::{self, Snapshot};
use super::error::{StartError, io};
use super::leftovers::exists;
use quorate_config::Config;
use quorate_node::identity::InitialCluster;

/// Creates `config.data_dir` from a snapshot. The member can then be started with the same configuration.
///
/// # Errors
/// Fails if the directory exists and is not empty, if the configuration is not that of an initial member, or
/// if the snapshot cannot be read. In these cases no directory is created.
pub fn restore(config: &Config, snapshot: &Snapshot) -> Result<(), StartError> {
    config.validate()?;
    let initial = InitialCluster::of(config).expect("a valid configuration lists this member");
    let directory = &config.data_dir;
    let list = || std::fs::read_dir(directory).map_err(io(format!("cannot list {}", directory.display())));
    if exists(directory)? && list()?.next().is_some() {
        return Err(StartError::NotEmpty { directory: directory.clone() });
    }
    let mut name = directory.file_name().unwrap_or_default().to_owned();
    name.push(".restoring");
    let staging = Config { data_dir: directory.with_file_name(name), ..config.clone() };
    remove(&staging.data_dir)?;
    let made = data_dir::restore(&staging, config.protocol.name(), &initial, snapshot).and_then(|()| {
        // The rename replaces an empty directory, but fails on a mount point.
        let moved = std::fs::rename(&staging.data_dir, directory);
        moved.map_err(io(format!("cannot create {}", directory.display())))?;
        let parent = directory.parent().filter(|parent| !parent.as_os_str().is_empty());
        let parent = std::fs::File::open(parent.unwrap_or(Path::new(".")));
        parent.and_then(|parent| parent.sync_all()).map_err(io("cannot make the new directory durable"))
    });
    if made.is_err() {
        remove(&staging.data_dir)?;
    }
    made
}

fn remove(directory: &Path) -> Result<(), StartError> {
    match std::fs::remove_dir_all(directory) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(io(format!("cannot remove {}", directory.display()))(error))
        }
        _ => Ok(()),
    }
}
