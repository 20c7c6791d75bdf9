//! DeleteObject and DeleteObjects. A request normally becomes one command.
//!
//! The command deletes the keys that the client has named, and evaluates their conditions. Some permissions
//! depend on the state: a caller may be allowed to delete a version only while it is noncurrent, or an object
//! only while versioning is enabled. Such a delete gets a command of its own, which also checks that state.
//!
//! A version with a retention is refused at first. Only then are the members' clocks read, and the delete is
//! repeated with their time. So other deletes pay nothing for object lock.

use std::collections::HashSet;

use futures_util::future::join_all;
use quorate_files::{
    Bucket, Changed, Clearance, Command, Condition, Delete, Error, MAX_KEY_BYTES, Operation, Outcome,
};
use s3s::dto::{self, DeleteObjectInput, DeleteObjectOutput, DeleteObjectsOutput, ETag};
use s3s::dto::{DeletedObject, ObjectIdentifier};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};
use tokio::sync::OnceCell;

use super::Call;
use super::checked::Checked;
use crate::access::Rights;
use crate::action::{Action, Resource};
use crate::conditions::{if_match, of_write_headers};
use crate::error::{OrS3, from_files};
use crate::text::{parse_version, version_text};

/// The maximum number of commands that a request runs at once. They share their writes to the log.
const WINDOW: usize = 64;

/// Caches a time that a majority of the members' clocks have reached, to decide whether retentions have
/// expired. It is read at most once per request.
type Reached = OnceCell<Result<u64, Error>>;

/// A delete that the caller may perform.
struct Permitted {
    bucket: Bucket,
    delete: Delete,
    /// Checks the state on which the permission depends. The delete's command must include it.
    guard: Option<Operation>,
    bypasses_governance: bool,
    /// The result of the first attempt, if that was made together with other deletes.
    attempt: Option<Result<Changed, Error>>,
}

impl Permitted {
    async fn finish(self, reached: &Reached) -> S3Result<Changed> {
        let Permitted { mut bucket, delete, guard, bypasses_governance, attempt } = self;
        let has_condition = delete.condition != Condition::Always;
        let mut checked =
            Checked { checks: Vec::from_iter(guard), operation: Operation::Delete(delete.clone()) };
        let attempt = match attempt {
            Some(result) => result,
            None => checked.run(&mut bucket, None).await,
        };
        if attempt != Err(Error::Locked) {
            return attempt.map_err(|error| checked.explain(error, has_condition));
        }
        let reached_ms = reached.get_or_init(|| bucket.reached_ms()).await.or_s3()?;
        let clearance = Clearance { reached_ms, bypasses_governance };
        checked.operation = Operation::DeleteRetained { delete, clearance };
        checked.execute(&mut bucket, has_condition).await
    }
}

/// Attempts all deletes that have no guard in one command.
async fn attempt_together(all: &mut [S3Result<Permitted>]) -> S3Result {
    let mut batch: Vec<_> = all.iter_mut().flatten().filter(|it| it.guard.is_none()).collect();
    let command = Command::DeleteEach(batch.iter().map(|it| it.delete.clone()).collect());
    let Some(first) = batch.first_mut() else { return Ok(()) };
    let Outcome::Deleted(results) = first.bucket.execute(command).await.or_s3()? else {
        return Err(from_files(Error::UnexpectedResponse));
    };
    for (permitted, (changed, error)) in batch.into_iter().zip(results) {
        permitted.attempt = Some(error.map_or(Ok(changed), Err));
    }
    Ok(())
}

