//! CopyObject and UploadPartCopy.
//!
//! A copy within a bucket shares the blobs of its source, and takes one command whatever its size. Blobs
//! belong to their bucket, so a copy to another bucket reads the bytes and stores them again. The bytes are
//! also read and stored again if the copy creates a part of a multipart upload, changes the checksum
//! algorithm or the encryption, or involves a customer's key.
//!
//! A copy replaces its destination only after all bytes of the source have been stored, and if the caller
//! then still has the rights to both. If an object is copied to itself, the command also checks that neither
//! the object nor its tags have changed since they were read.

use std::ops::Range;
use std::time::Duration;

use http::HeaderMap;
use quorate_files::system::{ENCRYPTION, PARTS};
use quorate_files::{
    Attributes, Bucket, Command, Condition, Content, Error, NewObject, Operation, Outcome, VersionId,
    Versioning,
};
use quorate_s3_encryption::{Cipher, Download, Mode};
use s3s::dto::{self, CopySource, ETag};
use s3s::{Body, S3Error, S3ErrorCode, S3Response, S3Result, s3_error};

use super::Call;
use super::answer::{answer, with_header};
use super::keep_alive::keep_alive;
use super::multipart::PartOf;
use super::permit::Permit;
use super::source::with_spaces;
use super::write::{Destination, MAX_PUT_BYTES, Sink, Verified, check_early};
use crate::access::{Found, Rights, Write};
use crate::action::{Action, Resource};
use crate::attributes::attributes;
use crate::checksum::{Algorithm, Verifier, checksum_fields, fill, kind_of};
use crate::conditions::{OF_COPY, failed, of_write_headers, unmodified_by};
use crate::encryption::{self, OF_SOURCE, Wanted, is_by_customer};
use crate::error::{Detailed, OrS3, from_files, invalid_argument};
use crate::request::Target;
use crate::text::{header, parse_version, timestamp, version_text};

/// How long a copy may run before the server sends the status 200 to keep the connection alive. The result's
/// headers can no longer be sent after that. So the delay is longer with versioning, where a header carries
/// the new version's id. Both delays are below the timeout of most SDKs, which is 30 s or more.
const SILENCE: Duration = Duration::from_secs(2);
const SILENCE_WITH_VERSIONING: Duration = Duration::from_secs(20);

const SOURCE_VERSION: &str = "x-amz-copy-source-version-id";
const SOURCE_RANGE: &str = "x-amz-copy-source-range";
const METADATA_DIRECTIVE: &str = "x-amz-metadata-directive";
const TAGGING_DIRECTIVE: &str = "x-amz-tagging-directive";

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
            Err(_) => Err(invalid_argument(
                "x-amz-copy-source",
                header,
                "x-amz-copy-source must be bucket/key, percent-encoded",
            )),
        }
    }

    fn permit(&self, call: &Call, source: &Found) -> Permit {
        Permit::new(call, &self.bucket, &self.key, self.version_id.as_deref(), &source.object)
    }

    /// Puts the bucket or key of the copy's source into an error, which would otherwise name the destination.
    fn name_in(&self, error: S3Error) -> S3Error {
        match error.code() {
            S3ErrorCode::NoSuchBucket => error.with("BucketName", &self.bucket),
            S3ErrorCode::NoSuchKey => error.with("Key", &self.key),
            S3ErrorCode::NoSuchVersion => {
                error.with("Key", &self.key).with("VersionId", self.version_id.as_deref().unwrap_or_default())
            }
            S3ErrorCode::MethodNotAllowed => s3_error!(InvalidRequest, "a delete marker cannot be copied"),
            _ => error,
        }
    }
}

/// A CopyObject request that has passed its checks, and is ready to be executed.
struct Plan {
    source: Found,
    permit: Permit,
    destination: Destination,
    bucket_name: String,
    key: String,
    condition: Condition,
    /// The check that the tags are unchanged. It is set only when an object is copied onto itself. The tags
    /// read at the start of such a copy determine both the tags to write and the rights required.
    tags_check: Option<Operation>,
    /// `None` if the copy shares the content of its source.
    transfer: Option<Transfer>,
}

