//! Everything has one access control list: its owner has full control. Tools read it, and write it back after a copy.

use s3s::dto::*;
use s3s::{S3Result, s3_error};

use super::Call;
use crate::action::Action;
use crate::request::OWNER;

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

/// A list in the headers has been screened already.
fn check_private(list: Option<AccessControlPolicy>) -> S3Result {
    let is_owner = |grant: &Grant| grant.grantee.as_ref().is_some_and(|it| it.id.as_deref() == Some(OWNER));
    match list.and_then(|list| list.grants).iter().flatten().all(is_owner) {
        true => Ok(()),
        false => Err(s3_error!(NotImplemented, "an ACL can only name the owner: use a bucket policy")),
    }
}

impl Call<'_> {
    pub async fn get_bucket_acl(&self, input: GetBucketAclInput) -> S3Result<GetBucketAclOutput> {
        self.info(Action::GetBucketAcl, &input.bucket).await?;
        Ok(GetBucketAclOutput { owner: Some(owner()), grants: Some(grants()) })
    }

    pub async fn put_bucket_acl(&self, input: PutBucketAclInput) -> S3Result<PutBucketAclOutput> {
        self.info(Action::PutBucketAcl, &input.bucket).await?;
        check_private(input.access_control_policy).map(|()| Default::default())
    }

    pub async fn get_object_acl(&self, input: GetObjectAclInput) -> S3Result<GetObjectAclOutput> {
        self.object(Action::GetObjectAcl, &input.bucket, &input.key, input.version_id.as_deref()).await?;
        Ok(GetObjectAclOutput { owner: Some(owner()), grants: Some(grants()), ..Default::default() })
    }

    pub async fn put_object_acl(&self, input: PutObjectAclInput) -> S3Result<PutObjectAclOutput> {
        self.object(Action::PutObjectAcl, &input.bucket, &input.key, input.version_id.as_deref()).await?;
        check_private(input.access_control_policy).map(|()| Default::default())
    }
}
