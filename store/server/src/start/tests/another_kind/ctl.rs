//! The client side of the example kind: a command, and its part in backups.

use std::path::Path;
use std::time::Duration;

use prost::Message;
use quorate_api::proto::quorate as pb;
use quorate_backup::{Backup, Group, Kind, Kinds, Location, Restore, Result, Run, Task, sealed};
use quorate_cli::Context;
use quorate_client::{Client, ClientError};
use quorate_kv::{Command, DirectoryChange, GroupKind};

use super::admin::RecordList;
use super::{NAME, Node, wait_for_metric, wait_until};

/// The command: shows the number of records, and returns it.
async fn count(context: &Context) -> Result<usize> {
    let count = context.client.read(&RecordList::default()).await?.records.len();
    context.output.show(&serde_json::json!(count), format!("{count} records\n")).map(|()| count)
}

struct Records;

impl Kind for Records {
    fn noun(&self) -> &'static str {
        "records"
    }

    fn is_kind_of(&self, group: &pb::SavedGroup) -> bool {
        matches!(group.kind, Some(pb::saved_group::Kind::Bucket(_)))
    }

    fn file_name(&self, group: &pb::SavedGroup) -> String {
        format!("records-{}", group.name)
    }

    fn save(&self, run: &Run<'_>, _: Group<'_>, file: &Location) -> Result<Option<pb::BackupEntry>> {
        let mut file = sealed::Writer::create(file)?;
        file.write(&run.session.call(&RecordList::default())?.encode_to_vec())?;
        Ok(Some(pb::BackupEntry { sha256: file.finish()?, ..Default::default() }))
    }

    fn restore(&self, task: &Task<'_>) -> Result<()> {
        let saved: RecordList = sealed::read(&task.file)?;
        let present = task.session.call(&RecordList::default())?.records;
        let missing = saved
            .records
            .strip_prefix(&present[..])
            .ok_or(ClientError::Input("it has other records".into()))?;
        task.session.call(&RecordList { records: missing.into() }).map(drop)
    }
}

fn kinds() -> Kinds {
    [Box::new(Records) as _].into_iter().chain(quorate_ctl::backup_kinds()).collect()
}

/// Saves the six records on `node`, replaces their group by an empty one, and restores them.
pub fn check_command_and_backup(node: &Node, directory: &Path) {
    let runtime = &node.node.runtime;
    let endpoint = node.client_urls()[0].to_string().parse().expect("a URL");
    let context = &Context::new(Client::for_endpoints(vec![endpoint], None, Duration::from_secs(30)));
    let folder = directory.join("backup");
    runtime.block_on(Backup::save(folder.clone(), Vec::new()).run(context, kinds())).expect("a backup");
    runtime.block_on(Backup::verify(folder.clone()).run(context, kinds())).expect("it is whole");
    let id = node.cluster.directory().get(&GroupKind::Bucket.name(NAME)).expect("the log").id;
    let groups = vec![(NAME.into(), vec![node.id()])];
    for change in [
        DirectoryChange::Remove { id },
        DirectoryChange::CreateAll { kind: GroupKind::Bucket, write_quorum: 0, groups },
    ] {
        runtime
            .block_on(quorate_admin::propose(&node.cluster, Command::Keyspace(change)))
            .expect("it is allowed");
    }
    wait_for_metric(node, "records_here 0");
    assert_eq!(runtime.block_on(count(context)).expect("a count"), 0);
    runtime
        .block_on(Restore::latest(folder, vec!["records/log".into()], None).run(context, kinds()))
        .expect("a restore");
    assert_eq!(runtime.block_on(count(context)).expect("a count"), 6);
    wait_until("the call leaves an event", || {
        let log = node.cluster.read_meta(|meta| meta.events.clone()).flatten().unwrap_or_default();
        log.iter()
            .any(|(_, it)| [&it.action, &it.detail, &it.address] == ["records extend", "6", "127.0.0.1"])
    });
}
