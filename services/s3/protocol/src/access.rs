//! Authorization. S3 operations reach the object store only through the [`Gate`], so no operation can skip
//! the permission check.
//!
//! The first rule that applies decides:
//! 1. The root key may do everything.
//! 2. Only keys with the grant `admin` may read, write and delete a bucket's policy, regardless of what the
//!    policy says. So a policy that locks everybody out can still be replaced.
//! 3. If the bucket's policy denies the action, it is denied.
//! 4. The action is allowed if the policy allows it, or if the key's grant for the bucket does.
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

use std::pin::pin;
use std::sync::{Arc, OnceLock};

use quorate_files::{Bucket, Command, Condition, Error, ObjectStore, Operation, VersionId, Versioning};
use s3s::auth::{Credentials, S3Auth, SecretKey};
use s3s::dto::CORSConfiguration;
use s3s::{S3Error, S3Result, s3_error};

use crate::action::{Action, Resource};
use crate::admission::admit;
use crate::cache::Cache;
use crate::error::{OrS3, from_files};
use crate::is_bucket_name;
use crate::keys::{Access, AccessKey, KeyError, Keys};
use crate::panics::unguarded;
use crate::policy::{Effect, Policy};
use crate::text::from_xml;

/// The names of a bucket's documents, which are settings that the bucket stores as opaque bytes.
pub const POLICY: &str = "policy";
pub const CORS: &str = "cors";
pub const TAGS: &str = "tags";

/// The caller's credentials, which `s3s` has verified; `None` for a request without a signature.
pub type Caller<'a> = Option<&'a Credentials>;

pub struct Gate {
    files: ObjectStore,
    pub keys: Keys,
    policies: Cache<Option<Arc<Policy>>>,
    cors: Cache<Option<Arc<CORSConfiguration>>>,
}

/// The rights of one caller in one bucket.
pub struct Rights<'a> {
    gate: &'a Gate,
    bucket: &'a str,
    key: Option<Arc<AccessKey>>,
    /// The bucket's policy; `None` for the root access key, which no policy restricts.
    policy: Option<Arc<Policy>>,
    /// The bucket's versioning state. It is read at most once, and only if a denial depends on it.
    versioning: OnceLock<Versioning>,
}

impl Gate {
    pub fn new(files: ObjectStore, root_key: Option<(String, String)>) -> Gate {
        let keys = Keys::new(files.clone(), root_key);
        Gate { files, keys, policies: Cache::default(), cors: Cache::default() }
    }

    /// Returns the maximum size of an object that is stored inline in its record, without blocks.
    pub fn inline_bytes(&self) -> usize {
        self.files.options().inline_bytes
    }

    pub fn options(&self) -> &quorate_files::Options {
        self.files.options()
    }

    async fn key(&self, id: &str) -> S3Result<Arc<AccessKey>> {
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
        let key = match caller {
            Some(caller) => Some(self.key(&caller.access_key).await?),
            None => None,
        };
        let is_root = key.as_ref().is_some_and(|key| self.keys.is_root(&key.id));
        let policy = if is_root { None } else { self.policy(bucket).await? };
        Ok(Rights { gate: self, bucket, key, policy, versioning: OnceLock::new() })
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

    /// Lists the buckets for which the caller has a grant.
    pub async fn buckets(
        &self,
        caller: Caller<'_>,
        is_wanted: impl Fn(&str) -> bool,
        limit: usize,
    ) -> S3Result<(Vec<(String, u64)>, bool)> {
        let caller = caller.ok_or_else(|| s3_error!(AccessDenied, "only a signed request lists buckets"))?;
        let key = self.key(&caller.access_key).await?;
        self.files.list_buckets(|name| is_wanted(name) && key.access(name).is_some(), limit).await.or_s3()
    }

    async fn policy(&self, bucket: &str) -> S3Result<Option<Arc<Policy>>> {
        let read = || async {
            let text = self.files.bucket(bucket).await?.document(POLICY).await?;
            text.map(|text| Policy::parse(bucket, &text).map(Arc::new).map_err(|_| Error::Damaged))
                .transpose()
        };
        match self.policies.get(bucket, read).await {
            Err(Error::NoSuchBucket) => Ok(None),
            policy => policy.or_s3(),
        }
    }

    /// Returns a bucket's CORS rules. They are not secret: browsers ask for them without a signature.
    pub async fn cors(&self, bucket: &str) -> S3Result<Option<Arc<CORSConfiguration>>> {
        let read = || async {
            let text = self.files.bucket(bucket).await?.document(CORS).await?;
            text.map(|text| from_xml(&text).map(Arc::new).map_err(|_| Error::Damaged)).transpose()
        };
        self.cors.get(bucket, read).await.or_s3()
    }

    fn forget(&self, bucket: &str) {
        self.policies.forget(bucket);
        self.cors.forget(bucket);
    }
}

impl Rights<'_> {
    fn access(&self) -> Option<Access> {
        self.key.as_ref()?.access(self.bucket)
    }

