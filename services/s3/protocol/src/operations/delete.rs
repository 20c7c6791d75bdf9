//! DeleteObject and DeleteObjects. A request normally becomes one command.
//!
//! The command deletes the keys that the client has named, and evaluates their conditions. Some permissions
//! depend on the state: a caller may be allowed to delete a version only while it is noncurrent, or an object
//! only while versioning is enabled. Such a delete gets a command of its own, which also checks that state.

use futures_util::future::join_all;
use quorate_files::{Changed, Command, Condition, Delete, Error, Operation, Outcome};
use s3s::dto::{self, DeleteObjectInput, DeleteObjectOutput, DeleteObjectsOutput, ETag};
use s3s::dto::{DeletedObject, ObjectIdentifier};
use s3s::{S3Error, S3Result, s3_error};

use super::Call;
use super::checked::Checked;
use crate::access::Rights;
use crate::action::{Action, Resource};
use crate::conditions::{if_match, of_write_headers};
use crate::error::{OrS3, from_files};
use crate::text::{parse_version, version_text};

/// The maximum number of *guarded* deletes that a request runs at once. A delete is guarded if its permission
/// depends on the bucket's state. It then needs a command of its own, which checks that state. Concurrent
/// commands share their writes to the log.
const GUARDED_WINDOW: usize = 64;

fn action(delete: &Delete) -> Action {
    Action::DeleteObject.of_version(delete.version.is_some())
}

/// Checks that the caller may perform a delete. If the permission depends on the bucket's state, returns an
/// operation that checks that state. The delete's command must include this operation.
async fn permit(rights: &Rights<'_>, delete: &Delete) -> S3Result<Option<Operation>> {
    if delete.version.is_none() {
        return rights.check_delete(Resource::Object(&delete.key)).await;
    }
    let condition = rights.check_version(Action::DeleteObject, &delete.key, delete.version).await?;
    Ok((condition != Condition::Always).then(|| Operation::Check { key: delete.key.clone(), condition }))
}

async fn delete_one(rights: &Rights<'_>, delete: Delete, guard: Option<Operation>) -> S3Result<Changed> {
    let mut bucket = rights.open(action(&delete), Resource::Object(&delete.key)).await?;
    let has_condition = delete.condition != Condition::Always;
    let checked = Checked { checks: guard.into_iter().collect(), operation: Operation::Delete(delete) };
    checked.execute(&mut bucket, has_condition).await
}

async fn delete_each(rights: &Rights<'_>, deletes: Vec<Delete>) -> S3Result<Vec<S3Result<Changed>>> {
    let Some(first) = deletes.first() else { return Ok(Vec::new()) };
    let mut bucket = rights.open(action(first), Resource::Object(&first.key)).await?;
    let Outcome::Deleted(results) = bucket.execute(Command::DeleteEach(deletes)).await.or_s3()? else {
        return Err(from_files(Error::Damaged));
    };
    Ok(results.into_iter().map(|(changed, error)| error.map_or(Ok(changed), Err).or_s3()).collect())
}

impl Call<'_> {
    pub async fn delete_object(&self, input: DeleteObjectInput) -> S3Result<DeleteObjectOutput> {
        let rights = self.gate.rights(self.caller(), &input.bucket).await?;
        let (version, condition) =
            (parse_version(input.version_id.as_deref())?, of_write_headers(&self.headers)?);
        let delete = Delete { key: input.key, version, condition };
        let guard = permit(&rights, &delete).await?;
        let changed = delete_one(&rights, delete, guard).await?;
        Ok(DeleteObjectOutput {
            delete_marker: changed.is_delete_marker.then_some(true),
            version_id: changed.version.map(version_text),
            ..Default::default()
        })
    }

    /// Serves `DeleteObjects`. The XML schema limits the number of objects in `named`, so they fit into one
    /// command.
    pub async fn delete_objects(&self, bucket: &str, named: dto::Delete) -> S3Result<DeleteObjectsOutput> {
        let rights = self.gate.rights(self.caller(), bucket).await?;
        let (mut deletes, mut permitted, mut results) = (Vec::new(), Vec::new(), Vec::new());
        let mut guarded = Vec::new();
        for object in named.objects {
            match prepare(&rights, &object).await {
                Ok((delete, None)) => {
                    deletes.push(delete);
                    permitted.push(object);
                }
                Ok((delete, guard)) => {
                    let rights = &rights;
                    guarded.push(async move { (object, delete_one(rights, delete, guard).await) });
                }
                Err(error) => results.push((object, Err(error))),
            }
        }
        while !guarded.is_empty() {
            results.extend(join_all(guarded.drain(..guarded.len().min(GUARDED_WINDOW))).await);
        }
        results.extend(permitted.into_iter().zip(delete_each(&rights, deletes).await?));
        let (mut deleted, mut errors) = (Vec::new(), Vec::new());
        for (object, result) in results {
            match result {
                Err(error) => errors.push(describe_error(object, &error)),
                Ok(_) if named.quiet == Some(true) => {}
                Ok(changed) => deleted.push(describe(object, changed)),
            }
        }
        Ok(DeleteObjectsOutput { deleted: Some(deleted), errors: Some(errors), ..Default::default() })
    }
}

async fn prepare(rights: &Rights<'_>, object: &ObjectIdentifier) -> S3Result<(Delete, Option<Operation>)> {
    if object.size.is_some() || object.last_modified_time.is_some() {
        return Err(s3_error!(NotImplemented, "the only condition of a delete is its ETag"));
    }
    let condition = match &object.e_tag {
        None => Condition::Always,
        Some(ETag::Strong(etag)) => if_match(etag),
        // A weak ETag matches nothing, as in the header `If-Match`.
        Some(ETag::Weak(_)) => Condition::Matches(Vec::new()),
    };
    let delete =
        Delete { key: object.key.clone(), version: parse_version(object.version_id.as_deref())?, condition };
    let guard = permit(rights, &delete).await?;
    Ok((delete, guard))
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
