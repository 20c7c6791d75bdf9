//! Virtual hosts in backups. A file has all exchanges, queues and messages of one moment.

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::saved_group::Kind as Saved;
use quorate_backup::session::has_code;
use quorate_backup::{Group, Kind, Location, Result, Run, Task, sealed};
use quorate_cli::incomplete;
use quorate_client::Connection;
use tonic::Code;

pub struct VirtualHostBackup;

impl Kind for VirtualHostBackup {
    fn noun(&self) -> &'static str {
        "vhost"
    }

    fn is_kind_of(&self, group: &pb::SavedGroup) -> bool {
        matches!(group.kind, Some(Saved::VirtualHost(_)))
    }

    fn file_name(&self, group: &pb::SavedGroup) -> String {
        format!("vhost-{}.records", group.name)
    }

    fn save(&self, run: &Run<'_>, group: Group<'_>, file: &Location) -> Result<Option<pb::BackupEntry>> {
        run.session.retry(|connection| save(run, connection, group, file))
    }

    fn restore(&self, task: &Task<'_>) -> Result<()> {
        let Some(Saved::VirtualHost(settings)) = task.group.saved.kind else {
            return Err(incomplete("settings"));
        };
        let create = pb::VirtualHostCreateRequest { name: task.name.into(), settings: Some(settings) };
        let is_new = match task.session.call(&create) {
            Err(error) if has_code(&error, Code::AlreadyExists) => false,
            created => created.map(|_| true)?,
        };
        task.session.retry(|connection| load(task, connection))?;
        // The first client creates a virtual host with the default settings.
        if !is_new && settings != pb::VirtualHostSettings::default() {
            let all = task.session.call(&pb::VirtualHostListRequest::default())?.virtual_hosts;
            if all.iter().any(|it| it.name == task.name && it.settings == Some(Default::default())) {
                task.session
                    .call(&pb::VirtualHostSetRequest { name: task.name.into(), settings: Some(settings) })?;
            }
        }
        Ok(())
    }
}

fn save(
    run: &Run<'_>,
    connection: &Connection,
    group: Group<'_>,
    path: &Location,
) -> Result<Option<pb::BackupEntry>> {
    let mut file = sealed::Writer::create(path)?;
    let mut request = pb::VirtualHostSaveRequest { name: group.name.into(), from: Bytes::new() };
    let mut size = 0;
    loop {
        let part = match run.session.wait(connection, connection.call(&request)) {
            Err(error) if error.says("is being restored") => {
                run.session.warn(format_args!("{group} is still being restored, and is left out"));
                return Ok(None);
            }
            part => part?,
        };
        file.write(&part.data)?;
        size += part.data.len() as u64;
        run.count(&part.data);
        if part.next.is_empty() {
            return Ok(Some(pb::BackupEntry { sha256: file.finish()?, bytes: size, ..Default::default() }));
        }
        request.from = part.next;
    }
}

fn load(task: &Task<'_>, connection: &Connection) -> Result<()> {
    let session = task.session;
    let first = pb::VirtualHostRestoreRequest {
        name: task.name.into(),
        origin: task.entry.sha256.clone(),
        size: task.entry.bytes,
        data: Bytes::new(),
    };
    let mut call = session.wait(connection, connection.converse(&first))?;
    // If the member ends the call early, its response has the reason.
    let mut is_open = true;
    sealed::for_each_part(&task.file, &mut |data| {
        let part = pb::VirtualHostRestoreRequest { data: Bytes::copy_from_slice(data), ..Default::default() };
        is_open = is_open && session.wait(connection, async { Ok(call.send(&part).await) })?;
        session.advance(data.len() as u64);
        Ok(())
    })?;
    call.end_requests();
    session.wait(connection, call.next())?.ok_or_else(|| incomplete("outcome"))?;
    // The restore has succeeded, however the call ends.
    _ = session.wait(connection, call.await_end());
    Ok(())
}
