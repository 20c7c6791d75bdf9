//! S3's multipart uploads.
//!
//! While an upload is in progress, it has no checksum yet, so its `attributes.checksum` stores the choices
//! made when the upload began. The field `algorithm` holds the checksum algorithm, and `value` holds S3's
//! checksum type (`COMPOSITE` or `FULL_OBJECT`).

mod completion;

use quorate_files::system::{MAX_PARTS, PARTS, PLAIN_PARTS};
use quorate_files::{Attributes, Checksum, Command, Error, Outcome, Part, levels};
use quorate_s3_encryption::{Cipher, Mode};
use s3s::dto::{self, ChecksumAlgorithm, ChecksumType, CreateMultipartUploadOutput, ETag};
use s3s::dto::{AbortMultipartUploadInput, AbortMultipartUploadOutput, ListPartsInput, ListPartsOutput};
use s3s::{Body, S3Response, S3Result, s3_error};

use super::Call;
use super::acl::owner;
use super::answer::{answer, with_header};
use super::listing::page_size;
use super::read::set_version_headers;
use super::write::{Destination, Sink, Verified};
use crate::action::{Action, Resource};
use crate::attributes::storage_class;
use crate::checksum::{Algorithm, Verifier, checksum_fields, fill, set_checksum_headers, without_default};
use crate::encryption::{self, Wanted, is_by_customer};
use crate::error::{OrS3, from_files, invalid_argument};
use crate::request::Target;
use crate::text::{http_date, id_text, parse_id, timestamp};

pub fn part_number(text: &str) -> S3Result<u32> {
    let number = text.parse().ok().filter(|number| (1..=MAX_PARTS).contains(number));
    number.ok_or_else(|| {
        invalid_argument("partNumber", text, format!("the number of a part is between 1 and {MAX_PARTS}"))
    })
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

/// Returns true if an upload gets S3's default checksum. One that began below cluster level 6 does not, since
/// a member of release 0.3 may complete it.
fn gets_default_checksum(upload: &Attributes) -> bool {
    upload.checksum.is_none() && upload.system(PARTS).is_some() && !is_by_customer(upload)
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
            number: part_number(target.parameter("partNumber").unwrap_or_default())?,
        })
    }

    /// Returns the part's sink, which computes a checksum with the upload's algorithm.
    pub fn sink(&self, upload: &Destination, size: u64, mut verifier: Verifier) -> S3Result<Box<Sink>> {
        if let Some(checksum) = &upload.attributes.checksum {
            verifier.compute(Algorithm::parse(&checksum.algorithm)?)?;
        } else if gets_default_checksum(&upload.attributes) {
            verifier.append_default();
        }
        upload.sink(self.number, Some(size), verifier)
    }

    /// `upload` has the attributes with which the part's [`sink`](Self::sink) was made.
    pub async fn commit(self, upload: &Attributes, verified: Verified) -> S3Result<Part> {
        let Verified { writer, etag, checksum } = verified;
        let has_late_key = upload.system(PLAIN_PARTS).is_some();
        let (mut bucket, blob) = writer.finish_part().await.or_s3()?;
        let part = Part { number: self.number, modified_ms: 0, etag, checksum, blob };
        let upload = upload_id(&self.upload_id)?;
        let command = match has_late_key {
            true => Command::PutEncryptedPart { key: self.key, upload, part: part.clone() },
            false => Command::PutPart { key: self.key, upload, part: part.clone() },
        };
        bucket.execute(command).await.or_s3()?;
        Ok(Part { checksum: without_default(&part), ..part })
    }
}

