//! Tags of buckets and of objects.

use quorate_files::{Command, Outcome};
use s3s::dto::*;
use s3s::{S3Result, s3_error};

use super::Call;
use crate::access::TAGS;
use crate::action::{Action, Resource};
use crate::attributes::{MAX_BUCKET_TAGS, MAX_OBJECT_TAGS, Pairs, from_tag_set, to_tag_set};
use crate::error::OrS3;
use crate::text::{from_xml, parse_version, to_xml, version_text};

impl Call<'_> {
    pub async fn get_bucket_tagging(&self, input: GetBucketTaggingInput) -> S3Result<GetBucketTaggingOutput> {
        let text = self.document(Action::GetBucketTagging, &input.bucket, TAGS).await?;
        let text = text.ok_or_else(|| s3_error!(NoSuchTagSet, "the bucket has no tags"))?;
        Ok(GetBucketTaggingOutput { tag_set: from_xml::<Tagging>(&text)?.tag_set })
    }

    pub async fn put_bucket_tagging(&self, input: PutBucketTaggingInput) -> S3Result<PutBucketTaggingOutput> {
        let tag_set = to_tag_set(from_tag_set(input.tagging.tag_set, MAX_BUCKET_TAGS)?);
        let text = (!tag_set.is_empty()).then(|| to_xml(&Tagging { tag_set })).transpose()?;
        self.set_document(Action::PutBucketTagging, &input.bucket, TAGS, text).await?;
        Ok(Default::default())
    }

    pub async fn delete_bucket_tagging(
        &self,
        input: DeleteBucketTaggingInput,
    ) -> S3Result<DeleteBucketTaggingOutput> {
        self.set_document(Action::PutBucketTagging, &input.bucket, TAGS, None).await?;
        Ok(Default::default())
    }

    pub async fn get_object_tagging(&self, input: GetObjectTaggingInput) -> S3Result<GetObjectTaggingOutput> {
        let version = input.version_id.as_deref();
        let found = self.object(Action::GetObjectTagging, &input.bucket, &input.key, version).await?;
        Ok(GetObjectTaggingOutput {
            version_id: found.version_id,
            tag_set: to_tag_set(found.object.attributes.tags),
        })
    }

    pub async fn put_object_tagging(&self, input: PutObjectTaggingInput) -> S3Result<PutObjectTaggingOutput> {
        let tags = from_tag_set(input.tagging.tag_set, MAX_OBJECT_TAGS)?;
        let version_id =
            self.set_tags(Action::PutObjectTagging, &input.bucket, input.key, input.version_id, tags);
        Ok(PutObjectTaggingOutput { version_id: version_id.await? })
    }

    pub async fn delete_object_tagging(
        &self,
        input: DeleteObjectTaggingInput,
    ) -> S3Result<DeleteObjectTaggingOutput> {
        let action = Action::DeleteObjectTagging;
        let version_id =
            self.set_tags(action, &input.bucket, input.key, input.version_id, Vec::new()).await?;
        Ok(DeleteObjectTaggingOutput { version_id })
    }

    /// Returns the id of the version.
    async fn set_tags(
        &self,
        action: Action,
        bucket: &str,
        key: String,
        version: Option<String>,
        tags: Pairs,
    ) -> S3Result<Option<String>> {
        let action = action.of_version(version.is_some());
        let mut bucket = self.gate.open(self.caller(), action, bucket, Resource::Object(&key)).await?;
        let version = parse_version(version.as_deref())?;
        Ok(match bucket.execute(Command::SetTags { key, version, tags }).await.or_s3()? {
            Outcome::Changed(changes) => {
                changes.first().and_then(|changed| changed.version).map(version_text)
            }
            _ => None,
        })
    }
}
