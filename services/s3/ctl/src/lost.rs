//! `quorate files lost`: lists the objects and the records of topics whose bytes no member has.
//! `quorate recover` shows the same objects in its plan.

use std::time::Duration;

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::saved_group::Kind;
use quorate_cli::output::with_commas;
use quorate_cli::{Context, LossReport};
use quorate_client::ClientError;
use quorate_client::progress::Progress;
use serde_json::{Value, json};

use super::{bytes, counted};

/// The longest wait for one page of results, unless `--command-timeout` is given.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// The result of searching buckets for lost objects.
#[derive(Default)]
pub struct Losses {
    /// The object versions that cannot be read, each with the name of its bucket.
    versions: Vec<(String, pb::LostVersion)>,
    /// An error message for each bucket that could not be searched completely.
    failures: Vec<String>,
}

/// Returns the names of all buckets, except internal ones. The buckets' groups are not asked, so they need no
/// majority.
pub async fn bucket_names(context: &Context) -> Result<Vec<String>, ClientError> {
    let groups = context.client.read(&pb::BackupPlanRequest {}).await?.groups.into_iter();
    let buckets = groups.filter(|group| matches!(group.kind, Some(Kind::Bucket(_))));
    Ok(buckets.map(|group| group.name).filter(|name| !name.starts_with('.')).collect())
}

impl Losses {
    /// Finds the lost objects of `buckets`. Each name is paired with the id of the member whose replica is to
    /// be read, or with 0 if the bucket has a majority. The blocks of the members in `given_up` count as
    /// lost.
    pub async fn find(context: &Context, buckets: Vec<(String, u64)>, given_up: &[u64]) -> Losses {
        let client = context.with_default_timeout(PAGE_TIMEOUT).client;
        let mut losses = Losses::default();
        let mut progress = Progress::default();
        let count = buckets.len();
        for ((bucket, replica), number) in buckets.iter().zip(1..) {
            let mut position = Some(Bytes::new());
            while let Some(from) = position.take() {
                let found = losses.versions.len();
                progress
                    .show(format!("examining bucket {bucket} ({number} of {count}): {found} lost so far"));
                let request = pb::BucketLossesRequest {
                    bucket: bucket.clone(),
                    from,
                    replica: *replica,
                    given_up: given_up.into(),
                };
                match client.read(&request).await {
                    Ok(page) => {
                        losses.versions.extend(page.versions.into_iter().map(|it| (bucket.clone(), it)));
                        position = Some(page.next).filter(|next| !next.is_empty());
                    }
                    Err(error) => losses.failures.push(format!("bucket {bucket} was not examined: {error}")),
                }
            }
        }
        progress.clear();
        losses
    }

    pub fn json(&self) -> Value {
        let one = |(bucket, lost): &(String, pb::LostVersion)| json!({ "bucket": bucket, "key": lost.key, "version_id": lost.version_id, "size": lost.size });
        json!({ "objects": self.versions.iter().map(one).collect::<Value>(), "failures": self.failures })
    }

    /// Returns a line for each lost object version and for each failure, or a single line that says that
    /// nothing is lost.
    pub fn sentences(&self) -> Vec<String> {
        let one = |(bucket, lost): &(String, pb::LostVersion)| {
            let version = match lost.version_id.as_str() {
                "null" => String::new(),
                id => format!(", version {id}"),
            };
            format!("Has lost blocks, and needs a backup: object {:?} in bucket {bucket}{version}", lost.key)
        };
        let failures = self.failures.iter().map(|failure| format!("Objects may be lost, since {failure}"));
        let lines: Vec<String> = self.versions.iter().map(one).chain(failures).collect();
        if lines.is_empty() { vec!["Every object that is left has all its blocks".into()] } else { lines }
    }
}

/// Lists the lost objects of one bucket, or else all lost objects and records, and fails if there are any.
pub(super) async fn show(
    context: &Context,
    bucket: Option<String>,
    find_records: impl AsyncFnOnce(&Context) -> LossReport,
) -> Result<(), ClientError> {
    let has_topics = bucket.is_none();
    let names = match bucket {
        Some(name) => vec![name],
        None => bucket_names(context).await?,
    };
    let mut losses = Losses::find(context, names.into_iter().map(|name| (name, 0)).collect(), &[]).await;
    let records = if has_topics {
        find_records(&context.with_default_timeout(PAGE_TIMEOUT)).await
    } else {
        LossReport::default()
    };
    losses.failures.extend(records.failures);
    let row = |(bucket, lost): &(String, pb::LostVersion)| {
        vec![bucket.clone(), format!("{:?}", lost.key), lost.version_id.clone(), bytes(lost.size)]
    };
    let rows: Vec<Vec<String>> = losses.versions.iter().map(row).collect();
    let mut json = losses.json();
    json["records"] = records.json.into();
    let objects = context.output.rows(&["BUCKET", "KEY", "VERSION", "SIZE"], &rows, with_commas);
    context.output.show(&json, objects + &records.text)?;
    losses.failures.extend(records.summary);
    if !rows.is_empty() {
        let count = counted(rows.len() as u64, "object");
        losses.failures.push(format!("no member has all blocks of {count}"));
    }
    if losses.failures.is_empty() { Ok(()) } else { Err(ClientError::Input(losses.failures.join("; "))) }
}