impl Plan {
    /// `headers` are those of the request.
    async fn execute(self, headers: HeaderMap) -> S3Result<S3Response<Body>> {
        let Plan { source, permit, destination, bucket_name, key, condition, tags_check, transfer } = self;
        let (mut bucket, object) = match transfer {
            Some(transfer) => transfer.run().await?.into_object(destination.attributes).await?,
            None => share(source, destination.attributes),
        };
        // A right may have been withdrawn while the bytes were copied.
        permit.check().await?;
        let rights = permit.rights(&bucket_name).await?;
        let asked = of_write_headers(&headers)?;
        let tags = &object.attributes.tags;
        let write = Write { headers: &headers, tags, condition: Some(&asked), source: Some(permit.source()) };
        rights.writing(write).check_new(&key, &object.attributes, destination.undercuts_default)?;
        let mut result = describe_copy(&object.etag, &object.attributes);
        let is_guarded = matches!(condition, Condition::Sequence(_));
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

/// Returns true if a copy within a bucket can reuse its source's stored bytes: both have the same encryption
/// mode for all their bytes, and do not use a customer's key (SSE-C).
fn can_share(source: &Attributes, copy: &Attributes) -> bool {
    Mode::of(source) == Mode::of(copy)
        && Mode::of(source) == Mode::of_whole(source)
        && !is_by_customer(source)
}

/// Returns an object that has the content of `source`, and the attributes that belong to that content.
fn share(Found { bucket, object: source, .. }: Found, mut attributes: Attributes) -> (Bucket, NewObject) {
    for name in [ENCRYPTION, PARTS] {
        attributes.set_system(name, source.attributes.system(name).map(String::from));
    }
    attributes.checksum = source.attributes.checksum;
    (bucket, NewObject { etag: source.summary.etag, attributes, content: source.content })
}

/// Copies an object's bytes by downloading them from the source and writing them to the destination.
struct Transfer {
    download: Download,
    sink: Box<Sink>,
}

impl Transfer {
    fn new(source: &Found, cipher: Option<Cipher>, range: Range<u64>, sink: Box<Sink>) -> S3Result<Transfer> {
        let size = range.end - range.start;
        if size > MAX_PUT_BYTES {
            return Err(s3_error!(InvalidRequest, "{size} bytes are more than 5 GiB: copy them in parts"));
        }
        Ok(Transfer { download: Download::new(&source.bucket, &source.object, cipher, range), sink })
    }

    async fn run(mut self) -> S3Result<Verified> {
        while let Some(piece) = self.download.next().await.or_s3()? {
            self.sink.write(piece).await?;
        }
        self.sink.verify(None).await
    }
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

impl Call<'_> {
    /// Looks up the object that `x-amz-copy-source` names, and checks the caller's rights and preconditions
    /// on it. Returns it with its cipher and location.
    async fn source(&self) -> S3Result<(Found, Option<Cipher>, Location)> {
        let named = header(&self.headers, "x-amz-copy-source").unwrap_or_default();
        let at = Location::parse(&with_spaces(named))?;
        let rights = self.gate.rights(self.caller(), &at.bucket).await?;
        let found = rights.find(Action::GetObject, &at.key, at.version_id.as_deref()).await;
        let mut found = found.map_err(|error| at.name_in(error))?;
        let customers = self.check_customer_key(&found.object.attributes, OF_SOURCE)?;
        if let Some(condition) = unmodified_by(&self.headers, OF_COPY, &found.object.summary)? {
            return Err(failed(condition));
        }
        let cipher = self.cipher(customers, &mut found.bucket, &found.object.attributes).await?;
        Ok((found, cipher, at))
    }

    fn is_replaced(&self, directive: &str) -> S3Result<bool> {
        match header(&self.headers, directive) {
            None | Some("COPY") => Ok(false),
            Some("REPLACE") => Ok(true),
            Some(other) => Err(invalid_argument(directive, other, format!("{directive} is COPY or REPLACE"))),
        }
    }

    /// Authorizes a copy of `source`, whose bucket and key are `from`.
    async fn destination_of_copy(
        &self,
        rights: &Rights<'_>,
        key: &str,
        condition: &Condition,
        from: (&str, &str),
        source: &mut Found,
    ) -> S3Result<Destination> {
        let old = &source.object.attributes;
        let mut attributes = attributes(&self.headers)?;
        let mut tags = std::mem::take(&mut attributes.tags);
        if !self.is_replaced(METADATA_DIRECTIVE)? {
            attributes.headers = old.client_headers().cloned().collect();
        }
        if !self.is_replaced(TAGGING_DIRECTIVE)? {
            source.tags_refusal.take().map_or(Ok(()), Err)?;
            tags.clone_from(&old.tags);
        }
        let wanted = match encryption::wanted(&self.headers, self.is_tls())? {
            // Keep the copy encrypted. All of Amazon's buckets encrypt by default, so clients expect that.
            Wanted::BucketDefault if Mode::of(old).is_some() => Wanted::Inherited,
            wanted => wanted,
        };
        let write =
            Write { headers: &self.headers, tags: &tags, condition: Some(condition), source: Some(from) };
        self.destination(rights, key, write, attributes, wanted).await
    }

    /// Prepares a copy within a transaction, which transfers no blocks.
    pub(super) async fn copy_in_command(
        &self,
        rights: &Rights<'_>,
        key: &str,
        condition: &Condition,
        from: (&str, &str),
        mut source: Found,
    ) -> S3Result<(Bucket, NewObject)> {
        let mut destination = self.destination_of_copy(rights, key, condition, from, &mut source).await?;
        let old = &source.object.attributes;
        if can_share(old, &destination.attributes) {
            return Ok(share(source, destination.attributes));
        }
        match (source.object.content, Mode::of(old)) {
            (Content::Inline(data), None) => {
                destination.attributes.checksum.clone_from(&old.checksum);
                destination.inline(data)
            }
            _ => Err(s3_error!(
                InvalidRequest,
                "this copy must be encrypted anew: use CopyObject, and rename it"
            )),
        }
    }

    /// Returns true if the request replaces the metadata or tags, or names a checksum algorithm or storage
    /// class. Copying an object onto itself is allowed only if it changes something.
    fn has_change(&self) -> S3Result<bool> {
        let names = ["x-amz-checksum-algorithm", "x-amz-storage-class"];
        Ok(self.is_replaced(METADATA_DIRECTIVE)?
            || self.is_replaced(TAGGING_DIRECTIVE)?
            || names.iter().any(|name| self.optional(name).is_some()))
    }

    async fn plan_copy(&self, target: &Target) -> S3Result<Plan> {
        let key = target.key.clone();
        let mut condition = of_write_headers(&self.headers)?;
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        // The exact check needs the source's tags, but errors about the destination take precedence.
        rights.open_if_may(Action::PutObject, Resource::Object(&key)).await?;
        let (mut source, cipher, at) = self.source().await?;
        let is_same_bucket = *at.bucket == target.bucket;
        let is_same_key = is_same_bucket && *at.key == key;
        let from = (&*at.bucket, &*at.key);
        let mut destination = self.destination_of_copy(&rights, &key, &condition, from, &mut source).await?;
        let old = &source.object.attributes;
        let is_shared = is_same_bucket && can_share(old, &destination.attributes);
        // As in S3, encryption counts as a change, even if it is only the bucket's default.
        let is_plain = cipher.is_none() && destination.cipher.is_none();
        if is_same_key && is_plain && at.version_id.is_none() && !self.has_change()? {
            return Err(s3_error!(InvalidRequest, "a copy of an object to itself must replace something"));
        }
        let tags = &destination.attributes.tags;
        if is_same_key && old.tags != *tags {
            let rights = rights.tagging(tags).on_record(&source.object);
            rights.check_side_effect(Action::PutObjectTagging, Resource::Object(&key))?;
            if tags.is_empty() {
                rights.check_not_denied(Action::DeleteObjectTagging, Resource::Object(&key))?;
            }
        }
        let own = old.checksum.as_ref().map(|checksum| Algorithm::parse(&checksum.algorithm)).transpose()?;
        let wanted = self.optional("x-amz-checksum-algorithm").map(Algorithm::parse).transpose()?.or(own);
        // A copy of an object onto itself must fail if the object was overwritten after it was read, or it
        // would restore the old bytes.
        let mut tags_check = None;
        if is_same_key && is_in_place(&mut source, &at).await? {
            condition.check(Some(&source.object.summary)).or_s3()?;
            condition = Condition::Sequence(source.object.summary.sequence);
            tags_check = Some(source.bucket.check_unchanged(&key, &source.object));
        }
        let mut transfer = None;
        if !is_shared || wanted != own {
            if !is_same_key {
                check_early(&mut destination.bucket, &key, &condition).await?;
            }
            let mut verifier = Verifier::default();
            wanted.map(|algorithm| verifier.compute(algorithm)).transpose()?;
            let size = source.object.summary.size;
            transfer =
                Some(Transfer::new(&source, cipher, 0..size, destination.sink(0, Some(size), verifier)?)?);
        }
        let permit = at.permit(self, &source);
        let bucket_name = target.bucket.clone();
        Ok(Plan { source, permit, destination, bucket_name, key, condition, tags_check, transfer })
    }

    pub async fn copy_object(&self, target: &Target) -> S3Result<S3Response<Body>> {
        let plan = self.plan_copy(target).await?;
        let size = plan.source.object.summary.size;
        let headers =
            self.headers_of_new(&target.bucket, &target.key, size, &plan.destination.attributes).await;
        let bucket = plan.destination.bucket.clone();
        let source_version = plan.source.version_id.clone();
        let has_transfer = plan.transfer.is_some();
        let work = plan.execute(self.headers.clone());
        let mut response = match has_transfer {
            true => keep_alive(work, self.extensions.clone(), silence(bucket)).await?,
            false => work.await?,
        };
        response.headers.extend(headers);
        Ok(with_header(response, SOURCE_VERSION, source_version))
    }

    pub async fn upload_part_copy(&self, target: &Target) -> S3Result<S3Response<Body>> {
        let of = PartOf::parse(target)?;
        let (source, cipher, at) = self.source().await?;
        let from = Some((&*at.bucket, &*at.key));
        let upload = match cipher.is_some() {
            true => self.begin_encrypted_part(&target.bucket, &of, from).await?,
            false => self.begin_part(&target.bucket, &of, from).await?,
        };
        let range = source_range(self.optional(SOURCE_RANGE), source.object.summary.size)?;
        let sink = of.sink(&upload, range.end - range.start, Verifier::default())?;
        let transfer = Transfer::new(&source, cipher, range, sink)?;
        let mode = Mode::of(&upload.attributes);
        let permit = at.permit(self, &source);
        let bucket = target.bucket.clone();
        let key = target.key.clone();
        let work = async move {
            let verified = transfer.run().await?;
            // A right may have been withdrawn while the bytes were copied.
            permit.check().await?;
            let rights = permit.rights(&bucket).await?;
            rights.check_upload(&key, &upload.attributes, None, Some(permit.source()))?;
            let part = of.commit(&upload.attributes, verified).await?;
            let mut result = dto::CopyPartResult {
                e_tag: Some(ETag::Strong(part.etag)),
                last_modified: Some(std::time::SystemTime::now().into()),
                ..Default::default()
            };
            fill(checksum_fields!(result), part.checksum.as_ref());
            answer(&result)
        };
        let mut response = keep_alive(work, self.extensions.clone(), tokio::time::sleep(SILENCE)).await?;
        encryption::set_headers(&mut response.headers, mode, &self.headers);
        Ok(with_header(response, SOURCE_VERSION, source.version_id))
    }
}

fn source_range(header: Option<&str>, size: u64) -> S3Result<Range<u64>> {
    let Some(text) = header else { return Ok(0..size) };
    match dto::Range::parse(text) {
        Ok(dto::Range::Int { first, last: Some(last) }) if last < size => Ok(first..last + 1),
        Ok(dto::Range::Int { first, last: Some(_) }) if first > size => {
            Err(s3_error!(InvalidRequest, "the range begins after the source, which has {size} bytes"))
        }
        Ok(dto::Range::Int { last: Some(_), .. }) => Err(invalid_argument(
            SOURCE_RANGE,
            text,
            format!("the range ends after the source, which has {size} bytes"),
        )),
        _ => Err(invalid_argument(SOURCE_RANGE, text, "the range of a copy is bytes=FIRST-LAST")),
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
