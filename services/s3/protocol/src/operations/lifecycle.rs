//! Converts lifecycle rules between S3's form and the form that a bucket stores. There is only one storage
//! class, so transitions between classes are not supported.

use http::HeaderMap;
use quorate_files::{Command, Error, Rule};
use s3s::dto::*;
use s3s::{S3Result, s3_error};

use super::Call;
use crate::action::Action;
use crate::attributes::{MAX_OBJECT_TAGS, from_tag_set, to_tag_set};
use crate::error::{OrS3, invalid_argument};
use crate::text::{from_xml, http_date, percent_encode, seconds, set_header, timestamp, to_xml};

/// The maximum number of lifecycle rules, as in S3.
const MAX_RULES: usize = 1000;
const MAX_ID_BYTES: usize = 255;

const DAY_MS: u64 = 86_400_000;

/// This header concerns only transitions, but Terraform waits until it reads back the value that it wrote.
pub const MINIMUM_SIZE: &str = "x-amz-transition-default-minimum-object-size";
const MINIMUM_SIZES: [&str; 2] = ["all_storage_classes_128K", "varies_by_storage_class"];

/// The bucket's document with the rules as the client wrote them: a line with the value of [`MINIMUM_SIZE`],
/// and the XML. The rules in force are set by a separate command, so the XML is used only if it parses to
/// those same rules.
const WRITTEN: &str = "lifecycle";

impl Call<'_> {
    pub async fn get_bucket_lifecycle_configuration(
        &self,
        input: GetBucketLifecycleConfigurationInput,
    ) -> S3Result<GetBucketLifecycleConfigurationOutput> {
        let mut bucket = self.bucket(Action::GetLifecycleConfiguration, &input.bucket).await?;
        let rules = bucket.lifecycle().await.or_s3()?;
        if rules.is_empty() {
            return Err(s3_error!(NoSuchLifecycleConfiguration, "the bucket has no lifecycle rules"));
        }
        let written = bucket.document(WRITTEN).await.or_s3()?.unwrap_or_default();
        let written = str::from_utf8(&written).ok().and_then(|text| text.split_once('\n'));
        let (minimum, xml) = written.unwrap_or((MINIMUM_SIZES[0], ""));
        let rules = match from_xml::<BucketLifecycleConfiguration>(xml.as_bytes()) {
            Ok(written) if parse_all(written.rules.clone()).is_ok_and(|meant| meant == rules) => {
                written.rules
            }
            _ => rules.into_iter().map(describe).collect(),
        };
        Ok(GetBucketLifecycleConfigurationOutput {
            rules: Some(rules),
            transition_default_minimum_object_size: Some(minimum.to_owned().into()),
        })
    }

    /// Sets a bucket's lifecycle rules, and returns the value for the response header [`MINIMUM_SIZE`].
    pub async fn put_bucket_lifecycle(
        &self,
        name: &str,
        mut given: BucketLifecycleConfiguration,
    ) -> S3Result<String> {
        let mut bucket = self.bucket(Action::PutLifecycleConfiguration, name).await?;
        let minimum = self.optional(MINIMUM_SIZE).unwrap_or(MINIMUM_SIZES[0]);
        if !MINIMUM_SIZES.contains(&minimum) {
            return Err(s3_error!(InvalidRequest, "{MINIMUM_SIZE} is one of {MINIMUM_SIZES:?}"));
        }
        let rules = parse_all(given.rules.clone())?;
        given.rules.iter_mut().zip(&rules).for_each(|(given, rule)| given.id = Some(rule.id.clone()));
        let written = [minimum.as_bytes(), b"\n", &to_xml(&given)?].concat();
        self.set_rules(name, &mut bucket, rules, Some(written.into())).await?;
        Ok(minimum.into())
    }

    async fn set_rules(
        &self,
        name: &str,
        bucket: &mut quorate_files::Bucket,
        rules: Vec<Rule>,
        written: Option<bytes::Bytes>,
    ) -> S3Result {
        let result = bucket.execute(Command::SetLifecycle(rules)).await;
        self.gate.forget(name);
        result.or_s3()?;
        match bucket.execute(Command::SetDocument { name: WRITTEN.into(), text: written }).await {
            // This document only keeps the rules as the client wrote them. Without it they still apply, and
            // are read back in normalized form.
            Err(Error::TooLarge | Error::Full) => Ok(()),
            result => result.map(drop).or_s3(),
        }
    }

    /// Sets `x-amz-expiration` if a lifecycle rule will expire the current version of `key`. `modified_ms` is
    /// `None` for an object that is just being written.
    pub async fn set_expiration(
        &self,
        headers: &mut HeaderMap,
        bucket: &str,
        key: &str,
        size: u64,
        modified_ms: Option<u64>,
        tags: &[(String, String)],
    ) {
        let due = |rule: &Rule| {
            let applies = rule.larger_than.is_none_or(|bytes| size > bytes)
                && rule.smaller_than.is_none_or(|bytes| size < bytes)
                && rule.tags.iter().all(|tag| tags.contains(tag));
            rule.days.map(|days| midnight_after(days, modified_ms)).or(rule.date_ms).filter(|_| applies)
        };
        if let Some((ms, id)) = self.first_due(bucket, key, &due).await {
            let date = http_date(&timestamp(ms));
            set_header(
                headers,
                "x-amz-expiration",
                format!("expiry-date=\"{date}\", rule-id=\"{}\"", percent_encode(id)),
            );
        }
    }

    /// Returns when a rule aborts an upload, and the rule's id. `began_ms` is `None` for a new upload.
    pub async fn abort_date(&self, bucket: &str, key: &str, began_ms: Option<u64>) -> Option<(u64, String)> {
        self.first_due(bucket, key, &|rule| Some(midnight_after(rule.upload_days?, began_ms))).await
    }

    /// Returns the earliest time that a rule for the key gives, and that rule's id. It is only a hint, so
    /// rules that cannot be read do not fail the request.
    async fn first_due(
        &self,
        bucket: &str,
        key: &str,
        due: &(dyn Fn(&Rule) -> Option<u64> + Sync),
    ) -> Option<(u64, String)> {
        const YEAR_10000_MS: u64 = 253_402_300_800_000;
        let rules = self.gate.lifecycle(bucket).await.ok()?;
        let own = rules.iter().filter(|rule| rule.is_enabled && key.starts_with(&rule.prefix));
        let (ms, rule) = own.filter_map(|rule| Some((due(rule)?, rule))).min_by_key(|(ms, _)| *ms)?;
        (ms < YEAR_10000_MS).then(|| (ms, rule.id.clone()))
    }

    pub async fn delete_bucket_lifecycle(
        &self,
        input: DeleteBucketLifecycleInput,
    ) -> S3Result<DeleteBucketLifecycleOutput> {
        let mut bucket = self.bucket(Action::PutLifecycleConfiguration, &input.bucket).await?;
        self.set_rules(&input.bucket, &mut bucket, Vec::new(), None).await?;
        Ok(Default::default())
    }
}

