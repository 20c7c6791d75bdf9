//! CopyObject and UploadPartCopy.
//!
//! A copy within a bucket shares the blobs of its source, and takes one command whatever its size. Blobs
//! belong to their bucket, so a copy to another bucket reads the bytes and stores them again. The bytes are
//! also read and stored again if they must be hashed. That is the case if the copy creates a part of a
//! multipart upload, or changes the checksum algorithm.
//!
//! A copy replaces its destination only after all bytes of the source have been stored. If an object is
//! copied to itself, the command also checks that neither the object nor its tags have changed since they
//! were read.

use std::ops::Range;
use std::time::Duration;

use quorate_files::{
    Attributes, Bucket, Command, Condition, Error, NewObject, Operation, Outcome, VersionId, Versioning,
};
use s3s::dto::{self, CopySource, ETag};
use s3s::{Body, S3Response, S3Result, s3_error};

use super::Call;
use super::answer::{answer, with_header};
use super::keep_alive::keep_alive;
use super::multipart::PartOf;
use super::read::{Found, find};
use super::source::{Readings, find_readings, with_spaces};
use super::write::{MAX_PUT_BYTES, Sink, check_early};
use crate::access::Rights;
use crate::action::{Action, Resource};
use crate::attributes::attributes;
use crate::checksum::{Algorithm, Verifier, checksum_fields, fill, kind_of};
use crate::conditions::{OF_COPY, is_modified, of_write_headers};
use crate::error::{OrS3, from_files};
use crate::request::Target;
use crate::text::{header, parse_version, timestamp, version_text};

/// How long a copy may run before the server sends the status 200 to keep the connection alive. The result's
/// headers can no longer be sent after that. So the delay is longer with versioning, where a header carries
/// the new version's id. Both delays are below the timeout of most SDKs, which is 30 s or more.
const SILENCE: Duration = Duration::from_secs(2);
const SILENCE_WITH_VERSIONING: Duration = Duration::from_secs(20);

const SOURCE_VERSION: &str = "x-amz-copy-source-version-id";

/// The object that `x-amz-copy-source` names.
struct Location {
    bucket: Box<str>,
    key: Box<str>,
    version_id: Option<Box<str>>,
}

impl Location {
    fn parse(header: &str) -> S3Result<Location> {
        match CopySource::parse(header) {
            Ok(CopySource::Bucket { bucket, key, version_id }) => Ok(Location { bucket, key, version_id }),
            Ok(_) => Err(s3_error!(
                NotImplemented,
                "the source of a copy is bucket/key: there are no access points"
            )),
            Err(_) => {
                Err(s3_error!(InvalidArgument, "x-amz-copy-source must be bucket/key, percent-encoded"))
            }
        }
    }
}

/// A CopyObject request that has passed its checks, and is ready to be executed.
struct Plan {
    source: Found,
    bucket: Bucket,
    key: String,
    attributes: Attributes,
    condition: Condition,
    /// The check that the tags are unchanged. It is set only when an object is copied onto itself. The tags
    /// read at the start of such a copy determine both the tags to write and the rights required.
    tags_check: Option<Operation>,
    /// Hashes the bytes while they are copied. It is `None` if the copy shares the content of its source, so
    /// that no bytes are transferred.
    verifier: Option<Verifier>,
}

impl Plan {
    async fn execute(self) -> S3Result<S3Response<Body>> {
        let Plan { source, mut bucket, key, mut attributes, condition, tags_check, verifier } = self;
        let (etag, content);
        if let Some(verifier) = verifier {
            let writer;
            (writer, etag, attributes.checksum) =
                transfer(&source, 0..source.object.summary.size, bucket, verifier).await?.verify(None)?;
            (bucket, content) = writer.finish().await.or_s3()?;
        } else {
            (bucket, etag, content) = (source.bucket, source.object.summary.etag, source.object.content);
        }
        let (mut result, is_guarded) =
            (describe_copy(&etag, &attributes), matches!(condition, Condition::Sequence(_)));
        let object = NewObject { etag, attributes, content };
        let operations = tags_check.into_iter().chain([Operation::Put { key, object, condition }]).collect();
        let changed = match bucket.execute(Command::Change(operations)).await {
            Ok(Outcome::Changed(mut changes)) => changes.pop().ok_or(Error::Damaged).or_s3(),
            Ok(_) => Err(from_files(Error::Damaged)),
            Err(Error::PreconditionFailed) if is_guarded => {
                Err(s3_error!(SlowDown, "the object has changed: try again"))
            }
            Err(error) => Err(from_files(error)),
        }?;
        result.last_modified = Some(timestamp(changed.modified_ms));
        Ok(with_header(answer(&result)?, "x-amz-version-id", changed.version.map(version_text)))
    }
}

