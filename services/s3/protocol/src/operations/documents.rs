//! Operations whose request has an XML body. The signature covers the body as it was sent, so this module
//! parses the body only after `s3s` has verified the signature.

use s3s::dto::{AccessControlPolicy, Tagging};
use s3s::{Body, S3Response, S3Result};

use super::Call;
use super::answer::{answer, no_content, with_header};
use super::lifecycle::MINIMUM_SIZE;
use super::write::from_body;
use crate::request::{MAX_DOCUMENT_BYTES, Target, XmlOperation};
use crate::xml::{read, read_optional};

impl Call<'_> {
    pub async fn with_document(
        &self,
        operation: XmlOperation,
        target: &Target,
        mut body: Body,
    ) -> S3Result<S3Response<Body>> {
        let body = body.store_all_limited(MAX_DOCUMENT_BYTES).await.map_err(from_body)?;
        let (bucket, done) = (target.bucket.as_str(), S3Response::new(Body::empty()));
        match operation {
            XmlOperation::DeleteObjects => return answer(&self.delete_objects(bucket, read(&body)?).await?),
            XmlOperation::CompleteUpload => {
                return self.complete_multipart_upload(target, read_optional(&body)?).await;
            }
            XmlOperation::CreateBucket => {
                self.create_bucket(bucket, read_optional(&body)?.unwrap_or_default()).await?;
                return Ok(with_header(done, "location", Some(format!("/{bucket}"))));
            }
            XmlOperation::PutObjectTagging => {
                let version_id = self.put_object_tagging(target, read::<Tagging>(&body)?.tag_set).await?;
                return Ok(with_header(done, "x-amz-version-id", version_id));
            }
            XmlOperation::PutBucketTagging => {
                self.put_bucket_tagging(bucket, read::<Tagging>(&body)?.tag_set).await?;
                return Ok(no_content());
            }
            XmlOperation::PutAcl => {
                let version_id = self.put_acl(target, read_optional::<AccessControlPolicy>(&body)?).await?;
                return Ok(with_header(done, "x-amz-version-id", version_id));
            }
            XmlOperation::PutEncryption => self.put_bucket_encryption(bucket, read(&body)?).await?,
            XmlOperation::PutOwnership => self.put_bucket_ownership_controls(bucket, read(&body)?).await?,
            XmlOperation::PutLock => self.put_object_lock_configuration(bucket, read(&body)?).await?,
            XmlOperation::PutRetention => self.put_object_retention(target, read(&body)?).await?,
            XmlOperation::PutLegalHold => self.put_object_legal_hold(target, read(&body)?).await?,
            XmlOperation::PutCors => self.put_bucket_cors(bucket, read(&body)?).await?,
            XmlOperation::PutVersioning => self.put_bucket_versioning(bucket, read(&body)?).await?,
            XmlOperation::PutLifecycle => {
                let minimum =
                    self.put_bucket_lifecycle(bucket, read_optional(&body)?.unwrap_or_default()).await?;
                return Ok(with_header(done, MINIMUM_SIZE, Some(minimum)));
            }
        }
        Ok(done)
    }
}
