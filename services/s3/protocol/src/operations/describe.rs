//! GetObjectAttributes.

use quorate_files::{Checksum, Object, ObjectPart};
use s3s::dto::{self, GetObjectAttributesOutput, GetObjectAttributesParts};
use s3s::xml::{SerResult, Serialize, SerializeContent, Serializer};
use s3s::{Body, S3Response, S3Result};

use super::Call;
use super::answer::{answer, with_header};
use super::listing::page_size;
use crate::action::Action;
use crate::attributes::storage_class;
use crate::checksum::{checksum_fields, checksum_of_part, fill, kind_of};
use crate::conditions::{OF_READ, unmodified_by};
use crate::error::invalid_argument;
use crate::request::Target;
use crate::text::{NAMESPACE, http_date, timestamp};

const WANTED: &str = "x-amz-object-attributes";

/// The answer to `GetObjectAttributes`. Only there does an ETag have no quotes, which `s3s` cannot express.
#[derive(Default)]
struct Description {
    etag: Option<String>,
    rest: GetObjectAttributesOutput,
}

impl Serialize for Description {
    fn serialize<W: std::io::Write>(&self, xml: &mut Serializer<W>) -> SerResult {
        xml.element_with_ns("GetObjectAttributesResponse", NAMESPACE, |xml| {
            self.etag.iter().try_for_each(|etag| xml.content("ETag", etag))?;
            self.rest.serialize_content(xml)
        })
    }
}

impl Call<'_> {
    pub async fn get_object_attributes(&self, target: &Target) -> S3Result<S3Response<Body>> {
        let rights = self.gate.rights(self.caller(), &target.bucket).await?;
        let found =
            rights.find(Action::GetObjectAttributes, &target.key, target.parameter("versionId")).await?;
        let Object { summary, attributes, .. } = &found.object;
        self.check_read_key(attributes)?;
        let lists =
            Vec::from_iter(self.headers.get_all(WANTED).iter().map(|it| it.to_str().unwrap_or_default()));
        let mut description = Description::default();
        let Description { etag, rest } = &mut description;
        for name in lists.join(",").split(',') {
            match name.trim() {
                "ETag" => *etag = Some(summary.etag.clone()),
                "ObjectSize" => rest.object_size = Some(summary.size.cast_signed()),
                "StorageClass" => rest.storage_class = Some(storage_class(attributes).to_owned().into()),
                "ObjectParts" => rest.object_parts = self.describe_parts(&found.object)?,
                "Checksum" => rest.checksum = attributes.checksum.as_ref().map(describe_checksum),
                other => {
                    let rule = "an attribute is ETag, Checksum, ObjectParts, StorageClass or ObjectSize";
                    return Err(invalid_argument(WANTED, other, rule));
                }
            }
        }
        let response = match unmodified_by(&self.headers, OF_READ, summary)? {
            Some(_) => S3Response::with_status(Body::empty(), http::StatusCode::NOT_MODIFIED),
            None => answer(&description)?,
        };
        let response =
            with_header(response, "last-modified", Some(http_date(&timestamp(summary.modified_ms))));
        Ok(with_header(response, "x-amz-version-id", found.version_id))
    }

    fn describe_parts(&self, object: &Object) -> S3Result<Option<GetObjectAttributesParts>> {
        let number = |name| {
            let parse = |text: &str| {
                text.parse::<i32>()
                    .map_err(|_| invalid_argument(name, text, format!("{name} is not a number")))
            };
            self.optional(name).map(parse).transpose()
        };
        let after = number("x-amz-part-number-marker")?.unwrap_or(0);
        let limit = page_size("x-amz-max-parts", number("x-amz-max-parts")?)?;
        let all = object.parts();
        // S3 lists parts only if they have checksums. Here they are always listed, because clients of release
        // 0.3 may rely on that.
        if all.is_empty() {
            return Ok(None);
        }
        let describe = |part: &ObjectPart| {
            let mut described = dto::ObjectPart {
                part_number: Some(part.number.cast_signed()),
                size: Some(part.size.cast_signed()),
                ..Default::default()
            };
            fill(checksum_fields!(described), checksum_of_part(object, part).as_ref());
            described
        };
        let mut later = all.iter().filter(|part| part.number.cast_signed() > after);
        let parts: Vec<_> = later.by_ref().take(limit as usize).map(describe).collect();
        Ok(Some(GetObjectAttributesParts {
            part_number_marker: Some(after),
            next_part_number_marker: parts.last().map_or(Some(0), |part| part.part_number),
            max_parts: Some(limit.cast_signed()),
            is_truncated: Some(limit > 0 && later.next().is_some()),
            parts: Some(parts),
            total_parts_count: Some(all.len() as i32),
        }))
    }
}

/// Converts a checksum. In this operation, S3 omits the suffix `-N` with the number of parts.
fn describe_checksum(checksum: &Checksum) -> dto::Checksum {
    let checksum_type = Some(dto::ChecksumType::from_static(kind_of(checksum)));
    let mut described = dto::Checksum { checksum_type, ..Default::default() };
    let value = checksum.value.split('-').next().unwrap_or_default().into();
    fill(checksum_fields!(described), Some(&Checksum { value, ..checksum.clone() }));
    described
}