impl Call<'_> {
    async fn permit_delete(&self, rights: &Rights<'_>, delete: Delete) -> S3Result<Permitted> {
        let Delete { key, version, condition } = &delete;
        let rights = rights.deleting(*version, condition);
        let guard = if version.is_some() {
            let condition = rights.check_version(Action::DeleteObject, key, *version).await?;
            (condition != Condition::Always).then(|| Operation::Check { key: key.clone(), condition })
        } else {
            rights.check_delete(Resource::Object(key)).await?
        };
        let bucket =
            rights.open(Action::DeleteObject.of_version(version.is_some()), Resource::Object(key)).await?;
        let bypasses_governance = self.bypasses_governance(&rights, key)?;
        Ok(Permitted { bucket, delete, guard, bypasses_governance, attempt: None })
    }

    pub async fn delete_object(&self, input: DeleteObjectInput) -> S3Result<DeleteObjectOutput> {
        let rights = self.gate.rights(self.caller(), &input.bucket).await?;
        let version = parse_version(input.version_id.as_deref())?;
        let delete = Delete { key: input.key, version, condition: of_write_headers(&self.headers)? };
        let changed = self.permit_delete(&rights, delete).await?.finish(&Reached::new()).await?;
        Ok(DeleteObjectOutput {
            delete_marker: changed.is_delete_marker.then_some(true),
            version_id: changed.version.map(version_text),
            ..Default::default()
        })
    }

    /// Serves `DeleteObjects`. The XML schema limits the number of objects in `named`, so they fit into one
    /// command.
    pub async fn delete_objects(
        &self,
        bucket: &str,
        mut named: dto::Delete,
    ) -> S3Result<DeleteObjectsOutput> {
        let rights = self.gate.rights(self.caller(), bucket).await?;
        // An object that is named twice gets one delete marker, and one entry in the answer.
        let mut seen = HashSet::new();
        named.objects.retain(|it| {
            it.e_tag.is_some() || parse(it).is_err() || seen.insert((it.key.clone(), it.version_id.clone()))
        });
        let mut permits = Vec::new();
        for object in &named.objects {
            match async { self.permit_delete(&rights, parse(object)?).await }.await {
                Err(error) if concerns_all(&error) => return Err(error),
                permit => permits.push(permit),
            }
        }
        attempt_together(&mut permits).await?;
        let reached = &Reached::new();
        let mut results = Vec::new();
        while !permits.is_empty() {
            let window = permits.drain(..permits.len().min(WINDOW));
            results.extend(join_all(window.map(|permit| async move { permit?.finish(reached).await })).await);
        }
        let mut deleted = Vec::new();
        let mut errors = Vec::new();
        for (object, result) in named.objects.into_iter().zip(results) {
            match result {
                Err(error) => errors.push(describe_error(object, &error)),
                Ok(_) if named.quiet == Some(true) => {}
                Ok(changed) => deleted.push(describe(object, changed)),
            }
        }
        Ok(DeleteObjectsOutput { deleted: Some(deleted), errors: Some(errors), ..Default::default() })
    }
}

/// Returns true for an error that fails the whole request, before anything is deleted.
fn concerns_all(error: &S3Error) -> bool {
    matches!(
        error.code(),
        S3ErrorCode::NoSuchBucket
            | S3ErrorCode::ServiceUnavailable
            | S3ErrorCode::InvalidArgument
            | S3ErrorCode::UserKeyMustBeSpecified
    )
}

fn parse(object: &ObjectIdentifier) -> S3Result<Delete> {
    if object.key.is_empty() {
        return Err(s3_error!(UserKeyMustBeSpecified, "a Key is empty"));
    }
    if object.key.len() > MAX_KEY_BYTES {
        return Err(s3_error!(KeyTooLongError, "a key has at most {MAX_KEY_BYTES} bytes"));
    }
    if object.size.is_some() || object.last_modified_time.is_some() {
        return Err(s3_error!(NotImplemented, "the only condition of a delete is its ETag"));
    }
    let condition = match &object.e_tag {
        None => Condition::Always,
        Some(ETag::Strong(etag)) => if_match(etag),
        // A weak ETag matches nothing, as in the header `If-Match`.
        Some(ETag::Weak(_)) => Condition::Matches(Vec::new()),
    };
    let version =
        parse_version(object.version_id.as_deref()).map_err(|_| from_files(Error::NoSuchVersion))?;
    Ok(Delete { key: object.key.clone(), version, condition })
}

fn describe(object: ObjectIdentifier, changed: Changed) -> DeletedObject {
    DeletedObject {
        key: Some(object.key),
        version_id: object.version_id,
        delete_marker: changed.is_delete_marker.then_some(true),
        delete_marker_version_id: changed.version.filter(|_| changed.is_delete_marker).map(version_text),
    }
}

fn describe_error(object: ObjectIdentifier, error: &S3Error) -> dto::Error {
    dto::Error {
        key: Some(object.key),
        version_id: object.version_id,
        code: Some(error.code().as_str().into()),
        message: error.message().map(String::from),
    }
}
