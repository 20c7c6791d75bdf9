//! `POST /bucket?transaction`: several changes in one command, so that all are made or none.
//!
//! If one of the changes copies an object, the source is read before the command is proposed. The command
//! checks that the source still has the version that was read, so the read is atomic with the transaction. If
//! the source has changed, the source is read again and a new command is proposed. If the permission for a
//! rename or a delete depends on an object's tags or on the bucket's versioning state, the command also
//! checks that these are unchanged.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::HeaderMap;
use quorate_files::{Bucket, Changed, Command, Condition, Delete, Error, MAX_OPERATIONS, Operation, Outcome};
use quorate_s3_policy::check_unique_names;
use s3s::{Body, S3Error, S3Response, S3Result, s3_error};
use serde_core::de::IgnoredAny;
use serde_json::{Deserializer, Map, Value};

use super::Call;
use super::rename;
use super::write::{as_headers, from_body};
use crate::access::Rights;
use crate::action::{Action, Resource};
use crate::attributes::METADATA_PREFIX;
use crate::conditions::{if_match, of_write};
use crate::error::{OrS3, from_files};
use crate::request::{MAX_DOCUMENT_BYTES, Target};
use crate::text::{set_header, version_text};

/// The request's headers with this prefix apply to every object that the transaction puts or copies.
const ENCRYPTION_PREFIX: &str = "x-amz-server-side-encryption";

const MAX_ATTEMPTS: usize = 4;

/// The maximum size of the JSON of one step (one change in a transaction). Parsed JSON takes many times more
/// memory than its text.
const MAX_STEP_BYTES: usize = 128 << 10;

/// The maximum total number of blobs in the objects that one transaction copies. More would not fit into a
/// command.
const MAX_COPIED_BLOBS: usize = 100_000;

#[derive(Debug, PartialEq)]
struct Step {
    key: String,
    condition: Condition,
    kind: Kind,
}

#[derive(Debug, PartialEq)]
enum Kind {
    Put(HeaderMap, Bytes),
    /// `Copy` and `Rename` hold the key of the source, and the condition that the source must meet.
    Copy(String, Condition),
    Rename(String, Condition),
    Delete,
    Check,
}

/// The JSON fields of a step that the parser has not consumed yet.
struct Fields(Map<String, Value>);

impl Fields {
    fn optional(&mut self, name: &str) -> S3Result<Option<String>> {
        match self.0.remove(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(s3_error!(InvalidArgument, "{name:?} must be a string")),
        }
    }

    fn required(&mut self, name: &str) -> S3Result<String> {
        self.optional(name)?.ok_or_else(|| s3_error!(InvalidArgument, "{name:?} is missing"))
    }

    fn source_condition(&mut self) -> S3Result<Condition> {
        Ok(self.optional("source_if_match")?.as_deref().map_or(Condition::Always, if_match))
    }

    fn put(&mut self, most_bytes: usize) -> S3Result<Kind> {
        let data = STANDARD.decode(self.required("data")?);
        let data = data.map_err(|_| s3_error!(InvalidArgument, "\"data\" is not base64"))?;
        if data.len() > most_bytes {
            return Err(s3_error!(
                EntityTooLarge,
                "\"data\" has {most_bytes} bytes at most: upload more, and rename it"
            ));
        }
        let mut headers =
            Vec::from_iter(self.optional("content_type")?.map(|it| ("content-type".into(), it)));
        let wrong = || s3_error!(InvalidArgument, "\"metadata\" must be an object of strings");
        if let Some(metadata) = self.0.remove("metadata") {
            for (name, value) in metadata.as_object().ok_or_else(wrong)? {
                headers.push((format!("{METADATA_PREFIX}{name}"), value.as_str().ok_or_else(wrong)?.into()));
            }
        }
        Ok(Kind::Put(as_headers(headers)?, data.into()))
    }
}

