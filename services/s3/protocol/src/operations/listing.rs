//! Listings of objects, versions and uploads. Each page of a listing takes one query to the bucket.
//!
//! Only the continuation token of ListObjectsV2 can carry a revision, so only that listing reads all its
//! pages at the same revision. The other listings continue from a key, and read each page at the current
//! revision.
//!
//! An operator's sweeps can compact that revision at any time. A listing that is younger than
//! [`ONE_MOMENT_SECONDS`] is then refused. For an older one the bucket decides.

use std::io::Write;

use quorate_files::bucket::LISTING_EXPIRY;
use quorate_files::{Entry, Error, List, Listed, MAX_PAGE, VersionId};
use s3s::dto::{self, ChecksumType, CommonPrefix, ETag, EncodingType};
use s3s::dto::{ListMultipartUploadsInput, ListMultipartUploadsOutput, ListObjectsInput, ListObjectsOutput};
use s3s::dto::{ListObjectVersionsOutput, ListObjectsV2Input, ListObjectsV2Output};
use s3s::xml::{SerResult, Serialize, SerializeContent, Serializer};
use s3s::{Body, S3Response, S3Result};
use time::OffsetDateTime;

use super::Call;
use super::acl::owner;
use super::answer::answer;
use super::multipart::{checksum_of_upload, initiator};
use crate::action::{Action, Resource};
use crate::attributes::STANDARD;
use crate::attributes::storage_class;
use crate::checksum::kind_of;
use crate::error::{OrS3, invalid_argument};
use crate::request::Target;
use crate::text::{
    Continuation, NAMESPACE, id_text, parse_id, parse_token, parse_version, percent_encode, timestamp, token,
    version_text,
};

/// For this long, the pages of a listing show one moment or fail. Periodic sweeps keep the history as long.
const ONE_MOMENT_SECONDS: i64 = 600;

/// Returns true if a listing that began at this Unix time may go on at a later revision.
fn can_change_moment(began: Option<i64>, now: i64) -> bool {
    began.is_none_or(|began| now.saturating_sub(began) >= ONE_MOMENT_SECONDS)
}

/// Returns a listing's page size: `wanted`, capped at `MAX_PAGE`. `name` names the query parameter in errors.
pub fn page_size(name: &str, wanted: Option<i32>) -> S3Result<u32> {
    match wanted {
        Some(wanted @ ..0) => Err(invalid_argument(name, wanted, "the size of a page cannot be negative")),
        _ => Ok(wanted.map_or(MAX_PAGE, i32::unsigned_abs).min(MAX_PAGE)),
    }
}

fn list(prefix: &Option<String>, delimiter: &Option<String>, after: &Option<String>, limit: u32) -> List {
    let [prefix, delimiter, after] = [prefix, delimiter, after].map(|text| text.clone().unwrap_or_default());
    List { prefix, delimiter, after, limit, ..List::default() }
}

/// Whether a listing percent-encodes its keys. XML cannot carry every character that a key may have.
#[derive(Clone, Copy)]
struct Encoding {
    is_url: bool,
}

impl Encoding {
    fn new(wanted: Option<&EncodingType>) -> S3Result<Encoding> {
        match wanted.map(EncodingType::as_str) {
            None | Some(EncodingType::URL) => Ok(Encoding { is_url: wanted.is_some() }),
            Some(other) => Err(invalid_argument("encoding-type", other, "encoding-type can only be url")),
        }
    }

    fn key(self, key: String) -> Option<String> {
        Some(if self.is_url { percent_encode(key) } else { key })
    }

    /// Encodes the text of an XML element that the response must contain even if it is empty.
    fn always(self, text: Option<String>) -> Option<String> {
        self.key(text.unwrap_or_default())
    }

    fn unless_empty(self, text: Option<String>) -> Option<String> {
        self.key(text.filter(|text| !text.is_empty())?)
    }

    fn folders(self, folders: Vec<String>) -> Option<Vec<CommonPrefix>> {
        Some(folders.into_iter().map(|folder| CommonPrefix { prefix: self.key(folder) }).collect())
    }

    fn objects(self, entries: Vec<(String, Listed)>, has_owner: bool) -> Option<Vec<dto::Object>> {
        let object = |(key, Listed { entry: Entry { summary, .. }, storage_class, checksum })| dto::Object {
            key: self.key(key),
            size: Some(summary.size.cast_signed()),
            last_modified: Some(timestamp(summary.modified_ms)),
            e_tag: Some(ETag::Strong(summary.etag)),
            storage_class: Some(storage_class.unwrap_or_else(|| STANDARD.into()).into()),
            checksum_type: checksum.as_ref().map(kind_of).map(ChecksumType::from_static),
            checksum_algorithm: checksum.map(|it| vec![it.algorithm.into()]),
            owner: has_owner.then(owner),
            ..Default::default()
        };
        Some(entries.into_iter().map(object).collect())
    }
}