impl Call<'_> {
    /// Checks that the request's encryption headers, if it has any, agree with those that began the upload.
    /// Returns the cipher if they have a customer's key.
    fn check_upload_key(&self, upload: &Attributes) -> S3Result<Option<Cipher>> {
        let differs = || s3_error!(InvalidRequest, "the upload was begun with a different encryption or key");
        match (encryption::wanted(&self.headers, self.is_tls())?, Mode::of_whole(upload)) {
            (Wanted::BucketDefault, _) | (Wanted::BucketKey, Some(Mode::Bucket)) => Ok(None),
            (Wanted::CustomerKey(key), Some(Mode::Customer)) => {
                Cipher::open(&key, upload).map(Some).map_err(|_| differs())
            }
            _ => Err(differs()),
        }
    }

    pub async fn create_multipart_upload(&self, target: &Target) -> S3Result<S3Response<Body>> {
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        let Destination { mut bucket, mut attributes, .. } =
            self.new_object(&rights, &target.key, &self.headers, None).await?;
        attributes.set_system(PARTS, (bucket.level() >= levels::OBJECT_ATTRIBUTES).then(String::new));
        let mode = Mode::of(&attributes);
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
        let mut response = answer(&CreateMultipartUploadOutput {
            bucket: Some(target.bucket.clone()),
            key: Some(target.key.clone()),
            upload_id: Some(id_text(id)),
            ..Default::default()
        })?;
        encryption::set_headers(&mut response.headers, mode, &self.headers);
        let (date, rule) = self.abort_date(&target.bucket, &target.key, None).await.unzip();
        let response = with_header(response, "x-amz-abort-date", date.map(|ms| http_date(&timestamp(ms))));
        let response = with_header(response, "x-amz-abort-rule-id", rule);
        let algorithm = checksum_algorithm.map(|it| it.as_str().into());
        let response = with_header(response, "x-amz-checksum-algorithm", algorithm);
        Ok(with_header(response, "x-amz-checksum-type", checksum_type.map(|it| it.as_str().into())))
    }

    /// Returns the upload that a part belongs to, before any byte of the part is read. `source` is the bucket
    /// and the key that the part is copied from.
    pub(super) async fn begin_part(
        &self,
        bucket: &str,
        of: &PartOf,
        source: Option<(&str, &str)>,
    ) -> S3Result<Destination> {
        let rights = self.gate.rights(self.caller(), bucket).await?;
        let mut bucket = rights.open_upload(&of.key).await?;
        let (upload, ..) = bucket.parts(&of.key, upload_id(&of.upload_id)?, 0, 0).await.or_s3()?;
        let attributes = upload.attributes;
        rights.check_upload(&of.key, &attributes, None, source)?;
        let cipher = self.cipher(self.check_upload_key(&attributes)?, &mut bucket, &attributes).await?;
        Ok(Destination { bucket, attributes, cipher, undercuts_default: false })
    }

    /// Like `begin_part`, for a part that is copied from an encrypted object. Clients begin the upload of a
    /// copy without naming its source, so it may have no key yet.
    pub(super) async fn begin_encrypted_part(
        &self,
        bucket: &str,
        of: &PartOf,
        source: Option<(&str, &str)>,
    ) -> S3Result<Destination> {
        let mut upload = self.begin_part(bucket, of, source).await?;
        if upload.cipher.is_some() {
            return Ok(upload);
        }
        let id = upload_id(&of.upload_id)?;
        self.gate.encryption.encrypt_upload(&mut upload.bucket, &of.key, id).await.or_s3()?;
        let upload = self.begin_part(bucket, of, source).await?;
        // The bucket may have been replaced by another of the same name.
        if upload.cipher.is_some() { Ok(upload) } else { Err(from_files(Error::NoSuchUpload)) }
    }

    pub async fn upload_part(&self, target: &Target, body: Body) -> S3Result<S3Response<Body>> {
        let of = PartOf::parse(target)?;
        let size = self.announced_size()?;
        let upload = self.begin_part(&target.bucket, &of, None).await?;
        let sink = of.sink(&upload, size, Verifier::new(&self.headers)?)?;
        let verified = self.receive(body, sink).await?;
        // The right may have been withdrawn while the body arrived.
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        rights.check_upload(&of.key, &upload.attributes, None, None)?;
        let part = of.commit(&upload.attributes, verified).await?;
        let mut response = S3Response::new(Body::empty());
        set_version_headers(&mut response.headers, &part.etag, None);
        set_checksum_headers(&mut response.headers, part.checksum.as_ref());
        response.headers.remove("x-amz-checksum-type");
        encryption::set_headers(&mut response.headers, Mode::of(&upload.attributes), &self.headers);
        Ok(response)
    }

    pub async fn list_parts(&self, input: ListPartsInput) -> S3Result<ListPartsOutput> {
        let (action, on) = (Action::ListMultipartUploadParts, Resource::Object(&input.key));
        let mut bucket = self.gate.open(self.caller(), action, &input.bucket, on).await?;
        let (after, limit) =
            (input.part_number_marker.unwrap_or(0).max(0), page_size("max-parts", input.max_parts)?);
        let page = bucket.parts(&input.key, upload_id(&input.upload_id)?, after.unsigned_abs(), limit);
        let (upload, parts, has_more) = page.await.or_s3()?;
        // The checksums of parts are shown only to those who have the customer's key.
        if upload.attributes.checksum.is_some() {
            self.check_customer_key(&upload.attributes, encryption::OF_OBJECT)?;
        }
        let (abort_ms, abort_rule_id) =
            self.abort_date(&input.bucket, &input.key, Some(upload.began_ms)).await.unzip();
        let describe = |part: &Part| {
            let mut described = dto::Part {
                part_number: Some(part.number.cast_signed()),
                size: Some(upload.attributes.part_size(part.number, part.blob.size).cast_signed()),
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
            storage_class: Some(storage_class(&upload.attributes).to_owned().into()),
            abort_date: abort_ms.map(timestamp),
            abort_rule_id,
            checksum_algorithm,
            checksum_type,
            ..Default::default()
        })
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
