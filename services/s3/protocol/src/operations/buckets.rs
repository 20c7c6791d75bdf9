//! Buckets, with their versioning and CORS rules.

use bytes::Bytes;
use quorate_files::{Bucket, Command, Error, Info, Versioning};
use s3s::dto::{self, *};
use s3s::{S3Result, s3_error};

use super::Call;
use super::acl::owner;
use super::tags::bucket_tags;
use crate::access::{CORS, LOCATION, ListedBucket, MFA_DELETE, Regions, TAGS};
use crate::action::{Action, Resource};
use crate::cache::await_expiry;
use crate::cors;
use crate::error::{OrS3, from_files, invalid_argument};
use crate::request::REGION;
use crate::text::{from_xml, timestamp, to_xml};
use crate::xml::schema::NewBucket;

/// The maximum size of the CORS rules, as in S3.
const MAX_DOCUMENT_BYTES: usize = 64 << 10;

/// Returns true if S3 would create a bucket with this name. The name must already be valid in a request's
/// address. Existing buckets are not held to these stricter rules.
fn is_name_for_new_bucket(name: &str) -> bool {
    let is_number = |label: &str| label.len() <= 3 && label.bytes().all(|byte| byte.is_ascii_digit());
    let is_address = name.split('.').count() == 4 && name.split('.').all(is_number);
    let is_reserved = name.starts_with("sthree-")
        || ["-s3alias", "--ol-s3", ".mrap", "--x-s3", "--table-s3"].iter().any(|end| name.ends_with(end));
    !(is_address || is_reserved || name.contains(".-") || name.contains("-."))
}

/// Returns true if a new bucket records this `LocationConstraint`. Clients sign their requests for the
/// location that they read back, so a name that is not valid in a signature is treated as [`REGION`]. The
/// exception is `EU`, S3's old name of a region.
fn is_other_region(name: &str) -> bool {
    let is_plain = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    name == "EU" || is_plain && (1..64).contains(&name.len()) && name != REGION
}

