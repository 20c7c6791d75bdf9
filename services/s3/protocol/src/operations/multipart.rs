//! S3's multipart uploads.
//!
//! While an upload is in progress, it has no checksum yet, so its `attributes.checksum` stores the choices
//! made when the upload began. The field `algorithm` holds the checksum algorithm, and `value` holds S3's
//! checksum type (`COMPOSITE` or `FULL_OBJECT`).

use quorate_files::{Attributes, Bucket, Checksum, Command, Completion, Content, Error, MAX_PAGE, Outcome};
use quorate_files::{Part, Upload, VersionId, Writer};
use s3s::dto::CreateMultipartUploadOutput;
use s3s::dto::{self, ChecksumAlgorithm, ChecksumType, CompletedPart, ETag};
use s3s::dto::{AbortMultipartUploadInput, AbortMultipartUploadOutput, ListPartsInput, ListPartsOutput};
use s3s::dto::{CompleteMultipartUploadInput, CompleteMultipartUploadOutput};
use s3s::{Body, S3Response, S3Result, s3_error};

use super::Call;
use super::acl::owner;
use super::answer::{answer, with_header};
use super::listing::page_size;
use super::read::set_version_headers;
use super::write::Sink;
use crate::action::{Action, Resource};
use crate::attributes::attributes;
use crate::checksum::set_checksum_headers;
use crate::checksum::{Algorithm, Verifier, checksum_fields, etag_of_parts, fill, is_contradicted, kind_of};
use crate::conditions::of_write_headers;
use crate::error::{OrS3, from_files};
use crate::request::Target;
use crate::text::{id_text, parse_id, percent_encode, timestamp, version_text};

/// The only storage class.
pub const STANDARD: &str = "STANDARD";

/// S3's limits for multipart uploads. The last part may be smaller than `MIN_PART_BYTES`.
const MAX_PARTS: i32 = 10_000;
const MIN_PART_BYTES: u64 = 5 << 20;
const MAX_OBJECT_BYTES: u64 = 5 << 40;

pub fn part_number(number: Option<i32>) -> S3Result<u32> {
    let number = number.filter(|number| (1..=MAX_PARTS).contains(number)).map(i32::unsigned_abs);
    number.ok_or_else(|| s3_error!(InvalidArgument, "the number of a part is between 1 and {MAX_PARTS}"))
}

fn upload_id(text: &str) -> S3Result<u64> {
    parse_id(text).ok_or(Error::NoSuchUpload).or_s3()
}

pub fn initiator() -> dto::Initiator {
    let dto::Owner { id, display_name } = owner();
    dto::Initiator { id, display_name }
}

pub fn checksum_of_upload(attributes: &Attributes) -> (Option<ChecksumAlgorithm>, Option<ChecksumType>) {
    attributes.checksum.clone().map(|it| (it.algorithm.into(), it.value.into())).unzip()
}

/// Identifies a part by its upload and its part number.
pub struct PartOf {
    key: String,
    upload_id: String,
    number: u32,
}

impl PartOf {
    pub fn parse(target: &Target) -> S3Result<PartOf> {
        Ok(PartOf {
            key: target.key.clone(),
            upload_id: target.parameter("uploadId").unwrap_or_default().into(),
            number: part_number(target.parameter("partNumber").and_then(|number| number.parse().ok()))?,
        })
    }

    pub async fn commit(&self, writer: Writer, etag: &str, checksum: &Option<Checksum>) -> S3Result {
        let (mut bucket, blob) = writer.finish_part().await.or_s3()?;
        let part =
            Part { number: self.number, modified_ms: 0, etag: etag.into(), checksum: checksum.clone(), blob };
        let command = Command::PutPart { key: self.key.clone(), upload: upload_id(&self.upload_id)?, part };
        bucket.execute(command).await.map(drop).or_s3()
    }
}

