//! Implements PutObject, and the upload of an object through an HTML form (POST). Also defines `Sink`, which
//! hashes and stores the bytes of every upload or copy.

use bytes::Bytes;
use futures_util::StreamExt;
use http::{HeaderMap, HeaderName, HeaderValue};
use quorate_files::{Attributes, Bucket, Changed, Checksum, Condition, Error, NewObject, Operation, Writer};
use s3s::dto::{ETag, PostObjectInput, PostObjectOutput};
use s3s::{Body, S3Error, S3Response, S3Result, StdError, s3_error};

use super::Call;
use super::read::set_version_headers;
use crate::action::{Action, Resource};
use crate::attributes::{METADATA_PREFIX, attributes};
use crate::checksum::{Algorithm, Verifier, checksum_fields, fill, set_checksum_headers};
use crate::conditions::of_write_headers;
use crate::error::{OrS3, from_files};
use crate::request::{FileName, Target, sha256_mismatch};
use crate::text::{header, http_date, version_text};

/// The maximum size of one PUT, of one part, or of a copy that has to transfer the object's bytes.
pub const MAX_PUT_BYTES: u64 = 5 << 30;

/// The number of bytes that are hashed before yielding to other requests and threads. MD5 takes about half a
/// millisecond for that many.
const TURN_BYTES: usize = 256 << 10;

/// Hashes the bytes of an upload or a copy, and stores them.
pub struct Sink {
    writer: Writer,
    verifier: Verifier,
    /// The announced size, minus the number of bytes that have arrived so far.
    missing: u64,
    since_yield: usize,
}

impl Sink {
    pub fn new(bucket: Bucket, size: u64, verifier: Verifier) -> Sink {
        Sink { writer: bucket.writer(size), verifier, missing: size, since_yield: 0 }
    }

