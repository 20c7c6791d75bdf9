//! Handles the files that earlier runs have left in the data directory and in `--wal-dir`.
//!
//! Only two kinds of leftovers are ever deleted. One is the first group's state, if reading it shows that it
//! holds nothing but the initial members. The other is the symbolic link to the log, if its target is known
//! not to exist. An I/O error never counts as "not found". Any other leftover makes the start fail, or is
//! moved aside if `--replace-lost-disk` is set.

use std::io::ErrorKind;
use std::path::Path;

use quorate_kv::{Meta, Storage};
use quorate_storage::Store;
use quorate_wal::{RealDisk, Wal};

use super::data_dir::{files, remove_state};
use super::error::{StartError, io};
use super::private;
use quorate_config::Config;
use quorate_node::groups::{FIRST_GROUP, GroupId};

/// Returns true if the path exists, following symbolic links.
pub fn exists(path: &Path) -> Result<bool, StartError> {
    path.try_exists().map_err(io(format!("cannot look for {}", path.display())))
}

/// Returns the first group, and every other group that has a state in the data directory.
pub fn groups(config: &Config) -> Result<Vec<GroupId>, StartError> {
    let directory = &config.data_dir;
    let fail = || io(format!("cannot list {}", directory.display()));
    let mut groups = vec![FIRST_GROUP];
    for entry in std::fs::read_dir(directory).map_err(fail())? {
        let name = entry.map_err(fail())?.file_name();
        let id = name.to_str().and_then(|name| name.strip_prefix("state-")?.parse::<GroupId>().ok());
        groups.extend(id);
    }
    Ok(groups)
}

/// Prepares the data directory for the member's first start. The directory has no log yet. If an earlier
/// first start was interrupted and has left the first group's state there, that state is removed.
///
/// # Errors
/// Fails if the directory holds any other state, or if `--wal-dir` holds a log.
pub fn clear(config: &Config) -> Result<(), StartError> {
    if let Some(log) = &config.wal_dir
        && exists(log)?
        && Wal::identity(&RealDisk::open(log)?)?.is_some()
    {
        return Err(StartError::StateLost { directory: config.data_dir.clone(), log: log.clone() });
    }
    let (files, link) = (files(config, FIRST_GROUP), config.data_dir.join("wal"));
    let lost = || StartError::LogLost { directory: config.data_dir.clone() };
    if groups(config)?.len() > 1 {
        return Err(lost());
    }
    if !exists(&files.directory)? {
        return Ok(());
    }
    // A dangling link means that a log existed and is lost, since the link is created after its target.
    if link.is_symlink() && !exists(&link)? {
        return Err(lost());
    }
    // The applied index alone does not prove that a state is new: one restored from a snapshot is also at
    // index 1. So check the revision as well.
    let is_new = |meta: &Meta| meta.applied_index <= 1 && meta.revision == Meta::default().revision;
    match Store::open(&files.directory, &files.options).map(|store| is_new(&store.meta())) {
        Ok(true) => remove_state(&files),
        Err(error) if !error.is_damage() => Err(error.into()),
        _ => Err(lost()),
    }
}

/// With `--wal-dir`, creates the log's directory there, and a link to it in the data directory.
pub fn link_log(config: &Config) -> Result<(), StartError> {
    let (Some(target), link) = (&config.wal_dir, config.data_dir.join("wal")) else { return Ok(()) };
    let absolute = |path| std::path::absolute(path).map_err(io("cannot find --wal-dir"));
    let target = absolute(target)?;
    if target == absolute(&link)? || std::fs::read_link(&link).is_ok_and(|linked| linked == target) {
        return Ok(());
    }
    if exists(&link)? {
        return Err(StartError::LogElsewhere { link, directory: target });
    }
    // Remove any dangling link, which is left over if the log's directory was moved.
    let unlinked = match std::fs::remove_file(&link) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    };
    unlinked
        .and_then(|()| private::create(&target))
        .and_then(|()| std::os::unix::fs::symlink(&target, &link))
        .map_err(io(format!("cannot put the log into {} (--wal-dir)", target.display())))
}

/// Renames what remains of the data directory and the log, for `--replace-lost-disk`.
pub fn move_aside(config: &Config) -> Result<(), StartError> {
    let directory = &config.data_dir;
    let has_rest = exists(directory)?
        && (exists(&directory.join("wal"))?
            || exists(&directory.join("state"))?
            || groups(config)?.len() > 1);
    if has_rest && let Some(aside) = quorate_storage::move_aside(directory, "lost")? {
        tracing::warn!(aside = %aside.display(), "what was left of the data directory is kept there");
    }
    if let Some(log) = &config.wal_dir
        && exists(log)?
        && let Some(aside) = quorate_storage::move_aside(log, "lost")?
    {
        tracing::warn!(aside = %aside.display(), "what was left of the log is kept there");
    }
    Ok(())
}
