//! A bucket's default encryption (`?encryption`), and the keys that requests need for existing objects.

use http::StatusCode;
use quorate_files::{Attributes, Bucket};
use quorate_s3_encryption::{BucketDefault, Cipher, Envelope, Error};
use s3s::dto::{self, ServerSideEncryptionByDefault, ServerSideEncryptionConfiguration};
use s3s::{S3Result, s3_error};

use super::Call;
use crate::action::{Action, Resource};
use crate::encryption::{AES256, OF_OBJECT, SERVER_SIDE, customer_key, is_by_customer, no_kms};
use crate::error::{Detailed, OrS3, custom};

fn parse(configuration: &ServerSideEncryptionConfiguration) -> S3Result<BucketDefault> {
    let malformed = || s3_error!(MalformedXML, "there must be one rule, with the SSEAlgorithm AES256");
    let [rule] = &configuration.rules[..] else { return Err(malformed()) };
    let default = rule.apply_server_side_encryption_by_default.as_ref().ok_or_else(malformed)?;
    match default.sse_algorithm.as_str() {
        AES256 if default.kms_master_key_id.as_ref().is_some_and(|id| !id.is_empty()) => {
            let error = s3_error!(InvalidArgument, "KMSMasterKeyID does not apply to AES256");
            Err(error.with("ArgumentName", "ApplyServerSideEncryptionByDefault"))
        }
        AES256 if rule.bucket_key_enabled == Some(true) => Ok(BucketDefault::OnWithBucketKey),
        AES256 => Ok(BucketDefault::On),
        "aws:kms" | "aws:kms:dsse" => Err(no_kms()),
        _ => Err(malformed()),
    }
}

impl Call<'_> {
    /// Checks that the headers `names` have the object's customer key, or no key if the object needs none.
    /// Returns the cipher in the first case.
    pub(super) fn check_customer_key(
        &self,
        attributes: &Attributes,
        names: [&str; 3],
    ) -> S3Result<Option<Cipher>> {
        match (customer_key(&self.headers, names, self.is_tls())?, is_by_customer(attributes)) {
            (None, false) => Ok(None),
            (None, true) => Err(Error::MissingCustomerKey).or_s3(),
            (Some(key), true) => Cipher::open(&key, attributes).map(Some).or_s3(),
            (Some(_), false) => {
                Err(s3_error!(InvalidRequest, "the object is not encrypted with a customer's key"))
            }
        }
    }

    /// Checks the encryption headers of a read.
    pub(super) fn check_read_key(&self, attributes: &Attributes) -> S3Result<Option<Cipher>> {
        if let Some(value) = self.optional(SERVER_SIDE) {
            let error = s3_error!(InvalidArgument, "a read does not take {SERVER_SIDE}");
            return Err(error.with("ArgumentName", SERVER_SIDE).with("ArgumentValue", value));
        }
        self.check_customer_key(attributes, OF_OBJECT)
    }

    /// Returns the cipher of an encrypted object. That is `customers`, the result of `check_customer_key`, if
    /// it is set (SSE-C). Otherwise the object's key is unwrapped with the bucket's.
    pub(super) async fn cipher(
        &self,
        customers: Option<Cipher>,
        bucket: &mut Bucket,
        attributes: &Attributes,
    ) -> S3Result<Option<Cipher>> {
        match customers {
            Some(cipher) => Ok(Some(cipher)),
            None => self.gate.encryption.open(bucket, attributes).await.or_s3(),
        }
    }

    async fn open_encryption(&self, action: Action, bucket: &str) -> S3Result<Bucket> {
        self.gate.open(self.caller(), action, bucket, Resource::Bucket).await
    }

    pub async fn put_bucket_encryption(
        &self,
        bucket: &str,
        configuration: ServerSideEncryptionConfiguration,
    ) -> S3Result {
        let mut bucket = self.open_encryption(Action::PutEncryptionConfiguration, bucket).await?;
        self.gate.encryption.set_default(&mut bucket, parse(&configuration)?).await.or_s3()
    }

    pub async fn delete_bucket_encryption(
        &self,
        input: dto::DeleteBucketEncryptionInput,
    ) -> S3Result<dto::DeleteBucketEncryptionOutput> {
        let mut bucket = self.open_encryption(Action::PutEncryptionConfiguration, &input.bucket).await?;
        self.gate.encryption.set_default(&mut bucket, BucketDefault::Off).await.or_s3()?;
        Ok(Default::default())
    }

    pub async fn get_bucket_encryption(
        &self,
        input: dto::GetBucketEncryptionInput,
    ) -> S3Result<dto::GetBucketEncryptionOutput> {
        let mut bucket = self.open_encryption(Action::GetEncryptionConfiguration, &input.bucket).await?;
        let default = Envelope::read(&mut bucket).await.or_s3()?.map_or(BucketDefault::Off, |it| it.default);
        if default == BucketDefault::Off {
            let code = "ServerSideEncryptionConfigurationNotFoundError";
            let error = custom(code, StatusCode::NOT_FOUND, "the bucket has no default encryption");
            return Err(error.with("BucketName", input.bucket));
        }
        let rules = vec![dto::ServerSideEncryptionRule {
            apply_server_side_encryption_by_default: Some(ServerSideEncryptionByDefault {
                kms_master_key_id: None,
                sse_algorithm: dto::ServerSideEncryption::from_static(AES256),
            }),
            bucket_key_enabled: Some(default == BucketDefault::OnWithBucketKey),
        }];
        let configuration = ServerSideEncryptionConfiguration { rules };
        Ok(dto::GetBucketEncryptionOutput { server_side_encryption_configuration: Some(configuration) })
    }
}