impl Call<'_> {
    pub async fn create_multipart_upload(&self, target: &Target) -> S3Result<S3Response<Body>> {
        let mut attributes = attributes(&self.headers)?;
        let mut bucket = self.destination(&target.bucket, &target.key, &attributes).await?;
        let wanted = self.optional("x-amz-checksum-type");
        match self.optional("x-amz-checksum-algorithm").map(Algorithm::parse).transpose()? {
            Some(it) => {
                attributes.checksum =
                    Some(Checksum { algorithm: it.name().into(), value: it.kind(wanted)?.into() })
            }
            None if wanted.is_some() => {
                return Err(s3_error!(InvalidRequest, "a type of checksum needs an algorithm"));
            }
            None => {}
        }
        let (checksum_algorithm, checksum_type) = checksum_of_upload(&attributes);
        let Outcome::Upload(id) =
            bucket.execute(Command::BeginUpload { key: target.key.clone(), attributes }).await.or_s3()?
        else {
            return Err(from_files(Error::Damaged));
        };
        let response = answer(&CreateMultipartUploadOutput {
            bucket: Some(target.bucket.clone()),
            key: Some(target.key.clone()),
            upload_id: Some(id_text(id)),
            ..Default::default()
        })?;
        let algorithm = checksum_algorithm.map(|it| it.as_str().into());
        let response = with_header(response, "x-amz-checksum-algorithm", algorithm);
        Ok(with_header(response, "x-amz-checksum-type", checksum_type.map(|it| it.as_str().into())))
    }

    /// Prepares to store a part of a multipart upload, and makes `verifier` compute a checksum with the
    /// upload's algorithm. If there is no such upload, fails before any byte of the body is read.
    pub(super) async fn begin_part(
        &self,
        bucket: &str,
        of: &PartOf,
        verifier: &mut Verifier,
    ) -> S3Result<Bucket> {
        let mut bucket =
            self.gate.open(self.caller(), Action::PutObject, bucket, Resource::Object(&of.key)).await?;
        let (upload, ..) = bucket.parts(&of.key, upload_id(&of.upload_id)?, 0, 0).await.or_s3()?;
        if let Some(checksum) = upload.attributes.checksum {
            verifier.compute(Algorithm::parse(&checksum.algorithm)?)?;
        }
        Ok(bucket)
    }

    pub async fn upload_part(&self, target: &Target, body: Body) -> S3Result<S3Response<Body>> {
        let of = PartOf::parse(target)?;
        let (size, mut verifier) = (self.announced_size()?, Verifier::new(&self.headers)?);
        let bucket = self.begin_part(&target.bucket, &of, &mut verifier).await?;
        let (writer, etag, checksum) = self.receive(body, Sink::new(bucket, size, verifier)).await?;
        of.commit(writer, &etag, &checksum).await?;
        let mut response = S3Response::new(Body::empty());
        set_version_headers(&mut response.headers, &etag, None);
        set_checksum_headers(&mut response.headers, checksum.as_ref());
        Ok(response)
    }

    pub async fn list_parts(&self, input: ListPartsInput) -> S3Result<ListPartsOutput> {
        let (action, on) = (Action::ListMultipartUploadParts, Resource::Object(&input.key));
        let mut bucket = self.gate.open(self.caller(), action, &input.bucket, on).await?;
        let (after, limit) = (input.part_number_marker.unwrap_or(0).max(0), page_size(input.max_parts)?);
        let page = bucket.parts(&input.key, upload_id(&input.upload_id)?, after.unsigned_abs(), limit);
        let (upload, parts, has_more) = page.await.or_s3()?;
        let describe = |part: &Part| {
            let mut described = dto::Part {
                part_number: Some(part.number.cast_signed()),
                size: Some(part.blob.size.cast_signed()),
                last_modified: Some(timestamp(part.modified_ms)),
                e_tag: Some(ETag::Strong(part.etag.clone())),
                ..Default::default()
            };
            // Show a part's checksum only if the upload was begun with a checksum algorithm. Clients copy
            // the checksums that they see into their completion request, and an upload without an algorithm
            // has no use for them.
            fill(
                checksum_fields!(described),
                upload.attributes.checksum.as_ref().and(part.checksum.as_ref()),
            );
            described
        };
        let (checksum_algorithm, checksum_type) = checksum_of_upload(&upload.attributes);
        Ok(ListPartsOutput {
            part_number_marker: Some(after),
            next_part_number_marker: Some(parts.last().map_or(after, |part| part.number.cast_signed())),
            max_parts: Some(limit.cast_signed()),
            is_truncated: Some(has_more && limit > 0),
            parts: Some(parts.iter().map(describe).collect()),
            bucket: Some(input.bucket),
            key: Some(input.key),
            upload_id: Some(input.upload_id),
            initiator: Some(initiator()),
            owner: Some(owner()),
            storage_class: Some(dto::StorageClass::from_static(STANDARD)),
            checksum_algorithm,
            checksum_type,
            ..Default::default()
        })
    }

    /// Returns the size and checksums that the client's headers claim for the whole object.
    fn completion_input(&self, target: &Target) -> S3Result<CompleteMultipartUploadInput> {
        let size = self.optional("x-amz-mp-object-size").map(str::parse).transpose();
        let mut input = CompleteMultipartUploadInput {
            bucket: target.bucket.clone(),
            key: target.key.clone(),
            upload_id: target.parameter("uploadId").unwrap_or_default().into(),
            mpu_object_size: size
                .map_err(|_| s3_error!(InvalidArgument, "x-amz-mp-object-size is not a number"))?,
            checksum_type: self.optional("x-amz-checksum-type").map(|kind| kind.to_owned().into()),
            ..Default::default()
        };
        for (field, algorithm) in checksum_fields!(input).into_iter().zip(Algorithm::ALL) {
            *field = self.optional(algorithm.header()).map(String::from);
        }
        Ok(input)
    }

    /// Completes an upload. When the bucket applies the command, it checks again that the parts' ETags are
    /// unchanged. Unchanged ETags imply unchanged sizes and checksums.
    pub async fn complete_multipart_upload(
        &self,
        target: &Target,
        named: Option<dto::CompletedMultipartUpload>,
    ) -> S3Result<CompleteMultipartUploadOutput> {
        let mut input = self.completion_input(target)?;
        let (key, condition) = (input.key.clone(), of_write_headers(&self.headers)?);
        let mut bucket =
            self.gate.open(self.caller(), Action::PutObject, &input.bucket, Resource::Object(&key)).await?;
        let (id, mut named) = (upload_id(&input.upload_id)?, named.and_then(|it| it.parts));
        let named = named.get_or_insert_default();
        let parts = numbers_and_etags(named)?;
        let etag = etag_of_parts(&parts).ok_or(Error::InvalidPart).or_s3()?;
        let (checksum, version) = match all_parts(&mut bucket, &key, id).await {
            Ok((upload, uploaded)) => {
                let checksum = check_whole(&upload, &choose(&uploaded, named)?, &mut input)?;
                let completion = Completion {
                    key: key.clone(),
                    upload: id,
                    parts,
                    etag: etag.clone(),
                    checksum: checksum.clone(),
                    condition,
                };
                let Outcome::Changed(changes) =
                    bucket.execute(Command::Complete(completion)).await.or_s3()?
                else {
                    return Err(from_files(Error::Damaged));
                };
                (checksum, changes.first().and_then(|changed| changed.version))
            }
            // The client may be retrying a completion whose answer was lost.
            Err(Error::NoSuchUpload) => completed(&mut bucket, &key, id, &etag).await.or_s3()?,
            Err(error) => return Err(from_files(error)),
        };
        let mut output = CompleteMultipartUploadOutput {
            location: Some(format!("/{}/{}", input.bucket, percent_encode(key))),
            bucket: Some(input.bucket),
            key: Some(input.key),
            e_tag: Some(ETag::Strong(etag)),
            version_id: version.map(version_text),
            checksum_type: checksum.as_ref().map(|checksum| ChecksumType::from_static(kind_of(checksum))),
            ..Default::default()
        };
        fill(checksum_fields!(output), checksum.as_ref());
        Ok(output)
    }

    pub async fn abort_multipart_upload(
        &self,
        input: AbortMultipartUploadInput,
    ) -> S3Result<AbortMultipartUploadOutput> {
        let (action, on) = (Action::AbortMultipartUpload, Resource::Object(&input.key));
        let mut bucket = self.gate.open(self.caller(), action, &input.bucket, on).await?;
        bucket
            .execute(Command::Abort { key: input.key, upload: upload_id(&input.upload_id)? })
            .await
            .or_s3()?;
        Ok(Default::default())
    }
}