fn midnight_after(days: u32, since_ms: Option<u64>) -> u64 {
    let now_ms = || std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    (since_ms.unwrap_or_else(now_ms).div_ceil(DAY_MS) + u64::from(days)).saturating_mul(DAY_MS)
}

fn parse_all(given: Vec<LifecycleRule>) -> S3Result<Vec<Rule>> {
    if !(1..=MAX_RULES).contains(&given.len()) {
        return Err(s3_error!(MalformedXML, "a lifecycle configuration has 1 to {MAX_RULES} rules"));
    }
    let mut rules: Vec<Rule> = Vec::new();
    for (number, mut given) in (1..).zip(given) {
        let id = given.id.take().filter(|id| !id.is_empty()).unwrap_or_else(|| format!("unnamed-{number}"));
        if id.len() > MAX_ID_BYTES || rules.iter().any(|rule| rule.id == id) {
            let message = format!("each rule has an ID of its own, of at most {MAX_ID_BYTES} bytes");
            return Err(invalid_argument("ID", format!("{id:.512}"), message));
        }
        rules.push(Rule { id, ..parse(given)? });
    }
    Ok(rules)
}

fn positive(name: &str, value: Option<i32>) -> S3Result<Option<u32>> {
    match value {
        Some(value @ ..=0) => Err(invalid_argument(name, value, format!("{name} must be at least 1"))),
        value => Ok(value.map(i32::unsigned_abs)),
    }
}

