//! Access decisions that depend on what the bucket holds: on an object's tags, its ACL, or its place among
//! the versions. A read is authorized against the same record that is then served. The command of a change
//! includes checks, which fail if the state that permitted the change is no longer the same.

use http::HeaderMap;
use quorate_files::{
    Attributes, Bucket, Condition, Error, Object, Operation, Summary, VersionId, Versioning,
};
use quorate_s3_policy::{Fact, Key};
use s3s::{S3Error, S3Result, s3_error};

use super::Rights;
use super::acl::Acl;
use crate::action::{Action, Resource};
use crate::error::{Detailed, OrS3, from_files, with_headers};
use crate::text::{http_date, parse_version, set_header, timestamp, version_text};

/// The object version that was found by a read. It is never a delete marker.
pub struct Found {
    pub bucket: Bucket,
    pub object: Object,
    /// The version id for the answer. In a bucket without versioning, it is set only if the request has one.
    pub version_id: Option<String>,
    /// The error to return for a read of the object's tags. It is set if the object has tags and the caller
    /// may not read them.
    pub tags_refusal: Option<S3Error>,
}

/// The permission for a rename.
pub struct Move {
    pub bucket: Bucket,
    /// The checks that must run in the same command as the rename.
    pub checks: Vec<Operation>,
    /// The source object's summary, if the permission depends on that object's record.
    pub source: Option<Summary>,
}

pub fn at_delete_marker(marker: &Summary, is_named: bool) -> S3Error {
    let mut headers = HeaderMap::new();
    set_header(&mut headers, "x-amz-delete-marker", "true");
    set_header(&mut headers, "x-amz-version-id", version_text(marker.version()));
    if !is_named {
        return with_headers(from_files(Error::NoSuchKey), headers);
    }
    set_header(&mut headers, "allow", "DELETE");
    set_header(&mut headers, "last-modified", http_date(&timestamp(marker.modified_ms)));
    let error = with_headers(s3_error!(MethodNotAllowed, "this version is a delete marker"), headers);
    error.with("ResourceType", "DeleteMarker")
}