/// A page of ListObjectVersions. Versions and delete markers must form one sequence, by key and then newest
/// first: clients treat that as the history of each key, and decide from it which versions to delete. The
/// type in `s3s` has separate lists for versions and markers, so it is used only for the other fields
/// (`head`).
struct VersionsPage {
    head: ListObjectVersionsOutput,
    entries: Vec<(String, Listed)>,
    folders: Option<Vec<CommonPrefix>>,
    encoding: Encoding,
}

impl VersionsPage {
    fn write_entry<W: Write>(&self, xml: &mut Serializer<W>, key: &str, listed: &Listed) -> SerResult {
        let Listed { entry: Entry { summary, is_latest }, storage_class, checksum } = listed;
        let (key, version_id) = (self.encoding.key(key.into()), Some(version_text(summary.version())));
        let (is_latest, last_modified) = (Some(*is_latest), Some(timestamp(summary.modified_ms)));
        let owner = Some(owner());
        if summary.is_delete_marker {
            let marker = dto::DeleteMarkerEntry { key, version_id, is_latest, last_modified, owner };
            return xml.content("DeleteMarker", &marker);
        }
        let version = dto::ObjectVersion {
            key,
            version_id,
            is_latest,
            last_modified,
            owner,
            size: Some(summary.size.cast_signed()),
            e_tag: Some(ETag::Strong(summary.etag.clone())),
            storage_class: Some(storage_class.as_deref().unwrap_or(STANDARD).to_owned().into()),
            checksum_type: checksum.as_ref().map(kind_of).map(ChecksumType::from_static),
            checksum_algorithm: checksum.as_ref().map(|it| vec![it.algorithm.clone().into()]),
            ..Default::default()
        };
        xml.content("Version", &version)
    }
}

impl Serialize for VersionsPage {
    fn serialize<W: Write>(&self, xml: &mut Serializer<W>) -> SerResult {
        xml.element_with_ns("ListVersionsResult", NAMESPACE, |xml| {
            self.head.serialize_content(xml)?;
            self.entries.iter().try_for_each(|(key, entry)| self.write_entry(xml, key, entry))?;
            xml.flattened_list("CommonPrefixes", self.folders.iter().flatten())
        })
    }
}

