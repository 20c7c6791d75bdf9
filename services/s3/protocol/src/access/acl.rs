//! Access control lists (ACLs). One account owns everything, so all that an ACL can say is whether everybody
//! may read. As in S3, ACLs are in force only in a bucket whose ownership controls enable them.

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use quorate_files::{Attributes, Command, Error, system};
use quorate_s3_policy::{Effect, Fact, Key, Question};
use s3s::dto::{AccessControlPolicy, ObjectOwnership, Permission};
use s3s::{S3Error, S3Result, s3_error};

use super::Rights;
use crate::action::{Action, Resource};
use crate::error::{OrS3, custom, invalid_argument};
use crate::request::OWNER;
use crate::text::header;

/// The name of the document that holds [`BucketAcls`].
pub const ACLS: &str = "acls";

pub const ALL_USERS: &str = "http://acs.amazonaws.com/groups/global/AllUsers";

/// A canned ACL. All but `PublicRead` mean the same, and differ only for the conditions of a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acl {
    Private,
    BucketOwnerRead,
    BucketOwnerFullControl,
    PublicRead,
}

fn not_served(what: &str) -> S3Error {
    s3_error!(
        NotImplemented,
        "{what} is not supported: an ACL is private or public-read. Use a bucket policy"
    )
}

/// Refuses grants that would restrict the owner. Each item says whether one grant is `FULL_CONTROL`.
fn check_owner_grants(are_full: &[bool]) -> S3Result {
    match are_full.is_empty() || are_full.contains(&true) {
        true => Ok(()),
        false => Err(not_served("less than FULL_CONTROL for the owner")),
    }
}

impl Acl {
    pub fn name(self) -> &'static str {
        match self {
            Acl::Private => "private",
            Acl::BucketOwnerRead => "bucket-owner-read",
            Acl::BucketOwnerFullControl => "bucket-owner-full-control",
            Acl::PublicRead => "public-read",
        }
    }

    pub fn is_public(self) -> bool {
        self == Acl::PublicRead
    }

    fn public_if(is_public: bool) -> Acl {
        if is_public { Acl::PublicRead } else { Acl::Private }
    }

    pub fn of_object(attributes: &Attributes) -> Acl {
        Acl::public_if(attributes.system(system::ACL) == Some(Acl::PublicRead.name()))
    }

    /// Reads `x-amz-acl`, or the headers `x-amz-grant-*`.
    pub fn of_headers(headers: &HeaderMap) -> S3Result<Option<Acl>> {
        let mut grants = headers.iter().filter(|(name, _)| name.as_str().starts_with("x-amz-grant-"));
        if let Some(name) = header(headers, "x-amz-acl").filter(|name| !name.is_empty()) {
            if grants.next().is_some() {
                return Err(s3_error!(InvalidRequest, "a request has x-amz-acl or x-amz-grant-*, not both"));
            }
            return Acl::canned(name).map(Some);
        }
        let mut acl = None;
        let mut of_owner = Vec::new();
        for (name, grantees) in grants {
            for grantee in grantees.to_str().unwrap_or_default().split(',') {
                match grantee.trim().split_once('=').map(|(kind, who)| (kind, who.trim_matches('"'))) {
                    Some(("id", OWNER)) => {
                        of_owner.push(name == "x-amz-grant-full-control");
                        acl = acl.or(Some(Acl::Private));
                    }
                    Some(("uri", ALL_USERS)) if name == "x-amz-grant-read" => acl = Some(Acl::PublicRead),
                    _ => return Err(not_served(&format!("{name} for {grantee:.100}"))),
                }
            }
        }
        check_owner_grants(&of_owner)?;
        Ok(acl)
    }

    fn canned(name: &str) -> S3Result<Acl> {
        let served = [Acl::Private, Acl::BucketOwnerRead, Acl::BucketOwnerFullControl, Acl::PublicRead];
        served.into_iter().find(|acl| acl.name() == name).ok_or_else(|| match name {
            "public-read-write" | "authenticated-read" | "aws-exec-read" | "log-delivery-write" => {
                not_served(name)
            }
            _ => invalid_header("x-amz-acl", name),
        })
    }

    pub fn of_document(list: AccessControlPolicy) -> S3Result<Acl> {
        if list.owner.and_then(|owner| owner.id).is_some_and(|id| !id.is_empty() && id != OWNER) {
            return Err(not_served("another owner"));
        }
        let mut is_public = false;
        let mut of_owner = Vec::new();
        for grant in list.grants.into_iter().flatten() {
            let permission = grant.permission.as_ref().map_or("", Permission::as_str);
            let is_known = ["FULL_CONTROL", "READ", "WRITE", "READ_ACP", "WRITE_ACP"].contains(&permission);
            let Some(grantee) = grant.grantee.filter(|_| is_known) else {
                return Err(s3_error!(
                    MalformedACLError,
                    "a Grant has a Grantee and one of S3's permissions"
                ));
            };
            match (grantee.id.as_deref(), grantee.uri.as_deref(), grantee.email_address) {
                (Some(OWNER), None, None) => of_owner.push(permission == Permission::FULL_CONTROL),
                (None, Some(ALL_USERS), None) if permission == Permission::READ => is_public = true,
                _ => return Err(not_served(&format!("{permission} for this grantee"))),
            }
        }
        check_owner_grants(&of_owner)?;
        Ok(Acl::public_if(is_public))
    }
}

