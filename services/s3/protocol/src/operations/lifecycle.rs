//! Converts lifecycle rules between S3's form and the form that a bucket stores. There is only one storage
//! class, so transitions between classes are not supported.

use quorate_files::{Command, Rule};
use s3s::dto::*;
use s3s::{S3Result, s3_error};

use super::Call;
use crate::action::Action;
use crate::attributes::{MAX_OBJECT_TAGS, from_tag_set, to_tag_set};
use crate::error::OrS3;
use crate::text::{seconds, timestamp};

/// The maximum number of lifecycle rules, as in S3.
const MAX_RULES: usize = 1000;
const MAX_ID_BYTES: usize = 255;

impl Call<'_> {
    pub async fn get_bucket_lifecycle_configuration(
        &self,
        input: GetBucketLifecycleConfigurationInput,
    ) -> S3Result<GetBucketLifecycleConfigurationOutput> {
        let rules =
            self.bucket(Action::GetLifecycleConfiguration, &input.bucket).await?.lifecycle().await.or_s3()?;
        if rules.is_empty() {
            return Err(s3_error!(NoSuchLifecycleConfiguration, "the bucket has no lifecycle rules"));
        }
        let rules = Some(rules.into_iter().map(describe).collect());
        Ok(GetBucketLifecycleConfigurationOutput { rules, ..Default::default() })
    }

    pub async fn put_bucket_lifecycle(&self, name: &str, given: BucketLifecycleConfiguration) -> S3Result {
        let mut bucket = self.bucket(Action::PutLifecycleConfiguration, name).await?;
        bucket.execute(Command::SetLifecycle(parse_all(given.rules)?)).await.map(drop).or_s3()
    }

    pub async fn delete_bucket_lifecycle(
        &self,
        input: DeleteBucketLifecycleInput,
    ) -> S3Result<DeleteBucketLifecycleOutput> {
        let mut bucket = self.bucket(Action::PutLifecycleConfiguration, &input.bucket).await?;
        bucket.execute(Command::SetLifecycle(Vec::new())).await.or_s3()?;
        Ok(Default::default())
    }
}

fn parse_all(given: Vec<LifecycleRule>) -> S3Result<Vec<Rule>> {
    if !(1..=MAX_RULES).contains(&given.len()) {
        return Err(s3_error!(MalformedXML, "a lifecycle configuration has 1 to {MAX_RULES} rules"));
    }
    let mut rules: Vec<Rule> = Vec::new();
    for (number, mut given) in (1..).zip(given) {
        let id = given.id.take().filter(|id| !id.is_empty()).unwrap_or_else(|| format!("unnamed-{number}"));
        if id.len() > MAX_ID_BYTES || rules.iter().any(|rule| rule.id == id) {
            return Err(s3_error!(
                InvalidArgument,
                "each rule has an ID of its own, of at most {MAX_ID_BYTES} bytes"
            ));
        }
        rules.push(Rule { id, ..parse(given)? });
    }
    Ok(rules)
}

fn positive(name: &str, value: Option<i32>) -> S3Result<Option<u32>> {
    match value {
        Some(..=0) => Err(s3_error!(InvalidArgument, "{name} must be at least 1")),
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