    fn effect(&self, action: Action, on: Resource) -> Option<Effect> {
        self.policy.as_ref()?.decide(self.key.as_ref().map(|key| key.id.as_str()), action, self.bucket, on)
    }

    pub fn can(&self, action: Action, on: Resource) -> bool {
        let is_for_policy =
            matches!(action, Action::GetBucketPolicy | Action::PutBucketPolicy | Action::DeleteBucketPolicy);
        match self.effect(action, on).filter(|_| !is_for_policy) {
            Some(effect) => effect == Effect::Allow,
            None => self.access() >= Some(action.access()),
        }
    }

    pub fn check(&self, action: Action, on: Resource) -> S3Result<()> {
        if self.can(action, on) { Ok(()) } else { Err(self.refusal(action, on)) }
    }

    /// Fails if the policy explicitly denies an action. Used for an action that the request only implies,
    /// which needs no permission of its own.
    pub fn check_not_denied(&self, action: Action, on: Resource) -> S3Result<()> {
        match self.effect(action, on) {
            Some(Effect::Deny) => Err(self.refusal(action, on)),
            _ => Ok(()),
        }
    }

    /// Checks an action on an object or on one of its versions. Returns a condition that the command must
    /// include. If the caller may act only on noncurrent versions, the condition requires that the version is
    /// still noncurrent when the command is applied.
    pub async fn check_version(
        &self,
        action: Action,
        key: &str,
        version: Option<VersionId>,
    ) -> S3Result<Condition> {
        let on = Resource::Object(key);
        self.check(action.of_version(version.is_some()), on)?;
        let Some(version) = version else { return Ok(Condition::Always) };
        match (self.check_not_denied(action, on), version) {
            (Ok(()), _) => Ok(Condition::Always),
            (Err(denial), VersionId::Null) => Err(denial),
            // This rarely needed future is boxed, so that it does not enlarge the future of every read.
            (Err(denial), VersionId::Number(number)) => {
                Box::pin(self.while_noncurrent(key, number)).await?.ok_or(denial)
            }
        }
    }

    /// Returns the condition under which an object version stays noncurrent, or `None` if it is current or
    /// has not been written yet.
    async fn while_noncurrent(&self, key: &str, number: u64) -> S3Result<Option<Condition>> {
        let latest = match self.gate.files.bucket(self.bucket).await.or_s3()?.object(key, None).await {
            Err(Error::NoSuchKey) => return Ok(None),
            latest => latest.or_s3()?.summary,
        };
        Ok(match latest.is_delete_marker {
            true => (number <= latest.sequence).then_some(Condition::Absent),
            false => (number < latest.sequence).then_some(Condition::Sequence(latest.sequence)),
        })
    }

    /// Checks the permission for a delete that names no version. Unless versioning is enabled, such a delete
    /// removes the null version permanently. If the policy denies permanent removal, the delete is allowed
    /// only while versioning is enabled. This method then returns an operation for the command to include,
    /// which checks that versioning is still enabled.
    pub async fn check_delete(&self, on: Resource<'_>) -> S3Result<Option<Operation>> {
        self.check(Action::DeleteObject, on)?;
        let Err(denial) = self.check_not_denied(Action::DeleteObjectVersion, on) else { return Ok(None) };
        let mut bucket = self.gate.files.bucket(self.bucket).await.or_s3()?;
        if self.versioning.get().is_none() {
            let info = bucket.info().await.or_s3()?;
            self.versioning.get_or_init(|| info.versioning);
        }
        if self.versioning.get() == Some(&Versioning::Enabled) {
            Ok(bucket.check_versioning())
        } else {
            Err(denial)
        }
    }

