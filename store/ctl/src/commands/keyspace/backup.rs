//! Keyspaces in backups. A keyspace's file is a snapshot in etcd's format. A restore creates the keyspace
//! closed, loads the snapshot, which opens it, and then gives the keyspace its settings.

use std::io::Read;

use bytes::Bytes;
use quorate_api::levels;
use quorate_api::metadata::AWAIT_LOAD;
use quorate_api::proto::etcdserverpb::{MemberListRequest, StatusRequest};
use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::saved_group::Kind as Saved;
use quorate_backup::session::Session;
use quorate_backup::{Group, Kind, Location, Result, Run, Task, failed, sealed};
use quorate_cli::incomplete;
use quorate_client::{ClientError, Connection};

use crate::commands::load::too_low;

const DEFAULT_KEYSPACE: &str = "default";

const PART_BYTES: usize = 256 << 10;

/// While a snapshot is loaded, the quota of the keyspace is this much plus four times the size of the
/// snapshot.
const BASE_QUOTA_BYTES: u64 = 256 << 20;

#[derive(Debug, Clone, Default, clap::Args)]
pub struct KeyspaceBackup {
    /// Continue each keyspace at the saved revision, with its history. Clients that have seen later revisions
    /// then miss changes
    #[arg(long, conflicts_with = "bump_revision")]
    keep_history: bool,
    /// Raise the revision of every restored keyspace by at least this number
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(..1 << 61))]
    bump_revision: Option<u64>,
}

impl Kind for KeyspaceBackup {
    fn noun(&self) -> &'static str {
        "keyspace"
    }

    fn is_kind_of(&self, group: &pb::SavedGroup) -> bool {
        matches!(group.kind, Some(Saved::Keyspace(_)))
    }

    fn port(&self, group: &pb::SavedGroup) -> u32 {
        if let Some(Saved::Keyspace(settings)) = group.kind { settings.port } else { 0 }
    }

    fn file_name(&self, group: &pb::SavedGroup) -> String {
        format!("keyspace-{}.db", group.name)
    }

    fn has_cluster_users(&self, name: &str) -> bool {
        name == DEFAULT_KEYSPACE
    }

    fn is_protected(&self, settings: pb::SavedSettings) -> bool {
        settings.authentication && settings.closed_keyspaces
    }

    fn save(&self, run: &Run<'_>, group: Group<'_>, file: &Location) -> Result<Option<pb::BackupEntry>> {
        run.session.retry(|connection| save(run, &connection.to_keyspace(group.name)?, file)).map(Some)
    }

    /// Members of release 0.5 raise a revision only by the number that they are given, and older ones not at
    /// all. A keyspace can be loaded only once.
    fn check_restore(&self, session: &Session, names: &[&str]) -> Result<()> {
        if self.keep_history || names.is_empty() {
            return Ok(());
        }
        // This call waits until a new cluster has set its level.
        session.plan()?;
        let level = session.call(&StatusRequest {})?.level;
        match level {
            levels::LINEAGE.. => Ok(()),
            levels::REVISION_BUMP if self.bump_revision > Some(0) => Ok(()),
            levels::REVISION_BUMP => Err(too_low(level, "--bump-revision NUMBER or --keep-history")),
            _ => Err(too_low(level, "--keep-history")),
        }
    }

    fn restore(&self, task: &Task<'_>) -> Result<()> {
        let Some(Saved::Keyspace(saved)) = task.group.saved.kind else { return Err(incomplete("settings")) };
        let bump_revision = self.bump_revision.unwrap_or(0);
        let first =
            pb::KeyspaceRestoreRequest { blob: Bytes::new(), bump_revision, keep_history: self.keep_history };
        restore(task, saved, &first)?;
        let pin =
            task.manifest.pins.iter().find(|pin| pin.keyspace == task.name && task.name == task.group.name);
        if let Some(pb::SavedPin { keyspace, members }) = pin
            && let Err(error) = restore_pin(task.session, keyspace, members)
        {
            task.session.leave_out(format!(
                "the pin of keyspace {keyspace} to {} is not restored: {error}",
                members.join(", ")
            ));
        }
        Ok(())
    }

    fn credentials(&self, _: &str) -> Option<&'static str> {
        Some("the users and roles of keyspaces")
    }
}

