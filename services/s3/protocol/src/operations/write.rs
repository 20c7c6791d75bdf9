//! PutObject, and what all ways to write share: a [`Destination`] is a new object whose rights and attributes
//! have been decided, and a [`Sink`] hashes, encrypts and stores its bytes.

use bytes::Bytes;
use futures_util::StreamExt;
use http::{HeaderMap, HeaderName};
use quorate_files::{Attributes, Bucket, Checksum, Condition, Content, Error, NewObject, Operation};
use quorate_s3_encryption::{Cipher, Mode, Writer};
use s3s::{Body, S3Error, S3Response, S3Result, StdError, s3_error};

use super::Call;
use super::read::set_version_headers;
use crate::access::{Rights, Write};
use crate::action::{Action, Resource};
use crate::attributes::{attributes, set_storage_class};
use crate::checksum::{ETagHasher, Verifier, set_checksum_headers};
use crate::conditions::of_write_headers;
use crate::encryption::{self, Wanted, is_by_customer};
use crate::error::{Detailed, OrS3, from_files};
use crate::request::{Target, sha256_mismatch};
use crate::text::{header, header_value, uploaded_version};

/// The maximum size of one PUT, of one part, or of a copy that has to transfer the object's bytes.
pub const MAX_PUT_BYTES: u64 = 5 << 30;

/// The number of bytes that are hashed before yielding to other requests and threads. MD5 takes about half a
/// millisecond for that many.
const TURN_BYTES: usize = 256 << 10;

fn too_large(size: u64) -> S3Error {
    let error = s3_error!(EntityTooLarge, "{size} bytes are more than 5 GiB: upload them in parts");
    error.with("ProposedSize", size).with("MaxSizeAllowed", MAX_PUT_BYTES)
}

/// A new object, or a multipart upload, that the caller may write.
pub struct Destination {
    pub bucket: Bucket,
    pub attributes: Attributes,
    pub cipher: Option<Cipher>,
    /// True if a new object gets a weaker retention than the bucket's default.
    pub undercuts_default: bool,
}

impl Destination {
    /// Returns an object that has `data` in its record.
    pub fn inline(self, data: Bytes) -> S3Result<(Bucket, NewObject)> {
        let mut hasher = ETagHasher::default();
        hasher.update(&data);
        let (etag, data) = match self.cipher {
            Some(cipher) => (cipher.etag(hasher.finish()), cipher.encrypt(&data).or_s3()?),
            None => (hasher.finish(), data),
        };
        Ok((self.bucket, NewObject { etag, attributes: self.attributes, content: Content::Inline(data) }))
    }

    /// Returns a `Sink` that verifies and stores an upload's bytes. `part` is the part number, or 0 for a
    /// whole object. `announced` is the size, if it is known.
    pub fn sink(&self, part: u32, announced: Option<u64>, mut verifier: Verifier) -> S3Result<Box<Sink>> {
        // Checksums are stored unencrypted, so an object under a customer's key gets no default checksum.
        if part == 0 && !is_by_customer(&self.attributes) {
            verifier.compute_default();
        }
        let cipher = self.cipher.clone();
        let writer =
            Writer::new(self.bucket.clone(), cipher.as_ref(), part, announced.unwrap_or(0)).or_s3()?;
        Ok(Box::new(Sink { writer, verifier, cipher, announced, size: 0, since_yield: 0 }))
    }
}

/// Hashes the bytes of an upload or a copy, and stores them. A sink is large, so it is boxed to keep the
/// futures of requests small.
pub struct Sink {
    writer: Writer,
    verifier: Verifier,
    cipher: Option<Cipher>,
    announced: Option<u64>,
    size: u64,
    since_yield: usize,
}

/// Bytes that have all arrived and been verified. The writer must still be finished.
pub struct Verified {
    pub writer: quorate_files::Writer,
    pub etag: String,
    pub checksum: Option<Checksum>,
}

impl Verified {
    pub async fn into_object(self, attributes: Attributes) -> S3Result<(Bucket, NewObject)> {
        let (bucket, content) = self.writer.finish().await.or_s3()?;
        let attributes = Attributes { checksum: self.checksum, ..attributes };
        Ok((bucket, NewObject { etag: self.etag, attributes, content }))
    }
}

