//! CompleteMultipartUpload. When the bucket applies the command, it checks again that the parts' ETags are
//! unchanged. Unchanged ETags imply unchanged sizes and checksums.

use quorate_files::{Attributes, Bucket, Checksum, Command, Completion, Content, Error, MAX_PAGE, Object};
use quorate_files::{Outcome, Part, Upload};
use s3s::dto::{self, ChecksumType, CompleteMultipartUploadInput, CompletedPart, ETag};
use s3s::{Body, S3Response, S3Result, s3_error};

use super::{gets_default_checksum, part_number, upload_id};
use crate::checksum::{Algorithm, FULL_OBJECT, checksum_fields, etag_of_parts, fill};
use crate::checksum::{is_contradicted, kind_of, without_default};
use crate::conditions::of_write_headers;
use crate::encryption::{OF_OBJECT, is_by_customer};
use crate::error::{Detailed, OrS3, from_files};
use crate::operations::Call;
use crate::operations::answer::{answer, with_header};
use crate::request::Target;
use crate::text::uploaded_version;

/// S3's minimum size of every part but the last.
const MIN_PART_BYTES: u64 = 5 << 20;

/// The maximum size of a multipart object. This limit is Quorate's own: S3 allows 10,000 parts of 5 GiB.
const MAX_OBJECT_BYTES: u64 = 5 << 40;

impl Call<'_> {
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

    pub async fn complete_multipart_upload(
        &self,
        target: &Target,
        named: Option<dto::CompletedMultipartUpload>,
    ) -> S3Result<S3Response<Body>> {
        let input = self.completion_input(target)?;
        let key = &target.key;
        let condition = of_write_headers(&self.headers)?;
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        let mut bucket = rights.open_upload(key).await?;
        let check = |attributes: &Attributes| {
            rights.check_upload(key, attributes, Some(&condition), None)?;
            // Only those who have the customer's key may learn a checksum.
            let has_key = self.check_upload_key(attributes)?.is_some();
            if is_by_customer(attributes) && attributes.checksum.is_some() && !has_key {
                return Err(s3_error!(InvalidRequest, "an upload with a checksum needs its key (SSE-C)"));
            }
            Ok(())
        };
        let id = upload_id(&input.upload_id)?;
        let named = named.and_then(|it| it.parts).unwrap_or_default();
        let parts = numbers_and_etags(&named)?;
        // A malformed ETag matches no part, and `choose` reports it.
        let etag = etag_of_parts(&parts).unwrap_or_default();
        let (attributes, size, version) = match all_parts(&mut bucket, key, id).await {
            Ok((upload, uploaded)) => {
                check(&upload.attributes)?;
                let (attributes, size) = assemble(upload, uploaded, named, input).await?;
                // Check again, because the completion request itself may have added a checksum.
                check(&attributes)?;
                let completion = Completion {
                    key: key.clone(),
                    upload: id,
                    parts,
                    etag: etag.clone(),
                    checksum: attributes.checksum.clone(),
                    condition,
                };
                let outcome = bucket.execute(Command::Complete(completion)).await.or_s3()?;
                let Outcome::Changed(changes) = outcome else { return Err(from_files(Error::Damaged)) };
                (attributes, size, changes.first().and_then(|changed| changed.version))
            }
            // The client may be retrying a completion whose answer was lost.
            Err(Error::NoSuchUpload) => {
                let Object { summary, attributes, .. } =
                    completed(&mut bucket, key, id, &etag).await.or_s3()?;
                check(&attributes)?;
                (attributes, summary.size, (!summary.is_null).then(|| summary.version()))
            }
            Err(error) => return Err(from_files(error)),
        };
        let mut response = self.describe_completion(target, etag, attributes.checksum.as_ref())?;
        response.headers.extend(self.headers_of_new(&target.bucket, key, size, &attributes).await);
        // Unlike S3's other writes, a completion does not echo the SSE-C headers in its response.
        for name in OF_OBJECT {
            response.headers.remove(name);
        }
        Ok(with_header(response, "x-amz-version-id", uploaded_version(version)))
    }

    fn describe_completion(
        &self,
        target: &Target,
        etag: String,
        checksum: Option<&Checksum>,
    ) -> S3Result<S3Response<Body>> {
        let mut output = dto::CompleteMultipartUploadOutput {
            location: Some(self.object_url(&target.bucket, &target.key)),
            bucket: Some(target.bucket.clone()),
            key: Some(target.key.clone()),
            e_tag: Some(ETag::Strong(etag)),
            checksum_type: checksum.map(|checksum| ChecksumType::from_static(kind_of(checksum))),
            ..Default::default()
        };
        fill(checksum_fields!(output), checksum);
        answer(&output)
    }
}

