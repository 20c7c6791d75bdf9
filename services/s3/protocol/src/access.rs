//! Authorization. S3 operations reach the object store only through the [`Gate`], so no operation can skip
//! the permission check.
//!
//! The first rule that applies decides:
//! 1. The root key may do everything.
//! 2. Only keys with the grant `admin` may read, write and delete a bucket's policy, regardless of what the
//!    policy says. So a policy that locks everybody out can still be replaced.
//! 3. If the bucket's policy denies the action, it is denied.
//! 4. The action is allowed by the policy, by the key's grant for the bucket, or by an ACL that is in force.
//!
//! The same effect can often be requested under several action names, and a grant allows all of them. So a
//! denial must cover the other names, too:
//!
//! | a denial of | also refuses |
//! |---|---|
//! | an action on an object | that action on its null version and on its current version, named by their ids |
//! | `DeleteObjectVersion` | a delete or rename while versioning is not enabled, as it keeps no version |
//! | `ListBucket` | the listing of versions |
//! | `GetObjectTagging`, `PutObjectTagging` | a copy or a rename that carries the object's tags over |
//! | `PutObjectAcl` | a rename that carries a public ACL over |
//!
//! Keys and rules are [cached](crate::cache). A request that may withdraw a right is answered only once all
//! members' caches have expired. A client can make a transfer last for days, so an upload is judged again
//! when its body has arrived, a copy when its bytes are stored, and a download before each piece.

pub mod acl;
mod buckets;
mod circumstances;
mod facts;
mod objects;
mod rights;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join;
use http::HeaderValue;
use quorate_files::{Bucket, Error, ObjectStore, Rule, Versioning};
use quorate_s3_policy::Policy;
use s3s::dto::CORSConfiguration;
use s3s::{S3Result, s3_error};

use crate::action::{Action, Resource};
use crate::cache::Cache;
use crate::encryption::Encryption;
use crate::error::{OrS3, from_files};
use crate::keys::{AccessKey, KeyError, Keys};
use crate::text::from_xml;
use crate::{MasterKeys, is_bucket_name};
use acl::{ACLS, BucketAcls};
pub use buckets::{ListedBucket, Regions};
pub use circumstances::{Caller, Circumstances};
pub use facts::Write;
pub use objects::{Found, Move, at_delete_marker};
pub use rights::Rights;

/// The names of a bucket's documents, which are settings that the bucket stores as opaque bytes.
pub const POLICY: &str = "policy";
pub const CORS: &str = "cors";
pub const TAGS: &str = "tags";
pub const LOCATION: &str = quorate_files::LOCATION_DOCUMENT;
pub const MFA_DELETE: &str = "mfa-delete";

pub struct Gate {
    files: ObjectStore,
    pub keys: Keys,
    pub encryption: Encryption,
    rules: Cache<AccessRules>,
    cors: Cache<Option<Arc<CORSConfiguration>>>,
    header_settings: Cache<HeaderSettings>,
    locations: Cache<Option<Bytes>>,
}

/// The settings of a bucket that only shape the headers of answers. A read needs both, so they are fetched
/// together.
#[derive(Clone)]
struct HeaderSettings {
    lifecycle: Arc<Vec<Rule>>,
    has_versions: bool,
}

/// What a bucket itself says about access to it.
#[derive(Clone, Default)]
struct AccessRules {
    /// The id of the bucket that has these rules. Another may take its name while they are cached.
    bucket: Option<u32>,
    policy: Option<Arc<Policy>>,
    acls: BucketAcls,
}

impl Gate {
    pub fn new(files: ObjectStore, root_key: Option<(String, String)>, master_keys: MasterKeys) -> Gate {
        Gate {
            keys: Keys::new(files.clone(), root_key),
            encryption: Encryption::new(files.clone(), master_keys),
            files,
            rules: Cache::default(),
            cors: Cache::default(),
            header_settings: Cache::default(),
            locations: Cache::default(),
        }
    }

    pub fn level(&self) -> u32 {
        self.files.level()
    }

    /// Fails unless all members can read what cluster level 6 has added.
    pub fn require_level_6(&self, what: &str) -> S3Result {
        match self.level() {
            ..6 => Err(s3_error!(NotImplemented, "{what} needs cluster level 6: see `quorate upgrade`")),
            _ => Ok(()),
        }
    }

    /// Returns the maximum size of an object that is stored inline in its record, without blocks.
    pub fn inline_bytes(&self) -> usize {
        self.files.options().inline_bytes
    }

    pub fn options(&self) -> &quorate_files::Options {
        self.files.options()
    }

    pub async fn key(&self, id: &str) -> S3Result<Arc<AccessKey>> {
        self.keys.find(id).await.map_err(|error| match error {
            KeyError::Files(error) => from_files(error),
            error => s3_error!(InvalidAccessKeyId, "{error}"),
        })
    }

