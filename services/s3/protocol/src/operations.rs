//! Implements S3's operations with the commands and queries of a bucket.
//!
//! | module | has |
//! |---|---|
//! | `buckets` | creating, listing and deleting buckets; versioning, CORS |
//! | `policy`, `encryption`, `lock` | policies, default encryption, and object lock |
//! | `absent` | the settings that this server lacks |
//! | `lifecycle` | rules for expiry |
//! | `read`, `describe`, `download`, `write`, `form`, `copy`, `delete` | objects |
//! | `tags`, `acl` | tags and ACLs of buckets and of objects |
//! | `listing` | objects, versions and uploads |
//! | `multipart` | uploads in parts |
//! | `rename`, `transaction` | renames and transactions, which S3's ordinary buckets lack |
//! | `checked` | runs a delete or a rename only if the state that permitted it is unchanged |
//! | `permit` | judges a download or a copy again while it runs |
//! | `documents`, `answer` | XML in requests, and in answers |
//! | `source`, `keep_alive` | the source of a copy or a rename; the answer to a long copy |

mod absent;
mod acl;
mod answer;
mod buckets;
mod checked;
mod copy;
mod delete;
mod describe;
mod documents;
mod download;
mod encryption;
mod form;
mod keep_alive;
mod lifecycle;
mod listing;
mod lock;
mod multipart;
mod permit;
mod policy;
mod read;
mod rename;
mod source;
mod tags;
mod transaction;
mod write;

use std::pin::pin;
use std::sync::Arc;

use http::{Extensions, HeaderMap, Method, Uri};
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{Credentials, S3Auth, SecretKey};
use s3s::dto::*;
use s3s::route::S3Route;
use s3s::{Body, S3, S3Request, S3Response, S3Result, s3_error};

use crate::access::{Caller, Gate};
use crate::admission::admit;
use crate::exchange::Exchange;
use crate::panics::unguarded;
use crate::request::{Kind, is_foreign_page, restore_type};
use crate::text::header;
pub use write::MAX_PUT_BYTES;

pub struct Operations {
    gate: Arc<Gate>,
}

impl Operations {
    pub fn new(gate: Arc<Gate>) -> Operations {
        Operations { gate }
    }

    /// Admits a request whose signature has been verified, or which has none. Each operation checks the
    /// caller's rights itself.
    async fn admit(&self, credentials: Option<&Credentials>, extensions: &mut Extensions) -> S3Result {
        let exchange = exchange(extensions)?;
        exchange.served().access_key = credentials.map(|it| it.access_key.clone());
        let is_root = credentials.is_some_and(|it| self.gate.keys.is_root(&it.access_key));
        if is_root && is_foreign_page(&exchange.headers, exchange.host()) {
            return Err(s3_error!(
                AccessDenied,
                "everybody knows this key, so only web pages on localhost may use it: see `quorate files key create`"
            ));
        }
        let operation = exchange.served().operation;
        unguarded(pin!(admit(&self.gate, credentials, operation, extensions))).await
    }
}

fn exchange(extensions: &Extensions) -> S3Result<Arc<Exchange>> {
    extensions.get().cloned().ok_or_else(|| s3_error!(InternalError, "the request has no record"))
}

#[async_trait::async_trait]
impl S3Auth for Operations {
    async fn get_secret_key(&self, id: &str) -> S3Result<SecretKey> {
        Ok(unguarded(pin!(self.gate.key(id))).await?.secret.as_str().into())
    }
}

#[async_trait::async_trait]
impl S3Access for Operations {
    async fn check(&self, request: &mut S3AccessContext<'_>) -> S3Result {
        self.admit(request.credentials().cloned().as_ref(), request.extensions_mut()).await
    }
}

/// The parts of a request that all operations have in common: everything but the operation's input.
pub struct Call<'a> {
    gate: &'a Arc<Gate>,
    credentials: Option<Credentials>,
    headers: HeaderMap,
    extensions: Extensions,
    /// The trailing headers, if `s3s` decodes the body's chunks.
    trailers: Option<s3s::TrailingHeaders>,
}

impl<'a> Call<'a> {
    fn new<T>(gate: &'a Arc<Gate>, request: S3Request<T>) -> (Call<'a>, T) {
        let S3Request { input, credentials, headers, extensions, trailing_headers, .. } = request;
        (Call { gate, credentials, headers, extensions, trailers: trailing_headers }, input)
    }

    fn caller(&self) -> Caller<'_> {
        Caller::new(self.credentials.as_ref(), &self.extensions)
    }

    /// Returns true if the client uses TLS, to this member or to a trusted proxy.
    fn is_tls(&self) -> bool {
        exchange(&self.extensions).is_ok_and(|exchange| exchange.source.is_tls)
    }

    fn object_url(&self, bucket: &str, key: &str) -> String {
        exchange(&self.extensions).map(|exchange| exchange.object_url(bucket, key)).unwrap_or_default()
    }

    /// Returns a header's value, treating an empty value as missing.
    fn optional(&self, name: &str) -> Option<&str> {
        header(&self.headers, name).filter(|value| !value.is_empty())
    }
}

#[async_trait::async_trait]
impl S3Route for Operations {
    fn is_match(&self, _: &Method, _: &Uri, _: &HeaderMap, extensions: &mut Extensions) -> bool {
        extensions.get::<Kind>() != Some(&Kind::Other)
    }

    async fn check_access(&self, request: &mut S3Request<Body>) -> S3Result<()> {
        self.admit(request.credentials.as_ref(), &mut request.extensions).await
    }