/// Pins a keyspace to the members that have these names.
fn restore_pin(session: &Session, keyspace: &str, names: &[String]) -> Result<()> {
    let known = session.call(&MemberListRequest::default())?.members;
    let id_of = |name: &String| {
        let found = known.iter().find(|member| member.name == *name).map(|member| member.id);
        found.ok_or_else(|| ClientError::Input(format!("the cluster has no member {name}")))
    };
    let members = names.iter().map(id_of).collect::<Result<_>>()?;
    session.call(&pb::KeyspaceMoveRequest { name: keyspace.into(), members }).map(drop)
}

fn save(run: &Run<'_>, connection: &Connection, path: &Location) -> Result<pb::BackupEntry> {
    let mut parts = run.session.wait(connection, connection.receive(&pb::KeyspaceSaveRequest {}))?;
    let mut file = path.create()?;
    let mut size = 0;
    while let Some(part) = run.session.wait(connection, parts.next())? {
        file.write(&part.blob)?;
        size += part.blob.len() as u64;
        run.count(&part.blob);
    }
    file.finish()?;
    Ok(pb::BackupEntry { sha256: sealed::check(path, drop)?, bytes: size, ..Default::default() })
}

fn restore(task: &Task<'_>, saved: pb::KeyspaceSettings, first: &pb::KeyspaceRestoreRequest) -> Result<()> {
    let load = || task.session.retry(|connection| load(task, &connection.to_keyspace(task.name)?, first));
    if task.name == DEFAULT_KEYSPACE {
        return load();
    }
    let wanted = pb::KeyspaceSettings {
        port: if task.name == task.group.name { task.port(saved.port)? } else { 0 },
        ..saved
    };
    // During the load the keyspace has no port, because a cluster below level 8 cannot close it. It also gets
    // a temporary quota, so that even the snapshot of a full keyspace fits.
    let quota_bytes = task.entry.bytes.saturating_mul(4).saturating_add(BASE_QUOTA_BYTES);
    let loading = pb::KeyspaceSettings { port: 0, quota_bytes, ..saved };
    let found = task.existing.iter().find_map(|group| match group.kind {
        Some(Saved::Keyspace(settings)) if group.name == task.name => Some(settings),
        _ => None,
    });
    match found {
        None => {
            let request = pb::KeyspaceCreateRequest {
                name: task.name.into(),
                settings: Some(loading),
                keep_history: first.keep_history,
            };
            task.session.retry(|it| task.session.wait(it, it.with_flag(AWAIT_LOAD).call(&request)))?;
        }
        Some(settings) if settings == loading => {}
        Some(settings) if settings == wanted => return load(),
        Some(_) => {
            return Err(ClientError::Input(format!(
                "the cluster has a keyspace {} with other settings, which is left as it is: see --as",
                task.name
            )));
        }
    }
    load()?;
    task.session.call(&pb::KeyspaceSetRequest { name: task.name.into(), settings: Some(wanted) }).map(drop)
}

fn load(task: &Task<'_>, connection: &Connection, first: &pb::KeyspaceRestoreRequest) -> Result<()> {
    let session = task.session;
    let (mut file, _) = task.file.open()?;
    let mut call = session.wait(connection, connection.converse(first))?;
    let mut buffer = vec![0; PART_BYTES];
    while let read @ 1.. = file.read(&mut buffer).map_err(failed(&task.file))? {
        let part = pb::KeyspaceRestoreRequest {
            blob: Bytes::copy_from_slice(&buffer[..read]),
            ..Default::default()
        };
        // If the member has ended the call, stop sending: the response below has the reason.
        if !session.wait(connection, async { Ok(call.send(&part).await) })? {
            break;
        }
        session.advance(read as u64);
    }
    call.end_requests();
    session.begin(format!("loading {}", task.group), None);
    loop {
        match session.wait(connection, call.next())? {
            Some(pb::KeyspaceLoadResponse { revision: 0, .. }) => session.advance(PART_BYTES as u64),
            Some(_) => break,
            None => return Err(incomplete("revision")),
        }
    }
    // The restore has succeeded, however the call ends.
    _ = session.wait(connection, call.await_end());
    Ok(())
}
