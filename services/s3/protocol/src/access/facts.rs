//! The facts that an operation supplies about itself, for the conditions of a policy.
//!
//! They describe what the operation will do, and are not looked up in the request. So a header that the
//! operation ignores gains no rights, and all requests with the same effect have the same facts. If an
//! operation does not describe the object that it reads or writes, the worst case is assumed.

use http::HeaderMap;
use quorate_files::{Attributes, Condition, Object, VersionId};
use quorate_s3_encryption::Mode;
use quorate_s3_policy::{Fact, Key, parse_date_ms};

use super::acl::{ALL_USERS, Acl};
use super::circumstances::date_fact;
use super::{Circumstances, Rights};
use crate::action::Action;
use crate::attributes::{Pairs, storage_class};
use crate::encryption::is_by_customer;
use crate::text::{header, version_text};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// A write of a new object.
pub struct Write<'a> {
    pub headers: &'a HeaderMap,
    /// The tags that the object gets, including copied ones.
    pub tags: &'a [(String, String)],
    /// The client's precondition; `None` if the request only begins a multipart upload.
    pub condition: Option<&'a Condition>,
    /// The bucket and key of a copy's source.
    pub source: Option<(&'a str, &'a str)>,
}

#[derive(Clone)]
pub(super) struct Facts {
    circumstances: Option<Circumstances>,
    told: Vec<(Key, Fact)>,
    existing_tags: Option<Pairs>,
    request_tags: Option<Pairs>,
    /// True once the operation has described the object that it writes. A condition key of a write that has
    /// not been set then counts as absent, not as unknown.
    is_write_told: bool,
}

impl Facts {
    pub fn new(circumstances: Option<Circumstances>) -> Facts {
        Facts {
            circumstances,
            told: Vec::new(),
            existing_tags: None,
            request_tags: None,
            is_write_told: false,
        }
    }

    /// Returns the request's value for a policy condition key, or `None` if the operation has yet to supply
    /// it.
    pub fn get(&self, key: &Key, action: Action, is_signed: bool) -> Option<Fact> {
        if let Some((_, fact)) = self.told.iter().rfind(|(told, _)| told == key) {
            return Some(fact.clone());
        }
        let applies = key.applies_to(action);
        if applies && let Some(fact) = self.circumstances.as_ref()?.fact(key, is_signed) {
            return Some(fact);
        }
        match (key, &self.request_tags) {
            (Key::RequestTag(name), Some(tags)) => Some(Fact::of_tag(tags, name)),
            (Key::RequestTagKeys, Some(tags)) => {
                Some(Fact::Values(tags.iter().map(|it| it.0.clone()).collect()))
            }
            _ if !applies => Some(Fact::ABSENT),
            (Key::ExistingTag(name), _) => Some(Fact::of_tag(self.existing_tags.as_ref()?, name)),
            (Key::RequestTag(_) | Key::RequestTagKeys, None) => None,
            _ => (action != Action::PutObject || self.is_write_told).then_some(Fact::ABSENT),
        }
    }

    pub fn set(&mut self, key: Key, fact: Fact) {
        self.told.push((key, fact));
    }

    /// Records an ACL both as a canned ACL and as a read grant, whichever form the client has used.
    pub fn set_acl(&mut self, acl: Acl) {
        self.set(Key::Acl, Fact::one(acl.name()));
        self.set(Key::GrantRead, Fact::optional(acl.is_public().then(|| format!("uri={ALL_USERS}"))));
    }

    fn set_lock(&mut self, mode: Option<&str>, until_ms: Option<i64>, hold: Option<&str>) {
        self.set(Key::LockMode, Fact::optional(mode));
        self.set(Key::LegalHold, Fact::optional(hold));
        if let Some(until_ms) = until_ms {
            let days = |it: &Circumstances| {
                until_ms.saturating_sub(it.now_ms).max(0).unsigned_abs().div_ceil(DAY_MS)
            };
            self.set(Key::RetainUntil, date_fact(until_ms));
            self.set(
                Key::RetentionDays,
                self.circumstances.as_ref().map(days).map_or(Fact::Unknown, Fact::one),
            );
        }
    }

    fn set_precondition(&mut self, condition: &Condition) {
        match condition {
            Condition::Absent => self.set(Key::IfNoneMatch, Fact::one("*")),
            Condition::Exists => self.set(Key::IfMatch, Fact::one("*")),
            Condition::Matches(etags) => self.set(Key::IfMatch, Fact::one(etags.join(","))),
            Condition::Always | Condition::Sequence(_) => {}
        }
    }