async fn transfer(source: &Found, range: Range<u64>, to: Bucket, verifier: Verifier) -> S3Result<Sink> {
    let size = range.end - range.start;
    if size > MAX_PUT_BYTES {
        return Err(s3_error!(InvalidRequest, "{size} bytes are more than 5 GiB: copy them in parts"));
    }
    let mut download = source.bucket.download(&source.object.content, range);
    let mut sink = Sink::new(to, size, verifier);
    while let Some(piece) = download.next().await.or_s3()? {
        sink.write(piece).await?;
    }
    Ok(sink)
}

async fn silence(mut bucket: Bucket) {
    tokio::time::sleep(SILENCE).await;
    if !bucket.info().await.is_ok_and(|info| info.versioning != Versioning::Enabled) {
        tokio::time::sleep(SILENCE_WITH_VERSIONING - SILENCE).await;
    }
}

/// For a copy onto the source's own key, returns true if the source is the current object, which a concurrent
/// write could replace. That is the case if the source has no version id, or if it has the id `null` and is
/// the latest version. Returns false for a numbered version, which no write replaces.
async fn is_in_place(source: &mut Found, at: &Location) -> S3Result<bool> {
    match parse_version(at.version_id.as_deref())? {
        None => Ok(true),
        Some(VersionId::Number(_)) => Ok(false),
        Some(VersionId::Null) => Ok(source.bucket.object(&at.key, None).await.or_s3()?.summary.is_null),
    }
}

/// Checks that the caller may read the copied tags at the source and write them at the destination.
pub fn check_copied_tags(source: &mut Found, destination: &Rights, key: &str) -> S3Result {
    if source.object.attributes.tags.is_empty() {
        return Ok(());
    }
    source.tags_refusal.take().map_or(Ok(()), Err)?;
    destination.check(Action::PutObjectTagging, Resource::Object(key))
}

