//! RenameObject, which S3 has for directory buckets. Here every bucket has it, and it also renames folders.
//!
//! The command decides all conditions. If the source is the literal reading of a name with `+`, it also checks that no object has the other.

use quorate_files::{Bucket, Changed, Command, Condition, Error, Operation, Outcome};
use s3s::{Body, S3Response, S3Result, s3_error};

use super::Call;
use super::source::{is_literal, is_present, with_spaces};
use crate::access::Rights;
use crate::action::{Action, Resource};
use crate::conditions::{if_match, of_write_headers};
use crate::error::{OrS3, from_files};
use crate::request::Target;
use crate::text::{header, percent_decode, set_header, version_text};

fn is_folder(from: &str, to: &str) -> bool {
    from.ends_with('/') && to.ends_with('/')
}

fn resource(key: &str, is_folder: bool) -> Resource<'_> {
    if is_folder { Resource::Folder(key) } else { Resource::Object(key) }
}

/// A rename reads and deletes its source, and writes its destination. Tags go along.
pub async fn prepare(
    rights: &Rights<'_>,
    (from, mut source): (&str, Condition),
    (to, condition): (&str, Condition),
) -> S3Result<(Bucket, Operation)> {
    let is_folder = is_folder(from, to);
    let (old, new) = (resource(from, is_folder), resource(to, is_folder));
    rights.check(Action::GetObject, old)?;
    rights.check_delete(old).await?;
    let mut bucket = rights.open(Action::PutObject, new).await?;
    let tags = rights.check_not_denied(Action::GetObjectTagging, old);
    if let Err(denial) = tags.and_then(|()| rights.check_not_denied(Action::PutObjectTagging, new)) {
        // Only an object that is known to have no tags may move, and no other that takes its place.
        let object = match bucket.object(from, None).await {
            Err(Error::NoSuchKey) => None,
            object => Some(object.or_s3()?),
        };
        let untagged = object.filter(|it| !is_folder && it.attributes.tags.is_empty()).ok_or(denial)?.summary;
        source.check(Some(&untagged)).or_s3()?;
        source = Condition::Sequence(untagged.sequence);
    }
    let (from, to) = (from.into(), to.into());
    match (is_folder, source, condition) {
        (false, source, condition) => Ok((bucket, Operation::Rename { from, to, source, condition })),
        (true, Condition::Always, condition @ (Condition::Always | Condition::Absent)) => {
            Ok((bucket, Operation::RenameFolder { from, to, must_be_new: condition == Condition::Absent }))
        }
        (true, ..) => {
            Err(s3_error!(InvalidRequest, "a folder has no ETag: its only condition is If-None-Match: *"))
        }
    }
}

/// Clients name the source with its bucket or without.
fn source_key<'a>(source: &'a str, bucket: &str) -> &'a str {
    let source = source.strip_prefix('/').unwrap_or(source);
    let key = source.strip_prefix(bucket).and_then(|rest| rest.strip_prefix('/'));
    key.filter(|key| !key.is_empty()).unwrap_or(source)
}

/// Renames an object, unless one with the name `other` has appeared.
async fn rename_unless(mut bucket: Bucket, rename: Operation, other: &str) -> S3Result<Changed> {
    let check = Operation::Check { key: other.into(), condition: Condition::Absent };
    match bucket.execute(Command::Change(vec![check, rename])).await {
        Ok(Outcome::Changed(mut changes)) => changes.pop().ok_or(Error::Damaged).or_s3(),
        Ok(_) => Err(from_files(Error::Damaged)),
        Err(Error::PreconditionFailed) if is_present(&mut bucket, Resource::Object(other), None).await? => {
            Err(s3_error!(SlowDown, "the source has changed: try again"))
        }
        Err(error) => Err(from_files(error)),
    }
}

impl Call<'_> {
    pub async fn rename(&self, target: &Target) -> S3Result<S3Response<Body>> {
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        let named = header(&self.headers, "x-amz-rename-source").unwrap_or_default();
        let key =
            |named: &str| source_key(&percent_decode(named).unwrap_or_default(), &target.bucket).to_owned();
        let (spaced, literal) = (key(&with_spaces(named)), key(named));
        if spaced.is_empty() {
            return Err(s3_error!(
                InvalidArgument,
                "x-amz-rename-source must be /bucket/key, percent-encoded"
            ));
        }
        let of_source =
            header(&self.headers, "x-amz-rename-source-if-match").map_or(Condition::Always, if_match);
        let to = (target.key.as_str(), of_write_headers(&self.headers)?);
        let is_folder = is_folder(&spaced, &target.key);
        let is_literal =
            is_literal(&rights, (resource(&spaced, is_folder), resource(&literal, is_folder)), None).await?;
        let from = if is_literal { &literal } else { &spaced };
        let (mut bucket, operation) = prepare(&rights, (from, of_source), to).await?;
        let changed = match is_literal && !is_folder {
            true => rename_unless(bucket, operation, &spaced).await?,
            false => bucket.change(operation).await.or_s3()?,
        };
        let mut response = S3Response::new(Body::empty());
        response.headers.insert("x-quorate-renamed", changed.moved.into());
        if let Some(version) = changed.version {
            set_header(&mut response.headers, "x-amz-version-id", version_text(version));
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_comes_with_its_bucket_or_without() {
        for source in ["/web/a/b", "web/a/b", "/a/b", "a/b"] {
            assert_eq!(source_key(source, "web"), "a/b");
        }
        assert_eq!(source_key("/web/web/a", "web"), "web/a");
        assert_eq!(source_key("website/a", "web"), "website/a");
    }
}