impl Call<'_> {
    pub async fn list_objects(&self, input: ListObjectsInput) -> S3Result<ListObjectsOutput> {
        let mut bucket = self.bucket(Action::ListBucket, &input.bucket).await?;
        let encoding = Encoding::new(input.encoding_type.as_ref())?;
        let list =
            list(&input.prefix, &input.delimiter, &input.marker, page_size("max-keys", input.max_keys)?);
        let max_keys = input.max_keys.or(Some(MAX_PAGE.cast_signed()));
        let prefix = list.prefix.clone();
        let page = bucket.listed_objects(list).await.or_s3()?;
        // Without a delimiter, clients continue after the page's last key.
        let has_marker = input.delimiter.as_ref().is_some_and(|it| !it.is_empty()) || page.entries.is_empty();
        Ok(ListObjectsOutput {
            name: Some(input.bucket),
            // AWS's clients do not decode the prefix in version 1 of ListObjects, so it is encoded only if
            // XML cannot carry it.
            prefix: if prefix.contains(char::is_control) { encoding.key(prefix) } else { Some(prefix) },
            delimiter: encoding.unless_empty(input.delimiter),
            marker: encoding.always(input.marker),
            max_keys,
            is_truncated: Some(page.next.is_some()),
            next_marker: page.next.filter(|_| has_marker).and_then(|(after, _)| encoding.key(after)),
            contents: encoding.objects(page.entries, true),
            common_prefixes: encoding.folders(page.folders),
            encoding_type: input.encoding_type,
            ..Default::default()
        })
    }

    pub async fn list_objects_v2(&self, input: ListObjectsV2Input) -> S3Result<ListObjectsV2Output> {
        let mut bucket = self.bucket(Action::ListBucket, &input.bucket).await?;
        let encoding = Encoding::new(input.encoding_type.as_ref())?;
        let mut list =
            list(&input.prefix, &input.delimiter, &input.start_after, page_size("max-keys", input.max_keys)?);
        let now = OffsetDateTime::now_utc().unix_timestamp();
        let mut began = (bucket.level() >= LISTING_EXPIRY).then_some(now);
        if let Some(token) = input.continuation_token.as_ref().filter(|token| !token.is_empty()) {
            Continuation { began, revision: list.revision, after: list.after } = parse_token(token)?;
        }
        let max_keys = input.max_keys.or(Some(MAX_PAGE.cast_signed()));
        let revision = list.revision;
        let page = bucket.listed_objects(list).await.or_s3()?;
        if revision != 0 && page.revision != revision && !can_change_moment(began, now) {
            return Err(Error::ListingExpired).or_s3();
        }
        let next_token = |(after, _)| token(&Continuation { began, revision: page.revision, after });
        Ok(ListObjectsV2Output {
            name: Some(input.bucket),
            prefix: encoding.always(input.prefix),
            delimiter: encoding.unless_empty(input.delimiter),
            start_after: encoding.unless_empty(input.start_after),
            continuation_token: input.continuation_token,
            max_keys,
            key_count: Some((page.entries.len() + page.folders.len()) as i32),
            is_truncated: Some(page.next.is_some()),
            next_continuation_token: page.next.map(next_token),
            contents: encoding.objects(page.entries, input.fetch_owner == Some(true)),
            common_prefixes: encoding.folders(page.folders),
            encoding_type: input.encoding_type,
            ..Default::default()
        })
    }

    pub async fn list_object_versions(&self, target: &Target) -> S3Result<S3Response<Body>> {
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        rights.check_not_denied(Action::ListBucket, Resource::Bucket)?;
        let mut bucket = rights.open(Action::ListBucketVersions, Resource::Bucket).await?;
        let [prefix, delimiter, key_marker, version_id_marker, encoding_type] =
            ["prefix", "delimiter", "key-marker", "version-id-marker", "encoding-type"]
                .map(|name| target.parameter(name).map(String::from));
        let number = |text: &str| {
            text.parse().map_err(|_| invalid_argument("max-keys", text, "max-keys is not a number"))
        };
        let most = target.parameter("max-keys").map(number).transpose()?;
        let encoding_type = encoding_type.map(EncodingType::from);
        let encoding = Encoding::new(encoding_type.as_ref())?;
        let mut list = list(&prefix, &delimiter, &key_marker, page_size("max-keys", most)?);
        list.after_version = parse_version(version_id_marker.as_deref().filter(|id| !id.is_empty()))?;
        if let Some(id) = list.after_version.filter(|_| list.after.is_empty()).map(version_text) {
            return Err(invalid_argument("version-id-marker", id, "version-id-marker needs key-marker"));
        }
        let max_keys = most.or(Some(MAX_PAGE.cast_signed()));
        let page = bucket.listed_versions(list).await.or_s3()?;
        let head = ListObjectVersionsOutput {
            name: Some(target.bucket.clone()),
            prefix: encoding.always(prefix),
            delimiter: encoding.unless_empty(delimiter),
            key_marker: encoding.always(key_marker),
            version_id_marker: Some(version_id_marker.unwrap_or_default()),
            max_keys,
            is_truncated: Some(page.next.is_some()),
            next_version_id_marker: page.next.as_ref().and_then(|(_, version)| version.map(version_text)),
            next_key_marker: page.next.and_then(|(after, _)| encoding.key(after)),
            encoding_type,
            ..Default::default()
        };
        answer(&VersionsPage {
            head,
            entries: page.entries,
            folders: encoding.folders(page.folders),
            encoding,
        })
    }

    pub async fn list_multipart_uploads(
        &self,
        input: ListMultipartUploadsInput,
    ) -> S3Result<ListMultipartUploadsOutput> {
        let mut bucket = self.bucket(Action::ListBucketMultipartUploads, &input.bucket).await?;
        let encoding = Encoding::new(input.encoding_type.as_ref())?;
        let mut list = list(
            &input.prefix,
            &input.delimiter,
            &input.key_marker,
            page_size("max-uploads", input.max_uploads)?,
        );
        if let Some(id) =
            input.upload_id_marker.as_ref().filter(|id| !id.is_empty() && !list.after.is_empty())
        {
            let id = parse_id(id).ok_or_else(|| {
                invalid_argument("upload-id-marker", id, "the marker is not the id of an upload")
            })?;
            list.after_version = Some(VersionId::Number(id));
        }
        let max_uploads = Some(list.limit.cast_signed());
        let page = bucket.uploads(list).await.or_s3()?;
        // Unlike the other listings, this one has markers on its last page, too.
        let last = page.entries.last().map(|(key, upload)| (key.clone(), Some(VersionId::Number(upload.id))));
        let (next_key, next_id) = page.next.clone().or(last).unwrap_or_default();
        let describe = |(key, upload): (String, quorate_files::Upload)| {
            let (checksum_algorithm, checksum_type) = checksum_of_upload(&upload.attributes);
            dto::MultipartUpload {
                key: encoding.key(key),
                upload_id: Some(id_text(upload.id)),
                initiated: Some(timestamp(upload.began_ms)),
                initiator: Some(initiator()),
                owner: Some(owner()),
                storage_class: Some(storage_class(&upload.attributes).to_owned().into()),
                checksum_algorithm,
                checksum_type,
            }
        };
        Ok(ListMultipartUploadsOutput {
            bucket: Some(input.bucket),
            prefix: encoding.unless_empty(input.prefix),
            delimiter: encoding.unless_empty(input.delimiter),
            key_marker: encoding.always(input.key_marker),
            upload_id_marker: Some(input.upload_id_marker.unwrap_or_default()),
            max_uploads,
            is_truncated: Some(page.next.is_some()),
            next_upload_id_marker: Some(next_id.map(version_text).unwrap_or_default()),
            next_key_marker: encoding.key(next_key),
            uploads: Some(page.entries.into_iter().map(describe).collect()),
            common_prefixes: encoding.folders(page.folders),
            encoding_type: input.encoding_type,
            ..Default::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_may_change_its_moment_only_after_ten_minutes() {
        let began = [Some(1_005), Some(1_000), Some(401), Some(400), None];
        assert_eq!(began.map(|began| can_change_moment(began, 1_000)), [false, false, false, true, true]);
    }
}