fn parse(given: LifecycleRule) -> S3Result<Rule> {
    if given.transitions.is_some() || given.noncurrent_version_transitions.is_some() {
        return Err(s3_error!(NotImplemented, "there is one storage class, and so there are no transitions"));
    }
    let is_enabled = given.status.as_str() == ExpirationStatus::ENABLED;
    if !is_enabled && given.status.as_str() != ExpirationStatus::DISABLED {
        return Err(s3_error!(MalformedXML, "the Status of a rule is Enabled or Disabled"));
    }
    let (latest, noncurrent) = (given.expiration, given.noncurrent_version_expiration);
    if latest.is_none() && noncurrent.is_none() && given.abort_incomplete_multipart_upload.is_none() {
        return Err(s3_error!(InvalidRequest, "a rule must let something expire"));
    }
    let (latest, noncurrent) = (latest.unwrap_or_default(), noncurrent.unwrap_or_default());
    let date = latest.date.map(seconds);
    if date.is_some_and(|date| date < 0 || date % 86_400 != 0) {
        return Err(s3_error!(InvalidArgument, "the Date of a rule must be at midnight UTC"));
    }
    let upload_days = given.abort_incomplete_multipart_upload.and_then(|it| it.days_after_initiation);
    let rule = Rule {
        is_enabled,
        days: positive("Days", latest.days)?,
        date_ms: date.map(|date| date.unsigned_abs() * 1000),
        removes_delete_markers: latest.expired_object_delete_marker == Some(true),
        noncurrent_days: positive("NoncurrentDays", noncurrent.noncurrent_days)?,
        keeps_noncurrent: positive("NewerNoncurrentVersions", noncurrent.newer_noncurrent_versions)?
            .unwrap_or(0),
        upload_days: positive("DaysAfterInitiation", upload_days)?,
        ..parse_filter(given.prefix, given.filter)?
    };
    if [rule.days.is_some(), rule.date_ms.is_some(), rule.removes_delete_markers]
        .iter()
        .filter(|it| **it)
        .count()
        > 1
    {
        return Err(s3_error!(
            MalformedXML,
            "an Expiration has one of Days, Date and ExpiredObjectDeleteMarker"
        ));
    }
    if rule.keeps_noncurrent > 0 && rule.noncurrent_days.is_none() {
        return Err(s3_error!(MalformedXML, "NewerNoncurrentVersions needs NoncurrentDays"));
    }
    let is_by_prefix = rule.tags.is_empty() && rule.larger_than.is_none() && rule.smaller_than.is_none();
    if !is_by_prefix && (rule.upload_days.is_some() || rule.removes_delete_markers) {
        return Err(s3_error!(InvalidRequest, "a rule for uploads or delete markers filters by prefix only"));
    }
    Ok(rule)
}

/// Returns a rule with this filter and no actions yet. `prefix` is the older form of a filter.
fn parse_filter(prefix: Option<String>, filter: Option<LifecycleRuleFilter>) -> S3Result<Rule> {
    let LifecycleRuleFilter { and, prefix: own, tag, object_size_greater_than, object_size_less_than } =
        filter.unwrap_or_default();
    let prefixes = [prefix, own].map(|prefix| prefix.filter(|prefix| !prefix.is_empty()));
    let sizes = [object_size_greater_than, object_size_less_than];
    let count = prefixes.iter().flatten().count() + sizes.iter().flatten().count();
    if count + usize::from(and.is_some()) + usize::from(tag.is_some()) > 1 {
        return Err(s3_error!(MalformedXML, "a rule has one filter: join several with And"));
    }
    if and.as_ref().is_some_and(|and| *and == LifecycleRuleAndOperator::default()) {
        return Err(s3_error!(MalformedXML, "And is empty: a rule for all objects has an empty Filter"));
    }
    let all = and.unwrap_or(LifecycleRuleAndOperator {
        prefix: prefixes.into_iter().flatten().next(),
        tags: tag.map(|tag| vec![tag]),
        object_size_greater_than,
        object_size_less_than,
    });
    let size = |bytes: Option<i64>| {
        bytes
            .map(u64::try_from)
            .transpose()
            .map_err(|_| s3_error!(InvalidArgument, "a size cannot be negative"))
    };
    Ok(Rule {
        prefix: all.prefix.unwrap_or_default(),
        tags: from_tag_set(all.tags.unwrap_or_default(), MAX_OBJECT_TAGS)?,
        larger_than: size(all.object_size_greater_than)?,
        smaller_than: size(all.object_size_less_than)?,
        ..Rule::default()
    })
}