    fn refusal(&self, action: Action, on: Resource) -> S3Error {
        let who = self
            .key
            .as_ref()
            .map_or("a request without a signature".into(), |key| format!("the key {}", key.id));
        let (action, bucket) = (action.name(), self.bucket);
        match on {
            Resource::Bucket => s3_error!(AccessDenied, "{who} may not do {action} on {bucket}"),
            Resource::Object(key) => s3_error!(AccessDenied, "{who} may not do {action} on {bucket}/{key}"),
            Resource::Folder(prefix) => {
                s3_error!(AccessDenied, "{who} may not do {action} on {bucket}/{prefix}*")
            }
        }
    }

    /// Fails unless the caller has at least the grant `least` on this bucket, or the policy allows it some
    /// action that needs such a grant. This is a preliminary check, for requests whose exact rights can be
    /// checked only after their body has been read.
    pub fn check_any(&self, least: Access) -> S3Result<()> {
        let id = self.key.as_ref().map(|key| key.id.as_str());
        if self.access() >= Some(least) || self.policy.as_ref().is_some_and(|it| it.has_allowance(id, least))
        {
            return Ok(());
        }
        let who = id.map_or("a request without a signature".into(), |id| format!("the key {id}"));
        Err(s3_error!(AccessDenied, "{who} may not write to {}", self.bucket))
    }

    pub async fn open(&self, action: Action, on: Resource<'_>) -> S3Result<Bucket> {
        self.check(action, on)?;
        self.gate.files.bucket(self.bucket).await.or_s3()
    }

    /// Sets or removes one of the bucket's documents: its policy, CORS rules or tags.
    pub async fn set_document(&self, action: Action, name: &str, text: Option<bytes::Bytes>) -> S3Result<()> {
        let mut bucket = self.open(action, Resource::Bucket).await?;
        let result = bucket.execute(Command::SetDocument { name: name.into(), text }).await;
        self.gate.forget(self.bucket);
        result.map(drop).or_s3()
    }

    pub async fn create_bucket(&self) -> S3Result<()> {
        // A caller that has a grant on the bucket but may not create it gets `BucketExists` instead of a
        // denial. Tools such as rclone try to create their bucket before every upload, and continue after
        // that error.
        if self.access().is_some() && !self.can(Action::CreateBucket, Resource::Bucket) {
            match async { self.gate.files.bucket(self.bucket).await?.info().await }.await {
                Ok(_) => return Err(from_files(Error::BucketExists)),
                Err(Error::NoSuchBucket) => {}
                Err(error) => return Err(from_files(error)),
            }
        }
        self.check(Action::CreateBucket, Resource::Bucket)?;
        // A policy's permission is not enough here: the cached policy may belong to a bucket that
        // has just been deleted.
        if self.access() != Some(Access::Admin) {
            return Err(s3_error!(AccessDenied, "only a key with the grant admin creates a bucket"));
        }
        self.gate.files.create_bucket(self.bucket).await.or_s3()?;
        self.gate.forget(self.bucket);
        Ok(())
    }

    pub async fn delete_bucket(&self) -> S3Result<()> {
        self.check(Action::DeleteBucket, Resource::Bucket)?;
        let result = self.gate.files.delete_bucket(self.bucket).await;
        self.gate.forget(self.bucket);
        result.or_s3()
    }
}

/// Adapts the [`Gate`], which authorizes requests, to the traits through which `s3s` looks up secret keys and
/// checks access.
pub struct Hooks(pub Arc<Gate>);

#[async_trait::async_trait]
impl S3Auth for Hooks {
    async fn get_secret_key(&self, id: &str) -> S3Result<SecretKey> {
        Ok(unguarded(pin!(self.0.key(id))).await?.secret.as_str().into())
    }
}

#[async_trait::async_trait]
impl s3s::access::S3Access for Hooks {
    /// Lets requests without a signature pass, too: each operation checks the caller's rights itself.
    async fn check(&self, request: &mut s3s::access::S3AccessContext<'_>) -> S3Result<()> {
        let (caller, operation) = (request.credentials().cloned(), request.s3_op().name().to_owned());
        unguarded(pin!(admit(&self.0, caller.as_ref(), &operation, request.extensions_mut()))).await
    }
}
