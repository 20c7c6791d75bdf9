//! CopyObject and UploadPartCopy.
//!
//! A copy within a bucket shares the blobs of its source, and is one command whatever its size. Blobs belong to their bucket, so any other
//! copy reads and writes the bytes. So does one that needs a hash of them: a part, or an object with another kind of checksum.

use std::ops::Range;

use quorate_files::{Attributes, Bucket, Condition, Error, NewObject, Operation};
use s3s::dto::{self, CopyObjectInput, CopyObjectOutput, CopySource, ETag};
use s3s::dto::{UploadPartCopyInput, UploadPartCopyOutput};
use s3s::{S3Result, s3_error};

use super::Call;
use super::multipart::{PartOf, part_number};
use super::read::Found;
use super::write::{MAX_PUT_BYTES, Sink, check_early};
use crate::action::Action;
use crate::attributes::attributes;
use crate::checksum::{Algorithm, Verifier, checksum_fields, fill, kind_of};
use crate::conditions::{OF_COPY, is_modified, of_write_headers};
use crate::error::{OrS3, from_files};
use crate::text::{header, timestamp, version_text};

/// Bucket, key and version.
fn locate(source: &CopySource) -> S3Result<(&str, &str, Option<&str>)> {
    match source {
        CopySource::Bucket { bucket, key, version_id } => Ok((bucket, key, version_id.as_deref())),
        _ => Err(s3_error!(NotImplemented, "the source of a copy is bucket/key: there are no access points")),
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

impl Call<'_> {
    async fn source(&self, source: &CopySource) -> S3Result<Found> {
        let (bucket, key, version) = locate(source)?;
        let found = self.object(Action::GetObject, bucket, key, version).await?;
        match is_modified(&self.headers, OF_COPY, &found.object.summary)? {
            true => Ok(found),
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

    pub async fn copy_object(&self, input: CopyObjectInput) -> S3Result<CopyObjectOutput> {
        let (given, mut condition) = (attributes(&self.headers)?, of_write_headers(&self.headers)?);
        let mut bucket = self.destination(&input.bucket, &input.key, &given).await?;
        let source = self.source(&input.copy_source).await?;
        let (has_headers, has_tags) =
            (self.is_replaced("x-amz-metadata-directive")?, self.is_replaced("x-amz-tagging-directive")?);
        let wanted =
            input.checksum_algorithm.as_ref().map(|name| Algorithm::parse(name.as_str())).transpose()?;
        let (source_bucket, source_key, source_version) = locate(&input.copy_source)?;
        let is_in_place = (source_bucket, source_key, source_version) == (&input.bucket, &input.key, None);
        if is_in_place && !has_headers && !has_tags && wanted.is_none() && input.storage_class.is_none() {
            return Err(s3_error!(InvalidRequest, "a copy of an object to itself must replace something"));
        }
        // New metadata must not bring back bytes that have been overwritten meanwhile.
        let is_guarded = is_in_place && condition == Condition::Always;
        if is_guarded {
            condition = Condition::Sequence(source.object.summary.sequence);
        }
        let old = source.object.attributes.clone();
        let own = old.checksum.as_ref().map(|checksum| Algorithm::parse(&checksum.algorithm)).transpose()?;
        let (etag, checksum, content);
        if source_bucket == input.bucket && wanted.is_none_or(|wanted| Some(wanted) == own) {
            (etag, checksum) = (source.object.summary.etag, old.checksum);
            (bucket, content) = (source.bucket, source.object.content);
        } else {
            check_early(&mut bucket, &input.key, &condition).await?;
            let mut verifier = Verifier::default();
            wanted.or(own).map(|algorithm| verifier.compute(algorithm)).transpose()?;
            let writer;
            (writer, etag, checksum) =
                transfer(&source, 0..source.object.summary.size, bucket, verifier).await?.verify(None)?;
            (bucket, content) = writer.finish().await.or_s3()?;
        }
        let attributes = Attributes {
            headers: if has_headers { given.headers } else { old.headers },
            tags: if has_tags { given.tags } else { old.tags },
            checksum,
        };
        let mut result = describe_copy(&etag, &attributes);
        let object = NewObject { etag, attributes, content };
        let changed = match bucket.change(Operation::Put { key: input.key, object, condition }).await {
            Err(Error::PreconditionFailed) if is_guarded => {
                Err(s3_error!(SlowDown, "the object has changed: try again"))
            }
            changed => changed.or_s3(),
        }?;
        result.last_modified = Some(timestamp(changed.modified_ms));
        Ok(CopyObjectOutput {
            copy_object_result: Some(result),
            copy_source_version_id: source.version_id,
            version_id: changed.version.map(version_text),
            ..Default::default()
        })
    }

    pub async fn upload_part_copy(&self, input: UploadPartCopyInput) -> S3Result<UploadPartCopyOutput> {
        let of = PartOf {
            key: &input.key,
            upload_id: &input.upload_id,
            number: part_number(Some(input.part_number))?,
        };
        let mut verifier = Verifier::default();
        let bucket = self.begin_part(&input.bucket, &of, &mut verifier).await?;
        let source = self.source(&input.copy_source).await?;
        let size = source.object.summary.size;
        let range = match input.copy_source_range.as_deref().map(dto::Range::parse) {
            None => 0..size,
            Some(Ok(dto::Range::Int { first, last: Some(last) })) if last < size => first..last + 1,
            Some(Ok(dto::Range::Int { last: Some(_), .. })) => {
                return Err(s3_error!(
                    InvalidArgument,
                    "the range ends after the source, which has {size} bytes"
                ));
            }
            Some(_) => return Err(s3_error!(InvalidArgument, "x-amz-copy-source-range is bytes=FIRST-LAST")),
        };
        let (writer, etag, checksum) = transfer(&source, range, bucket, verifier).await?.verify(None)?;
        of.commit(writer, &etag, &checksum).await?;
        let mut result = dto::CopyPartResult {
            e_tag: Some(ETag::Strong(etag)),
            last_modified: Some(std::time::SystemTime::now().into()),
            ..Default::default()
        };
        fill(checksum_fields!(result), checksum.as_ref());
        Ok(UploadPartCopyOutput {
            copy_part_result: Some(result),
            copy_source_version_id: source.version_id,
            ..Default::default()
        })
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
