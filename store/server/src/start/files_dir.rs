//! Opens the [`Folders`] of the blocks, and checks them against the member's identity and state in the data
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
use quorate_node::identity::Identity;
use quorate_node::volumes::{Folders, Holder, Known};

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
            Ok(folders(config, initial.identity, Origin::Founded).preview(&known)?)
        }
        _ => Ok(()),
    }
}

/// Opens the folders of this member's blocks.
///
/// # Errors
/// Fails if the folder is missing, belongs to another member, or is in use.
pub fn open(config: &Config, opened: &Opened) -> Result<Folders, StartError> {
    let (first, meta) = (&opened.groups[0], opened.groups[0].state.meta());
    let members = match &opened.roster {
        Some(roster) => {
            let removed: BTreeSet<u64> = roster.removed.iter().copied().collect();
            Arc::new(Members::from_parts(Vec::new(), removed).unwrap_or_default())
        }
        None => Arc::clone(&meta.members),
    };
    let known = Known { directory: meta.directory.clone().unwrap_or_default(), members, is_confirmed: false };
    let folders = folders(config, opened.identity, origin(config, first, &known));
    folders.open(&known)?;
    config.files_directories().iter().for_each(|directory| private::close(directory));
    Ok(folders)
}

fn folders(config: &Config, identity: Identity, origin: Origin) -> Folders {
    let holder = Holder { cluster: identity.cluster, member: identity.member, origin };
    Folders::new(&config.files, &config.data_dir, holder, entropy())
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
