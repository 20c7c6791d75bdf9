//! Restores applications. Each comes after its parts, and only if all of those are back: a client that could
//! log in earlier might create a part anew, which would block its restore.

use std::collections::BTreeSet;

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use quorate_kv::application::PORTS;

use crate::Result;
use crate::kind::Group;
use crate::select::application_name;
use crate::session::Session;

type Entries<'a> = [(Group<'a>, &'a pb::BackupEntry)];

fn owns(saved: &pb::SavedApplication, group: Group<'_>) -> bool {
    group.kind.is_owned_by(application_name(saved), group.name)
}

pub fn is_owned(manifest: &pb::BackupManifest, group: Group<'_>) -> bool {
    manifest.applications.iter().any(|saved| owns(saved, group))
}

fn call(
    session: &Session,
    saved: &pb::SavedApplication,
    entries: &Entries<'_>,
    dry_run: bool,
) -> Result<pb::ApplicationRestoreResponse> {
    let owned = entries.iter().filter(|(group, _)| owns(saved, *group));
    let parts = owned.map(|(group, _)| format!("{}/{}", group.noun(), group.name)).collect();
    session.call(&pb::ApplicationRestoreRequest { saved: Some(saved.clone()), parts, dry_run })
}

/// Fails if an application exists or would be refused, before any of its data is restored.
pub fn check(session: &Session, manifest: &pb::BackupManifest, entries: &Entries<'_>) -> Result<()> {
    for saved in &manifest.applications {
        if call(session, saved, entries, true)?.existed {
            let name = application_name(saved);
            return Err(ClientError::Input(format!(
                "the application {name} exists, so nothing is restored: leave it out of --only, name single \
                 parts of it, or move it to the trash with `quorate app delete {name}`"
            )));
        }
    }
    Ok(())
}

/// Returns the applications that are restored, and adds the others to `failed`, which has the failed groups.
pub fn restore(
    session: &Session,
    manifest: &pb::BackupManifest,
    entries: &Entries<'_>,
    failed: &mut Vec<String>,
) -> Result<Vec<String>> {
    let mut restored = Vec::new();
    for saved in &manifest.applications {
        let subject = format!("application {}", application_name(saved));
        let result = match entries.iter().find(|(it, _)| owns(saved, *it) && failed.contains(&it.to_string()))
        {
            Some((group, _)) => Err(ClientError::Input(format!(
                "it waits for {group}; if it is missing, `quorate app create --adopt` makes it anew"
            ))),
            None => call(session, saved, entries, false),
        };
        match result {
            Ok(pb::ApplicationRestoreResponse { existed, from_trash }) => {
                if existed {
                    session
                        .warn(format_args!("{subject} exists, and keeps its credentials, grants and quotas"));
                } else if from_trash {
                    session.warn(format_args!(
                        "{subject} has the credentials, grants and quotas with which it went to the trash"
                    ));
                } else {
                    super::rights::warn(
                        session,
                        manifest,
                        &format!("the credentials and grants of {subject}"),
                    );
                }
                restored.push(subject);
            }
            Err(error @ ClientError::Unreachable(_)) => return Err(error),
            Err(error) => {
                session.warn(format_args!("{subject}: {error}"));
                failed.push(subject);
            }
        }
    }
    Ok(restored)
}

/// Returns the port that an earlier attempt has given to the group, or else `saved`, or else a free one. That
/// is taken from the top, where it is unlikely to be another saved group's.
pub fn port(session: &Session, group: Group<'_>, saved: u32) -> Result<u32> {
    let mut taken = BTreeSet::new();
    for other in &session.plan()?.groups {
        let other = session.group(Some(other))?;
        match other.kind.port(other.saved) {
            port @ 1.. if other.noun() == group.noun() && other.name == group.name => return Ok(port),
            port => taken.insert(port),
        };
    }
    Ok([saved]
        .into_iter()
        .chain(PORTS.rev().map(u32::from))
        .find(|port| !taken.contains(port))
        .unwrap_or(saved))
}