/// Returns the checksum and the version of the object at `key`, if the upload `id` created that object.
async fn completed(
    bucket: &mut Bucket,
    key: &str,
    id: u64,
    etag: &str,
) -> Result<(Option<Checksum>, Option<VersionId>), Error> {
    match bucket.object(key, None).await {
        Ok(it)
            if matches!(it.content, Content::Parts { upload, .. } if upload == id)
                && it.summary.etag == etag =>
        {
            Ok((it.attributes.checksum, (!it.summary.is_null).then(|| it.summary.version())))
        }
        Ok(_) | Err(Error::NoSuchKey) => Err(Error::NoSuchUpload),
        Err(error) => Err(error),
    }
}

async fn all_parts(bucket: &mut Bucket, key: &str, id: u64) -> Result<(Upload, Vec<Part>), Error> {
    let mut all: Vec<Part> = Vec::new();
    loop {
        let (upload, parts, has_more) =
            bucket.parts(key, id, all.last().map_or(0, |it| it.number), MAX_PAGE).await?;
        all.extend(parts);
        if !has_more {
            return Ok((upload, all));
        }
    }
}

fn number_and_etag(part: &CompletedPart) -> S3Result<(u32, String)> {
    let etag = part.e_tag.as_ref().ok_or_else(|| s3_error!(MalformedXML, "a part has no ETag"))?;
    Ok((part_number(part.part_number)?, etag.value().into()))
}