    async fn call(&self, request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        let exchange = exchange(&request.extensions)?;
        unguarded(pin!(self.dispatch(request, &exchange))).await.map_err(|error| exchange.keep_failure(error))
    }
}

impl Operations {
    async fn dispatch(&self, request: S3Request<Body>, exchange: &Exchange) -> S3Result<S3Response<Body>> {
        let Exchange { method, target, .. } = exchange;
        let (mut call, body) = Call::new(&self.gate, request);
        match call.extensions.remove().unwrap_or(Kind::Other) {
            Kind::Read => call.get_object(target, method == Method::HEAD).await,
            Kind::Put => call.put_object(target, body).await,
            // Box the remaining cases, so that they do not enlarge the future for reads and puts.
            Kind::Attributes => Box::pin(call.get_object_attributes(target)).await,
            Kind::PutPart => Box::pin(call.upload_part(target, body)).await,
            Kind::BeginUpload => {
                restore_type(&mut call.headers);
                Box::pin(call.create_multipart_upload(target)).await
            }
            Kind::Copy => Box::pin(call.copy_object(target)).await,
            Kind::CopyPart => Box::pin(call.upload_part_copy(target)).await,
            Kind::ListVersions => Box::pin(call.list_object_versions(target)).await,
            Kind::Xml(operation) => Box::pin(call.with_document(operation, target, body)).await,
            Kind::Absent(setting) => {
                Box::pin(call.absent_setting(setting, target, method == Method::DELETE)).await
            }
            Kind::Rename => Box::pin(call.rename(target)).await,
            Kind::Transaction => Box::pin(call.transaction(target, body)).await,
            Kind::Form | Kind::Other => Err(s3_error!(InternalError, "the request has no route")),
        }
    }
}

/// Implements the trait `S3` by passing each operation to the [`Call`] method of the same name.
macro_rules! route {
    ($($name:ident($input:ty) -> $output:ty;)*) => {
        #[async_trait::async_trait]
        impl S3 for Operations {
            $(async fn $name(&self, request: S3Request<$input>) -> S3Result<S3Response<$output>> {
                let exchange = exchange(&request.extensions)?;
                let (call, input) = Call::new(&self.gate, request);
                let output = unguarded(pin!(call.$name(input))).await;
                output.map(S3Response::new).map_err(|error| exchange.keep_failure(error))
            })*
        }
    };
}

route! {
    list_buckets(ListBucketsInput) -> ListBucketsOutput;
    head_bucket(HeadBucketInput) -> HeadBucketOutput;
    delete_bucket(DeleteBucketInput) -> DeleteBucketOutput;
    get_bucket_location(GetBucketLocationInput) -> GetBucketLocationOutput;
    get_bucket_versioning(GetBucketVersioningInput) -> GetBucketVersioningOutput;
    get_bucket_policy(GetBucketPolicyInput) -> GetBucketPolicyOutput;
    put_bucket_policy(PutBucketPolicyInput) -> PutBucketPolicyOutput;
    delete_bucket_policy(DeleteBucketPolicyInput) -> DeleteBucketPolicyOutput;
    get_bucket_cors(GetBucketCorsInput) -> GetBucketCorsOutput;
    delete_bucket_cors(DeleteBucketCorsInput) -> DeleteBucketCorsOutput;

    get_bucket_lifecycle_configuration(GetBucketLifecycleConfigurationInput) -> GetBucketLifecycleConfigurationOutput;
    delete_bucket_lifecycle(DeleteBucketLifecycleInput) -> DeleteBucketLifecycleOutput;

    get_bucket_encryption(GetBucketEncryptionInput) -> GetBucketEncryptionOutput;
    delete_bucket_encryption(DeleteBucketEncryptionInput) -> DeleteBucketEncryptionOutput;

    get_object_lock_configuration(GetObjectLockConfigurationInput) -> GetObjectLockConfigurationOutput;
    get_object_retention(GetObjectRetentionInput) -> GetObjectRetentionOutput;
    get_object_legal_hold(GetObjectLegalHoldInput) -> GetObjectLegalHoldOutput;
    delete_object(DeleteObjectInput) -> DeleteObjectOutput;

    get_bucket_tagging(GetBucketTaggingInput) -> GetBucketTaggingOutput;
    delete_bucket_tagging(DeleteBucketTaggingInput) -> DeleteBucketTaggingOutput;
    get_object_tagging(GetObjectTaggingInput) -> GetObjectTaggingOutput;
    delete_object_tagging(DeleteObjectTaggingInput) -> DeleteObjectTaggingOutput;

    get_bucket_policy_status(GetBucketPolicyStatusInput) -> GetBucketPolicyStatusOutput;
    get_bucket_ownership_controls(GetBucketOwnershipControlsInput) -> GetBucketOwnershipControlsOutput;
    delete_bucket_ownership_controls(DeleteBucketOwnershipControlsInput) -> DeleteBucketOwnershipControlsOutput;
    get_bucket_acl(GetBucketAclInput) -> GetBucketAclOutput;
    get_object_acl(GetObjectAclInput) -> GetObjectAclOutput;

    list_objects(ListObjectsInput) -> ListObjectsOutput;
    list_objects_v2(ListObjectsV2Input) -> ListObjectsV2Output;
    list_multipart_uploads(ListMultipartUploadsInput) -> ListMultipartUploadsOutput;

    list_parts(ListPartsInput) -> ListPartsOutput;
    abort_multipart_upload(AbortMultipartUploadInput) -> AbortMultipartUploadOutput;
}
