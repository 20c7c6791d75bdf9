//! RenameObject. Amazon S3 offers it only for its special "directory buckets". Here it works in every bucket,
//! and also renames folders.
//!
//! All of a request's preconditions are evaluated when the command is applied.
//!
//! A `+` in the source's name is ambiguous: it can mean a space or a literal plus. If a single object is
//! renamed and `+` is taken as a literal plus, the command also checks that no object has the same name with
//! spaces instead.

use quorate_files::{Bucket, Condition, Error, Operation};
use s3s::{Body, S3Response, S3Result, s3_error};

use super::Call;
use super::checked::Checked;
use super::source::{Readings, find_readings, with_spaces};
use crate::access::Rights;
use crate::action::{Action, Resource};
use crate::conditions::{if_match, of_write_headers};
use crate::error::OrS3;
use crate::request::Target;
use crate::text::{header, percent_decode, set_header, version_text};

fn is_folder(from: &str, to: &str) -> bool {
    from.ends_with('/') && to.ends_with('/')
}

fn resource(key: &str, is_folder: bool) -> Resource<'_> {
    if is_folder { Resource::Folder(key) } else { Resource::Object(key) }
}

/// Checks the rights for a rename. Returns the bucket, and the rename operation with the checks that must run
/// in the same command. A rename reads and deletes its source, and writes its destination. Tags move with the
/// object.
pub async fn prepare(
    rights: &Rights<'_>,
    (from, mut source): (&str, Condition),
    (to, condition): (&str, Condition),
) -> S3Result<(Bucket, Checked)> {
    let is_folder = is_folder(from, to);
    let (old, new) = (resource(from, is_folder), resource(to, is_folder));
    rights.check(Action::GetObject, old)?;
    let mut checks = Vec::from_iter(rights.check_delete(old).await?);
    let mut bucket = rights.open(Action::PutObject, new).await?;
    let tags = rights.check_not_denied(Action::GetObjectTagging, old);
    if let Err(denial) = tags.and_then(|()| rights.check_not_denied(Action::PutObjectTagging, new)) {
        // The caller lacks the right to move tags, so only a single object without tags may be renamed. The
        // rename command checks that the object has not been replaced or tagged meanwhile.
        let object = match bucket.object(from, None).await {
            Err(Error::NoSuchKey) => None,
            object => Some(object.or_s3()?),
        };
        let untagged = object.filter(|it| !is_folder && it.attributes.tags.is_empty()).ok_or(denial)?;
        source.check(Some(&untagged.summary)).or_s3()?;
        source = Condition::Sequence(untagged.summary.sequence);
        checks.push(bucket.check_unchanged(from, &untagged));
    }
    let (from, to) = (from.into(), to.into());
    let operation = match (is_folder, source, condition) {
        (false, source, condition) => Operation::Rename { from, to, source, condition },
        (true, Condition::Always, condition @ (Condition::Always | Condition::Absent)) => {
            Operation::RenameFolder { from, to, must_be_new: condition == Condition::Absent }
        }
        (true, ..) => {
            return Err(s3_error!(
                InvalidRequest,
                "a folder has no ETag: its only condition is If-None-Match: *"
            ));
        }
    };
    Ok((bucket, Checked { checks, operation }))
}

/// Returns the key of the object to rename. Clients may send `source` with or without the bucket's name in
/// front.
fn source_key<'a>(source: &'a str, bucket: &str) -> &'a str {
    let source = source.strip_prefix('/').unwrap_or(source);
    let key = source.strip_prefix(bucket).and_then(|rest| rest.strip_prefix('/'));
    key.filter(|key| !key.is_empty()).unwrap_or(source)
}

/// Decides whether `+` in the source's name means a space (`spaced`) or a plus (`literal`). Fails if objects
/// with both names exist, because either choice could then move the wrong object. Worse, a retry of the
/// request would move the other object to the same destination, and overwrite the first.
async fn choose<'a>(
    rights: &Rights<'_>,
    spaced: &'a str,
    literal: &'a str,
    is_folder: bool,
) -> S3Result<&'a str> {
    let names = (resource(spaced, is_folder), resource(literal, is_folder));
    match find_readings(rights, names, None).await? {
        Readings::Spaced => Ok(spaced),
        Readings::Literal => Ok(literal),
        Readings::Both => Err(s3_error!(
            InvalidArgument,
            "both {spaced:?} and {literal:?} exist: in x-amz-rename-source, write %20 for a space and %2B for a plus"
        )),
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
        let has_condition = of_source != Condition::Always || to.1 != Condition::Always;
        let from = choose(&rights, &spaced, &literal, is_folder).await?;
        let (mut bucket, mut rename) = prepare(&rights, (from, of_source), to).await?;
        if from != spaced && !is_folder {
            rename.checks.push(Operation::Check { key: spaced.clone(), condition: Condition::Absent });
        }
        let changed = rename.execute(&mut bucket, has_condition).await?;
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
