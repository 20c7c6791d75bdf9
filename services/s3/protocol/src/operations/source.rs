//! Decides which object is the source of a copy or a rename. A header of the request names the source.
//!
//! S3 reads `+` in that header as a space, and clients such as s5cmd rely on this. Other clients do not
//! escape a `+` that is part of a key. So the name with spaces is preferred, and the literal name is used
//! only if it exists and the name with spaces does not. A rename is refused if both exist. If the caller may
//! read neither name, the name with spaces is chosen without a lookup. Otherwise the caller's rights do not
//! affect the choice; they are checked afterwards, for the chosen name.

use quorate_files::{Bucket, Error, List, VersionId};
use s3s::S3Result;

use crate::access::Rights;
use crate::action::{Action, Resource};
use crate::error::OrS3;

/// Replaces each `+` in the header with `%20`, since S3 reads `+` as a space. The result is still
/// percent-encoded.
pub fn with_spaces(header: &str) -> String {
    header.replace('+', "%20")
}

/// The name of the source of a copy or rename has two *readings* if it contains `+`: each `+` is either a
/// space or a literal plus. This enum says under which of the two names an object or a folder exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Readings {
    /// Only the name with spaces exists. This is also the result if neither name exists, if both names are
    /// the same, or if the caller may read neither.
    Spaced,
    Literal,
    Both,
}

pub async fn find_readings(
    rights: &Rights<'_>,
    (spaced, literal): (Resource<'_>, Resource<'_>),
    version: Option<VersionId>,
) -> S3Result<Readings> {
    let action = Action::GetObject.of_version(version.is_some());
    // If the caller may read neither name, look up nothing, so that the result does not
    // reveal which of them exists.
    let readable = [spaced, literal].into_iter().find(|name| spaced != literal && rights.may(action, *name));
    let Some(readable) = readable else { return Ok(Readings::Spaced) };
    let mut bucket = rights.open_if_may(action, readable).await?;
    if !is_present(&mut bucket, literal, version).await? {
        return Ok(Readings::Spaced);
    }
    Ok(if is_present(&mut bucket, spaced, version).await? { Readings::Both } else { Readings::Literal })
}

async fn is_present(bucket: &mut Bucket, name: Resource<'_>, version: Option<VersionId>) -> S3Result<bool> {
    match name {
        Resource::Bucket => Ok(true),
        Resource::Folder(prefix) => {
            let list = List { prefix: prefix.into(), limit: 1, ..List::default() };
            Ok(!bucket.objects(list).await.or_s3()?.entries.is_empty())
        }
        Resource::Object(key) => match bucket.object(key, version).await {
            Err(Error::NoSuchKey | Error::NoSuchVersion) => Ok(false),
            found => Ok(!found.or_s3()?.summary.is_delete_marker || version.is_some()),
        },
    }
}