impl Call<'_> {
    /// Checks that the caller may perform `action` on the bucket itself, and returns the bucket.
    pub(super) async fn bucket(&self, action: Action, name: &str) -> S3Result<Bucket> {
        self.gate.open(self.caller(), action, name, Resource::Bucket).await
    }

    pub(super) async fn info(&self, action: Action, bucket: &str) -> S3Result<Info> {
        self.bucket(action, bucket).await?.info().await.or_s3()
    }

    pub(super) async fn document(&self, action: Action, bucket: &str, name: &str) -> S3Result<Option<Bytes>> {
        self.bucket(action, bucket).await?.document(name).await.or_s3()
    }

    pub(super) async fn set_document(
        &self,
        action: Action,
        bucket: &str,
        name: &str,
        text: Option<Bytes>,
    ) -> S3Result {
        self.gate.rights(self.caller(), bucket).await?.set_document(action, name, text).await
    }

    pub async fn list_buckets(&self, input: ListBucketsInput) -> S3Result<ListBucketsOutput> {
        let limit = match input.max_buckets {
            None => usize::MAX,
            Some(limit @ 1..=10_000) => limit as usize,
            Some(limit) => return Err(invalid_argument("max-buckets", limit, "max-buckets is 1 to 10000")),
        };
        let (prefix, after) =
            (input.prefix.as_deref().unwrap_or_default(), input.continuation_token.as_deref());
        let regions = match &input.bucket_region {
            Some(region) => Regions::Only(region),
            None if input == ListBucketsInput::default() => Regions::Omitted,
            None => Regions::Shown,
        };
        let is_wanted = |name: &str| name.starts_with(prefix) && Some(name) > after;
        let (buckets, has_more) = self.gate.buckets(self.caller(), is_wanted, regions, limit).await?;
        let continuation_token = buckets.last().filter(|_| has_more).map(|bucket| bucket.name.clone());
        let listed = |ListedBucket { name, created_ms, region }| dto::Bucket {
            name: Some(name),
            creation_date: Some(timestamp(created_ms)),
            bucket_region: region,
        };
        let buckets = Some(buckets.into_iter().map(listed).collect());
        Ok(ListBucketsOutput { buckets, continuation_token, owner: Some(owner()), prefix: input.prefix })
    }

    pub async fn create_bucket(&self, name: &str, new: NewBucket) -> S3Result {
        if new.is_directory_bucket {
            return Err(s3_error!(NotImplemented, "there are no directory buckets: every bucket can rename"));
        }
        let rights = self.gate.rights(self.caller(), name).await?;
        if !is_name_for_new_bucket(name) && !self.gate.has_bucket(name).await? {
            return Err(s3_error!(
                InvalidBucketName,
                "a new bucket's name has no dash next to a dot, and is neither like an IP address nor reserved"
            ));
        }
        let tags = bucket_tags(new.tags)?;
        let acls = self.acls_of_new_bucket()?;
        let locks = self.wants_lock()?;
        let is_new = rights.create_bucket().await?;
        // In us-east-1, creating one's own bucket again succeeds.
        if !is_new && (tags.is_some() || (locks && !self.awaits_lock(name).await?)) {
            return Err(from_files(Error::BucketExists));
        }
        rights.init_acls(acls, is_new).await?;
        if is_new && is_other_region(&new.location) {
            rights.set_document(Action::CreateBucket, LOCATION, Some(new.location.into())).await?;
        }
        if locks {
            self.lock_new_bucket(name).await?;
        }
        match tags {
            Some(_) => self.set_document(Action::PutBucketTagging, name, TAGS, tags).await,
            None => Ok(()),
        }
    }

    pub async fn head_bucket(&self, input: HeadBucketInput) -> S3Result<HeadBucketOutput> {
        self.info(Action::ListBucket, &input.bucket).await?;
        Ok(HeadBucketOutput { access_point_alias: Some(false), ..Default::default() })
    }

    pub async fn delete_bucket(&self, input: DeleteBucketInput) -> S3Result<DeleteBucketOutput> {
        self.gate.rights(self.caller(), &input.bucket).await?.delete_bucket().await?;
        Ok(Default::default())
    }

    /// Serves `GetBucketLocation`. An empty location in the answer means [`REGION`].
    pub async fn get_bucket_location(
        &self,
        input: GetBucketLocationInput,
    ) -> S3Result<GetBucketLocationOutput> {
        let name = self.document(Action::GetBucketLocation, &input.bucket, LOCATION).await?;
        let location_constraint = name.map(|name| String::from_utf8_lossy(&name).into_owned().into());
        Ok(GetBucketLocationOutput { location_constraint })
    }

    pub async fn get_bucket_versioning(
        &self,
        input: GetBucketVersioningInput,
    ) -> S3Result<GetBucketVersioningOutput> {
        let mut bucket = self.bucket(Action::GetBucketVersioning, &input.bucket).await?;
        let mfa_delete = bucket.document(MFA_DELETE).await.or_s3()?;
        let status = match bucket.info().await.or_s3()?.versioning {
            Versioning::Off => None,
            Versioning::Enabled => Some(BucketVersioningStatus::ENABLED),
            Versioning::Suspended => Some(BucketVersioningStatus::SUSPENDED),
        };
        Ok(GetBucketVersioningOutput {
            status: status.map(BucketVersioningStatus::from_static),
            mfa_delete: mfa_delete.map(|_| MFADeleteStatus::from_static(MFADeleteStatus::DISABLED)),
        })
    }

    pub async fn put_bucket_versioning(&self, name: &str, given: VersioningConfiguration) -> S3Result {
        let mut bucket = self.bucket(Action::PutBucketVersioning, name).await?;
        let VersioningConfiguration { status, mfa_delete } = given;
        if mfa_delete.as_ref().is_some_and(|it| it.as_str() != MFADelete::DISABLED) {
            return Err(s3_error!(NotImplemented, "MfaDelete is not supported"));
        }
        let versioning = match status.as_ref().map(BucketVersioningStatus::as_str) {
            Some(BucketVersioningStatus::ENABLED) => Versioning::Enabled,
            Some(BucketVersioningStatus::SUSPENDED) => Versioning::Suspended,
            _ => return Err(s3_error!(MalformedXML, "the Status of versioning is Enabled or Suspended")),
        };
        let result = bucket.execute(Command::SetVersioning(versioning)).await;
        self.gate.forget(name);
        result.or_s3()?;
        if mfa_delete.is_some() {
            let text = Some(MFADelete::DISABLED.into());
            bucket.execute(Command::SetDocument { name: MFA_DELETE.into(), text }).await.or_s3()?;
        }
        Ok(())
    }

    pub async fn get_bucket_cors(&self, input: GetBucketCorsInput) -> S3Result<GetBucketCorsOutput> {
        let text = self.document(Action::GetBucketCORS, &input.bucket, CORS).await?;
        let text = text.ok_or_else(|| s3_error!(NoSuchCORSConfiguration, "the bucket has no CORS rules"))?;
        Ok(GetBucketCorsOutput { cors_rules: Some(from_xml::<CORSConfiguration>(&text)?.cors_rules) })
    }

    pub async fn put_bucket_cors(&self, name: &str, rules: CORSConfiguration) -> S3Result {
        cors::validate(&rules)?;
        let text = to_xml(&rules)?;
        if text.len() > MAX_DOCUMENT_BYTES {
            return Err(s3_error!(
                MaxMessageLengthExceeded,
                "CORS rules have {MAX_DOCUMENT_BYTES} bytes at most"
            ));
        }
        self.set_document(Action::PutBucketCORS, name, CORS, Some(text)).await?;
        await_expiry().await;
        Ok(())
    }

    pub async fn delete_bucket_cors(&self, input: DeleteBucketCorsInput) -> S3Result<DeleteBucketCorsOutput> {
        self.set_document(Action::PutBucketCORS, &input.bucket, CORS, None).await?;
        await_expiry().await;
        Ok(Default::default())
    }
}
