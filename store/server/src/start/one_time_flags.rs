//! Refuses a flag that gives data up at two starts in a row.
//!
//! Such a flag expresses a decision about one failure. If it stayed in the configuration, it would also
//! decide about the next, which may be only a late peer or a disk that is not mounted. So a file in the data
//! directory records its use, until the member is started without it.
//!
//! * The use is recorded after the disks are opened, and before the member serves. So a start that was
//!   refused or crashed earlier can be repeated.
//! * The record is deleted before the disks are opened, because a start may fail for lack of that very flag.
//! * A new member ignores `--force-new-cluster`, but records it, since its second start would obey it.
//!
//! `--replace-lost-disk` cannot be recorded, and need not be: it deletes nothing, and the cluster grants it
//! only if every group has a majority without this member.

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use quorate_config::Config;

use super::error::{StartError, io};
use super::leftovers::exists;

/// Returns the names of the flags that are set, or of those that are not.
fn flags(config: &Config, are_set: bool) -> impl Iterator<Item = &'static str> {
    let all = [
        ("force-new-cluster", config.force_new_cluster),
        ("replace-lost-files", config.files.replace_lost),
        ("adopt-files-dir", config.files.adopt),
    ];
    all.into_iter().filter_map(move |(flag, is_set)| (is_set == are_set).then_some(flag))
}

fn marker(config: &Config, flag: &str) -> PathBuf {
    config.data_dir.join(format!("used-{flag}"))
}

/// Allows the flags that this start lacks to be used again.
///
/// # Errors
/// Fails if a flag is left over from the last start, or on a disk error.
pub fn check(config: &Config) -> Result<(), StartError> {
    for flag in flags(config, true) {
        if exists(&marker(config, flag))? {
            return Err(StartError::FlagUsed { flag });
        }
    }
    for path in flags(config, false).map(|flag| marker(config, flag)) {
        if path.exists() {
            fs::remove_file(&path).map_err(io(format!("cannot delete {}", path.display())))?;
        }
    }
    Ok(())
}

/// Records the flags of this start.
///
/// # Errors
/// Fails if the record cannot be made durable.
pub fn record(config: &Config) -> Result<(), StartError> {
    flags(config, true).map(|flag| marker(config, flag)).try_for_each(|path| {
        let created = File::options().write(true).create(true).truncate(true).mode(0o600).open(&path);
        created
            .and_then(|file| file.sync_all())
            .and_then(|()| File::open(&config.data_dir)?.sync_all())
            .map_err(io(format!("cannot create {}", path.display())))
    })
}
