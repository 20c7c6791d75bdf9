//! Implements S3's operations with the commands and queries of a bucket.
//!
//! | module | has |
//! |---|---|
//! | `buckets` | creating, listing and deleting buckets; versioning, policy, CORS |
//! | `lifecycle` | rules for expiry |
//! | `read`, `download`, `write`, `copy`, `delete` | objects |
//! | `tags`, `acl` | tags and ACLs of buckets and of objects |
//! | `listing` | objects, versions and uploads |
//! | `multipart` | uploads in parts |
//! | `rename`, `transaction` | renames and transactions, which S3's ordinary buckets lack |
//! | `checked` | runs a delete or a rename only if the state that permitted it is unchanged |
//! | `documents`, `answer` | XML in requests, and in answers |
//! | `source`, `keep_alive` | the source of a copy or a rename; the answer to a long copy |
//!
//! `s3s` answers every other operation with `NotImplemented`.

mod acl;
mod answer;
mod buckets;
mod checked;
mod copy;
mod delete;
mod documents;
mod download;
mod keep_alive;
mod lifecycle;
mod listing;
mod multipart;
mod read;
mod rename;
mod source;
mod tags;
mod transaction;
mod write;

use std::pin::pin;
use std::sync::Arc;

use http::{Extensions, HeaderMap, Method, Uri};
use s3s::auth::Credentials;
use s3s::dto::*;
use s3s::route::S3Route;
use s3s::{Body, S3, S3Request, S3Response, S3Result, s3_error};

use crate::access::{Caller, Gate};
use crate::admission::admit;
use crate::panics::unguarded;
use crate::request::{Kind, Target};
use crate::text::header;
pub use write::MAX_PUT_BYTES;

pub struct Operations {
    gate: Arc<Gate>,
}

impl Operations {
    pub fn new(gate: Arc<Gate>) -> Operations {
        Operations { gate }
    }
}

/// The parts of a request that all operations have in common: everything but the operation's input.
pub struct Call<'a> {
    gate: &'a Gate,
    credentials: Option<Credentials>,
    headers: HeaderMap,
    extensions: Extensions,
    /// The trailing headers, if `s3s` decodes the body's chunks.
    trailers: Option<s3s::TrailingHeaders>,
}

impl<'a> Call<'a> {
    fn new<T>(gate: &'a Gate, request: S3Request<T>) -> (Call<'a>, T) {
        let S3Request { input, credentials, headers, extensions, trailing_headers, .. } = request;
        (Call { gate, credentials, headers, extensions, trailers: trailing_headers }, input)
    }

    fn caller(&self) -> Caller<'_> {
        self.credentials.as_ref()
    }

    /// Returns a header's value, treating an empty value as missing.
    fn optional(&self, name: &str) -> Option<&str> {
        header(&self.headers, name).filter(|value| !value.is_empty())
    }
}

#[async_trait::async_trait]
impl S3Route for Operations {
    fn is_match(&self, _: &Method, _: &Uri, _: &HeaderMap, extensions: &mut Extensions) -> bool {
        extensions.get::<(Kind, Target)>().is_some()
    }

    /// Runs only admission control. Each operation checks the caller's rights itself.
    async fn check_access(&self, request: &mut S3Request<Body>) -> S3Result<()> {
        unguarded(pin!(admit(&self.gate, request.credentials.as_ref(), "", &mut request.extensions))).await
    }

    async fn call(&self, request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        unguarded(pin!(self.dispatch(request))).await
    }
}

impl Operations {
    async fn dispatch(&self, request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        let is_head = request.method == Method::HEAD;
        let (mut call, body) = Call::new(&self.gate, request);
        match call.extensions.remove::<(Kind, Target)>() {
            Some((Kind::Read, target)) => call.get_object(&target, is_head).await,
            Some((Kind::Put, target)) => call.put_object(&target, body).await,
            // Box the remaining cases, so that they do not enlarge the future for reads and puts.
            Some((Kind::PutPart, target)) => Box::pin(call.upload_part(&target, body)).await,
            Some((Kind::BeginUpload, target)) => Box::pin(call.create_multipart_upload(&target)).await,
            Some((Kind::Copy, target)) => Box::pin(call.copy_object(&target)).await,
            Some((Kind::CopyPart, target)) => Box::pin(call.upload_part_copy(&target)).await,
            Some((Kind::ListVersions, target)) => Box::pin(call.list_object_versions(&target)).await,
            Some((Kind::Xml(operation), target)) => {
                Box::pin(call.with_document(operation, &target, body)).await
            }
            Some((Kind::Rename, target)) => Box::pin(call.rename(&target)).await,
            Some((Kind::Transaction, target)) => Box::pin(call.transaction(&target, body)).await,
            // An upload by HTML form (POST) first passes through here without its file, only so that its
            // signature is verified and the request is admitted. Nothing is stored on that pass.
            Some((Kind::Form, _)) => Ok(S3Response::new(Body::empty())),
            Some((Kind::Other, _)) | None => Err(s3_error!(InternalError, "the request has no route")),
        }
    }
}

/// Implements the trait `S3` by passing each operation to the [`Call`] method of the same name.
macro_rules! route {
    ($($name:ident($input:ty) -> $output:ty;)*) => {
        #[async_trait::async_trait]
        impl S3 for Operations {
            $(async fn $name(&self, request: S3Request<$input>) -> S3Result<S3Response<$output>> {
                let (call, input) = Call::new(&self.gate, request);
                unguarded(pin!(call.$name(input))).await.map(S3Response::new)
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

    get_object_attributes(GetObjectAttributesInput) -> GetObjectAttributesOutput;
    post_object(PostObjectInput) -> PostObjectOutput;
    delete_object(DeleteObjectInput) -> DeleteObjectOutput;

    get_bucket_tagging(GetBucketTaggingInput) -> GetBucketTaggingOutput;
    delete_bucket_tagging(DeleteBucketTaggingInput) -> DeleteBucketTaggingOutput;
    get_object_tagging(GetObjectTaggingInput) -> GetObjectTaggingOutput;
    delete_object_tagging(DeleteObjectTaggingInput) -> DeleteObjectTaggingOutput;

    get_bucket_acl(GetBucketAclInput) -> GetBucketAclOutput;
    get_object_acl(GetObjectAclInput) -> GetObjectAclOutput;

    list_objects(ListObjectsInput) -> ListObjectsOutput;
    list_objects_v2(ListObjectsV2Input) -> ListObjectsV2Output;
    list_multipart_uploads(ListMultipartUploadsInput) -> ListMultipartUploadsOutput;

    list_parts(ListPartsInput) -> ListPartsOutput;
    abort_multipart_upload(AbortMultipartUploadInput) -> AbortMultipartUploadOutput;
}