    /// Records the facts that all writes have. The arguments are as in [`Write`].
    pub fn set_write(&mut self, condition: Option<&Condition>, source: Option<(&str, &str)>) {
        self.is_write_told = true;
        self.existing_tags = Some(Vec::new());
        self.set(Key::IsCreation, Fact::one(condition.is_some()));
        self.set_precondition(condition.unwrap_or(&Condition::Always));
        self.set(Key::CopySource, Fact::optional(source.map(|(bucket, key)| format!("{bucket}/{key}"))));
    }

    /// Records the attributes that a new object inherits from an upload, or from the source of a rename.
    pub fn set_inherited(&mut self, attributes: &Attributes) {
        self.request_tags = Some(attributes.tags.clone());
        self.set(Key::StorageClass, Fact::one(storage_class(attributes)));
        if Acl::of_object(attributes).is_public() {
            self.set_acl(Acl::PublicRead);
        }
        if Mode::of_whole(attributes).is_some() {
            let key = if is_by_customer(attributes) { Key::CustomerAlgorithm } else { Key::Encryption };
            self.set(key, Fact::one("AES256"));
        }
    }

    /// Marks the attributes that a new object inherits as unknown, because they have not been read.
    pub fn set_inherited_unknown(&mut self) {
        for key in [Key::StorageClass, Key::Acl, Key::GrantRead, Key::Encryption, Key::CustomerAlgorithm] {
            self.set(key, Fact::Unknown);
        }
    }
}

/// Each of these methods returns a copy of the rights that knows the values of more policy condition keys.
impl Rights<'_> {
    pub(super) fn with(&self, tell: impl FnOnce(&mut Facts)) -> Self {
        let mut rights = self.clone();
        if let Some(facts) = &mut rights.facts {
            tell(facts);
        }
        rights
    }

    pub(super) fn naming(&self, version: Option<VersionId>) -> Self {
        self.with(|facts| facts.set(Key::VersionId, Fact::optional(version.map(version_text))))
    }

    pub fn on_record(&self, object: &Object) -> Self {
        let mut rights = self.with(|facts| facts.existing_tags = Some(object.attributes.tags.clone()));
        rights.object_acl = Some(Acl::of_object(&object.attributes));
        rights
    }

    pub fn writing(&self, write: Write) -> Self {
        let given = |name| header(write.headers, name).filter(|value| !value.is_empty());
        self.with(|facts| {
            facts.set_write(write.condition, write.source);
            facts.request_tags = Some(write.tags.to_vec());
            for (key, name) in [
                (Key::Encryption, "x-amz-server-side-encryption"),
                (Key::CustomerAlgorithm, "x-amz-server-side-encryption-customer-algorithm"),
                (Key::StorageClass, "x-amz-storage-class"),
                (Key::GrantFullControl, "x-amz-grant-full-control"),
            ] {
                facts.set(key, Fact::optional(given(name)));
            }
            let directive = write.source.map(|_| given("x-amz-metadata-directive").unwrap_or("COPY"));
            facts.set(Key::MetadataDirective, Fact::optional(directive));
            match Acl::of_headers(write.headers) {
                Ok(Some(acl)) => facts.set_acl(acl),
                _ => facts.set(Key::Acl, Fact::optional(given("x-amz-acl"))),
            }
            let until_ms = given("x-amz-object-lock-retain-until-date").map(parse_date_ms);
            facts.set_lock(
                given("x-amz-object-lock-mode"),
                until_ms.flatten(),
                given("x-amz-object-lock-legal-hold"),
            );
            if until_ms == Some(None) {
                facts.set(Key::RetainUntil, Fact::Unknown);
                facts.set(Key::RetentionDays, Fact::Unknown);
            }
        })
    }

    pub fn deleting(&self, version: Option<VersionId>, condition: &Condition) -> Self {
        self.naming(version).with(|facts| facts.set_precondition(condition))
    }

    pub fn locking(&self, mode: Option<&str>, until_ms: Option<u64>, hold: Option<&str>) -> Self {
        self.with(|facts| facts.set_lock(mode, until_ms.map(|it| it.try_into().unwrap_or(i64::MAX)), hold))
    }

    pub fn tagging(&self, tags: &Pairs) -> Self {
        self.with(|facts| facts.request_tags = Some(tags.clone()))
    }

    pub fn setting_acl(&self, acl: Acl) -> Self {
        self.with(|facts| facts.set_acl(acl))
    }
}
