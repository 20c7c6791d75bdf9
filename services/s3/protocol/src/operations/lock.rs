//! Object lock: a bucket's configuration, and the retention and legal hold of a version.
//!
//! This module checks rights and translates. Whether a lock forbids a change is decided by the bucket, when
//! it applies the command.

use http::{HeaderMap, StatusCode};
use quorate_files::{
    Attributes, Bucket, Clearance, Command, DefaultRetention, Error, List, Lock, Operation, Period,
    Retention, RetentionMode, VersionId, Versioning,
};
use s3s::dto::{
    self, ObjectLockConfiguration, ObjectLockLegalHold, ObjectLockRetention, Timestamp, TimestampFormat,
};
use s3s::{S3Error, S3Result, s3_error};
use time::OffsetDateTime;

use super::Call;
use super::checked::Checked;
use crate::access::Rights;
use crate::action::{Action, Resource};
use crate::error::{Detailed, OrS3, custom, invalid_argument};
use crate::request::{MAX_SKEW_SECONDS, Target};
use crate::text::{header, parse_version, set_header, timestamp};

const PREFIX: &str = "x-amz-object-lock-";
const MODE: &str = "x-amz-object-lock-mode";
const UNTIL: &str = "x-amz-object-lock-retain-until-date";
const HOLD: &str = "x-amz-object-lock-legal-hold";

/// S3's limits on a default retention.
const MAX_DAYS: u32 = 36_500;
const MAX_YEARS: u32 = 100;

/// The end of the year 9999, after which dates cannot be written.
const MAX_UNTIL_MS: u64 = 253_402_300_799_999;

fn invalid(name: &str, value: impl ToString, problem: &str) -> S3Error {
    invalid_argument(name, value, format!("{name} {problem}"))
}

fn flag(headers: &HeaderMap, name: &str) -> S3Result<bool> {
    let value = header(headers, name).unwrap_or("false");
    value.to_ascii_lowercase().parse().map_err(|_| invalid(name, value, "must be true or false"))
}

fn status_text(is_on: bool) -> &'static str {
    if is_on { "ON" } else { "OFF" }
}

fn parse_status(text: &str) -> Option<bool> {
    [true, false].into_iter().find(|is_on| status_text(*is_on) == text)
}

fn date_text(ms: u64) -> String {
    let mut text = Vec::new();
    _ = timestamp(ms).format(TimestampFormat::DateTime, &mut text);
    String::from_utf8(text).unwrap_or_default()
}

fn retention_until(mode: RetentionMode, date: Timestamp) -> Retention {
    let ms = OffsetDateTime::from(date).unix_timestamp_nanos() / 1_000_000;
    Retention { mode, until_ms: u64::try_from(ms).unwrap_or(0).min(MAX_UNTIL_MS) }
}

fn check_future(name: &str, retention: Retention, now_ms: u64) -> S3Result {
    if retention.until_ms <= now_ms {
        return Err(invalid(name, date_text(retention.until_ms), "must be in the future"));
    }
    Ok(())
}

fn retention_of_headers(headers: &HeaderMap) -> S3Result<Option<Retention>> {
    match (header(headers, MODE), header(headers, UNTIL)) {
        (None, None) => Ok(None),
        (Some(mode), Some(date)) => Ok(Some(retention_until(
            RetentionMode::from_name(mode)
                .ok_or_else(|| invalid(MODE, mode, "must be GOVERNANCE or COMPLIANCE"))?,
            Timestamp::parse(TimestampFormat::DateTime, date)
                .map_err(|_| invalid(UNTIL, date, "must be a date like 2030-01-31T00:00:00Z"))?,
        ))),
        (mode, _) => {
            let error = s3_error!(InvalidArgument, "{UNTIL} and {MODE} must both be supplied");
            Err(error.with("ArgumentName", if mode.is_some() { UNTIL } else { MODE }))
        }
    }
}

fn mode_of_element(mode: Option<dto::ObjectLockRetentionMode>) -> S3Result<RetentionMode> {
    let mode = mode.and_then(|mode| RetentionMode::from_name(mode.as_str()));
    mode.ok_or_else(|| s3_error!(MalformedXML, "Mode must be GOVERNANCE or COMPLIANCE"))
}

