//! RenameObject. Amazon S3 offers it only for its special "directory buckets". Here it works in every bucket,
//! and also renames folders.
//!
//! All of a request's preconditions are evaluated when the command is applied.

use bytes::Bytes;
use quorate_files::{Bucket, Changed, Command, Condition, Operation, Outcome, Token};
use ring::digest::{SHA256, digest};
use s3s::{Body, S3Response, S3Result, s3_error};

use super::Call;
use super::checked::Checked;
use super::source::{is_ambiguous, with_spaces};
use crate::access::{Move, Rights};
use crate::action::{Action, Resource};
use crate::conditions::{if_match, of_write_headers};
use crate::error::OrS3;
use crate::request::Target;
use crate::text::{header, percent_decode, set_header, version_text};

const MAX_TOKEN_BYTES: usize = 64;

fn is_folder(from: &str, to: &str) -> bool {
    from.ends_with('/') && to.ends_with('/')
}

fn resource(key: &str, is_folder: bool) -> Resource<'_> {
    if is_folder { Resource::Folder(key) } else { Resource::Object(key) }
}

/// A rename that the caller may perform.
pub struct Prepared {
    pub bucket: Bucket,
    pub rename: Checked,
    /// True if the permission depends on the source's record, such as on its tags.
    pub has_read_source: bool,
}

pub async fn prepare(
    rights: &Rights<'_>,
    (from, mut source): (&str, Condition),
    (to, condition): (&str, Condition),
) -> S3Result<Prepared> {
    let is_folder = is_folder(from, to);
    let Move { bucket, checks, source: read } =
        rights.check_rename(resource(from, is_folder), resource(to, is_folder), &condition).await?;
    if let Some(summary) = &read {
        source.check(Some(summary)).or_s3()?;
        source = Condition::Sequence(summary.sequence);
    }
    let from = from.into();
    let to = to.into();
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
    Ok(Prepared { bucket, rename: Checked { checks, operation }, has_read_source: read.is_some() })
}

/// Returns the key of the object to rename. Clients may send `source` with or without the bucket's name in
/// front. After a leading slash, the first of several segments must be the bucket.
fn source_key<'a>(source: &'a str, bucket: &str) -> Option<&'a str> {
    let path = source.strip_prefix('/').unwrap_or(source);
    match path.split_once('/').filter(|(_, key)| !key.is_empty()) {
        Some((name, key)) if name == bucket => Some(key),
        Some(_) if source.starts_with('/') => None,
        _ => (!path.is_empty()).then_some(path),
    }
}

/// Returns the result of an earlier rename with this token, if there was one.
async fn recall(rights: &Rights<'_>, to: Resource<'_>, token: Option<Token>) -> S3Result<Option<Changed>> {
    let Some(token) = token.filter(|_| rights.may(Action::PutObject, to)) else { return Ok(None) };
    let mut bucket = rights.open_if_may(Action::PutObject, to).await?;
    match bucket.execute(Command::ChangeOnce { token, operations: Vec::new() }).await.or_s3()? {
        Outcome::Changed(mut changes) => Ok(changes.pop()),
        _ => Ok(None),
    }
}

fn digest_of(fields: &[Option<&str>]) -> Bytes {
    let text = serde_json::Value::from(fields).to_string();
    Bytes::copy_from_slice(digest(&SHA256, text.as_bytes()).as_ref())
}

impl Call<'_> {
    /// Returns the request's client token. Each access key has its own tokens. Below cluster level 6 a token
    /// cannot be stored, and it cannot be refused either, because Amazon's SDKs add one to every rename.
    fn client_token(&self, target: &Target) -> S3Result<Option<Token>> {
        let value = |name| header(&self.headers, name);
        let Some(token) = value("x-amz-client-token") else { return Ok(None) };
        if !(1..=MAX_TOKEN_BYTES).contains(&token.len()) || !token.bytes().all(|it| it.is_ascii_graphic()) {
            return Err(s3_error!(
                InvalidArgument,
                "x-amz-client-token must have 1 to {MAX_TOKEN_BYTES} visible ASCII characters"
            ));
        }
        let access_key = self.credentials.as_ref().map(|it| it.access_key.as_str());
        let request = digest_of(&[
            Some(&target.key),
            value("x-amz-rename-source"),
            value("x-amz-rename-source-if-match"),
            value("if-match"),
            value("if-none-match"),
        ]);
        Ok(self
            .gate
            .require_level_6("a client token")
            .is_ok()
            .then(|| Token { id: digest_of(&[access_key, Some(token)]), request }))
    }

    pub async fn rename(&self, target: &Target) -> S3Result<S3Response<Body>> {
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        let named = header(&self.headers, "x-amz-rename-source").unwrap_or_default();
        let key = |named: &str| source_key(&percent_decode(named)?, &target.bucket).map(String::from);
        let Some((spaced, literal)) = key(&with_spaces(named)).zip(key(named)) else {
            return Err(s3_error!(
                InvalidArgument,
                "x-amz-rename-source must be /{}/key, percent-encoded: a rename stays within its bucket",
                target.bucket
            ));
        };
        let token = self.client_token(target)?;
        let of_source =
            header(&self.headers, "x-amz-rename-source-if-match").map_or(Condition::Always, if_match);
        let to = (target.key.as_str(), of_write_headers(&self.headers)?);
        let is_folder = is_folder(&spaced, &target.key);
        let has_condition = of_source != Condition::Always || to.1 != Condition::Always;
        let prepared = async {
            if is_ambiguous(&rights, resource(&spaced, is_folder), resource(&literal, is_folder)).await? {
                return Err(s3_error!(
                    InvalidArgument,
                    "{literal:?} exists: in x-amz-rename-source, write %20 for a space and %2B for a plus"
                ));
            }
            prepare(&rights, (&spaced, of_source), to).await
        };
        let changed = match prepared.await {
            Ok(Prepared { mut bucket, rename, .. }) => {
                rename.run(&mut bucket, token).await.map_err(|error| rename.explain(error, has_condition))?
            }
            // The preparation may have failed only because an earlier attempt has moved the source.
            Err(error) => recall(&rights, resource(&target.key, is_folder), token).await?.ok_or(error)?,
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
        for (source, key) in [
            ("/web/a/b", "a/b"),
            ("web/a/b", "a/b"),
            ("a/b", "a/b"),
            ("/a", "a"),
            ("/web/web/a", "web/a"),
            ("website/a", "website/a"),
            ("web/", "web/"),
        ] {
            assert_eq!(source_key(source, "web"), Some(key));
        }
        assert_eq!(["/other/x", "/", ""].map(|source| source_key(source, "web")), [None; 3]);
    }
}
