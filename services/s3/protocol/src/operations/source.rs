//! Reads the header that names the source of a copy or a rename.
//!
//! S3 reads `+` in that header as a space, and clients such as s5cmd rely on this. The name with the pluses
//! is never taken instead, since it may be another object than the client means. A rename removes its source,
//! so it is refused if that name exists: the client may have failed to escape it.

use quorate_files::{Bucket, Error, List};
use s3s::S3Result;

use crate::access::Rights;
use crate::action::{Action, Resource};
use crate::error::OrS3;

/// Replaces each `+` in the header with `%20`, since S3 reads `+` as a space. The result is still
/// percent-encoded.
pub fn with_spaces(header: &str) -> String {
    header.replace('+', "%20")
}

/// Returns true if the source's name has a `+`, and an object or a folder has the name with the pluses.
/// Fails unless the caller may read both names, so that it learns of no object that it may not read.
pub async fn is_ambiguous(
    rights: &Rights<'_>,
    spaced: Resource<'_>,
    literal: Resource<'_>,
) -> S3Result<bool> {
    if spaced == literal {
        return Ok(false);
    }
    rights.check(Action::GetObject, spaced)?;
    is_present(&mut rights.open(Action::GetObject, literal).await?, literal).await
}

async fn is_present(bucket: &mut Bucket, name: Resource<'_>) -> S3Result<bool> {
    match name {
        Resource::Bucket => Ok(true),
        Resource::Folder(prefix) => {
            let list = List { prefix: prefix.into(), limit: 1, ..List::default() };
            Ok(!bucket.objects(list).await.or_s3()?.entries.is_empty())
        }
        Resource::Object(key) => match bucket.object(key, None).await {
            Err(Error::NoSuchKey | Error::NoSuchVersion) => Ok(false),
            found => Ok(!found.or_s3()?.summary.is_delete_marker),
        },
    }
}