fn parse_rule(rule: dto::ObjectLockRule) -> S3Result<DefaultRetention> {
    let dto::DefaultRetention { mode, days, years } = rule.default_retention.unwrap_or_default();
    let mode = mode_of_element(mode)?;
    let count = |name, value: i32, most| {
        let count = u32::try_from(value).ok().filter(|count| (1..=most).contains(count));
        count.ok_or_else(|| invalid(name, value, &format!("must be from 1 to {most}")))
    };
    let period = match (days, years) {
        (Some(days), None) => Period::Days(count("Days", days, MAX_DAYS)?),
        (None, Some(years)) => Period::Years(count("Years", years, MAX_YEARS)?),
        _ => return Err(s3_error!(MalformedXML, "DefaultRetention has either Days or Years")),
    };
    Ok(DefaultRetention { mode, period })
}

fn describe_rule(default: DefaultRetention) -> dto::ObjectLockRule {
    let (days, years) = match default.period {
        Period::Days(days) => (days.try_into().ok(), None),
        Period::Years(years) => (None, years.try_into().ok()),
    };
    let mode = Some(default.mode.name().to_owned().into());
    dto::ObjectLockRule { default_retention: Some(dto::DefaultRetention { mode, days, years }) }
}

/// Returns true if a new version would be locked for less time or less strictly than by default. A client
/// that computes the same date may have a slow clock.
fn undercuts(retention: Retention, default: DefaultRetention, now_ms: u64) -> bool {
    let least = default.starting_at(now_ms.saturating_sub(u64::from(MAX_SKEW_SECONDS) * 1000));
    retention.until_ms < least.until_ms
        || (retention.mode == RetentionMode::Governance && least.mode == RetentionMode::Compliance)
}

async fn require_lock(bucket: &mut Bucket) -> S3Result<Lock> {
    bucket.lock().await.or_s3()?.ok_or(Error::NoLock).or_s3()
}

/// Checks that the request names a version that can have a lock. The bucket checks that too, but does not
/// tell a delete marker from a missing object.
async fn check_lockable(bucket: &mut Bucket, key: &str, version: Option<VersionId>) -> S3Result {
    require_lock(bucket).await?;
    let object = bucket.object(key, version).await.or_s3()?;
    if object.summary.is_delete_marker {
        Err(s3_error!(MethodNotAllowed, "a delete marker cannot be locked")
            .with("Method", "PUT")
            .with("ResourceType", "DeleteMarker"))
    } else {
        Ok(())
    }
}

/// Returns the error for reading a retention or a legal hold that the version does not have.
async fn not_set(mut bucket: Bucket) -> S3Error {
    let message = "The specified object does not have a ObjectLock configuration";
    let refusal = require_lock(&mut bucket).await.err();
    refusal.unwrap_or_else(|| custom("NoSuchObjectLockConfiguration", StatusCode::NOT_FOUND, message))
}

/// Adds to the answer of a read what the caller may know about the version's lock.
pub fn set_headers(answer: &mut HeaderMap, rights: &Rights<'_>, key: &str, attributes: &Attributes) {
    let can = |action| rights.can(action, Resource::Object(key));
    if let Some(retention) = attributes.retention().filter(|_| can(Action::GetObjectRetention)) {
        set_header(answer, MODE, retention.mode.name());
        set_header(answer, UNTIL, date_text(retention.until_ms));
    }
    if let Some(is_on) = attributes.legal_hold().filter(|_| can(Action::GetObjectLegalHold)) {
        set_header(answer, HOLD, status_text(is_on));
    }
}

