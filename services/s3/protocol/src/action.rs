//! The actions that a caller can request, by the names that policies use.

use crate::keys::Access;

macro_rules! actions {
    ($($access:ident: $($action:ident)*;)*) => {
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
    Read: GetObject GetObjectVersion GetObjectTagging GetObjectVersionTagging GetObjectAcl GetObjectVersionAcl
        ListBucket ListBucketVersions ListBucketMultipartUploads ListMultipartUploadParts
        GetBucketLocation GetBucketVersioning GetBucketAcl GetBucketTagging GetBucketCORS GetLifecycleConfiguration;
    Write: PutObject DeleteObject DeleteObjectVersion AbortMultipartUpload PutObjectAcl PutObjectVersionAcl
        PutObjectTagging PutObjectVersionTagging DeleteObjectTagging DeleteObjectVersionTagging;
    Admin: CreateBucket DeleteBucket PutBucketVersioning PutBucketAcl PutBucketTagging PutBucketCORS
        PutLifecycleConfiguration GetBucketPolicy PutBucketPolicy DeleteBucketPolicy;
}

impl Action {
    /// Returns true if the action's resource is an object, and not the bucket.
    pub fn is_on_object(self) -> bool {
        self.name().contains("Object")
            || matches!(self, Action::AbortMultipartUpload | Action::ListMultipartUploadParts)
    }

    /// Returns the action that S3 requires, depending on whether the request names an object version.
    pub fn of_version(self, is_named: bool) -> Action {
        match self {
            Action::GetObject if is_named => Action::GetObjectVersion,
            Action::GetObjectTagging if is_named => Action::GetObjectVersionTagging,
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
