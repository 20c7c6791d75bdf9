//! Reading, writing and deleting a bucket's policy.

use bytes::Bytes;
use quorate_files::Error;
use quorate_s3_policy::Policy;
use s3s::dto::{
    DeleteBucketPolicyInput, DeleteBucketPolicyOutput, GetBucketPolicyInput, GetBucketPolicyOutput,
};
use s3s::dto::{GetBucketPolicyStatusInput, GetBucketPolicyStatusOutput, PolicyStatus};
use s3s::dto::{PutBucketPolicyInput, PutBucketPolicyOutput};
use s3s::{S3Result, s3_error};

use super::Call;
use crate::access::POLICY;
use crate::action::{Action, Resource};
use crate::cache::await_expiry;
use crate::error::from_files;
use crate::keys::KeyError;

impl Call<'_> {
    async fn policy_text(&self, action: Action, bucket: &str) -> S3Result<Bytes> {
        let text = self.document(action, bucket, POLICY).await?;
        text.ok_or_else(|| s3_error!(NoSuchBucketPolicy, "the bucket has no policy"))
    }

    pub async fn get_bucket_policy(&self, input: GetBucketPolicyInput) -> S3Result<GetBucketPolicyOutput> {
        let text = self.policy_text(Action::GetBucketPolicy, &input.bucket).await?;
        Ok(GetBucketPolicyOutput { policy: Some(String::from_utf8_lossy(&text).into()) })
    }

    pub async fn get_bucket_policy_status(
        &self,
        input: GetBucketPolicyStatusInput,
    ) -> S3Result<GetBucketPolicyStatusOutput> {
        let text = self.policy_text(Action::GetBucketPolicyStatus, &input.bucket).await?;
        let policy = Policy::parse(&input.bucket, &text).map_err(|_| from_files(Error::Damaged))?;
        Ok(GetBucketPolicyStatusOutput {
            policy_status: Some(PolicyStatus { is_public: Some(policy.is_public()) }),
        })
    }

    pub async fn put_bucket_policy(&self, input: PutBucketPolicyInput) -> S3Result<PutBucketPolicyOutput> {
        let rights = self.gate.rights(self.caller(), &input.bucket).await?;
        rights.open(Action::PutBucketPolicy, Resource::Bucket).await?;
        let policy = Policy::validate(&input.bucket, input.policy.as_bytes());
        let policy = policy.map_err(|why| s3_error!(MalformedPolicy, "{why}"))?;
        if policy.needs_level_6() {
            self.gate.require_level_6("this policy")?;
        }
        // Each user must exist. A `Deny` that names a key by its name instead of its id, for example, would
        // protect nothing.
        for id in policy.users() {
            self.gate.keys.find(id).await.map_err(|error| match error {
                KeyError::Files(error) => from_files(error),
                _ => s3_error!(MalformedPolicy, "the Principal {id} is not the id of an access key"),
            })?;
        }
        rights.set_document(Action::PutBucketPolicy, POLICY, Some(input.policy.into())).await?;
        await_expiry().await;
        Ok(Default::default())
    }

    pub async fn delete_bucket_policy(
        &self,
        input: DeleteBucketPolicyInput,
    ) -> S3Result<DeleteBucketPolicyOutput> {
        self.set_document(Action::DeleteBucketPolicy, &input.bucket, POLICY, None).await?;
        await_expiry().await;
        Ok(Default::default())
    }
}