    pub async fn write(&mut self, data: Bytes) -> S3Result {
        let too_long = || s3_error!(IncompleteBody, "the body is longer than announced");
        self.missing = self.missing.checked_sub(data.len() as u64).ok_or_else(too_long)?;
        for piece in data.chunks(TURN_BYTES) {
            self.verifier.update(piece);
            self.writer.write(piece).await.or_s3()?;
            self.since_yield += piece.len();
            if self.since_yield >= TURN_BYTES {
                self.since_yield = 0;
                // Yield to other threads as well as to other tasks. Despite its low priority, this thread
                // could otherwise keep the processor for milliseconds while a keyspace's thread waits.
                std::thread::yield_now();
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Verifies the bytes. Returns the writer, the ETag and the checksum. The caller must still finish the
    /// writer.
    pub fn verify(self, trailers: Option<&HeaderMap>) -> S3Result<(Writer, String, Option<Checksum>)> {
        if self.missing > 0 {
            return Err(s3_error!(
                IncompleteBody,
                "the body is {} bytes shorter than announced",
                self.missing
            ));
        }
        let (etag, checksum) = self.verifier.finish(trailers)?;
        Ok((self.writer, etag, checksum))
    }
}

/// Converts an error from reading a body through the S3 library `s3s`. Its error types are private, so this
/// function matches on the text. If the request's `Intake` has recorded why the body failed, the client gets
/// that reason instead.
pub fn from_body(error: StdError) -> S3Error {
    match error.to_string() {
        text if text.ends_with("Sha256Mismatch") => sha256_mismatch(),
        text if text.ends_with("SignatureMismatch") => {
            s3_error!(SignatureDoesNotMatch, "a chunk has a wrong signature")
        }
        text => s3_error!(IncompleteBody, "the body cannot be read: {text}"),
    }
}

/// Fails early if a write's precondition, such as `If-Match`, does not hold now. The command that commits the
/// write checks it again.
pub async fn check_early(bucket: &mut Bucket, key: &str, condition: &Condition) -> S3Result {
    if *condition == Condition::Always {
        return Ok(());
    }
    match bucket.object(key, None).await {
        Ok(object) => condition.check(Some(&object.summary)).or_s3(),
        Err(Error::NoSuchKey) => condition.check(None).or_s3(),
        Err(error) => Err(from_files(error)),
    }
}

struct Stored {
    etag: String,
    checksum: Option<Checksum>,
    changed: Changed,
}

impl Call<'_> {
    /// Returns the bucket, after checking the rights to write a new object with these attributes.
    pub(super) async fn destination(
        &self,
        bucket: &str,
        key: &str,
        attributes: &Attributes,
    ) -> S3Result<Bucket> {
        let rights = self.gate.rights(self.caller(), bucket).await?;
        if !attributes.tags.is_empty() {
            rights.check(Action::PutObjectTagging, Resource::Object(key))?;
        }
        rights.open(Action::PutObject, Resource::Object(key)).await
    }

    /// Returns the size that the request's headers announce for an object, or for a part of a multipart
    /// upload.
    pub(super) fn announced_size(&self) -> S3Result<u64> {
        let has = |name, text| header(&self.headers, name).is_some_and(|value| value.contains(text));
        let is_chunked =
            has("x-amz-content-sha256", "STREAMING-") || self.headers.contains_key("x-amz-trailer");
        let name = match self.trailers {
            Some(_) => "x-amz-decoded-content-length",
            // Refuse a chunked body that the S3 library `s3s` does not decode: the framing of the chunks
            // would end up in the object.
            None if is_chunked
                || has("content-encoding", "aws-chunked") && has("x-amz-decoded-content-length", "") =>
            {
                return Err(s3_error!(
                    NotImplemented,
                    "a body in chunks needs a signature of version 4 in a header"
                ));
            }
            None => "content-length",
        };
        let size = header(&self.headers, name)
            .ok_or_else(|| s3_error!(MissingContentLength, "{name} is missing"))?;
        match size.parse().map_err(|_| s3_error!(InvalidArgument, "{name} is not a number"))? {
            size @ ..=MAX_PUT_BYTES => Ok(size),
            size => Err(s3_error!(EntityTooLarge, "{size} bytes are more than 5 GiB: upload them in parts")),
        }
    }

    pub(super) async fn receive(
        &self,
        mut body: Body,
        mut sink: Sink,
    ) -> S3Result<(Writer, String, Option<Checksum>)> {
        while let Some(piece) = body.next().await {
            sink.write(piece.map_err(from_body)?).await?;
        }
        sink.verify(self.trailers.as_ref().and_then(s3s::TrailingHeaders::take).as_ref())
    }

    async fn store(
        &self,
        bucket: &str,
        key: &str,
        headers: &HeaderMap,
        size: u64,
        body: Body,
    ) -> S3Result<Stored> {
        let (attributes, condition) = (attributes(headers)?, of_write_headers(headers)?);
        let mut bucket = self.destination(bucket, key, &attributes).await?;
        if size > self.gate.inline_bytes() as u64 {
            check_early(&mut bucket, key, &condition).await?;
        }
        let (writer, etag, checksum) =
            self.receive(body, Sink::new(bucket, size, Verifier::new(headers)?)).await?;
        let (mut bucket, content) = writer.finish().await.or_s3()?;
        let attributes = Attributes { checksum: checksum.clone(), ..attributes };
        let object = NewObject { etag: etag.clone(), attributes, content };
        let changed = bucket.change(Operation::Put { key: key.into(), object, condition }).await.or_s3()?;
        Ok(Stored { etag, checksum, changed })
    }

    pub async fn put_object(&self, target: &Target, body: Body) -> S3Result<S3Response<Body>> {
        let stored =
            self.store(&target.bucket, &target.key, &self.headers, self.announced_size()?, body).await?;
        let mut response = S3Response::new(Body::empty());
        set_version_headers(&mut response.headers, &stored.etag, stored.changed.version.map(version_text));
        set_checksum_headers(&mut response.headers, stored.checksum.as_ref());
        Ok(response)
    }

    pub async fn post_object(&self, mut input: PostObjectInput) -> S3Result<PostObjectOutput> {
        let FileName(file_name) = self.extensions.get().ok_or_else(|| s3_error!(MalformedPOSTRequest))?;
        let (key, headers) = (input.key.replace("${filename}", file_name), form_headers(&mut input)?);
        let (size, body) =
            (input.content_length.unwrap_or(0), input.body.map(Body::from).unwrap_or_default());
        let stored = self.store(&input.bucket, &key, &headers, size.unsigned_abs(), body).await?;
        let mut output = PostObjectOutput {
            e_tag: Some(ETag::Strong(stored.etag)),
            version_id: stored.changed.version.map(version_text),
            ..Default::default()
        };
        fill(checksum_fields!(output), stored.checksum.as_ref());
        Ok(output)
    }
}

/// Converts the fields of a form to the headers of a PUT.
fn form_headers(form: &mut PostObjectInput) -> S3Result<HeaderMap> {
    let condition =
        |it: Option<s3s::dto::ETagCondition>| Some(it?.into_etag().map_or("*".into(), ETag::into_value));
    let mut fields = vec![
        ("cache-control", form.cache_control.take()),
        ("content-disposition", form.content_disposition.take()),
        ("content-encoding", form.content_encoding.take()),
        ("content-language", form.content_language.take()),
        ("content-md5", form.content_md5.take()),
        ("content-type", form.content_type.take()),
        ("expires", form.expires.as_ref().map(http_date)),
        ("if-match", condition(form.if_match.take())),
        ("if-none-match", condition(form.if_none_match.take())),
        ("x-amz-tagging", form.tagging.take()),
        ("x-amz-checksum-algorithm", form.checksum_algorithm.as_ref().map(|it| it.as_str().into())),
    ];
    fields.extend(
        Algorithm::ALL.map(Algorithm::header).into_iter().zip(checksum_fields!(form).map(Option::take)),
    );
    let fields = fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
    let metadata = form.metadata.take().into_iter().flatten();
    as_headers(
        fields.chain(metadata.map(|(name, value)| (format!("{METADATA_PREFIX}{name}"), value))).collect(),
    )
}

pub fn as_headers(fields: Vec<(String, String)>) -> S3Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, value) in fields {
        let invalid = || s3_error!(InvalidArgument, "{name} cannot be a header with this value");
        let (name, value) =
            HeaderName::try_from(&name).ok().zip(HeaderValue::try_from(value).ok()).ok_or_else(invalid)?;
        headers.try_insert(name, value).map_err(|_| invalid())?;
    }
    Ok(headers)
}
