//! Opens the [`Folder`] of the blocks, and checks it against the member's identity and state in the data
//! directory. This happens before the member runs, so that a folder that is missing or belongs to another
//! member makes the start fail.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_files::folder::Origin;
use quorate_keyspace::request::decode_request;
use quorate_kv::{Command, DirectoryChange, GroupKind, Members};
use quorate_protocol::{Entry, EntryKind};

use super::bootstrap::Bootstrap;
use super::data_dir::{self, Opened, OpenedGroup};
use super::error::StartError;
use super::leftovers::exists;
use super::private;
use quorate_config::Config;
use quorate_node::entropy;
use quorate_node::groups::FIRST_GROUP;
use quorate_node::volumes::{Folder, Known};

/// Refuses to initialize an empty data directory if the folder of blocks already contains blocks. The data
/// directory may look empty only because its disk is not mounted.
///
/// # Errors
/// Fails if a new cluster would be founded while the folder has old blocks.
pub fn check_before_founding(config: &Config, found: &Bootstrap) -> Result<(), StartError> {
    match found {
        // Skip the check if the first group's state exists. A state without a log is refused later, with a
        // better error.
        Bootstrap::NewCluster(initial) if !exists(&data_dir::files(config, FIRST_GROUP).directory)? => {
            let known = Known { directory: Arc::default(), members: Arc::default(), is_confirmed: false };
            Ok(Folder::new(config, initial.identity, Origin::Founded, 0).preview(&known)?)
        }
        _ => Ok(()),
    }
}

/// Opens the folder of this member's blocks.
///
/// # Errors
/// Fails if the folder is missing, belongs to another member, or is in use.
pub fn open(config: &Config, opened: &Opened) -> Result<Folder, StartError> {
    let (first, meta) = (&opened.groups[0], opened.groups[0].state.meta());
    let members = match &opened.roster {
        Some(roster) => {
            let removed: BTreeSet<u64> = roster.removed.iter().copied().collect();
            Arc::new(Members::from_parts(Vec::new(), removed).unwrap_or_default())
        }
        None => Arc::clone(&meta.members),
    };
    let known = Known { directory: meta.directory.clone().unwrap_or_default(), members, is_confirmed: false };
    let folder = Folder::new(config, opened.identity, origin(config, first, &known), entropy());
    folder.open(&known)?;
    private::close(&config.files_directory());
    Ok(folder)
}

fn origin(config: &Config, first: &OpenedGroup, known: &Known) -> Origin {
    let log = &first.recovered;
    let has_no_log = log.entries.is_empty() && log.held.index.0 == 0 && log.base.index.0 == 0;
    match first.state.meta().applied_index {
        0 if has_no_log && config.replace_lost_disk => Origin::Replaced,
        0 if has_no_log => Origin::Joined,
        1 if has_no_log => Origin::Founded,
        // The log shows that the member has run, but its state is lost. Whether there were volumes is
        // unknown, so assume that there were.
        0 => Origin::Restarted { has_volumes: true },
        // After a crash the first group's state may lag behind the log. So also search the log for an entry
        // that creates volumes.
        _ => {
            Origin::Restarted { has_volumes: known.has_volumes() || log.entries.iter().any(creates_volumes) }
        }
    }
}

fn creates_volumes(entry: &Entry) -> bool {
    entry.kind == EntryKind::Command
        && decode_request(entry.data.clone()).is_ok_and(|request| {
            matches!(
                request.command,
                Command::Keyspace(DirectoryChange::CreateAll { kind: GroupKind::Volume, .. })
            )
        })
}