impl Step {
    fn parse(step: Value, most_bytes: usize) -> S3Result<Step> {
        let Value::Object(fields) = step else {
            return Err(s3_error!(InvalidArgument, "it must be a JSON object"));
        };
        let mut fields = Fields(fields);
        let kind = match fields.required("op")?.as_str() {
            "put" => fields.put(most_bytes)?,
            "copy" => Kind::Copy(fields.required("source")?, fields.source_condition()?),
            "rename" => Kind::Rename(fields.required("source")?, fields.source_condition()?),
            "delete" => Kind::Delete,
            "check" => Kind::Check,
            _ => return Err(s3_error!(InvalidArgument, "\"op\" is put, copy, rename, delete or check")),
        };
        let key = fields.required("key")?;
        let condition =
            of_write(fields.optional("if_match")?.as_deref(), fields.optional("if_none_match")?.as_deref())?;
        match fields.0.keys().next() {
            Some(name) => Err(s3_error!(InvalidArgument, "it has no field {name:?}")),
            None if kind == Kind::Check && condition == Condition::Always => {
                Err(s3_error!(InvalidArgument, "a check needs \"if_match\" or \"if_none_match\""))
            }
            None => Ok(Step { key, condition, kind }),
        }
    }

    fn can_change(&self, key: &str) -> bool {
        match &self.kind {
            Kind::Check => false,
            Kind::Rename(from, _) if from.ends_with('/') && self.key.ends_with('/') => {
                key.starts_with(from) || key.starts_with(&self.key)
            }
            Kind::Rename(from, _) => key == from || key == self.key,
            _ => key == self.key,
        }
    }
}

fn not_json(error: impl std::fmt::Display) -> S3Error {
    s3_error!(InvalidArgument, "the body is not JSON: {error}")
}

/// Returns the JSON of each step. The limits on the number and size of the steps are checked here, before any
/// step is parsed into memory.
fn split(body: &[u8]) -> S3Result<Vec<&[u8]>> {
    serde_json::from_slice::<IgnoredAny>(body).map_err(not_json)?;
    let no_list =
        || s3_error!(InvalidArgument, "a transaction is a list of 1 to {MAX_OPERATIONS} operations");
    let mut rest = body.trim_ascii().strip_prefix(b"[").ok_or_else(no_list)?;
    let mut steps = Vec::new();
    while steps.len() < MAX_OPERATIONS {
        let mut values = Deserializer::from_slice(rest).into_iter::<IgnoredAny>();
        values.next().and_then(Result::ok).ok_or_else(no_list)?;
        let (step, after) = rest.split_at_checked(values.byte_offset()).ok_or_else(no_list)?;
        if step.trim_ascii().len() > MAX_STEP_BYTES {
            let error = s3_error!(
                EntityTooLarge,
                "it has {MAX_STEP_BYTES} bytes at most: upload more, and rename it"
            );
            return Err(in_step(steps.len(), error));
        }
        steps.push(step);
        match after.trim_ascii_start().strip_prefix(b",") {
            Some(more) => rest = more,
            None => return Ok(steps),
        }
    }
    Err(no_list())
}

fn parse(body: &[u8], most_bytes: usize) -> S3Result<Vec<Step>> {
    let mut steps: Vec<Step> = Vec::new();
    for (at, step) in split(body)?.into_iter().enumerate() {
        let step =
            serde_json::from_slice(step).map_err(not_json).and_then(|step| Step::parse(step, most_bytes));
        let step = step.map_err(|error| in_step(at, error))?;
        if matches!(&step.kind, Kind::Copy(from, _) if steps.iter().any(|earlier| earlier.can_change(from))) {
            return Err(in_step(
                at,
                s3_error!(InvalidArgument, "an earlier operation changes the source of this copy"),
            ));
        }
        steps.push(step);
    }
    Ok(steps)
}

fn in_step(at: usize, mut error: S3Error) -> S3Error {
    error.set_message(format!("operation {}: {}", at + 1, error.message().unwrap_or_default()));
    error
}

/// What all steps of a transaction share.
struct Scope<'a> {
    call: &'a Call<'a>,
    rights: Rights<'a>,
    /// The bucket's name.
    name: &'a str,
}

/// The operations of the single command that executes all steps of a transaction.
#[derive(Default)]
struct Plan {
    /// Operations that fail if the data read to prepare the steps has changed. In the command, they precede
    /// `operations`, which has one operation for each step.
    checks: Vec<Operation>,
    operations: Vec<Operation>,
    copied_blobs: usize,
    bucket: Option<Bucket>,
}

impl Plan {
    /// Adds checks without duplicates: many steps may need the same check.
    fn require(&mut self, checks: impl IntoIterator<Item = Operation>) {
        for check in checks {
            if !self.checks.contains(&check) {
                self.checks.push(check);
            }
        }
    }