    pub async fn rights<'a>(&'a self, caller: Caller<'_>, bucket: &'a str) -> S3Result<Rights<'a>> {
        // This also blocks access to the internal buckets, such as `.keys`, because a leading dot makes a
        // name invalid.
        if !is_bucket_name(bucket) {
            return Err(s3_error!(InvalidBucketName, "{bucket:?} is not the name of a bucket"));
        }
        let key = match caller.id {
            Some(id) => Some(self.key(id).await?),
            None => None,
        };
        if key.as_ref().zip(caller.secret).is_some_and(|(key, secret)| key.secret != secret) {
            return Err(s3_error!(InvalidAccessKeyId, "the key has got another secret during the request"));
        }
        let is_root = key.as_ref().is_some_and(|key| self.keys.is_root(&key.id));
        let rules = if is_root { AccessRules::default() } else { self.rules(bucket).await? };
        Ok(Rights::new(self, bucket, key, rules, caller.circumstances))
    }

    /// Checks that the caller may perform one action, and returns the bucket. This suffices for an operation
    /// that needs a single check.
    pub async fn open(
        &self,
        caller: Caller<'_>,
        action: Action,
        bucket: &str,
        on: Resource<'_>,
    ) -> S3Result<Bucket> {
        self.rights(caller, bucket).await?.open(action, on).await
    }

    pub async fn has_bucket(&self, name: &str) -> S3Result<bool> {
        match async { self.files.bucket(name).await?.info().await }.await {
            Err(Error::NoSuchBucket) => Ok(false),
            info => info.map(|_| true).or_s3(),
        }
    }

    async fn read_document(&self, bucket: &str, name: &str) -> Result<Option<Bytes>, Error> {
        self.files.bucket(bucket).await?.document(name).await
    }

    async fn read_rules(&self, bucket: &str) -> Result<AccessRules, Error> {
        let mut handle = self.files.bucket(bucket).await?;
        let mut same = handle.clone();
        let (policy, acls) = try_join(handle.document(POLICY), same.document(ACLS)).await?;
        if handle.id() != same.id() {
            return Err(Error::Unavailable);
        }
        let policy =
            policy.map(|text| Policy::parse(bucket, &text)).transpose().map_err(|_| Error::Damaged)?;
        let acls = BucketAcls::decode(acls.as_deref())?;
        Ok(AccessRules { bucket: Some(handle.id()), policy: policy.map(Arc::new), acls })
    }

    async fn cached_rules(&self, bucket: &str) -> Result<AccessRules, Error> {
        let id = self.files.bucket(bucket).await?.id();
        let rules = self.rules.get(bucket, || self.read_rules(bucket)).await?;
        if rules.bucket == Some(id) {
            return Ok(rules);
        }
        self.rules.forget(bucket);
        Box::pin(self.read_rules(bucket)).await
    }

    async fn rules(&self, bucket: &str) -> S3Result<AccessRules> {
        match self.cached_rules(bucket).await {
            Err(Error::NoSuchBucket) => Ok(AccessRules::default()),
            rules => rules.or_s3(),
        }
    }

    /// Returns a bucket's CORS rules. They are not secret: browsers ask for them without a signature.
    pub async fn cors(&self, bucket: &str) -> S3Result<Option<Arc<CORSConfiguration>>> {
        let read = || async {
            let text = self.read_document(bucket, CORS).await?;
            text.map(|text| from_xml(&text).map(Arc::new).map_err(|_| Error::Damaged)).transpose()
        };
        self.cors.get(bucket, read).await.or_s3()
    }

    /// Returns a bucket's region, unless it is the default or cannot be read. It is only a label: a signature
    /// for any region is accepted.
    pub async fn region(&self, bucket: &str) -> Option<HeaderValue> {
        let location = self.locations.get(bucket, || self.read_document(bucket, LOCATION)).await.ok()??;
        HeaderValue::from_str(&buckets::region_of(&location)).ok()
    }

    /// Returns a bucket's lifecycle rules, for the headers that say when an object expires.
    pub async fn lifecycle(&self, bucket: &str) -> S3Result<Arc<Vec<Rule>>> {
        Ok(self.header_settings(bucket).await?.lifecycle)
    }

    async fn header_settings(&self, bucket: &str) -> S3Result<HeaderSettings> {
        self.header_settings.get(bucket, || self.read_header_settings(bucket)).await.or_s3()
    }

    async fn read_header_settings(&self, name: &str) -> Result<HeaderSettings, Error> {
        let mut bucket = self.files.bucket(name).await?;
        let mut same = bucket.clone();
        let (rules, info) = try_join(bucket.lifecycle(), same.info()).await?;
        Ok(HeaderSettings { lifecycle: Arc::new(rules), has_versions: info.versioning != Versioning::Off })
    }

    /// Drops a bucket's cached settings, so that this member sees a change at once.
    pub fn forget(&self, bucket: &str) {
        self.rules.forget(bucket);
        self.cors.forget(bucket);
        self.locations.forget(bucket);
        self.header_settings.forget(bucket);
    }
}