fn numbers_and_etags(named: &[CompletedPart]) -> S3Result<Vec<(u32, String)>> {
    let parts = named.iter().map(number_and_etag).collect::<S3Result<Vec<_>>>()?;
    if parts.is_empty() {
        return Err(s3_error!(MalformedXML, "an upload is completed with at least one part"));
    }
    if !parts.is_sorted_by(|before, after| before.0 < after.0) {
        return Err(s3_error!(InvalidPartOrder, "the numbers of the parts must ascend"));
    }
    Ok(parts)
}

/// Returns the uploaded parts that a completion request names.
fn choose<'a>(uploaded: &'a [Part], named: &mut [CompletedPart]) -> S3Result<Vec<&'a Part>> {
    let find = |named: &mut CompletedPart| {
        let (number, etag) = number_and_etag(named)?;
        let part = uploaded.binary_search_by_key(&number, |part| part.number).ok().map(|at| &uploaded[at]);
        part.filter(|part| {
            part.etag == etag && !is_contradicted(part.checksum.as_ref(), checksum_fields!(named))
        })
        .ok_or_else(|| {
            s3_error!(InvalidPart, "part {number} was not uploaded, or has another ETag or checksum")
        })
    };
    named.iter_mut().map(find).collect()
}

/// Checks the sizes of the parts and of the object, and the client's claims about the whole object. Returns
/// the checksum of the object.
fn check_whole(
    upload: &Upload,
    parts: &[&Part],
    input: &mut CompleteMultipartUploadInput,
) -> S3Result<Option<Checksum>> {
    if let Some(small) = parts.iter().rev().skip(1).rfind(|part| part.blob.size < MIN_PART_BYTES) {
        return Err(s3_error!(
            EntityTooSmall,
            "part {} is not the last, and has less than 5 MiB",
            small.number
        ));
    }
    let size: u64 = parts.iter().map(|part| part.blob.size).sum();
    if size > MAX_OBJECT_BYTES {
        return Err(s3_error!(EntityTooLarge, "the parts have {size} bytes, which is more than 5 TiB"));
    }
    if input.mpu_object_size.is_some_and(|said| said != size.cast_signed()) {
        return Err(s3_error!(InvalidRequest, "x-amz-mp-object-size is wrong: the parts have {size} bytes"));
    }
    let said_kind = input.checksum_type.take();
    let said_kind = said_kind.as_ref().map(ChecksumType::as_str);
    let said = Algorithm::ALL.into_iter().zip(checksum_fields!(input)).find(|(_, field)| field.is_some());
    let checksum = match (&upload.attributes.checksum, said) {
        (Some(begun), _) if said_kind.is_some_and(|kind| kind != begun.value) => {
            return Err(s3_error!(
                BadDigest,
                "the upload was begun with a checksum of the type {}",
                begun.value
            ));
        }
        (Some(begun), _) => Some(Algorithm::parse(&begun.algorithm)?.combine(&begun.value, parts)?),
        (None, Some((algorithm, _))) => Some(algorithm.combine(algorithm.kind(said_kind)?, parts)?),
        (None, None) => None,
    };
    if is_contradicted(checksum.as_ref(), checksum_fields!(input)) {
        return Err(s3_error!(BadDigest, "the checksum is not that of the parts"));
    }
    Ok(checksum)
}

#[cfg(test)]
mod tests {
    use quorate_files::{Blob, BlobId};

    use super::*;

    #[test]
    fn an_object_has_five_tebibytes_at_most_and_only_its_last_part_is_small() {
        let check = |sizes: &[u64]| {
            let blob = |size: &u64| Blob { id: BlobId::default(), size: *size, block_bytes: 1 };
            let part = |blob| Part { number: 1, modified_ms: 0, etag: String::new(), checksum: None, blob };
            let parts: Vec<Part> = sizes.iter().map(blob).map(part).collect();
            let upload = Upload { id: 0, began_ms: 0, attributes: Attributes::default() };
            let checked = check_whole(&upload, &parts.iter().collect::<Vec<_>>(), &mut Default::default());
            checked.err().map(|error| error.code().as_str().to_owned())
        };
        assert_eq!([check(&[5 << 30; 1024]), check(&[MIN_PART_BYTES, 0])], [None, None]);
        assert_eq!(check(&[5 << 30; 1025]).as_deref(), Some("EntityTooLarge"));
        assert_eq!(check(&[MIN_PART_BYTES - 1, MIN_PART_BYTES]).as_deref(), Some("EntityTooSmall"));
    }
}
