//! Access control lists (ACLs). Every bucket and object has the same fixed ACL, which gives its owner full
//! control. The ACL operations exist because tools read the ACL, and write it back after a copy.

use s3s::dto::*;
use s3s::{S3Result, s3_error};

use super::Call;
use crate::action::Action;
use crate::request::{OWNER, Target};

pub fn owner() -> Owner {
    Owner { id: Some(OWNER.into()), display_name: Some(OWNER.into()) }
}

fn grants() -> Vec<Grant> {
    let Owner { id, display_name } = owner();
    let type_ = Type::from_static(Type::CANONICAL_USER);
    let grantee = Grantee { id, display_name, type_, email_address: None, uri: None };
    vec![Grant {
        grantee: Some(grantee),
        permission: Some(Permission::from_static(Permission::FULL_CONTROL)),
    }]
}

/// Refuses an ACL that names anyone but the account that owns the bucket. An ACL in the headers has been
/// checked already, by `request::validate`.
fn check_private(list: Option<AccessControlPolicy>) -> S3Result {
    let AccessControlPolicy { owner, grants } = list.unwrap_or_default();
    let is_owner =
        |it: &Grantee| it.id.as_deref() == Some(OWNER) && it.uri.is_none() && it.email_address.is_none();
    let keeps_owner = owner.and_then(|owner| owner.id).is_none_or(|id| id.is_empty() || id == OWNER);
    match keeps_owner && grants.iter().flatten().all(|grant| grant.grantee.as_ref().is_some_and(is_owner)) {
        true => Ok(()),
        false => Err(s3_error!(NotImplemented, "an ACL can only name the owner: use a bucket policy")),
    }
}

impl Call<'_> {
    pub async fn get_bucket_acl(&self, input: GetBucketAclInput) -> S3Result<GetBucketAclOutput> {
        self.info(Action::GetBucketAcl, &input.bucket).await?;
        Ok(GetBucketAclOutput { owner: Some(owner()), grants: Some(grants()) })
    }

    pub async fn get_object_acl(&self, input: GetObjectAclInput) -> S3Result<GetObjectAclOutput> {
        self.object(Action::GetObjectAcl, &input.bucket, &input.key, input.version_id.as_deref()).await?;
        Ok(GetObjectAclOutput { owner: Some(owner()), grants: Some(grants()), ..Default::default() })
    }

    pub async fn put_acl(&self, target: &Target, list: Option<AccessControlPolicy>) -> S3Result {
        if target.key.is_empty() {
            self.info(Action::PutBucketAcl, &target.bucket).await?;
        } else {
            self.object(Action::PutObjectAcl, &target.bucket, &target.key, target.parameter("versionId"))
                .await?;
        }
        check_private(list)
    }
}