impl Call<'_> {
    async fn source(&self) -> S3Result<(Found, Location)> {
        let named = header(&self.headers, "x-amz-copy-source").unwrap_or_default();
        let (spaced, literal) = (Location::parse(&with_spaces(named))?, Location::parse(named)?);
        let rights = self.gate.rights(self.caller(), &spaced.bucket).await?;
        let names = (Resource::Object(&spaced.key), Resource::Object(&literal.key));
        let readings = find_readings(&rights, names, parse_version(spaced.version_id.as_deref())?).await?;
        let is_literal = readings == Readings::Literal;
        let key = if is_literal { &literal.key } else { &spaced.key };
        let found = find(&rights, Action::GetObject, key, spaced.version_id.as_deref()).await?;
        match is_modified(&self.headers, OF_COPY, &found.object.summary)? {
            true => Ok((found, if is_literal { literal } else { spaced })),
            false => Err(from_files(Error::PreconditionFailed)),
        }
    }

    fn is_replaced(&self, directive: &str) -> S3Result<bool> {
        match header(&self.headers, directive) {
            None | Some("COPY") => Ok(false),
            Some("REPLACE") => Ok(true),
            Some(_) => Err(s3_error!(InvalidArgument, "{directive} is COPY or REPLACE")),
        }
    }

    async fn plan_copy(&self, target: &Target) -> S3Result<Plan> {
        let (given, mut condition) = (attributes(&self.headers)?, of_write_headers(&self.headers)?);
        let mut bucket = self.destination(&target.bucket, &target.key, &given).await?;
        let (mut source, at) = self.source().await?;
        let (has_headers, has_tags) =
            (self.is_replaced("x-amz-metadata-directive")?, self.is_replaced("x-amz-tagging-directive")?);
        let wanted = self.optional("x-amz-checksum-algorithm").map(Algorithm::parse).transpose()?;
        let is_same_bucket = *at.bucket == target.bucket;
        let is_same_key = is_same_bucket && *at.key == target.key;
        let has_change =
            has_headers || has_tags || wanted.is_some() || self.optional("x-amz-storage-class").is_some();
        if is_same_key && at.version_id.is_none() && !has_change {
            return Err(s3_error!(InvalidRequest, "a copy of an object to itself must replace something"));
        }
        let old = source.object.attributes.clone();
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        if !has_tags {
            check_copied_tags(&mut source, &rights, &target.key)?;
        } else if is_same_key && !old.tags.is_empty() && given.tags.is_empty() {
            rights.check_not_denied(Action::PutObjectTagging, Resource::Object(&target.key))?;
            rights.check_not_denied(Action::DeleteObjectTagging, Resource::Object(&target.key))?;
        }
        // A copy of an object onto itself must fail if the object was overwritten after it was read, or it
        // would restore the old bytes.
        let mut tags_check = None;
        if is_same_key && is_in_place(&mut source, &at).await? {
            condition.check(Some(&source.object.summary)).or_s3()?;
            condition = Condition::Sequence(source.object.summary.sequence);
            tags_check = Some(bucket.check_unchanged(&target.key, &source.object));
        }
        let own = old.checksum.as_ref().map(|checksum| Algorithm::parse(&checksum.algorithm)).transpose()?;
        let mut verifier = None;
        if !is_same_bucket || wanted.is_some_and(|wanted| Some(wanted) != own) {
            if !is_same_key {
                check_early(&mut bucket, &target.key, &condition).await?;
            }
            let verifier = verifier.insert(Verifier::default());
            wanted.or(own).map(|algorithm| verifier.compute(algorithm)).transpose()?;
        }
        let attributes = Attributes {
            headers: if has_headers { given.headers } else { old.headers },
            tags: if has_tags { given.tags } else { old.tags },
            checksum: old.checksum,
        };
        Ok(Plan { source, bucket, key: target.key.clone(), attributes, condition, tags_check, verifier })
    }

    pub async fn copy_object(&self, target: &Target) -> S3Result<S3Response<Body>> {
        let plan = self.plan_copy(target).await?;
        let (bucket, source_version) = (plan.bucket.clone(), plan.source.version_id.clone());
        let response = match plan.verifier {
            Some(_) => keep_alive(plan.execute(), self.extensions.clone(), silence(bucket)).await,
            None => plan.execute().await,
        };
        Ok(with_header(response?, SOURCE_VERSION, source_version))
    }

    pub async fn upload_part_copy(&self, target: &Target) -> S3Result<S3Response<Body>> {
        let (of, mut verifier) = (PartOf::parse(target)?, Verifier::default());
        let bucket = self.begin_part(&target.bucket, &of, &mut verifier).await?;
        let (source, _) = self.source().await?;
        let range = source_range(self.optional("x-amz-copy-source-range"), source.object.summary.size)?;
        let source_version = source.version_id.clone();
        let work = async move {
            let (writer, etag, checksum) = transfer(&source, range, bucket, verifier).await?.verify(None)?;
            of.commit(writer, &etag, &checksum).await?;
            let mut result = dto::CopyPartResult {
                e_tag: Some(ETag::Strong(etag)),
                last_modified: Some(std::time::SystemTime::now().into()),
                ..Default::default()
            };
            fill(checksum_fields!(result), checksum.as_ref());
            answer(&result)
        };
        let response = keep_alive(work, self.extensions.clone(), tokio::time::sleep(SILENCE)).await?;
        Ok(with_header(response, SOURCE_VERSION, source_version))
    }
}

fn source_range(header: Option<&str>, size: u64) -> S3Result<Range<u64>> {
    match header.map(dto::Range::parse) {
        None => Ok(0..size),
        Some(Ok(dto::Range::Int { first, last: Some(last) })) if last < size => Ok(first..last + 1),
        Some(Ok(dto::Range::Int { last: Some(_), .. })) => {
            Err(s3_error!(InvalidArgument, "the range ends after the source, which has {size} bytes"))
        }
        Some(_) => Err(s3_error!(InvalidArgument, "x-amz-copy-source-range is bytes=FIRST-LAST")),
    }
}

fn describe_copy(etag: &str, attributes: &Attributes) -> dto::CopyObjectResult {
    let checksum = attributes.checksum.as_ref();
    let mut result = dto::CopyObjectResult {
        e_tag: Some(ETag::Strong(etag.into())),
        checksum_type: checksum.map(|checksum| dto::ChecksumType::from_static(kind_of(checksum))),
        ..Default::default()
    };
    fill(checksum_fields!(result), checksum);
    result
}
