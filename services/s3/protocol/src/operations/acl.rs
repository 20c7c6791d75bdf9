//! The ACLs of buckets and objects, and the ownership controls that enable them.

use http::{HeaderMap, StatusCode};
use quorate_files::{Attributes, Operation, system};
use s3s::dto::*;
use s3s::{S3Result, s3_error};

use super::Call;
use super::checked::Checked;
use crate::access::Rights;
use crate::access::acl::{ACLS, ALL_USERS, Acl, BucketAcls, invalid_header, parse_ownership};
use crate::action::{Action, Resource};
use crate::error::{Detailed, OrS3, custom};
use crate::request::{OWNER, Target};
use crate::text::{parse_version, version_text};

pub fn owner() -> Owner {
    Owner { id: Some(OWNER.into()), display_name: Some(OWNER.into()) }
}

fn grants(is_public: bool) -> Vec<Grant> {
    let grant = |kind, Owner { id, display_name }, uri, permission| Grant {
        grantee: Some(Grantee { id, display_name, type_: Type::from_static(kind), email_address: None, uri }),
        permission: Some(Permission::from_static(permission)),
    };
    let mut grants = vec![grant(Type::CANONICAL_USER, owner(), None, Permission::FULL_CONTROL)];
    grants.extend(
        is_public.then(|| grant(Type::GROUP, Owner::default(), Some(ALL_USERS.into()), Permission::READ)),
    );
    grants
}

