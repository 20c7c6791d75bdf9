//! `quorate files bucket`.

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::date;
use crate::commands::names::Names;
use crate::commands::output::with_commas;
use crate::commands::{Context, keyspace};

pub(super) const COLUMNS: [&str; 4] = ["BUCKET", "CREATED", "OBJECTS", "REPLICAS"];

#[derive(Debug, Clone, clap::Subcommand)]
pub(super) enum Action {
    /// Create a bucket
    Create {
        /// 3 to 63 lower-case letters, digits, and hyphens or dots inside
        name: String,
    },
    /// List the buckets, with their objects and the members that have their records
    List,
    /// Delete a bucket that is empty
    Delete { name: String },
}

impl Action {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let done = |name: &str, what| {
            context.output.show(&json!({ "name": name }), format!("Bucket {name} {what}\n"))
        };
        match self {
            Action::Create { name } => {
                context.client.write(&pb::BucketCreateRequest { name: name.clone() }).await?;
                done(&name, "created")
            }
            Action::Delete { name } => {
                context.client.write(&pb::BucketDeleteRequest { name: name.clone() }).await?;
                done(&name, "deleted")
            }
            Action::List => {
                let buckets = list(context).await?;
                let json = json!({ "buckets": buckets.iter().map(in_json).collect::<Vec<_>>() });
                let names = Names::for_table(context).await?;
                let rows: Vec<Vec<String>> = buckets.iter().map(|bucket| row(bucket, &names)).collect();
                context.output.show_rows(&json, &COLUMNS, &rows, with_commas)
            }
        }
    }
}

pub(super) async fn list(context: &Context) -> Result<Vec<pb::Bucket>, ClientError> {
    Ok(context.client.read(&pb::BucketListRequest {}).await?.buckets)
}

pub(super) fn row(bucket: &pb::Bucket, names: &Names) -> Vec<String> {
    vec![
        bucket.name.clone(),
        date(bucket.created_ms),
        if bucket.answers { bucket.objects.to_string() } else { "no answer".into() },
        keyspace::replicas(names, &bucket.replicas, &bucket.joining, &bucket.leaving),
    ]
}

pub(super) fn in_json(bucket: &pb::Bucket) -> Value {
    json!({
        "name": bucket.name,
        "answers": bucket.answers,
        "created_ms": bucket.answers.then_some(bucket.created_ms),
        "objects": bucket.answers.then_some(bucket.objects),
        "replicas": bucket.replicas,
        "joining": bucket.joining,
        "leaving": bucket.leaving,
    })
}
