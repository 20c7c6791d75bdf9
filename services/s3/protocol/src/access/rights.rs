//! The decision on one action, and the changes of a bucket as a whole.

use std::sync::{Arc, OnceLock};

use quorate_files::{Bucket, Command, Error, Versioning};
use quorate_s3_policy::{Effect, Fact, Key, Question};
use s3s::{S3Error, S3Result, s3_error};

use super::acl::Acl;
use super::facts::Facts;
use super::{AccessRules, Circumstances, Gate};
use crate::action::{Access, Action, Resource};
use crate::error::{OrS3, from_files};
use crate::keys::AccessKey;

/// The rights of one caller in one bucket.
#[derive(Clone)]
pub struct Rights<'a> {
    pub(super) gate: &'a Gate,
    pub(super) bucket: &'a str,
    key: Option<Arc<AccessKey>>,
    /// The bucket's rules; the default for the root access key, which no policy restricts.
    pub(super) rules: AccessRules,
    /// The request's values for condition keys. They are collected only if the policy has conditions.
    pub(super) facts: Option<Box<Facts>>,
    /// The ACL of the object in question, once its record has been read.
    pub(super) object_acl: Option<Acl>,
    /// If true, facts that are not known yet count in the caller's favour, because an exact check follows.
    is_preliminary: bool,
    /// True if the request lifts a legal hold, or undercuts the bucket's default retention.
    is_weakening: bool,
    /// The bucket's versioning state. It is read at most once, and only if a denial depends on it.
    pub(super) versioning: Arc<OnceLock<Versioning>>,
}

impl<'a> Rights<'a> {
    pub(super) fn new(
        gate: &'a Gate,
        bucket: &'a str,
        key: Option<Arc<AccessKey>>,
        rules: AccessRules,
        circumstances: Option<&Circumstances>,
    ) -> Self {
        let has_conditions = rules.policy.as_ref().is_some_and(|policy| policy.has_conditions());
        let facts = has_conditions.then(|| Box::new(Facts::new(circumstances.cloned())));
        Rights {
            gate,
            bucket,
            key,
            rules,
            facts,
            object_acl: None,
            is_preliminary: false,
            is_weakening: false,
            versioning: Arc::default(),
        }
    }

    pub(super) fn preliminary(&self) -> Self {
        Rights { is_preliminary: true, ..self.clone() }
    }

    /// Returns the rights for a change of a lock. If that weakens it, the grant `write` does not suffice: a
    /// lock protects against those who may write.
    pub fn weakening(&self, is_weakening: bool) -> Self {
        Rights { is_weakening, ..self.clone() }
    }

    fn weakens_lock(&self, action: Action) -> bool {
        self.is_weakening && matches!(action, Action::PutObjectLegalHold | Action::PutObjectRetention)
    }

    fn access(&self) -> Option<Access> {
        self.key.as_ref()?.access(self.bucket)
    }

    /// Returns the names by which a policy can refer to the caller. An application's key also has the name
    /// `app.NAME`, which outlasts a rotation.
    fn principals(&self) -> impl Iterator<Item = Option<&str>> {
        let id = self.key.as_ref().map(|key| key.id.as_str());
        let of_application =
            self.key.as_ref().filter(|key| key.created_ms == 0).and_then(|key| key.id.rsplit_once('.'));
        [id].into_iter().chain(of_application.map(|(name, _)| Some(name)))
    }

    fn policy_says(&self, effect: Effect, action: Action, on: Resource, is_alias: bool) -> bool {
        let Some(policy) = self.rules.policy.as_ref().filter(|_| !action.is_on_policy()) else {
            return false;
        };
        let principal = self.key.as_ref().map(|key| key.id.as_str());
        let facts = |key: &Key| {
            let fact = self.facts.as_ref().and_then(|facts| facts.get(key, action, principal.is_some()));
            fact.unwrap_or(if self.is_preliminary { Fact::CheckedElsewhere } else { Fact::Unknown })
        };
        self.principals().any(|principal| {
            policy.says(effect, &Question { principal, action, is_alias, on, facts: &facts })
        })
    }

    fn acl_allows(&self, action: Action) -> bool {
        let is_public = match action {
            Action::GetObject | Action::GetObjectVersion => {
                self.object_acl.map_or(self.is_preliminary, Acl::is_public)
            }
            _ => action.is_listing() && self.rules.acls.is_public,
        };
        is_public && self.rules.acls.are_enabled()
    }

    fn is_allowed(&self, action: Action, on: Resource) -> bool {
        self.access() >= Some(if self.weakens_lock(action) { Access::Admin } else { action.access() })
            || self.acl_allows(action)
            || self.policy_says(Effect::Allow, action, on, false)
    }

    pub fn can(&self, action: Action, on: Resource) -> bool {
        !self.policy_says(Effect::Deny, action, on, false) && self.is_allowed(action, on)
    }