impl Call<'_> {
    /// Gives a new object the ACL that the headers ask for.
    pub(super) async fn acl_of_new_object(
        &self,
        rights: &Rights<'_>,
        key: &str,
        headers: &HeaderMap,
        attributes: &mut Attributes,
    ) -> S3Result {
        if Acl::of_headers(headers)? != Some(Acl::PublicRead) {
            return Ok(());
        }
        let on = Resource::Object(key);
        rights.check_side_effect(Action::PutObjectAcl, on)?;
        if Box::pin(rights.admit_public(on)).await? {
            rights.check(Action::PutObjectAcl, on)?;
            attributes.set_system(system::ACL, Some(Acl::PublicRead.name().into()));
        }
        Ok(())
    }

    /// Returns what the headers of `CreateBucket` say about ACLs, if anything.
    pub(super) fn acls_of_new_bucket(&self) -> S3Result<Option<BucketAcls>> {
        const OWNERSHIP: &str = "x-amz-object-ownership";
        let acl = Acl::of_headers(&self.headers)?;
        let mut acls = BucketAcls { is_public: acl.is_some_and(Acl::is_public), ..BucketAcls::default() };
        match self.optional(OWNERSHIP) {
            Some(name) => {
                acls.ownership = Some(parse_ownership(name).ok_or_else(|| invalid_header(OWNERSHIP, name))?)
            }
            None if acl.is_none() => return Ok(None),
            // An owner who creates a public bucket has thereby allowed ACLs in it.
            None if acls.is_public => acls.ownership = Some(ObjectOwnership::OBJECT_WRITER),
            None => {}
        }
        if acls.are_enabled() {
            self.gate.require_level_6("a bucket with ACLs")?;
        }
        acls.validate().map(Some)
    }

    async fn bucket_acls(&self, action: Action, bucket: &str) -> S3Result<BucketAcls> {
        BucketAcls::decode(self.document(action, bucket, ACLS).await?.as_deref()).or_s3()
    }

    pub async fn get_bucket_acl(&self, input: GetBucketAclInput) -> S3Result<GetBucketAclOutput> {
        let acls = self.bucket_acls(Action::GetBucketAcl, &input.bucket).await?;
        Ok(GetBucketAclOutput { owner: Some(owner()), grants: Some(grants(acls.is_public)) })
    }

    /// Returns the ACL that is in force. While ACLs are disabled, a stored one is kept but not shown.
    pub async fn get_object_acl(&self, input: GetObjectAclInput) -> S3Result<GetObjectAclOutput> {
        let rights = self.gate.rights(self.caller(), &input.bucket).await?;
        let mut found = rights.find(Action::GetObjectAcl, &input.key, input.version_id.as_deref()).await?;
        let is_public = Acl::of_object(&found.object.attributes).is_public()
            && BucketAcls::decode(found.bucket.document(ACLS).await.or_s3()?.as_deref())
                .or_s3()?
                .are_enabled();
        Ok(GetObjectAclOutput { owner: Some(owner()), grants: Some(grants(is_public)), ..Default::default() })
    }

    /// Sets the ACL of a bucket or an object, and returns the id of the object's version.
    pub async fn put_acl(
        &self,
        target: &Target,
        list: Option<AccessControlPolicy>,
    ) -> S3Result<Option<String>> {
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        let acl = match (Acl::of_headers(&self.headers)?, list.map(Acl::of_document).transpose()?) {
            (Some(canned), Some(listed)) if canned.is_public() != listed.is_public() => {
                return Err(s3_error!(
                    UnexpectedContent,
                    "an ACL is in the headers or in the body, not both"
                ));
            }
            (canned, listed) => canned.or(listed),
        };
        let Some(acl) = acl else {
            match target.key.as_str() {
                "" => rights.check(Action::PutBucketAcl, Resource::Bucket)?,
                key => rights.check(Action::PutObjectAcl, Resource::Object(key))?,
            }
            let error = s3_error!(MissingSecurityHeader, "the request has neither x-amz-acl nor a body");
            return Err(error.with("MissingHeaderName", "x-amz-acl"));
        };
        match target.key.is_empty() {
            true => rights.set_bucket_acl(acl).await.map(|()| None),
            false => put_object_acl(&rights.setting_acl(acl), target, acl).await,
        }
    }

    pub async fn get_bucket_ownership_controls(
        &self,
        input: GetBucketOwnershipControlsInput,
    ) -> S3Result<GetBucketOwnershipControlsOutput> {
        let acls = self.bucket_acls(Action::GetBucketOwnershipControls, &input.bucket).await?;
        let ownership = acls.ownership.ok_or_else(|| {
            custom(
                "OwnershipControlsNotFoundError",
                StatusCode::NOT_FOUND,
                "the bucket has no ownership controls",
            )
        })?;
        let rules = vec![OwnershipControlsRule { object_ownership: ObjectOwnership::from_static(ownership) }];
        Ok(GetBucketOwnershipControlsOutput { ownership_controls: Some(OwnershipControls { rules }) })
    }

    pub async fn put_bucket_ownership_controls(&self, bucket: &str, controls: OwnershipControls) -> S3Result {
        let ownership = match &controls.rules[..] {
            [rule] => parse_ownership(rule.object_ownership.as_str()),
            _ => None,
        };
        let ownership = ownership.ok_or_else(|| {
            s3_error!(
                MalformedXML,
                "there is one Rule: BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter"
            )
        })?;
        self.gate.rights(self.caller(), bucket).await?.set_ownership(Some(ownership)).await
    }

    pub async fn delete_bucket_ownership_controls(
        &self,
        input: DeleteBucketOwnershipControlsInput,
    ) -> S3Result<DeleteBucketOwnershipControlsOutput> {
        self.gate.rights(self.caller(), &input.bucket).await?.set_ownership(None).await?;
        Ok(Default::default())
    }
}

async fn put_object_acl(rights: &Rights<'_>, target: &Target, acl: Acl) -> S3Result<Option<String>> {
    let key = &target.key;
    let found = rights.find(Action::PutObjectAcl, key, target.parameter("versionId")).await?;
    let is_public = acl.is_public() && rights.admit_public(Resource::Object(key)).await?;
    // Tools write the ACL back after each copy. An unchanged ACL needs no command, so this works at any
    // cluster level.
    if is_public == Acl::of_object(&found.object.attributes).is_public() {
        return Ok(found.version_id);
    }
    let version = parse_version(target.parameter("versionId"))?;
    let (mut bucket, checks) = rights.check_change(Action::PutObjectAcl, key, version).await?;
    let value = is_public.then(|| acl.name().into());
    let operation =
        Operation::SetSystemAttribute { key: key.clone(), version, name: system::ACL.into(), value };
    Ok(Checked { checks, operation }.execute(&mut bucket, false).await?.version.map(version_text))
}
