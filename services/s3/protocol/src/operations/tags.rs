//! Tags of buckets and of objects.

use quorate_files::{Condition, Operation, levels};
use s3s::dto::*;
use s3s::{S3ErrorCode, S3Result, s3_error};

use super::Call;
use super::checked::Checked;
use crate::access::{TAGS, at_delete_marker};
use crate::action::Action;
use crate::attributes::{MAX_BUCKET_TAGS, MAX_OBJECT_TAGS, Pairs, from_tag_set, to_tag_set};
use crate::error::OrS3;
use crate::request::Target;
use crate::text::{from_xml, parse_version, to_xml, version_text};

/// Returns a bucket's tags in their stored form, or `None` if there are none.
pub fn bucket_tags(tags: Vec<Tag>) -> S3Result<Option<bytes::Bytes>> {
    let tag_set = to_tag_set(from_tag_set(tags, MAX_BUCKET_TAGS)?);
    (!tag_set.is_empty()).then(|| to_xml(&Tagging { tag_set })).transpose()
}

impl Call<'_> {
    pub async fn get_bucket_tagging(&self, input: GetBucketTaggingInput) -> S3Result<GetBucketTaggingOutput> {
        let text = self.document(Action::GetBucketTagging, &input.bucket, TAGS).await?;
        let text = text.ok_or_else(|| s3_error!(NoSuchTagSet, "the bucket has no tags"))?;
        Ok(GetBucketTaggingOutput { tag_set: from_xml::<Tagging>(&text)?.tag_set })
    }

    pub async fn put_bucket_tagging(&self, bucket: &str, tags: Vec<Tag>) -> S3Result {
        self.set_document(Action::PutBucketTagging, bucket, TAGS, bucket_tags(tags)?).await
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

    /// Replaces an object's tags, and returns the id of the version.
    pub async fn put_object_tagging(&self, target: &Target, tags: Vec<Tag>) -> S3Result<Option<String>> {
        let (tags, version) = (from_tag_set(tags, MAX_OBJECT_TAGS)?, target.parameter("versionId"));
        self.set_tags(Action::PutObjectTagging, &target.bucket, target.key.clone(), version, tags).await
    }

    pub async fn delete_object_tagging(
        &self,
        input: DeleteObjectTaggingInput,
    ) -> S3Result<DeleteObjectTaggingOutput> {
        let action = Action::DeleteObjectTagging;
        let version_id =
            self.set_tags(action, &input.bucket, input.key, input.version_id.as_deref(), Vec::new()).await?;
        Ok(DeleteObjectTaggingOutput { version_id })
    }

    /// Sets the tags of an object version, and returns the version's id.
    async fn set_tags(
        &self,
        action: Action,
        bucket: &str,
        key: String,
        version: Option<&str>,
        tags: Pairs,
    ) -> S3Result<Option<String>> {
        let rights = self.gate.rights(self.caller(), bucket).await?.tagging(&tags);
        let version = parse_version(version)?;
        // Putting an empty set of tags deletes the tags, so a policy that denies deleting tags also applies.
        let alias =
            (tags.is_empty() && action == Action::PutObjectTagging).then_some(Action::DeleteObjectTagging);
        let (mut bucket, checks) = rights.check_change_as(action, alias, &key, version).await?;
        // Below level 6, a change of tags cannot be combined with checks.
        let changed = if checks.is_empty() || bucket.level() < levels::BUCKET_COMMANDS {
            bucket.set_tags((key.clone(), version), tags, Condition::Always).await.or_s3()
        } else {
            let operation = Operation::SetTags { key: key.clone(), version, tags };
            Checked { checks, operation }.execute(&mut bucket, false).await
        };
        if version.is_some()
            && changed.as_ref().is_err_and(|error| *error.code() == S3ErrorCode::NoSuchKey)
            && let Ok(marker) = bucket.object(&key, version).await
            && marker.summary.is_delete_marker
        {
            return Err(at_delete_marker(&marker.summary, true));
        }
        Ok(changed?.version.map(version_text))
    }
}
