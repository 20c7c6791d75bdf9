//! Answers "there is none" for the settings of a bucket that this server lacks, each in Amazon's form. Tools
//! read all of them to describe a bucket.

use http::StatusCode;
use s3s::{Body, S3Response, S3Result, s3_error};

use super::Call;
use super::answer::{no_content, with_header};
use crate::action::Action;
use crate::error::custom;
use crate::keys::Access;
use crate::request::Target;
use crate::text::{DECLARATION, NAMESPACE};

enum Absence {
    /// Answer with the status 404 and this S3 error code.
    Error(&'static str),
    /// Answer with a fixed XML document, given as the name of its root element and that element's content.
    Document(&'static str, &'static str),
    /// For a setting that is a list of configurations with ids: answer a listing with this root element, left
    /// empty, and a request for one id with 404.
    List(&'static str),
}

fn absence(setting: &str) -> Option<(Action, Absence)> {
    use Absence::{Document, Error, List};
    Some(match setting {
        "accelerate" => (Action::GetAccelerateConfiguration, Document("AccelerateConfiguration", "")),
        "analytics" => (Action::GetAnalyticsConfiguration, List("ListBucketAnalyticsConfigurationResult")),
        "intelligent-tiering" => (
            Action::GetIntelligentTieringConfiguration,
            List("ListBucketIntelligentTieringConfigurationsOutput"),
        ),
        "inventory" => (Action::GetInventoryConfiguration, List("ListInventoryConfigurationsResult")),
        "logging" => (Action::GetBucketLogging, Document("BucketLoggingStatus", "")),
        "metrics" => (Action::GetMetricsConfiguration, List("ListMetricsConfigurationsResult")),
        "notification" => (Action::GetBucketNotification, Document("NotificationConfiguration", "")),
        "publicAccessBlock" => {
            (Action::GetBucketPublicAccessBlock, Error("NoSuchPublicAccessBlockConfiguration"))
        }
        "replication" => {
            (Action::GetReplicationConfiguration, Error("ReplicationConfigurationNotFoundError"))
        }
        "requestPayment" => (
            Action::GetBucketRequestPayment,
            Document("RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>"),
        ),
        "website" => (Action::GetBucketWebsite, Error("NoSuchWebsiteConfiguration")),
        // These settings have no policy action. Like `GetBucketLocation`, they reveal only that the bucket
        // exists.
        "abac" => (Action::GetBucketLocation, Document("AbacStatus", "<Status>Disabled</Status>")),
        "default-storage-class" => (
            Action::GetBucketLocation,
            Document(
                "DefaultStorageClassConfiguration",
                "<DefaultStorageClass>STANDARD</DefaultStorageClass>",
            ),
        ),
        "metadataConfiguration" => (Action::GetBucketLocation, Error("MetadataConfigurationNotFound")),
        "metadataTable" => (Action::GetBucketLocation, Error("MetadataTableConfigurationNotFound")),
        _ => return None,
    })
}

impl Call<'_> {
    pub async fn absent_setting(
        &self,
        setting: &str,
        target: &Target,
        is_delete: bool,
    ) -> S3Result<S3Response<Body>> {
        let (action, absence) =
            absence(setting).ok_or_else(|| s3_error!(NotImplemented, "?{setting} is not supported"))?;
        self.info(action, &target.bucket).await?;
        if is_delete {
            self.gate.rights(self.caller(), &target.bucket).await?.check_any(Access::Admin)?;
        }
        let none = |code| custom(code, StatusCode::NOT_FOUND, format!("the bucket has no setting {setting}"));
        let (root, content) = match absence {
            Absence::List(_) if is_delete || target.parameter("id").is_some() => {
                return Err(none("NoSuchConfiguration"));
            }
            _ if is_delete => return Ok(no_content()),
            Absence::Error(code) => return Err(none(code)),
            Absence::List(root) => (root, "<IsTruncated>false</IsTruncated>"),
            Absence::Document(root, content) => (root, content),
        };
        let xml = format!("{DECLARATION}<{root} xmlns=\"{NAMESPACE}\">{content}</{root}>");
        Ok(with_header(S3Response::new(xml.into()), "content-type", Some("application/xml".into())))
    }
}
