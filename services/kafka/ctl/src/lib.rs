//! `quorate topic`: the administration of topics and consumer groups, and reading and writing their records.
#![forbid(unsafe_code)]

use quorate_api::proto::quorate as pb;
use quorate_cli::output::with_commas;
use quorate_cli::{Context, counted, pair};
use quorate_client::ClientError;
use serde_json::json;

mod backup;
mod follow;
mod groups;
mod lost;
mod read;
mod show;
mod write;

pub use backup::{GroupBackup, TopicBackup};
pub use lost::lost_records;

/// Administer the topics of Kafka's clients, and read and write their records
#[derive(Debug, Clone, clap::Args)]
pub struct Topics {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Create a topic
    Create {
        /// Up to 249 ASCII letters, digits, dots, underscores or hyphens
        name: String,
        /// Number of partitions; it can grow later, but not shrink [default: num.partitions, usually 1]
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
        partitions: Option<u32>,
        /// A setting under Kafka's name, such as retention.ms=86400000; may be repeated
        #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
        config: Vec<(String, String)>,
    },
    /// List the topics with their partitions, records and size
    List,
    /// Show a topic's partitions with their offsets, and the settings that have been set
    Show {
        name: String,
        /// Also show the settings that have their default
        #[arg(long)]
        all: bool,
    },
    /// Add partitions to a topic, or change its settings
    #[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
    Set {
        name: String,
        /// The new number of partitions. New records with a key may then go to another partition than before
        #[arg(long, group = "change", value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
        partitions: Option<u32>,
        /// A setting under Kafka's name, such as retention.ms=86400000; may be repeated
        #[arg(long, group = "change", value_name = "NAME=VALUE", value_parser = pair)]
        config: Vec<(String, String)>,
        /// Return a setting to its default; may be repeated
        #[arg(long, group = "change", value_name = "NAME")]
        reset: Vec<String>,
    },
    Trim(Trim),
    /// Delete a topic with all its records; the trash keeps it for a while
    Delete {
        name: String,
    },
    Read(read::Read),
    Write(write::Write),
    Groups(groups::Groups),
    Follow(follow::Follow),
    /// Open a followed topic to producers without asking its source, and give up what has not been copied
    Unfollow {
        name: String,
    },
    Rewind(groups::Rewind),
    ResetLost(lost::ResetLost),
}

/// Delete the oldest records of a topic, or all of them
#[derive(Debug, Clone, clap::Args)]
#[command(group = clap::ArgGroup::new("records").required(true))]
struct Trim {
    name: String,
    /// Trim only this partition
    #[arg(long, value_name = "NUMBER")]
    partition: Option<u32>,
    /// Delete the records before this offset. A topic with several partitions needs --partition
    #[arg(long, group = "records", value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    before: Option<i64>,
    /// Delete all records; offsets continue where they were
    #[arg(long, group = "records")]
    all: bool,
}

fn settings(config: Vec<(String, String)>, reset: Vec<String>) -> Vec<pb::TopicSetting> {
    let reset =
        reset.into_iter().map(|name| pb::TopicSetting { name, is_default: true, ..Default::default() });
    let set = config.into_iter().map(|(name, value)| pb::TopicSetting { name, value, is_default: false });
    reset.chain(set).collect()
}

/// Returns a topic's partitions and settings. It leaves out the offsets, so that no shard needs to answer.
async fn outline(context: &Context, name: &str) -> Result<pb::TopicGetResponse, ClientError> {
    context.client.read(&pb::TopicGetRequest { name: name.into(), without_offsets: true }).await
}

/// Returns a list with only `partition`, or with all partition numbers if `partition` is `None`.
fn choose(topic: &pb::TopicGetResponse, partition: Option<u32>) -> Result<Vec<u32>, ClientError> {
    let count = topic.partitions.len() as u32;
    match partition {
        None => Ok((0..count).collect()),
        Some(number) if number < count => Ok(vec![number]),
        Some(number) => Err(ClientError::Input(format!(
            "there is no partition {number}: the topic has {}, numbered from 0",
            counted(count.into(), "partition")
        ))),
    }
}

/// Formats numbers with their noun: `shard 1`, `shards 1, 5`.
fn numbered(noun: &str, numbers: &[u32]) -> String {
    let list = Vec::from_iter(numbers.iter().map(u32::to_string)).join(", ");
    format!("{noun}{} {list}", if numbers.len() == 1 { "" } else { "s" })
}

/// Returns the error for a command whose output is incomplete because a shard did not answer. `what` names
/// the missing data.
fn unanswered(what: &str) -> ClientError {
    ClientError::Input(format!("there is no answer for {what}: see `quorate status`"))
}

impl Topics {
    pub async fn run(self, context: &Context) -> Result<(), ClientError> {
        let done = |name: &str, what| {
            context.output.show(&json!({ "name": name }), format!("Topic {name} {what}\n"))
        };
        match self.action {
            Action::Create { name, partitions, config } => {
                let partitions = partitions.unwrap_or(0);
                let settings = settings(config, Vec::new());
                context
                    .client
                    .write(&pb::TopicCreateRequest { name: name.clone(), partitions, settings })
                    .await?;
                done(&name, "created")
            }
            Action::Set { name, partitions, config, reset } => {
                let partitions = partitions.unwrap_or(0);
                let settings = settings(config, reset);
                context
                    .client
                    .write(&pb::TopicSetRequest { name: name.clone(), partitions, settings })
                    .await?;
                done(&name, "changed")
            }
            Action::Delete { name } => {
                context.client.write(&pb::TopicDeleteRequest { name: name.clone() }).await?;
                context.explain_undo("topic", &name).await;
                done(&name, "deleted")
            }
            Action::List => show::list(context).await,
            Action::Show { name, all } => show::topic(context, name, all).await,
            Action::Trim(trim) => trim.run(context).await,
            Action::Read(read) => read.run(context).await,
            Action::Write(write) => write.run(context).await,
            Action::Groups(groups) => groups.run(context).await,
            Action::Follow(follow) => follow.run(context).await,
            Action::Unfollow { name } => {
                context
                    .client
                    .read(&pb::TopicUnfollowRequest { name: name.clone(), is_complete: false })
                    .await?;
                done(&name, "now takes producers")
            }
            Action::Rewind(rewind) => rewind.run(context).await,
            Action::ResetLost(reset) => reset.run(context).await,
        }
    }
}

impl Trim {
    async fn run(self, context: &Context) -> Result<(), ClientError> {
        let partitions = choose(&outline(context, &self.name).await?, self.partition)?;
        if !self.all && partitions.len() > 1 {
            return Err(ClientError::Input("each partition has its own offsets: add --partition".into()));
        }
        let offset = self.before.unwrap_or(-1);
        let before =
            partitions.into_iter().map(|partition| pb::TopicPosition { partition, offset }).collect();
        let answer = context.client.write(&pb::TopicTrimRequest { name: self.name, before }).await?;
        let one =
            |start: &pb::TopicPosition| json!({ "partition": start.partition, "start_offset": start.offset });
        let json = json!({ "partitions": Vec::from_iter(answer.starts.iter().map(one)), "failures": answer.failures });
        let rows = Vec::from_iter(
            answer.starts.iter().map(|it| vec![it.partition.to_string(), it.offset.to_string()]),
        );
        context.output.show_rows(&(&answer, json), &["PARTITION", "START"], &rows, with_commas)?;
        if answer.failures.is_empty() { Ok(()) } else { Err(ClientError::Input(answer.failures.join("; "))) }
    }
}