    async fn add(&mut self, scope: &Scope<'_>, step: &Step, earlier: &[Step]) -> S3Result {
        let Scope { call, rights, name } = scope;
        let key = step.key.clone();
        let condition = step.condition.clone();
        let on = Resource::Object(&step.key);
        let (bucket, operation) = match &step.kind {
            Kind::Put(headers, data) => {
                let mut headers = headers.clone();
                let shared =
                    call.headers.iter().filter(|(name, _)| name.as_str().starts_with(ENCRYPTION_PREFIX));
                headers.extend(shared.map(|(name, value)| (name.clone(), value.clone())));
                let destination = call.new_object(rights, &key, &headers, Some(&condition)).await?;
                let (bucket, object) = destination.inline(data.clone())?;
                (bucket, Operation::Put { key, object, condition })
            }
            Kind::Copy(from, of_source) => {
                rights.open_if_may(Action::PutObject, on).await?;
                let source = rights.find(Action::GetObject, from, None).await?;
                of_source.check(Some(&source.object.summary)).or_s3()?;
                self.copied_blobs += source.object.content.blobs().len();
                if self.copied_blobs > MAX_COPIED_BLOBS {
                    return Err(from_files(Error::TooLarge));
                }
                self.checks.push(source.bucket.check_attributes(from, None, &source.object));
                let (bucket, object) =
                    call.copy_in_command(rights, &key, &condition, (name, from), source).await?;
                (bucket, Operation::Put { key, object, condition })
            }
            Kind::Rename(from, of_source) => {
                let prepared = rename::prepare(rights, (from, of_source.clone()), (&key, condition)).await?;
                if prepared.has_read_source && earlier.iter().any(|step| step.can_change(from)) {
                    return Err(s3_error!(
                        AccessDenied,
                        "the right to rename depends on the source, which an earlier operation changes"
                    ));
                }
                self.require(prepared.rename.checks);
                (prepared.bucket, prepared.rename.operation)
            }
            Kind::Delete => {
                let rights = rights.deleting(None, &condition);
                self.require(rights.check_delete(on).await?);
                let delete = Delete { key, version: None, condition };
                (rights.open(Action::DeleteObject, on).await?, Operation::Delete(delete))
            }
            Kind::Check => (rights.open(Action::GetObject, on).await?, Operation::Check { key, condition }),
        };
        self.push(bucket, operation)
    }

    fn push(&mut self, bucket: Bucket, operation: Operation) -> S3Result {
        // A new object's blobs and encryption belong to one bucket, not to a later one of the same name. So
        // the command goes through the handle that has prepared such an object.
        if self.bucket.as_ref().is_some_and(|earlier| earlier.id() != bucket.id()) {
            return Err(s3_error!(SlowDown, "the bucket has been replaced: try again"));
        }
        if self.bucket.is_none() || matches!(operation, Operation::Put { .. }) {
            self.bucket = Some(bucket);
        }
        self.operations.push(operation);
        Ok(())
    }
}

/// Executes a transaction's steps (its individual changes), and returns the result of each.
async fn execute(scope: &Scope<'_>, steps: &[Step]) -> S3Result<Vec<Value>> {
    let mut failed: Option<(Vec<Operation>, Error)> = None;
    for _ in 0..MAX_ATTEMPTS {
        let mut plan = Plan::default();
        for (at, step) in steps.iter().enumerate() {
            plan.add(scope, step, &steps[..at]).await.map_err(|error| in_step(at, error))?;
        }
        // The previous attempt failed, and preparing again has produced the same checks. So the sources have
        // not changed, and the failure must have come from one of the client's own conditions.
        if let Some((_, error)) = failed.filter(|(checks, _)| *checks == plan.checks) {
            return Err(from_files(error));
        }
        let command = Command::Change([&plan.checks[..], &plan.operations].concat());
        match plan.bucket.ok_or(Error::Damaged).or_s3()?.execute(command).await {
            Ok(Outcome::Changed(changes)) => {
                return Ok(plan
                    .operations
                    .iter()
                    .zip(changes.iter().skip(plan.checks.len()))
                    .map(describe)
                    .collect());
            }
            Ok(_) => return Err(from_files(Error::Damaged)),
            Err(error @ (Error::PreconditionFailed | Error::NoSuchKey)) if !plan.checks.is_empty() => {
                failed = Some((plan.checks, error));
            }
            Err(error) => return Err(from_files(error)),
        }
    }
    Err(s3_error!(SlowDown, "the source of a copy keeps changing: try again"))
}