fn describe(rule: Rule) -> LifecycleRule {
    let signed = |count: Option<u32>| count.map(u32::cast_signed);
    let expiration = LifecycleExpiration {
        days: signed(rule.days),
        date: rule.date_ms.map(timestamp),
        expired_object_delete_marker: rule.removes_delete_markers.then_some(true),
    };
    let status = if rule.is_enabled { ExpirationStatus::ENABLED } else { ExpirationStatus::DISABLED };
    LifecycleRule {
        status: ExpirationStatus::from_static(status),
        filter: Some(describe_filter(&rule)),
        expiration: Some(expiration).filter(|it| *it != LifecycleExpiration::default()),
        noncurrent_version_expiration: rule.noncurrent_days.map(|_| NoncurrentVersionExpiration {
            noncurrent_days: signed(rule.noncurrent_days),
            newer_noncurrent_versions: signed(Some(rule.keeps_noncurrent).filter(|count| *count > 0)),
        }),
        abort_incomplete_multipart_upload: rule
            .upload_days
            .map(|_| AbortIncompleteMultipartUpload { days_after_initiation: signed(rule.upload_days) }),
        id: Some(rule.id),
        prefix: None,
        transitions: None,
        noncurrent_version_transitions: None,
    }
}

fn describe_filter(rule: &Rule) -> LifecycleRuleFilter {
    let sizes = [rule.larger_than, rule.smaller_than].map(|bytes| bytes.map(u64::cast_signed));
    let [object_size_greater_than, object_size_less_than] = sizes;
    let (mut tags, others) =
        (to_tag_set(rule.tags.clone()), rule.tags.len() + sizes.iter().flatten().count());
    let prefix = Some(rule.prefix.clone()).filter(|prefix| !prefix.is_empty() || others == 0);
    if others + usize::from(prefix.is_some()) == 1 {
        return LifecycleRuleFilter {
            and: None,
            prefix,
            tag: tags.pop(),
            object_size_greater_than,
            object_size_less_than,
        };
    }
    let tags = Some(tags).filter(|tags| !tags.is_empty());
    let and = LifecycleRuleAndOperator { prefix, tags, object_size_greater_than, object_size_less_than };
    LifecycleRuleFilter { and: Some(and), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::xml::read;

    fn parsed(rule: &str) -> Result<Rule, String> {
        let xml = format!(
            "<LifecycleConfiguration><Rule><Status>Enabled</Status>{rule}</Rule></LifecycleConfiguration>"
        );
        let rules = read::<BucketLifecycleConfiguration>(xml.as_bytes()).and_then(|it| parse_all(it.rules));
        rules.map(|mut rules| rules.remove(0)).map_err(|error| error.code().as_str().into())
    }

    #[test]
    fn a_rule_is_described_as_it_was_given() {
        let tag = "<Tag><Key>k</Key><Value>v</Value></Tag>";
        for (filter, prefix, tags) in [
            ("<Prefix>a/</Prefix>".into(), "a/", 0),
            ("<Filter/>".into(), "", 0),
            ("<Filter><Prefix><![CDATA[a/]]></Prefix></Filter>".into(), "a/", 0),
            (format!("<Filter>{tag}</Filter>"), "", 1),
            (
                format!(
                    "<Filter><And><Prefix>a/</Prefix>{tag}<ObjectSizeLessThan>9</ObjectSizeLessThan></And></Filter>"
                ),
                "a/",
                1,
            ),
        ] {
            let rule = parsed(&format!("{filter}<Expiration><Days>3</Days></Expiration>")).unwrap();
            assert_eq!((rule.prefix.as_str(), rule.tags.len(), rule.days), (prefix, tags, Some(3)));
            assert_eq!(parse_all(vec![describe(rule.clone())]).unwrap(), [rule]);
        }
    }

    #[test]
    fn a_rule_that_would_do_something_else_is_refused() {
        for (rule, code) in [
            ("<Transition><Days>1</Days></Transition>", "NotImplemented"),
            ("<Prefix>a</Prefix>", "InvalidRequest"),
            ("<Filter>a/</Filter><Expiration><Days>1</Days></Expiration>", "MalformedXML"),
            ("<Filter><And/></Filter><Expiration><Days>1</Days></Expiration>", "MalformedXML"),
            ("<Expiration><Days>0</Days></Expiration>", "InvalidArgument"),
            ("<Expiration><Date>2030-01-01T12:00:00Z</Date></Expiration>", "InvalidArgument"),
            (
                "<Prefix>a</Prefix><Filter><Prefix>b</Prefix></Filter><Expiration><Days>1</Days></Expiration>",
                "MalformedXML",
            ),
        ] {
            assert_eq!(parsed(rule), Err(code.into()), "{rule}");
        }
    }
}
