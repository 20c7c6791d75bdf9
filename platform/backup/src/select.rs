//! What `--only` selects, and which run a restore takes. A *selector* is `NAME`, `KIND/NAME` or `app/NAME`.

use std::collections::BTreeMap;

use quorate_api::proto::quorate as pb;
use quorate_cli::APPLICATION;
use quorate_client::ClientError;

use crate::clusters::origins;
use crate::folder::Folder;
use crate::session::Session;
use crate::{Group, Result};

pub fn application_name(saved: &pb::SavedApplication) -> &str {
    saved.application.as_ref().map_or("", |application| &application.name)
}

fn application_in(selector: &str) -> Option<&str> {
    selector.strip_prefix(APPLICATION)?.strip_prefix('/')
}

fn is_selected(group: Group<'_>, selector: &str) -> bool {
    match selector.split_once('/') {
        // The groups that could not be listed may include some of the application's.
        Some((APPLICATION, name)) => group.name == "*" || group.kind.is_owned_by(name, group.name),
        Some(qualified) => qualified == (group.noun(), group.name),
        None => selector == group.name,
    }
}

/// Removes from a manifest what `only` does not select. Fails for a selector that is unknown or ambiguous.
/// `source` names the manifest in that message.
pub fn narrow(
    session: &Session,
    manifest: &mut pb::BackupManifest,
    only: &[String],
    source: &str,
    remedy: &str,
) -> Result<()> {
    if only.is_empty() {
        return Ok(());
    }
    let groups = manifest.entries.iter().map(|entry| session.group(entry.group.as_ref()));
    let groups: Vec<_> = groups.collect::<Result<_>>()?;
    for selector in only {
        let named = groups.iter().filter(|group| is_selected(**group, selector));
        let choices = Vec::from_iter(named.map(|group| format!("{}/{selector}", group.noun())));
        let count = match application_in(selector) {
            Some(name) => usize::from(manifest.applications.iter().any(|it| application_name(it) == name)),
            None => choices.len(),
        };
        let refusal = match count {
            0 => {
                let unlisted = groups.iter().zip(&manifest.entries).find(|(group, _)| group.name == "*");
                format!("{source} has no {selector}: {}", unlisted.map_or(remedy, |(_, it)| &it.failure))
            }
            1 => continue,
            2 => format!("{source} has two of this name: write {}", choices.join(" or ")),
            _ => format!("{source} has several of this name: write {}", choices.join(" or ")),
        };
        return Err(ClientError::Input(refusal));
    }
    let selected =
        Vec::from_iter(groups.iter().filter(|group| only.iter().any(|it| is_selected(**group, it))));
    let all = manifest.applications.iter().filter_map(|saved| saved.application.as_ref());
    let owners = all.filter(|it| selected.iter().any(|group| group.kind.is_owned_by(&it.name, group.name)));
    manifest.owners.extend(owners.cloned());
    manifest.entries.retain(|entry| {
        session.group(entry.group.as_ref()).is_ok_and(|group| only.iter().any(|it| is_selected(group, it)))
    });
    manifest
        .applications
        .retain(|saved| only.iter().any(|it| application_in(it) == Some(application_name(saved))));
    Ok(())
}

/// Returns true if a run is of the whole cluster, or has saved all that `only` selects.
fn can_be_latest(session: &Session, manifest: &pb::BackupManifest, only: &[String]) -> bool {
    let has = |selector: &String| {
        let is_wanted = |entry: &&pb::BackupEntry| {
            session.group(entry.group.as_ref()).is_ok_and(|group| is_selected(group, selector))
        };
        let wanted = Vec::from_iter(manifest.entries.iter().filter(is_wanted));
        let is_included = match application_in(selector) {
            Some(_) => manifest.only.contains(selector),
            None => !wanted.is_empty(),
        };
        is_included && wanted.iter().all(|entry| entry.failure.is_empty())
    };
    manifest.only.is_empty() || !only.is_empty() && only.iter().all(has)
}

/// Fails unless all runs are known to be of one cluster. The newest run of a mixed folder may be that of the
/// empty cluster that has replaced a lost one.
fn check_one_cluster(folder: &Folder, runs: &[String]) -> Result<()> {
    let read = |run: &String| {
        let unreadable = |error| ClientError::Explained(Box::new(error), "name a run with --run".into());
        folder.manifest(run).map_err(unreadable)
    };
    let manifests: Vec<_> = runs.iter().map(read).collect::<Result<_>>()?;
    let mut newest =
        Vec::from_iter(BTreeMap::from_iter(origins(&manifests).into_iter().zip(runs)).into_values());
    if newest.len() < 2 {
        return Ok(());
    }
    newest.sort_unstable();
    let named = Vec::from_iter(newest.into_iter().rev().take(5).map(String::as_str)).join(", ");
    Err(ClientError::Input(format!(
        "{} may have runs of several clusters, whose newest are {named}: choose one with --run (see `quorate \
         backup list`)",
        folder.path
    )))
}

/// Returns the run that a restore takes, and the selected part of its manifest.
pub fn for_restore(
    session: &Session,
    folder: &Folder,
    wanted: &str,
    only: &[String],
) -> Result<(String, pb::BackupManifest)> {
    let newest = folder.find(wanted)?;
    let candidates = if wanted == newest { vec![newest] } else { folder.runs()? };
    check_one_cluster(folder, &candidates)?;
    for run in candidates.into_iter().rev() {
        let mut manifest = folder.manifest(&run)?;
        if run == wanted || can_be_latest(session, &manifest, only) {
            let remedy = format!("see `quorate backup list DIR --run {run}`");
            narrow(session, &mut manifest, only, &format!("run {run}"), &remedy)?;
            return Ok((run, manifest));
        }
    }
    Err(ClientError::Input(format!(
        "{} has only partial runs, and none has all that is to be restored: see --only and --run",
        folder.path
    )))
}
