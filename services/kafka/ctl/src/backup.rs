//! Topics in backups. A topic spans several shards, so the catalog lists the topics, and not `BackupPlan`.

mod groups;
mod restore;
mod save;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock};

use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::saved_group::Kind as Saved;
use quorate_backup::session::{Session, has_code};
use quorate_backup::{ContentVisitor, Group, Kind, Location, Result, Run, Task, Unavailable, sealed};
use quorate_cli::hex;
use quorate_client::ClientError;
use tonic::Code;

pub use groups::GroupBackup;

/// Its clones share the state of a run.
#[derive(Clone, Default)]
pub struct TopicBackup {
    catalog: Arc<OnceLock<Catalog>>,
    /// The shards that this backup run skips, because they have no majority.
    lost_shards: Arc<Mutex<BTreeSet<u32>>>,
    /// The committed offsets of all topics. They are read before the first topic is saved.
    offsets: Arc<OnceLock<save::Offsets>>,
}

#[derive(Default)]
struct Catalog {
    /// The number of shards, which hold topics and consumer groups.
    shards: u32,
    topics: Vec<pb::SavedTopic>,
    /// The names of `topics`.
    names: Vec<String>,
    broker_settings: Vec<pb::SavedTopicSetting>,
}

fn topic_of(group: &pb::SavedGroup) -> pb::SavedTopic {
    if let Some(Saved::Topic(topic)) = &group.kind { topic.clone() } else { Default::default() }
}

impl TopicBackup {
    fn catalog(&self) -> &Catalog {
        self.catalog.get_or_init(Catalog::default)
    }
}

impl Kind for TopicBackup {
    fn noun(&self) -> &'static str {
        "topic"
    }

    fn is_kind_of(&self, group: &pb::SavedGroup) -> bool {
        matches!(group.kind, Some(Saved::Topic(_)))
    }

    /// The file is named by the topic's id, because a topic's name can be too long for a file name.
    fn file_name(&self, group: &pb::SavedGroup) -> String {
        format!("topic-{}.records", hex(&topic_of(group).id))
    }

    fn is_internal(&self, _: &str) -> bool {
        false
    }

    fn list(&self, session: &Session) -> Result<Vec<pb::BackupEntry>> {
        let entry = |group| pb::BackupEntry { group: Some(group), ..Default::default() };
        match session.call(&pb::TopicsPlanRequest {}) {
            Ok(pb::TopicsPlanResponse { topics, shards, mut broker_settings }) => {
                // An entry without a name says which settings could not be read.
                broker_settings.extract_if(.., |it| it.name.is_empty()).for_each(|it| session.warn(it.value));
                self.catalog.get_or_init(|| Catalog {
                    shards,
                    broker_settings,
                    topics: topics.iter().map(topic_of).collect(),
                    names: topics.iter().map(|it| it.name.clone()).collect(),
                });
                Ok(topics.into_iter().map(entry).collect())
            }
            Err(error @ ClientError::Unreachable(_)) => Err(error),
            Err(error) => {
                let failure = format!("the catalog of topics cannot be read: {error}");
                let all = pb::SavedGroup { name: "*".into(), kind: Some(Saved::Topic(Default::default())) };
                Ok(vec![pb::BackupEntry { failure, ..entry(all) }])
            }
        }
    }

    fn save_settings(&self, manifest: &mut pb::BackupManifest) {
        manifest.broker_settings.clone_from(&self.catalog().broker_settings);
    }

    fn restore_settings(&self, session: &Session, manifest: &pb::BackupManifest) -> Result<()> {
        restore::broker_settings(session, &manifest.broker_settings)
    }

    /// Any shard may hold committed offsets for any topic, so one unavailable shard delays all topics.
    fn is_blocked(&self, _: &str, unavailable: &Unavailable) -> bool {
        unavailable.iter().any(|(kind, _)| kind == "shard")
    }

    fn skip_unavailable(&self, run: &Run<'_>) -> bool {
        self.give_up_shards(run).is_some()
    }

    fn is_deleted(&self, _: &Session, _: &str, error: &ClientError) -> bool {
        has_code(error, Code::NotFound)
    }

    fn save(&self, run: &Run<'_>, group: Group<'_>, file: &Location) -> Result<Option<pb::BackupEntry>> {
        self.topic(run, group.name, &topic_of(group.saved), file).map(Some)
    }

    fn restore(&self, task: &Task<'_>) -> Result<()> {
        restore::topic(task, &topic_of(task.group.saved))
    }

    fn for_each_content(&self, file: &Location, visit: ContentVisitor<'_>) -> Result<()> {
        sealed::for_each_item(file, |item| item.contents.into_iter().try_for_each(|it| visit(&item.key, it)))
    }
}
