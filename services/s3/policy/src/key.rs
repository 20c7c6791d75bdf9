//! Condition keys, and the actions that have them.

use crate::action::Action;

macro_rules! keys {
    ($($key:ident $($name:literal)+,)*) => {
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Key {
            $($key,)*
            /// A tag that the object has, by its name in lower case.
            ExistingTag(String),
            /// A tag that the object is to get, by its name in lower case.
            RequestTag(String),
        }

        const NAMES: &[(&str, Key)] = &[$($(($name, Key::$key),)+)*];
    };
}

keys! {
    Username "aws:username",
    UserId "aws:userid",
    PrincipalArn "aws:PrincipalArn",
    PrincipalType "aws:PrincipalType",
    PrincipalAccount "aws:PrincipalAccount",
    PrincipalIsService "aws:PrincipalIsAWSService",
    ViaService "aws:ViaAWSService",
    ResourceAccount "aws:ResourceAccount" "s3:ResourceAccount",

    SourceIp "aws:SourceIp",
    SecureTransport "aws:SecureTransport",
    Referer "aws:Referer",
    UserAgent "aws:UserAgent",
    CurrentTime "aws:CurrentTime",
    EpochTime "aws:EpochTime",
    AuthType "s3:authType",
    SignatureVersion "s3:signatureversion",
    SignatureAge "s3:signatureAge",
    ContentSha256 "s3:x-amz-content-sha256",

    Prefix "s3:prefix",
    Delimiter "s3:delimiter",
    MaxKeys "s3:max-keys",
    VersionId "s3:versionid",
    RequestTagKeys "s3:RequestObjectTagKeys",
    Acl "s3:x-amz-acl",
    GrantRead "s3:x-amz-grant-read",
    GrantFullControl "s3:x-amz-grant-full-control",
    OtherGrant "s3:x-amz-grant-write" "s3:x-amz-grant-read-acp" "s3:x-amz-grant-write-acp",
    Ownership "s3:x-amz-object-ownership",
    Encryption "s3:x-amz-server-side-encryption",
    CustomerAlgorithm "s3:x-amz-server-side-encryption-customer-algorithm",
    KmsKey "s3:x-amz-server-side-encryption-aws-kms-key-id",
    StorageClass "s3:x-amz-storage-class",
    Redirect "s3:x-amz-website-redirect-location",
    CopySource "s3:x-amz-copy-source",
    MetadataDirective "s3:x-amz-metadata-directive",
    IfMatch "s3:if-match",
    IfNoneMatch "s3:if-none-match",
    IsCreation "s3:ObjectCreationOperation",
    LockMode "s3:object-lock-mode",
    RetainUntil "s3:object-lock-retain-until-date",
    RetentionDays "s3:object-lock-remaining-retention-days",
    LegalHold "s3:object-lock-legal-hold",
}

impl Key {
    pub(crate) fn parse(name: &str) -> Option<Key> {
        match name.to_lowercase().split_once('/') {
            Some((_, "")) => None,
            Some(("s3:existingobjecttag", tag)) => Some(Key::ExistingTag(tag.into())),
            Some(("s3:requestobjecttag", tag)) => Some(Key::RequestTag(tag.into())),
            _ => NAMES.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, key)| key.clone()),
        }
    }

    /// Returns true if the key's value tells who the caller is.
    pub(crate) fn is_identity(&self) -> bool {
        matches!(self, Key::Username | Key::UserId | Key::PrincipalArn | Key::PrincipalAccount)
    }

    /// Returns true if a request for the action can have this key.
    pub fn applies_to(&self, action: Action) -> bool {
        use Action::*;
        match self {
            Key::Prefix | Key::Delimiter | Key::MaxKeys => action.is_listing(),
            Key::VersionId => {
                action.is_on_object()
                    && !matches!(action, PutObject | AbortMultipartUpload | ListMultipartUploadParts)
            }
            Key::ExistingTag(_) => {
                Key::VersionId.applies_to(action)
                    && !matches!(action, DeleteObject | DeleteObjectVersion | BypassGovernanceRetention)
            }
            Key::RequestTag(_) | Key::RequestTagKeys => {
                matches!(action, PutObject | PutObjectTagging | PutObjectVersionTagging)
            }
            Key::Acl | Key::GrantRead | Key::GrantFullControl | Key::OtherGrant => {
                matches!(action, PutObject | PutObjectAcl | PutObjectVersionAcl | PutBucketAcl)
            }
            Key::Ownership => action == PutBucketOwnershipControls,
            Key::Encryption
            | Key::CustomerAlgorithm
            | Key::KmsKey
            | Key::StorageClass
            | Key::Redirect
            | Key::CopySource
            | Key::MetadataDirective
            | Key::IfNoneMatch
            | Key::IsCreation => action == PutObject,
            Key::IfMatch => matches!(action, PutObject | DeleteObject | DeleteObjectVersion),
            Key::LockMode | Key::RetainUntil | Key::RetentionDays => {
                matches!(action, PutObject | PutObjectRetention)
            }
            Key::LegalHold => matches!(action, PutObject | PutObjectLegalHold),
            _ => true,
        }
    }
}
