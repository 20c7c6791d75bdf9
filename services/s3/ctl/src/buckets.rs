//! `quorate files bucket`.

use quorate_api::proto::quorate as pb;
use quorate_cli::names::Names;
use quorate_cli::output::with_commas;
use quorate_cli::{Context, Force, format_quota, names, parse_size};
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::{bytes, date};

pub(super) const COLUMNS: [&str; 6] = ["BUCKET", "CREATED", "OBJECTS", "REPLICAS", "SIZE", "SETTINGS"];

#[derive(Debug, Clone, clap::Subcommand)]
pub(super) enum Action {
    /// Create a bucket
    Create {
        /// 3 to 63 lower-case letters, digits, hyphens or dots; must begin and end with a letter or digit
        name: String,
        /// Number of replicas of the bucket's metadata and small objects
        /// [default: what `quorate replicas` shows]
        #[arg(long, value_name = "NUMBER")]
        replicas: Option<u32>,
    },
    /// Change the number of replicas of a bucket's metadata and small objects
    ///
    /// The data of objects above 8 KiB and of multipart uploads has the number of replicas that
    /// `quorate replicas` shows, or the erasure code of `quorate files erasure`.
    Set {
        name: String,
        /// Number of replicas; 0 uses the number that `quorate replicas` shows
        #[arg(long, value_name = "NUMBER")]
        replicas: u32,
        #[command(flatten)]
        force: Force,
    },
    /// Limit the size of all versions and unfinished uploads in a bucket
    Quota {
        name: String,
        /// A size such as 500GiB (all units are powers of 1024); 0 removes the limit
        #[arg(value_parser = parse_size)]
        size: u64,
    },
    /// List the buckets with their object count, their size and the members that store their metadata
    List,
    /// Delete a bucket that is empty, or that has no replica left
    Delete {
        name: String,
        /// Delete a bucket that has no replica left, even if it was being moved to another member. A bucket
        /// that still has a replica must be empty
        #[arg(long)]
        force: bool,
    },
}

impl Action {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let done = |name: &str, what| {
            context.output.show(&json!({ "name": name }), format!("Bucket {name} {what}\n"))
        };
        match self {
            Action::Create { name, replicas: Some(replicas @ 1..) } => {
                context
                    .client
                    .write(&pb::BucketSetRequest { name: name.clone(), replicas, create: true })
                    .await?;
                explain_blocks(context, replicas).await;
                done(&name, "created")
            }
            Action::Set { name, replicas, force } => {
                let request = pb::BucketSetRequest { name: name.clone(), replicas, create: false };
                force.client(context).write(&request).await?;
                explain_blocks(context, replicas).await;
                done(&name, "changed")
            }
            Action::Create { name, .. } => {
                context.client.write(&pb::BucketCreateRequest { name: name.clone() }).await?;
                done(&name, "created")
            }
            Action::Quota { name, size } => {
                context.client.write(&pb::BucketQuotaSetRequest { name: name.clone(), bytes: size }).await?;
                done(&name, "changed")
            }
            Action::Delete { name, force } => {
                let request = pb::BucketDeleteRequest { name: name.clone() };
                Force { force }.client(context).write(&request).await?;
                done(&name, "deleted")
            }
            Action::List => {
                let buckets = list(context).await?.buckets;
                let json = json!({ "buckets": buckets.iter().map(in_json).collect::<Vec<_>>() });
                let names = Names::for_table(context).await?;
                let rows: Vec<Vec<String>> = buckets.iter().map(|bucket| row(bucket, &names)).collect();
                context.output.show_rows(&json, &COLUMNS, &rows, with_commas)
            }
        }
    }
}

/// Warns that `replicas` does not apply to the bucket's blocks, if it differs from the cluster's number of
/// replicas.
async fn explain_blocks(context: &Context, replicas: u32) {
    if replicas > 0
        && let Ok(status) = context.client.read(&pb::ClusterStatusRequest::default()).await
        && status.replicas != replicas
    {
        eprintln!(
            "This number applies to the bucket's records. The data of objects above 8 KiB and of multipart \
             uploads keep the cluster's number of replicas, {}: see `quorate replicas`.",
            status.replicas
        );
    }
}

pub(super) async fn list(context: &Context) -> Result<pb::BucketListResponse, ClientError> {
    context.client.read(&pb::BucketListRequest {}).await
}

pub(super) fn row(bucket: &pb::Bucket, names: &Names) -> Vec<String> {
    vec![
        bucket.name.clone(),
        date(bucket.created_ms),
        if bucket.answers { bucket.objects.to_string() } else { "no answer".into() },
        names::replicas(names, &bucket.replicas, &bucket.joining, &bucket.leaving),
        if bucket.counted { bytes(bucket.bytes) } else { "-".into() },
        bucket.settings.as_ref().map_or_else(|| "?".into(), settings),
    ]
}

fn settings(settings: &pb::BucketSettings) -> String {
    let words = [
        settings.object_lock.then(|| "lock".into()),
        settings.encrypts.then(|| "encryption".into()),
        (settings.quota_bytes > 0).then(|| format!("quota {}", format_quota(settings.quota_bytes))),
    ];
    let words: Vec<String> = words.into_iter().flatten().collect();
    if words.is_empty() { "-".into() } else { words.join("; ") }
}

pub(super) fn in_json(bucket: &pb::Bucket) -> Value {
    let settings = bucket.settings.as_ref();
    json!({
        "name": bucket.name,
        "answers": bucket.answers,
        "created_ms": bucket.answers.then_some(bucket.created_ms),
        "objects": bucket.answers.then_some(bucket.objects),
        "bytes": bucket.counted.then_some(bucket.bytes),
        "quota_bytes": settings.map(|settings| settings.quota_bytes),
        "object_lock": settings.map(|settings| settings.object_lock),
        "encrypts": settings.map(|settings| settings.encrypts),
        "master_key": settings.map(|settings| &settings.master_key),
        "own_replicas": bucket.own_replicas,
        "replicas": bucket.replicas,
        "joining": bucket.joining,
        "leaving": bucket.leaving,
    })
}