    /// Returns true if the caller can perform the action, or could if the object had the right attributes. A
    /// read must be allowed regardless of the attributes: the chance that an object is public gives nobody
    /// the right to learn whether it exists.
    pub fn may(&self, action: Action, on: Resource) -> bool {
        self.preliminary().can(action, on) && (action.access() > Access::Read || self.is_allowed(action, on))
    }

    pub fn check(&self, action: Action, on: Resource) -> S3Result<()> {
        if self.can(action, on) { Ok(()) } else { Err(self.refusal(action, on)) }
    }

    /// Fails if the policy denies an action that is another name for the requested one, and so needs no
    /// permission of its own.
    pub fn check_not_denied(&self, action: Action, on: Resource) -> S3Result {
        if self.policy_says(Effect::Deny, action, on, true) { Err(self.refusal(action, on)) } else { Ok(()) }
    }

    /// Fails if the policy denies an action that the request performs besides its own.
    pub fn check_side_effect(&self, action: Action, on: Resource) -> S3Result {
        if self.policy_says(Effect::Deny, action, on, false) { Err(self.refusal(action, on)) } else { Ok(()) }
    }

    pub(super) fn refusal(&self, action: Action, on: Resource) -> S3Error {
        let who = self
            .key
            .as_ref()
            .map_or("a request without a signature".into(), |key| format!("the key {}", key.id));
        let why = match self.weakens_lock(action) {
            true => ": weakening a lock takes the grant admin, or a policy that allows it",
            false => "",
        };
        let action = action.name();
        let bucket = self.bucket;
        match on {
            Resource::Bucket => s3_error!(AccessDenied, "{who} may not do {action} on {bucket}"),
            Resource::Object(key) => {
                s3_error!(AccessDenied, "{who} may not do {action} on {bucket}/{key}{why}")
            }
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
        if self.access() >= Some(least)
            || self
                .rules
                .policy
                .as_ref()
                .is_some_and(|it| self.principals().any(|id| it.has_allowance(id, least)))
        {
            return Ok(());
        }
        let who = id.map_or("a request without a signature".into(), |id| format!("the key {id}"));
        Err(s3_error!(AccessDenied, "{who} may not write to {}", self.bucket))
    }

    pub async fn open(&self, action: Action, on: Resource<'_>) -> S3Result<Bucket> {
        self.check(action, on)?;
        self.handle(action).await
    }

    /// Returns the bucket for an action. If no grant allows the action, the handle is bound to the bucket
    /// whose rules do.
    pub(super) async fn handle(&self, action: Action) -> S3Result<Bucket> {
        let mut bucket = self.gate.files.bucket(self.bucket).await.or_s3()?;
        if let Some(id) = self.rules.bucket.filter(|_| self.access() < Some(action.access())) {
            bucket.bind(id);
        }
        Ok(bucket)
    }

    /// Returns the bucket if the action would be allowed on an object with suitable attributes. The exact
    /// check must follow.
    pub async fn open_if_may(&self, action: Action, on: Resource<'_>) -> S3Result<Bucket> {
        self.preliminary().open(action, on).await
    }

    /// Sets or removes one of the bucket's documents: its policy, CORS rules or tags.
    pub async fn set_document(&self, action: Action, name: &str, text: Option<bytes::Bytes>) -> S3Result<()> {
        let mut bucket = self.open(action, Resource::Bucket).await?;
        let result = bucket.execute(Command::SetDocument { name: name.into(), text }).await;
        self.gate.forget(self.bucket);
        result.map(drop).or_s3()
    }

    /// Creates the bucket. Returns false if it exists already, and the caller has the grant `admin` on it.
    pub async fn create_bucket(&self) -> S3Result<bool> {
        // A caller that has a grant on the bucket but may not create it gets `BucketExists` instead of a
        // denial. Tools such as rclone try to create their bucket before every upload, and continue after
        // that error.
        // A policy cannot allow the creation: a cached one may belong to a bucket that has just been deleted.
        if self.access() != Some(Access::Admin) || !self.can(Action::CreateBucket, Resource::Bucket) {
            return Err(match self.access().is_some() && self.gate.has_bucket(self.bucket).await? {
                true => from_files(Error::BucketExists),
                false => self.refusal(Action::CreateBucket, Resource::Bucket),
            });
        }
        match self.gate.files.create_bucket(self.bucket).await {
            Err(Error::BucketExists) => return Ok(false),
            created => created.or_s3()?,
        }
        self.gate.forget(self.bucket);
        Ok(true)
    }

    pub async fn delete_bucket(&self) -> S3Result<()> {
        self.check(Action::DeleteBucket, Resource::Bucket)?;
        let result = self.gate.files.delete_bucket(self.bucket).await;
        self.gate.forget(self.bucket);
        result.or_s3()
    }
}