impl Call<'_> {
    /// Returns true if the request asks to bypass governance, and the caller may do so for this key.
    pub fn bypasses_governance(&self, rights: &Rights<'_>, key: &str) -> S3Result<bool> {
        Ok(flag(&self.headers, "x-amz-bypass-governance-retention")?
            && rights.can(Action::BypassGovernanceRetention, Resource::Object(key)))
    }

    /// Returns true if a request to create a bucket asks for object lock.
    pub fn wants_lock(&self) -> S3Result<bool> {
        let is_wanted = flag(&self.headers, "x-amz-bucket-object-lock-enabled")?;
        if is_wanted {
            self.gate.require_level_6("object lock")?;
        }
        Ok(is_wanted)
    }

    /// Returns true if the bucket has neither a lock nor versions, as after an interrupted `CreateBucket`.
    /// A repetition must then add the lock, because clients take `BucketAlreadyOwnedByYou` for success.
    pub async fn awaits_lock(&self, name: &str) -> S3Result<bool> {
        let mut bucket = self.bucket(Action::CreateBucket, name).await?;
        let page = bucket.versions(List { limit: 1, ..List::default() }).await.or_s3()?;
        Ok(page.entries.is_empty() && bucket.lock().await.or_s3()?.is_none())
    }

    pub async fn lock_new_bucket(&self, name: &str) -> S3Result {
        let rights = self.gate.rights(self.caller(), name).await?;
        rights.check(Action::PutBucketVersioning, Resource::Bucket)?;
        let mut bucket = rights.open(Action::PutBucketObjectLockConfiguration, Resource::Bucket).await?;
        bucket.execute(Command::SetVersioning(Versioning::Enabled)).await.or_s3()?;
        self.gate.forget(name);
        bucket.execute(Command::SetLock(Lock::default())).await.map(drop).or_s3()
    }

    /// Gives a new object the lock that `headers` ask for. The bucket adds its default retention later.
    /// Returns true if the object's retention undercuts that default.
    pub async fn lock_new_object(
        &self,
        rights: &Rights<'_>,
        bucket: &mut Bucket,
        key: &str,
        headers: &HeaderMap,
        attributes: &mut Attributes,
    ) -> S3Result<bool> {
        let is_unknown = |name: &&str| name.starts_with(PREFIX) && ![MODE, UNTIL, HOLD].contains(name);
        if let Some(name) = headers.keys().map(|name| name.as_str()).find(is_unknown) {
            return Err(s3_error!(NotImplemented, "{name} is not served"));
        }
        let retention = retention_of_headers(headers)?;
        let status = |text| parse_status(text).ok_or_else(|| invalid(HOLD, text, "must be ON or OFF"));
        let hold = header(headers, HOLD).map(status).transpose()?;
        let default = match retention.is_some() || hold.is_some() {
            true => require_lock(bucket).await?.default,
            false => None,
        };
        let mut undercuts_default = false;
        if let Some(retention) = retention {
            rights.check(Action::PutObjectRetention, Resource::Object(key))?;
            let now_ms = bucket.reached_ms().await.or_s3()?;
            check_future(UNTIL, retention, now_ms)?;
            undercuts_default = default.is_some_and(|default| undercuts(retention, default, now_ms));
            rights.weakening(undercuts_default).check(Action::PutObjectRetention, Resource::Object(key))?;
        }
        if hold.is_some() {
            rights.check(Action::PutObjectLegalHold, Resource::Object(key))?;
        }
        attributes.set_retention(retention);
        attributes.set_legal_hold(hold);
        Ok(undercuts_default)
    }

    pub async fn get_object_lock_configuration(
        &self,
        input: dto::GetObjectLockConfigurationInput,
    ) -> S3Result<dto::GetObjectLockConfigurationOutput> {
        let rights = self.gate.rights(self.caller(), &input.bucket).await?;
        let mut bucket = rights.open(Action::GetBucketObjectLockConfiguration, Resource::Bucket).await?;
        let Some(lock) = bucket.lock().await.or_s3()? else {
            let message = "Object Lock configuration does not exist for this bucket";
            let error = custom("ObjectLockConfigurationNotFoundError", StatusCode::NOT_FOUND, message);
            return Err(error.with("BucketName", &input.bucket));
        };
        let configuration = ObjectLockConfiguration {
            object_lock_enabled: Some(dto::ObjectLockEnabled::ENABLED.to_owned().into()),
            rule: lock.default.map(describe_rule),
        };
        Ok(dto::GetObjectLockConfigurationOutput { object_lock_configuration: Some(configuration) })
    }

    pub async fn put_object_lock_configuration(
        &self,
        name: &str,
        configuration: ObjectLockConfiguration,
    ) -> S3Result {
        let rights = self.gate.rights(self.caller(), name).await?;
        let mut bucket = rights.open(Action::PutBucketObjectLockConfiguration, Resource::Bucket).await?;
        if configuration.object_lock_enabled.is_none_or(|it| it.as_str() != dto::ObjectLockEnabled::ENABLED) {
            return Err(s3_error!(MalformedXML, "ObjectLockEnabled must be Enabled"));
        }
        let default = configuration.rule.map(parse_rule).transpose()?;
        self.gate.require_level_6("object lock")?;
        bucket.execute(Command::SetLock(Lock { default })).await.map(drop).or_s3()
    }

    pub async fn get_object_retention(
        &self,
        input: dto::GetObjectRetentionInput,
    ) -> S3Result<dto::GetObjectRetentionOutput> {
        let rights = self.gate.rights(self.caller(), &input.bucket).await?;
        let found = rights.find(Action::GetObjectRetention, &input.key, input.version_id.as_deref()).await?;
        let Some(Retention { mode, until_ms }) = found.object.attributes.retention() else {
            return Err(not_set(found.bucket).await);
        };
        let retention = ObjectLockRetention {
            mode: Some(mode.name().to_owned().into()),
            retain_until_date: Some(timestamp(until_ms)),
        };
        Ok(dto::GetObjectRetentionOutput { retention: Some(retention) })
    }

    /// Serves `PutObjectRetention`. An empty document removes the retention.
    pub async fn put_object_retention(&self, target: &Target, wanted: ObjectLockRetention) -> S3Result {
        let retention = match (wanted.mode, wanted.retain_until_date) {
            (None, None) => None,
            (mode, Some(date)) => Some(retention_until(mode_of_element(mode)?, date)),
            (Some(_), None) => return Err(s3_error!(MalformedXML, "RetainUntilDate is missing")),
        };
        let key = &target.key;
        let version = parse_version(target.parameter("versionId"))?;
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        let rights =
            rights.locking(retention.map(|it| it.mode.name()), retention.map(|it| it.until_ms), None);
        let (mut bucket, checks) = rights.check_change(Action::PutObjectRetention, key, version).await?;
        check_lockable(&mut bucket, key, version).await?;
        let reached_ms = bucket.reached_ms().await.or_s3()?;
        retention.map_or(Ok(()), |retention| check_future("RetainUntilDate", retention, reached_ms))?;
        let clearance =
            Clearance { reached_ms, bypasses_governance: self.bypasses_governance(&rights, key)? };
        let operation = Operation::SetRetention { key: key.clone(), version, retention, clearance };
        Checked { checks, operation }.execute(&mut bucket, false).await.map(drop)
    }

    pub async fn get_object_legal_hold(
        &self,
        input: dto::GetObjectLegalHoldInput,
    ) -> S3Result<dto::GetObjectLegalHoldOutput> {
        let rights = self.gate.rights(self.caller(), &input.bucket).await?;
        let found = rights.find(Action::GetObjectLegalHold, &input.key, input.version_id.as_deref()).await?;
        let Some(is_on) = found.object.attributes.legal_hold() else {
            return Err(not_set(found.bucket).await);
        };
        let hold = ObjectLockLegalHold { status: Some(status_text(is_on).to_owned().into()) };
        Ok(dto::GetObjectLegalHoldOutput { legal_hold: Some(hold) })
    }

    pub async fn put_object_legal_hold(&self, target: &Target, hold: ObjectLockLegalHold) -> S3Result {
        let is_on = hold.status.and_then(|status| parse_status(status.as_str()));
        let is_on = is_on.ok_or_else(|| s3_error!(MalformedXML, "Status must be ON or OFF"))?;
        let key = &target.key;
        let version = parse_version(target.parameter("versionId"))?;
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        let rights = rights.locking(None, None, Some(status_text(is_on))).weakening(!is_on);
        let (mut bucket, checks) = rights.check_change(Action::PutObjectLegalHold, key, version).await?;
        check_lockable(&mut bucket, key, version).await?;
        let operation = Operation::SetLegalHold { key: key.clone(), version, is_on };
        Checked { checks, operation }.execute(&mut bucket, false).await.map(drop)
    }
}