impl Sink {
    pub async fn write(&mut self, data: Bytes) -> S3Result {
        self.size += data.len() as u64;
        if self.announced.is_some_and(|announced| self.size > announced) {
            return Err(s3_error!(IncompleteBody, "the body is longer than announced"));
        }
        if self.size > MAX_PUT_BYTES {
            return Err(too_large(self.size));
        }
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

    pub async fn verify(self: Box<Self>, trailers: Option<&HeaderMap>) -> S3Result<Verified> {
        if let Some(announced) = self.announced.filter(|announced| self.size < *announced) {
            let missing = announced - self.size;
            let error = s3_error!(IncompleteBody, "the body is {missing} bytes shorter than announced");
            return Err(error.with("NumberBytesExpected", announced).with("NumberBytesProvided", self.size));
        }
        let (mut etag, checksum) = self.verifier.finish(trailers)?;
        if let Some(cipher) = self.cipher {
            etag = cipher.etag(etag);
        }
        Ok(Verified { writer: self.writer.close().await.or_s3()?, etag, checksum })
    }
}

/// Converts an error from reading a body through the S3 library `s3s`. Its error types are private, so this
/// function matches on the text. If the request's `Intake` has recorded why the body failed, the client gets
/// that reason instead.
pub fn from_body(error: StdError) -> S3Error {
    let error = match error.downcast::<S3Error>() {
        Ok(error) => return *error,
        Err(error) => error,
    };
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

pub struct Stored {
    pub etag: String,
    /// The headers of the answer.
    pub headers: HeaderMap,
}

impl Call<'_> {
    /// Authorizes a new object that `headers` describe. `condition` is `None` when a multipart upload begins.
    pub(super) async fn new_object(
        &self,
        rights: &Rights<'_>,
        key: &str,
        headers: &HeaderMap,
        condition: Option<&Condition>,
    ) -> S3Result<Destination> {
        let mut attributes = attributes(headers)?;
        let tags = std::mem::take(&mut attributes.tags);
        let write = Write { headers, tags: &tags, condition, source: None };
        self.destination(rights, key, write, attributes, encryption::wanted(headers, self.is_tls())?).await
    }

    /// Checks the rights for a write, and adds its tags, storage class, ACL, lock and encryption to
    /// `attributes`. Every new object passes here.
    pub(super) async fn destination(
        &self,
        rights: &Rights<'_>,
        key: &str,
        write: Write<'_>,
        mut attributes: Attributes,
        wanted: Wanted,
    ) -> S3Result<Destination> {
        let headers = write.headers;
        attributes.tags = write.tags.into();
        let rights = rights.writing(write);
        if !attributes.tags.is_empty() {
            rights.check(Action::PutObjectTagging, Resource::Object(key))?;
        }
        let mut bucket = rights.open(Action::PutObject, Resource::Object(key)).await?;
        set_storage_class(&mut attributes, headers, bucket.level())?;
        self.acl_of_new_object(&rights, key, headers, &mut attributes).await?;
        let undercuts_default =
            self.lock_new_object(&rights, &mut bucket, key, headers, &mut attributes).await?;
        let cipher = self.gate.encryption.create(&mut bucket, wanted, &mut attributes).await.or_s3()?;
        Ok(Destination { bucket, attributes, cipher, undercuts_default })
    }

    /// Returns the headers that tell the client the encryption and the expiry of a new object.
    pub(super) async fn headers_of_new(
        &self,
        bucket: &str,
        key: &str,
        size: u64,
        attributes: &Attributes,
    ) -> HeaderMap {
        let mut headers = HeaderMap::new();
        encryption::set_headers(&mut headers, Mode::of_whole(attributes), &self.headers);
        self.set_expiration(&mut headers, bucket, key, size, None, &attributes.tags).await;
        headers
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
            size => Err(too_large(size)),
        }
    }

    pub(super) async fn receive(&self, mut body: Body, mut sink: Box<Sink>) -> S3Result<Verified> {
        while let Some(piece) = body.next().await {
            sink.write(piece.map_err(from_body)?).await?;
        }
        sink.verify(self.trailers.as_ref().and_then(s3s::TrailingHeaders::take).as_ref()).await
    }

    /// Stores the body of a PUT, or the file of a form upload, as the object `key` in the bucket `name`.
    /// `size` is `None` for a form, whose file's size is not known in advance.
    pub(super) async fn store(
        &self,
        name: &str,
        key: &str,
        headers: &HeaderMap,
        size: Option<u64>,
        body: Body,
    ) -> S3Result<Stored> {
        let condition = of_write_headers(headers)?;
        let rights = self.gate.rights(self.caller(), name).await?;
        let mut destination = self.new_object(&rights, key, headers, Some(&condition)).await?;
        if size.is_none_or(|size| size > self.gate.inline_bytes() as u64) {
            check_early(&mut destination.bucket, key, &condition).await?;
        }
        let verified = self.receive(body, destination.sink(0, size, Verifier::new(headers)?)?).await?;
        let (mut bucket, object) = verified.into_object(destination.attributes).await?;
        // The right may have been withdrawn while the body arrived.
        let rights = self.gate.rights(self.caller(), name).await?;
        let write =
            Write { headers, tags: &object.attributes.tags, condition: Some(&condition), source: None };
        rights.writing(write).check_new(key, &object.attributes, destination.undercuts_default)?;
        let size = object.attributes.size_of(&object.content);
        let mut headers = self.headers_of_new(name, key, size, &object.attributes).await;
        set_checksum_headers(&mut headers, object.attributes.checksum.as_ref());
        let etag = object.etag.clone();
        let changed = bucket.change(Operation::Put { key: key.into(), object, condition }).await.or_s3()?;
        set_version_headers(&mut headers, &etag, uploaded_version(changed.version));
        Ok(Stored { etag, headers })
    }

    pub async fn put_object(&self, target: &Target, body: Body) -> S3Result<S3Response<Body>> {
        let size = Some(self.announced_size()?);
        let stored = self.store(&target.bucket, &target.key, &self.headers, size, body).await?;
        Ok(S3Response::with_headers(Body::empty(), stored.headers))
    }
}

pub fn as_headers(fields: Vec<(String, String)>) -> S3Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, value) in fields {
        let invalid = || s3_error!(InvalidArgument, "{name} cannot be a header with this value");
        let (name, value) = HeaderName::try_from(&name).ok().zip(header_value(value)).ok_or_else(invalid)?;
        headers.try_insert(name, value).map_err(|_| invalid())?;
    }
    Ok(headers)
}
