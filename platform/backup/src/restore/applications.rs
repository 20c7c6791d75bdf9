//! Restores applications. Each is reserved before its parts, so that it owns them at all times. It gets its
//! logins only once all of them are back: a client that could log in earlier might create a part anew, which
//! would block its restore.

use std::collections::BTreeSet;

use quorate_api::levels;
use quorate_api::proto::etcdserverpb::StatusRequest;
use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use quorate_kv::application::PORTS;

use super::Task;
use crate::kind::Group;
use crate::select::application_name;
use crate::session::Session;
use crate::{Location, Result};

type Entries<'a> = [(Group<'a>, &'a pb::BackupEntry)];

fn owns(saved: &pb::SavedApplication, group: Group<'_>) -> bool {
    group.kind.is_owned_by(application_name(saved), group.name)
}

pub fn is_owned(manifest: &pb::BackupManifest, group: Group<'_>) -> bool {
    manifest.applications.iter().any(|saved| owns(saved, group))
}

/// What the restored applications may own. Each item is an application with a `KIND/NAME`.
pub struct Parts {
    /// What may exist before the application does.
    adoptable: Vec<(String, String)>,
    all: Vec<(String, String)>,
}

impl Parts {
    /// `run` is the run's folder.
    pub fn of(
        session: &Session,
        manifest: &pb::BackupManifest,
        entries: &Entries<'_>,
        run: &Location,
        may_adopt: bool,
    ) -> Result<Parts> {
        let names = Vec::from_iter(manifest.applications.iter().map(application_name));
        let files = Vec::from_iter(entries.iter().map(|(group, _)| (*group, group.file(run))));
        let mut further = Vec::new();
        for kind in session.kinds.iter().filter(|_| !names.is_empty()) {
            further.extend(kind.further_parts(session, &names, &files, may_adopt)?);
        }
        let mut all = further.clone();
        for name in &names {
            let owned = entries.iter().filter(|(group, _)| group.kind.is_owned_by(name, group.name));
            all.extend(owned.map(|(group, _)| ((*name).into(), format!("{}/{}", group.noun(), group.name))));
        }
        Ok(Parts { adoptable: if may_adopt { all.clone() } else { further }, all })
    }
}

fn request(saved: &pb::SavedApplication, parts: &[(String, String)]) -> pb::ApplicationRestoreRequest {
    let owned = parts.iter().filter(|(owner, _)| owner == application_name(saved));
    let parts = owned.map(|(_, part)| part.clone()).collect();
    pb::ApplicationRestoreRequest { saved: Some(saved.clone()), parts, ..Default::default() }
}

/// Fails if the run has applications, and a member could not reserve them.
pub fn check_level(session: &Session, manifest: &pb::BackupManifest) -> Result<()> {
    if manifest.applications.is_empty() || session.call(&StatusRequest {})?.level >= levels::OWNERS {
        return Ok(());
    }
    Err(ClientError::Input(format!(
        "applications are restored only at level {}: see `quorate upgrade`, or name other parts with --only",
        levels::OWNERS
    )))
}

/// Reserves the application that is restored with the task's group. Returns false if there is none, or if the
/// cluster had one of its name.
pub fn reserve(task: &Task<'_>, parts: &Parts) -> Result<bool> {
    let Some(saved) = task.manifest.applications.iter().find(|saved| owns(saved, task.group)) else {
        return Ok(false);
    };
    let request = pb::ApplicationRestoreRequest { reserve: true, ..request(saved, &parts.adoptable) };
    Ok(!task.session.call(&request)?.existed)
}

/// Fails if an application exists or would be refused, before any of its data is restored.
pub fn check(session: &Session, manifest: &pb::BackupManifest, parts: &Parts) -> Result<()> {
    for saved in &manifest.applications {
        let request = pb::ApplicationRestoreRequest { dry_run: true, ..request(saved, &parts.adoptable) };
        if session.call(&request)?.existed {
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
    parts: &Parts,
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
            None => session.call(&request(saved, &parts.all)),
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