pub fn invalid_header(name: &str, value: &str) -> S3Error {
    invalid_argument(name, value, format!("{name} cannot be {value:?}"))
}

/// A bucket's ownership controls and its own ACL. They share a document, since each restricts the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketAcls {
    /// The Object Ownership setting. It is `None` once it has been deleted, which enables ACLs, as in S3.
    pub ownership: Option<&'static str>,
    pub is_public: bool,
}

impl Default for BucketAcls {
    fn default() -> Self {
        BucketAcls { ownership: Some(ObjectOwnership::BUCKET_OWNER_ENFORCED), is_public: false }
    }
}

pub fn parse_ownership(name: &str) -> Option<&'static str> {
    [
        ObjectOwnership::BUCKET_OWNER_ENFORCED,
        ObjectOwnership::BUCKET_OWNER_PREFERRED,
        ObjectOwnership::OBJECT_WRITER,
    ]
    .into_iter()
    .find(|known| *known == name)
}

impl BucketAcls {
    pub fn are_enabled(self) -> bool {
        self.ownership != Some(ObjectOwnership::BUCKET_OWNER_ENFORCED)
    }

    pub fn validate(self) -> S3Result<Self> {
        let message = "a bucket with the ACL public-read needs the object ownership ObjectWriter or \
                       BucketOwnerPreferred";
        match self.is_public && !self.are_enabled() {
            true => Err(custom("InvalidBucketAclWithObjectOwnership", StatusCode::BAD_REQUEST, message)),
            false => Ok(self),
        }
    }

    fn encode(self) -> Option<Bytes> {
        let text = format!("{} {}", self.ownership.unwrap_or("None"), Acl::public_if(self.is_public).name());
        (self != BucketAcls::default()).then(|| text.into())
    }

    pub fn decode(text: Option<&[u8]>) -> Result<BucketAcls, Error> {
        let Some(text) = text else { return Ok(BucketAcls::default()) };
        let (ownership, acl) =
            str::from_utf8(text).ok().and_then(|it| it.split_once(' ')).ok_or(Error::Damaged)?;
        let acls =
            BucketAcls { ownership: parse_ownership(ownership), is_public: acl == Acl::PublicRead.name() };
        if acls.encode().as_deref() == Some(text) { Ok(acls) } else { Err(Error::Damaged) }
    }
}

