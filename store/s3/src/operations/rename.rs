//! RenameObject, which S3 has for directory buckets. Here every bucket has it, and it also renames folders.

use quorate_files::{Bucket, Condition, Operation};
use s3s::{Body, S3Response, S3Result, s3_error};

use super::Call;
use crate::access::Rights;
use crate::action::{Action, Resource};
use crate::conditions::{if_match, of_write_headers};
use crate::error::OrS3;
use crate::request::Target;
use crate::text::{header, percent_decode, set_header, version_text};

/// A rename reads and deletes its source, and writes its destination.
pub async fn prepare(
    rights: &Rights<'_>,
    (from, source): (&str, Condition),
    (to, condition): (&str, Condition),
) -> S3Result<(Bucket, Operation)> {
    let is_folder = from.ends_with('/') && to.ends_with('/');
    let resource = |key| if is_folder { Resource::Folder(key) } else { Resource::Object(key) };
    rights.check(Action::GetObject, resource(from))?;
    rights.check(Action::DeleteObject, resource(from))?;
    let bucket = rights.open(Action::PutObject, resource(to)).await?;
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

impl Call<'_> {
    pub async fn rename(&self, target: &Target) -> S3Result<S3Response<Body>> {
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        let source =
            header(&self.headers, "x-amz-rename-source").and_then(percent_decode).unwrap_or_default();
        let from = source_key(&source, &target.bucket);
        if from.is_empty() {
            return Err(s3_error!(
                InvalidArgument,
                "x-amz-rename-source must be /bucket/key, percent-encoded"
            ));
        }
        let of_source =
            header(&self.headers, "x-amz-rename-source-if-match").map_or(Condition::Always, if_match);
        let to = (target.key.as_str(), of_write_headers(&self.headers)?);
        let (mut bucket, operation) = prepare(&rights, (from, of_source), to).await?;
        let changed = bucket.change(operation).await.or_s3()?;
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
