//! DeleteObject and DeleteObjects: one command each.

use quorate_files::{Changed, Command, Condition, Delete, Error, MAX_OPERATIONS, Operation, Outcome};
use s3s::dto::{self, DeleteObjectInput, DeleteObjectOutput, DeleteObjectsInput, DeleteObjectsOutput};
use s3s::dto::{DeletedObject, ObjectIdentifier};
use s3s::{S3Error, S3Result, s3_error};

use super::Call;
use crate::access::Rights;
use crate::action::{Action, Resource};
use crate::conditions::{if_match, of_write_headers};
use crate::error::{OrS3, from_files};
use crate::text::{parse_version, version_text};

fn action(version: Option<&String>) -> Action {
    Action::DeleteObject.of_version(version.is_some())
}

impl Call<'_> {
    pub async fn delete_object(&self, input: DeleteObjectInput) -> S3Result<DeleteObjectOutput> {
        let (action, on) = (action(input.version_id.as_ref()), Resource::Object(&input.key));
        let mut bucket = self.gate.open(self.caller(), action, &input.bucket, on).await?;
        let (version, condition) =
            (parse_version(input.version_id.as_deref())?, of_write_headers(&self.headers)?);
        let changed =
            bucket.change(Operation::Delete(Delete { key: input.key, version, condition })).await.or_s3()?;
        Ok(DeleteObjectOutput {
            delete_marker: changed.is_delete_marker.then_some(true),
            version_id: changed.version.map(version_text),
            ..Default::default()
        })
    }

    pub async fn delete_objects(&self, input: DeleteObjectsInput) -> S3Result<DeleteObjectsOutput> {
        let dto::Delete { objects, quiet } = input.delete;
        if !(1..=MAX_OPERATIONS).contains(&objects.len()) {
            return Err(s3_error!(MalformedXML, "one request deletes 1 to {MAX_OPERATIONS} objects"));
        }
        let rights = self.gate.rights(self.caller(), &input.bucket).await?;
        let (mut deletes, mut permitted, mut deleted, mut errors) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for object in objects {
            match prepare(&rights, &object) {
                Ok(delete) => {
                    deletes.push(delete);
                    permitted.push(object);
                }
                Err(error) => errors.push(describe_error(object, &error)),
            }
        }
        if let Some(first) = permitted.first() {
            let mut bucket =
                rights.open(action(first.version_id.as_ref()), Resource::Object(&first.key)).await?;
            let Outcome::Deleted(results) = bucket.execute(Command::DeleteEach(deletes)).await.or_s3()?
            else {
                return Err(from_files(Error::Damaged));
            };
            for (object, (changed, error)) in permitted.into_iter().zip(results) {
                match error {
                    Some(error) => errors.push(describe_error(object, &from_files(error))),
                    None if quiet == Some(true) => {}
                    None => deleted.push(describe(object, changed)),
                }
            }
        }
        Ok(DeleteObjectsOutput { deleted: Some(deleted), errors: Some(errors), ..Default::default() })
    }
}

fn prepare(rights: &Rights, object: &ObjectIdentifier) -> S3Result<Delete> {
    rights.check(action(object.version_id.as_ref()), Resource::Object(&object.key))?;
    if object.size.is_some() || object.last_modified_time.is_some() {
        return Err(s3_error!(NotImplemented, "the only condition of a delete is its ETag"));
    }
    let condition = object.e_tag.as_ref().map_or(Condition::Always, |etag| if_match(etag.value()));
    Ok(Delete { key: object.key.clone(), version: parse_version(object.version_id.as_deref())?, condition })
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