impl Rights<'_> {
    /// Decides on a request for the ACL `public-read`. Returns true if ACLs are enabled, so the ACL is to be
    /// stored. Returns false if they are disabled, but the policy already lets everybody read. In that case
    /// nothing is stored, and public access lasts only as long as the policy allows it.
    pub async fn admit_public(&self, on: Resource<'_>) -> S3Result<bool> {
        let action = if on == Resource::Bucket { Action::ListBucket } else { Action::GetObject };
        let mut rules = self.gate.rules(self.bucket).await?;
        for is_fresh in [false, true] {
            let says = |effect, fact: Fact| {
                let facts =
                    |key: &Key| if *key == Key::SecureTransport { Fact::one(true) } else { fact.clone() };
                let question = Question { principal: None, action, is_alias: false, on, facts: &facts };
                rules.policy.as_ref().is_some_and(|policy| policy.says(effect, &question))
            };
            // Ignore a `Deny` with conditions: it would restrict the ACL just as it restricts the policy's
            // `Allow`.
            let is_granted =
                says(Effect::Allow, Fact::Unknown) && !says(Effect::Deny, Fact::CheckedElsewhere);
            if rules.acls.are_enabled() || is_granted {
                return Ok(rules.acls.are_enabled());
            }
            if !is_fresh {
                // The owner may just have enabled ACLs through another member.
                rules = Box::pin(self.gate.read_rules(self.bucket)).await.or_s3()?;
            }
        }
        let message = format!(
            "the bucket does not allow ACLs. Enable them with `aws s3api put-bucket-ownership-controls --bucket {} \
             --ownership-controls 'Rules=[{{ObjectOwnership=ObjectWriter}}]'`, or allow {} to everybody in its policy",
            self.bucket,
            action.name()
        );
        Err(custom("AccessControlListNotSupported", StatusCode::BAD_REQUEST, message))
    }

    pub async fn set_ownership(&self, ownership: Option<&'static str>) -> S3Result {
        let rights = self.with(|facts| facts.set(Key::Ownership, Fact::optional(ownership)));
        rights.change_acls(Action::PutBucketOwnershipControls, &|old| BucketAcls { ownership, ..old }).await
    }

    pub async fn set_bucket_acl(&self, acl: Acl) -> S3Result {
        let rights = self.setting_acl(acl);
        rights.check(Action::PutBucketAcl, Resource::Bucket)?;
        let is_public = acl.is_public() && rights.admit_public(Resource::Bucket).await?;
        rights.change_acls(Action::PutBucketAcl, &|old| BucketAcls { is_public, ..old }).await
    }

    /// Applies the ACL settings that `CreateBucket` has asked for. A bucket that existed before is never
    /// changed: the request fails unless the bucket already has these settings.
    pub async fn init_acls(&self, wanted: Option<BucketAcls>, is_new: bool) -> S3Result {
        let Some(wanted) = wanted else { return Ok(()) };
        if is_new {
            return self.change_acls(Action::CreateBucket, &|_| wanted).await;
        }
        let is_same = self.gate.read_rules(self.bucket).await.or_s3()?.acls == wanted;
        is_same.then_some(()).ok_or(Error::BucketExists).or_s3()
    }

    async fn change_acls(
        &self,
        action: Action,
        change: &(dyn Fn(BucketAcls) -> BucketAcls + Sync),
    ) -> S3Result {
        let mut bucket = self.open(action, Resource::Bucket).await?;
        let expected = bucket.document(ACLS).await.or_s3()?;
        let text = change(BucketAcls::decode(expected.as_deref()).or_s3()?).validate()?.encode();
        let result = match text == expected {
            true => Ok(()),
            false => {
                bucket.execute(Command::ReplaceDocument { name: ACLS.into(), expected, text }).await.map(drop)
            }
        };
        self.gate.forget(self.bucket);
        match result {
            Err(Error::PreconditionFailed) => Err(s3_error!(SlowDown, "the bucket has changed: try again")),
            result => result.or_s3(),
        }?;
        // A new bucket has given no right that could be withdrawn.
        if action != Action::CreateBucket {
            crate::cache::await_expiry().await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_fixed() {
        for (ownership, is_public, text) in [
            (Some("BucketOwnerEnforced"), false, None),
            (Some("ObjectWriter"), true, Some("ObjectWriter public-read")),
            (None, false, Some("None private")),
        ] {
            let acls = BucketAcls { ownership, is_public };
            assert_eq!(acls.encode(), text.map(Bytes::from));
            assert_eq!(BucketAcls::decode(text.map(str::as_bytes)), Ok(acls));
        }
        assert_eq!(BucketAcls::decode(Some(b"Other private")), Err(Error::Damaged));
    }
}
