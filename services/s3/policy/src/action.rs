//! The actions that a caller can request, by the names that policies use.

/// A level of access. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    Read,
    Write,
    /// Also allows creating, deleting and configuring buckets.
    Admin,
}

macro_rules! actions {
    ($($access:ident since $level:literal: $($action:ident)*;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Action {
            $($($action,)*)*
        }

        impl Action {
            pub const ALL: &[Action] = &[$($(Action::$action,)*)*];

            pub fn name(self) -> &'static str {
                match self {
                    $($(Action::$action => concat!("s3:", stringify!($action)),)*)*
                }
            }

            /// Returns the first cluster level at which some request requires permission for this action.
            pub(crate) fn level(self) -> u8 {
                match self {
                    $($(Action::$action => $level,)*)*
                }
            }

            /// Returns the lowest level of access that allows the action.
            pub fn access(self) -> Access {
                match self {
                    $($(Action::$action => Access::$access,)*)*
                }
            }
        }
    };
}

actions! {
    Read since 5: GetObject GetObjectVersion GetObjectTagging GetObjectVersionTagging GetObjectAcl
        GetObjectVersionAcl ListBucket ListBucketVersions ListBucketMultipartUploads ListMultipartUploadParts
        GetBucketLocation GetBucketVersioning GetBucketAcl GetBucketTagging GetBucketCORS
        GetLifecycleConfiguration;
    Read since 6: GetObjectAttributes GetObjectVersionAttributes GetObjectRetention GetObjectLegalHold
        GetBucketObjectLockConfiguration GetEncryptionConfiguration GetBucketOwnershipControls
        GetBucketWebsite GetBucketLogging GetBucketNotification GetBucketRequestPayment
        GetBucketPublicAccessBlock GetAccelerateConfiguration GetReplicationConfiguration
        GetAnalyticsConfiguration GetInventoryConfiguration GetMetricsConfiguration
        GetIntelligentTieringConfiguration;
    Write since 5: PutObject DeleteObject DeleteObjectVersion AbortMultipartUpload PutObjectAcl
        PutObjectVersionAcl PutObjectTagging PutObjectVersionTagging DeleteObjectTagging
        DeleteObjectVersionTagging;
    Write since 6: PutObjectRetention PutObjectLegalHold;
    Admin since 5: CreateBucket DeleteBucket PutBucketVersioning PutBucketAcl PutBucketTagging PutBucketCORS
        PutLifecycleConfiguration GetBucketPolicy PutBucketPolicy DeleteBucketPolicy;
    Admin since 6: GetBucketPolicyStatus BypassGovernanceRetention DeleteBucketWebsite
        PutBucketObjectLockConfiguration PutEncryptionConfiguration PutBucketOwnershipControls
        PutBucketWebsite PutBucketLogging PutBucketNotification PutBucketRequestPayment
        PutBucketPublicAccessBlock PutAccelerateConfiguration PutReplicationConfiguration
        PutAnalyticsConfiguration PutInventoryConfiguration PutMetricsConfiguration
        PutIntelligentTieringConfiguration;
}

impl Action {
    /// Returns true if the action's resource is an object, and not the bucket.
    pub fn is_on_object(self) -> bool {
        self.name().contains("Object") && !self.name().contains("Bucket")
            || matches!(
                self,
                Action::AbortMultipartUpload
                    | Action::ListMultipartUploadParts
                    | Action::BypassGovernanceRetention
            )
    }

    /// Returns true if the action reads or writes the policy itself. A policy can neither allow nor deny such
    /// an action.
    pub fn is_on_policy(self) -> bool {
        use Action::*;
        matches!(self, GetBucketPolicy | GetBucketPolicyStatus | PutBucketPolicy | DeleteBucketPolicy)
    }

    /// Returns true if a policy allows the action only by its full name. These actions turn on locks, ACLs
    /// and encryption. An owner who wrote `s3:*` for a release without them did not mean to give away the
    /// power to publish objects, or to make them undeletable.
    pub(crate) fn must_be_named(self) -> bool {
        use Action::*;
        matches!(
            self,
            PutBucketObjectLockConfiguration | PutBucketOwnershipControls | PutEncryptionConfiguration
        )
    }

    /// Returns true if, at cluster level 5, policies could already name the action but no request required
    /// it.
    pub(crate) fn was_inert_at_level_5(self) -> bool {
        use Action::*;
        matches!(
            self,
            GetObjectRetention
                | PutObjectRetention
                | GetObjectLegalHold
                | PutObjectLegalHold
                | BypassGovernanceRetention
                | GetBucketObjectLockConfiguration
                | GetEncryptionConfiguration
        )
    }

    pub fn is_listing(self) -> bool {
        matches!(self, Action::ListBucket | Action::ListBucketVersions | Action::ListBucketMultipartUploads)
    }

    /// Returns the action that S3 requires, depending on whether the request names an object version.
    pub fn of_version(self, is_named: bool) -> Action {
        match self {
            Action::GetObject if is_named => Action::GetObjectVersion,
            Action::GetObjectTagging if is_named => Action::GetObjectVersionTagging,
            Action::GetObjectAttributes if is_named => Action::GetObjectVersionAttributes,
            Action::GetObjectAcl if is_named => Action::GetObjectVersionAcl,
            Action::DeleteObject if is_named => Action::DeleteObjectVersion,
            Action::PutObjectAcl if is_named => Action::PutObjectVersionAcl,
            Action::PutObjectTagging if is_named => Action::PutObjectVersionTagging,
            Action::DeleteObjectTagging if is_named => Action::DeleteObjectVersionTagging,
            action => action,
        }
    }
}

/// The target of an action within a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Bucket,
    Object(&'a str),
    /// Every key with this prefix, whether it exists or not.
    Folder(&'a str),
}
