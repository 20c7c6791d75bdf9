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
pub async fn is_ambiguous(
    rights: &Rights<'_>,
    spaced: Resource<'_>,
    literal: Resource<'_>,
) -> S3Result<bool> {
    let action = Action::GetObject;
    // If the caller may read neither name, look up nothing, so that the result does not
    // reveal which of them exists.
    let readable = [spaced, literal].into_iter().find(|name| spaced != literal && rights.may(action, *name));
    let Some(readable) = readable else { return Ok(false) };
    is_present(&mut rights.open_if_may(action, readable).await?, literal).await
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