impl Rights<'_> {
    /// Checks that the caller may read an object, and fetches its record.
    pub async fn find(&self, action: Action, key: &str, version: Option<&str>) -> S3Result<Found> {
        let version = parse_version(version)?;
        let on = Resource::Object(key);
        // A caller who may read an object may read its attributes, unless that is denied.
        let needed = if action == Action::GetObjectAttributes { Action::GetObject } else { action };
        let rights = self.naming(version);
        let (bucket, object) = rights.fetch(needed, key, version).await?;
        let rights = rights.on_record(&object);
        rights.check_version(needed, key, version).await?;
        if action != needed {
            rights.check_side_effect(action.of_version(version.is_some()), on)?;
            rights.check_current(action, key, version).await?;
        }
        let tags_refusal = match object.attributes.tags.is_empty() {
            true => None,
            false => rights.check_version(Action::GetObjectTagging, key, version).await.err(),
        };
        let is_named = version.is_some()
            || !object.summary.is_null
            || self.gate.header_settings(self.bucket).await.is_ok_and(|it| it.has_versions);
        Ok(Found {
            tags_refusal,
            version_id: is_named.then(|| version_text(object.summary.version())),
            bucket,
            object,
        })
    }

    /// Checks that the caller may still read an object that [`find`](Self::find) has returned.
    pub async fn check_found(&self, key: &str, version: Option<&str>, object: &Object) -> S3Result {
        let version = parse_version(version)?;
        self.naming(version).on_record(object).check_version(Action::GetObject, key, version).await.map(drop)
    }

    /// Makes a preliminary check of the caller's rights, and fetches the record that the exact check needs.
    async fn fetch(
        &self,
        action: Action,
        key: &str,
        version: Option<VersionId>,
    ) -> S3Result<(Bucket, Object)> {
        let named = action.of_version(version.is_some());
        if let Err(refusal) = self.preliminary().check(named, Resource::Object(key)) {
            let is_missing = named == Action::GetObject && Box::pin(self.is_visibly_missing(key)).await;
            return Err(if is_missing { from_files(Error::NoSuchKey) } else { refusal });
        }
        let mut bucket = self.handle(action).await?;
        let error = match bucket.object(key, version).await {
            Ok(object) if object.summary.is_delete_marker => {
                at_delete_marker(&object.summary, version.is_some())
            }
            Ok(object) => return Ok((bucket, object)),
            Err(error @ (Error::NoSuchKey | Error::NoSuchVersion)) => from_files(error),
            Err(error) => return Err(from_files(error)),
        };
        self.preliminary().check_current(action, key, version).await?;
        // As in S3, only a caller who may list a key learns that it does not exist. Other callers get the
        // same error as for an object that they may not read.
        match self.can_list(key) {
            true => Err(error),
            false => Err(self.refusal(named, Resource::Object(key))),
        }
    }

    fn can_list(&self, key: &str) -> bool {
        let listing = self.with(|facts| {
            facts.set(Key::Prefix, Fact::one(key));
            facts.set(Key::Delimiter, Fact::CheckedElsewhere);
            facts.set(Key::MaxKeys, Fact::CheckedElsewhere);
        });
        listing.can(Action::ListBucket, Resource::Bucket)
    }

    /// Returns true if a listing would show the caller that the key is missing, and no `Deny` covers a read.
    async fn is_visibly_missing(&self, key: &str) -> bool {
        if !self.can_list(key) || self.check_side_effect(Action::GetObject, Resource::Object(key)).is_err() {
            return false;
        }
        let Ok(mut bucket) = self.handle(Action::ListBucket).await else { return false };
        match bucket.object(key, None).await {
            Ok(object) => object.summary.is_delete_marker,
            Err(error) => error == Error::NoSuchKey,
        }
    }

    /// Checks that the caller may change an object's tags, ACL or lock. Returns the bucket, and the checks
    /// that must run in the same command as the change.
    pub async fn check_change(
        &self,
        action: Action,
        key: &str,
        version: Option<VersionId>,
    ) -> S3Result<(Bucket, Vec<Operation>)> {
        self.check_change_as(action, None, key, version).await
    }

    /// Like `check_change`, but also fails if the policy denies `alias`, another action with the same effect.
    pub async fn check_change_as(
        &self,
        action: Action,
        alias: Option<Action>,
        key: &str,
        version: Option<VersionId>,
    ) -> S3Result<(Bucket, Vec<Operation>)> {
        let on = Resource::Object(key);
        let named = action.of_version(version.is_some());
        let check_alias = |rights: &Rights| {
            let mut names = alias.into_iter().flat_map(|it| [it, it.of_version(version.is_some())]);
            names.try_for_each(|name| rights.check_not_denied(name, on))
        };
        let mut rights = self.naming(version);
        let mut checks = Vec::new();
        let is_certain =
            rights.can(named, on) && rights.check_not_denied(action, on).and(check_alias(&rights)).is_ok();
        if !is_certain && rights.facts.is_some() {
            let (bucket, object) = rights.fetch(action, key, version).await?;
            checks.push(bucket.check_attributes(key, version, &object));
            rights = rights.on_record(&object);
        }
        let condition = rights.check_version(action, key, version).await?;
        check_alias(&rights)?;
        checks.extend(
            (condition != Condition::Always).then(|| Operation::Check { key: key.into(), condition }),
        );
        Ok((rights.open(named, on).await?, checks))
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
        self.check(action.of_version(version.is_some()), Resource::Object(key))?;
        self.check_current(action, key, version).await
    }

    /// Checks that a version's id is not used to get around a denial of the action on the current object.
    async fn check_current(
        &self,
        action: Action,
        key: &str,
        version: Option<VersionId>,
    ) -> S3Result<Condition> {
        let on = Resource::Object(key);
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
        let for_good = self.naming(Some(VersionId::Null)).check_not_denied(Action::DeleteObjectVersion, on);
        let Err(denial) = for_good else { return Ok(None) };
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

    /// Checks a rename, which reads and deletes its source and writes its destination. If the answer depends
    /// on the source's attributes, only a single object can be renamed.
    pub async fn check_rename(
        &self,
        old: Resource<'_>,
        new: Resource<'_>,
        condition: &Condition,
    ) -> S3Result<Move> {
        let mut bucket = self.open_if_may(Action::GetObject, old).await?;
        let mut checks = Vec::from_iter(self.check_delete(old).await?);
        self.preliminary().check(Action::PutObject, new)?;
        let Err(denial) = self.check_move(old, new, condition, None) else {
            return Ok(Move { bucket, checks, source: None });
        };
        let Resource::Object(from) = old else { return Err(denial) };
        let object = match bucket.object(from, None).await {
            Err(Error::NoSuchKey) => return Err(denial),
            object => object.or_s3()?,
        };
        self.on_record(&object).check_move(old, new, condition, Some(&object.attributes))?;
        checks.push(bucket.check_attributes(from, None, &object));
        Ok(Move { bucket, checks, source: Some(object.summary) })
    }

    /// Checks the read and the write of a rename, for an object with the attributes `moved`. If `moved` is
    /// `None`, the rename must be allowed whatever the attributes are.
    fn check_move(
        &self,
        old: Resource,
        new: Resource,
        condition: &Condition,
        moved: Option<&Attributes>,
    ) -> S3Result {
        self.check(Action::GetObject, old)?;
        let writing = self.with(|facts| {
            facts.set_write(Some(condition), None);
            facts.set(Key::MetadataDirective, Fact::one("COPY"));
            match old {
                Resource::Object(from) => {
                    facts.set(Key::CopySource, Fact::one([self.bucket, from].join("/")))
                }
                _ => facts.set(Key::CopySource, Fact::Unknown),
            }
            match moved {
                Some(attributes) => facts.set_inherited(attributes),
                None => facts.set_inherited_unknown(),
            }
        });
        writing.check(Action::PutObject, new)?;
        if moved.is_none_or(|it| !it.tags.is_empty()) {
            self.check_side_effect(Action::GetObjectTagging, old)?;
            writing.check_side_effect(Action::PutObjectTagging, new)?;
        }
        if self.rules.acls.are_enabled() && moved.is_none_or(|it| Acl::of_object(it).is_public()) {
            writing.setting_acl(Acl::PublicRead).check(Action::PutObjectAcl, new)?;
        }
        Ok(())
    }

    /// Checks that the caller may still write an object with these attributes. `undercuts_default` says that
    /// its retention is weaker than the bucket's default.
    pub fn check_new(&self, key: &str, attributes: &Attributes, undercuts_default: bool) -> S3Result {
        let on = Resource::Object(key);
        for (action, is_needed) in [
            (Action::PutObject, true),
            (Action::PutObjectTagging, !attributes.tags.is_empty()),
            (Action::PutObjectAcl, Acl::of_object(attributes).is_public()),
            (Action::PutObjectLegalHold, attributes.legal_hold().is_some()),
        ] {
            if is_needed {
                self.check(action, on)?;
            }
        }
        match attributes.retention() {
            Some(_) => self.weakening(undercuts_default).check(Action::PutObjectRetention, on),
            None => Ok(()),
        }
    }

    /// Returns the bucket, so that the upload can be fetched for [`check_upload`](Self::check_upload).
    pub async fn open_upload(&self, key: &str) -> S3Result<Bucket> {
        self.open_if_may(Action::PutObject, Resource::Object(key)).await
    }

    /// Checks the rights to upload a part of a multipart upload or, if `condition` is set, to complete the
    /// upload. These requests lack the headers that began the upload, so they are judged by the upload's
    /// attributes. Facts that the attributes do not show exactly were checked when the upload began.
    pub fn check_upload(
        &self,
        key: &str,
        upload: &Attributes,
        condition: Option<&Condition>,
        source: Option<(&str, &str)>,
    ) -> S3Result {
        let rights = self.with(|facts| {
            facts.set_write(condition, source);
            facts.set(Key::Acl, Fact::CheckedElsewhere);
            facts.set(Key::GrantRead, Fact::CheckedElsewhere);
            facts.set(Key::GrantFullControl, Fact::CheckedElsewhere);
            facts.set_inherited(upload);
            facts.set(Key::StorageClass, Fact::CheckedElsewhere);
            facts.set(Key::LegalHold, Fact::optional(upload.system(quorate_files::system::LEGAL_HOLD)));
            if let Some(retention) = upload.retention() {
                facts.set(Key::LockMode, Fact::one(retention.mode.name()));
                facts.set(Key::RetainUntil, Fact::CheckedElsewhere);
                facts.set(Key::RetentionDays, Fact::CheckedElsewhere);
            }
        });
        // It is the completion that publishes the object.
        if condition.is_some() && Acl::of_object(upload).is_public() {
            rights.check(Action::PutObjectAcl, Resource::Object(key))?;
        }
        rights.check(Action::PutObject, Resource::Object(key))
    }
}