fn describe((operation, changed): (&Operation, &Changed)) -> Value {
    let mut result = Map::new();
    match operation {
        Operation::Put { object, .. } => _ = result.insert("etag".into(), object.etag.as_str().into()),
        Operation::Rename { .. } | Operation::RenameFolder { .. } => {
            _ = result.insert("renamed".into(), changed.moved.into())
        }
        _ => {}
    }
    result.extend(changed.version.map(|version| ("version_id".into(), version_text(version).into())));
    result.into()
}

impl Call<'_> {
    pub async fn transaction(&self, target: &Target, mut body: Body) -> S3Result<S3Response<Body>> {
        let body = body.store_all_limited(MAX_DOCUMENT_BYTES).await.map_err(from_body)?;
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        let steps = parse(&body, self.gate.inline_bytes())?;
        check_unique_names(&body).map_err(|error| s3_error!(InvalidArgument, "{error}"))?;
        if let Some(name) = self.headers.keys().find(|name| name.as_str().starts_with(ENCRYPTION_PREFIX))
            && !steps.iter().any(|step| matches!(step.kind, Kind::Put(..) | Kind::Copy(..)))
        {
            return Err(s3_error!(InvalidRequest, "{name} needs a put or a copy: a rename does not encrypt"));
        }
        let results = execute(&Scope { call: self, rights, name: &target.bucket }, &steps).await?;
        let mut response = S3Response::new(Body::from(Value::from(results).to_string()));
        set_header(&mut response.headers, "content-type", "application/json");
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(steps: &str) -> Result<Vec<Step>, String> {
        parse(format!("[{steps}]").as_bytes(), 4).map_err(|error| error.message().unwrap_or_default().into())
    }

    #[test]
    fn a_step_has_its_conditions() {
        let steps = parsed(
            r#"{"op": "rename", "key": "b", "source": "a", "source_if_match": "*", "if_none_match": "*"}"#,
        );
        let kind = Kind::Rename("a".into(), Condition::Exists);
        assert_eq!(steps.unwrap(), [Step { key: "b".into(), condition: Condition::Absent, kind }]);
    }

    #[test]
    fn steps_are_counted_and_measured_before_they_are_built() {
        let step = r#" {"op": "delete", "key": "],"} "#;
        assert_eq!(parsed(&[step; MAX_OPERATIONS].join(",")).map(|steps| steps.len()), Ok(MAX_OPERATIONS));
        assert!(parsed(&[step; MAX_OPERATIONS + 1].join(",")).unwrap_err().contains("1 to 1000"));
        let nested = format!("{step}, [{}0]", "0,".repeat(MAX_STEP_BYTES));
        assert!(parsed(&nested).unwrap_err().starts_with("operation 2: it has 131072 bytes at most"));
        for broken in [format!("{step},"), format!("{step} {step}"), format!("{step}] [")] {
            assert!(parsed(&broken).unwrap_err().contains("not JSON"), "{broken}");
        }
    }

    #[test]
    fn a_mistake_is_named_with_its_step() {
        for (step, message) in [
            (r#"{"op": "delete", "key": "a", "if_mach": "1"}"#, "it has no field \"if_mach\""),
            (r#"{"op": "delete", "key": "a", "if_match": null}"#, "\"if_match\" must be a string"),
            (r#"{"op": "check", "key": "a"}"#, "a check needs"),
            (r#"{"op": "put", "key": "a", "data": "*"}"#, "\"data\" is not base64"),
            (r#"{"op": "put", "key": "a", "data": "MTIzNDU="}"#, "\"data\" has 4 bytes at most"),
            (r#"{"op": "copy", "key": "a", "source": "new/a"}"#, "an earlier operation changes"),
            ("7", "it must be a JSON object"),
        ] {
            let refusal = parsed(&format!(r#"{{"op": "rename", "key": "new/", "source": "old/"}}, {step}"#))
                .unwrap_err();
            assert!(refusal.starts_with(&format!("operation 2: {message}")), "{refusal}");
        }
        assert!(parsed("").is_err());
    }
}