/// Returns the object at `key`, if the upload `id` created it.
async fn completed(bucket: &mut Bucket, key: &str, id: u64, etag: &str) -> Result<Object, Error> {
    let is_of_upload = |content: &Content| matches!(content, Content::Parts { upload, .. } if *upload == id);
    match bucket.object(key, None).await {
        Ok(object) if is_of_upload(&object.content) && object.summary.etag == etag => Ok(object),
        Ok(_) | Err(Error::NoSuchKey) => Err(Error::NoSuchUpload),
        Err(error) => Err(error),
    }
}

/// Returns an upload and its parts. The sizes of their blobs are replaced by those of their plaintexts.
async fn all_parts(bucket: &mut Bucket, key: &str, id: u64) -> Result<(Upload, Vec<Part>), Error> {
    let mut all: Vec<Part> = Vec::new();
    loop {
        let (upload, parts, has_more) =
            bucket.parts(key, id, all.last().map_or(0, |it| it.number), MAX_PAGE).await?;
        all.extend(parts);
        if !has_more {
            for Part { number, blob, .. } in &mut all {
                blob.size = upload.attributes.part_size(*number, blob.size);
            }
            return Ok((upload, all));
        }
    }
}

fn number_and_etag(part: &CompletedPart) -> S3Result<(u32, String)> {
    let etag = part.e_tag.as_ref().ok_or_else(|| s3_error!(MalformedXML, "a part has no ETag"))?;
    Ok((part_number(&part.part_number.unwrap_or(0).to_string())?, etag.value().into()))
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

/// Returns the attributes and the size of the completed object. It takes long to combine the CRCs of
/// thousands of parts, so another thread does the work.
async fn assemble(
    upload: Upload,
    uploaded: Vec<Part>,
    mut named: Vec<CompletedPart>,
    mut input: CompleteMultipartUploadInput,
) -> S3Result<(Attributes, u64)> {
    let work = tokio::task::spawn_blocking(move || {
        let chosen = choose(&uploaded, &mut named)?;
        let checksum = check_whole(&upload, &chosen, &mut input)?;
        let mut attributes = Attributes { checksum, ..upload.attributes };
        attributes.record_parts(&chosen);
        Ok((attributes, chosen.iter().map(|part| part.blob.size).sum()))
    });
    work.await.map_err(|_| s3_error!(InternalError, "the parts could not be checked"))?
}

/// Returns the uploaded parts that a completion request names.
fn choose<'a>(uploaded: &'a [Part], named: &mut [CompletedPart]) -> S3Result<Vec<&'a Part>> {
    let find = |named: &mut CompletedPart| {
        let (number, etag) = number_and_etag(named)?;
        let part = uploaded.binary_search_by_key(&number, |part| part.number).ok().map(|at| &uploaded[at]);
        part.filter(|part| {
            part.etag == etag && !is_contradicted(without_default(part).as_ref(), checksum_fields!(named))
        })
        .ok_or_else(|| {
            s3_error!(InvalidPart, "part {number} was not uploaded, or has another ETag or checksum")
                .with("PartNumber", number)
                .with("ETag", &etag)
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
        let error =
            s3_error!(EntityTooSmall, "part {} is not the last, and has less than 5 MiB", small.number);
        let error = error.with("ProposedSize", small.blob.size).with("MinSizeAllowed", MIN_PART_BYTES);
        return Err(error.with("PartNumber", small.number).with("ETag", &small.etag));
    }
    let size: u64 = parts.iter().map(|part| part.blob.size).sum();
    if size > MAX_OBJECT_BYTES {
        let error = s3_error!(EntityTooLarge, "the parts have {size} bytes, and Quorate's limit is 5 TiB");
        return Err(error.with("ProposedSize", size).with("MaxSizeAllowed", MAX_OBJECT_BYTES));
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
        (None, None) if gets_default_checksum(&upload.attributes) => {
            Algorithm::Crc64Nvme.combine(FULL_OBJECT, parts).ok()
        }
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
