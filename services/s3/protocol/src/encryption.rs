//! Decides how an object is encrypted, and finds its key. The cryptography is in [`quorate_s3_encryption`].

mod headers;

use quorate_files::system::ENCRYPTION;
use quorate_files::{Attributes, Bucket, Command, ObjectStore, levels};
use quorate_s3_encryption::{BucketDefault, Cipher, Envelope, Error, Key, Keyring, MasterKeys, Mode};
use s3s::{S3Error, S3ErrorCode as Code, S3Result};

use crate::KEYS_BUCKET;
use crate::cache::{Cache, LIFETIME};
use crate::error::{OrS3, from_files};
pub use headers::{AES256, OF_OBJECT, OF_SOURCE, SERVER_SIDE, customer_key, no_kms, set_headers, wanted};

/// The encryption that a request asks for.
pub enum Wanted {
    BucketDefault,
    BucketKey,
    /// The bucket's key, for a copy of an encrypted object that asks for nothing.
    Inherited,
    CustomerKey(Key),
}

/// A member's access to the keys of buckets and objects.
pub struct Encryption {
    pub keyring: Keyring,
    /// Caches, by bucket id, whether a bucket encrypts by default. This saves unencrypted uploads a query.
    has_default: Cache<bool>,
    /// The buckets' keys, by bucket id. This cache is used only for objects and uploads that already exist.
    keys: Cache<Key>,
}

pub fn is_by_customer(attributes: &Attributes) -> bool {
    Mode::of(attributes) == Some(Mode::Customer)
}

impl Encryption {
    pub(crate) fn new(files: ObjectStore, master_keys: MasterKeys) -> Encryption {
        let keyring = Keyring::new(files, master_keys, KEYS_BUCKET);
        Encryption { keyring, has_default: Cache::default(), keys: Cache::default() }
    }

    /// Creates the cipher for a new object if the bucket encrypts by default. The object must then be written
    /// through the same `bucket` handle.
    pub async fn by_default(
        &self,
        bucket: &mut Bucket,
        attributes: &mut Attributes,
    ) -> Result<Option<Cipher>, Error> {
        let id = bucket.id().to_string();
        let is_on = |envelope: &Envelope| envelope.default != BucketDefault::Off;
        let has_default = self
            .has_default
            .get(&id, || async { Envelope::read(bucket).await.map(|it| it.filter(is_on).is_some()) });
        if !has_default.await? {
            return Ok(None);
        }
        let Some(envelope) = Envelope::read(bucket).await?.filter(is_on) else { return Ok(None) };
        Cipher::create(Mode::Bucket, &self.keyring.open(&envelope)?, attributes).map(Some)
    }

    pub(crate) async fn create(
        &self,
        bucket: &mut Bucket,
        wanted: Wanted,
        attributes: &mut Attributes,
    ) -> Result<Option<Cipher>, Error> {
        let (mode, key) = match wanted {
            Wanted::BucketDefault => return self.by_default(bucket, attributes).await,
            Wanted::BucketKey => (Mode::Bucket, Box::pin(self.keyring.ensure_key(bucket)).await?),
            Wanted::Inherited => match Box::pin(self.keyring.ensure_key(bucket)).await {
                Err(Error::NoMasterKey) => return Err(Error::PlaintextCopy),
                key => (Mode::Bucket, key?),
            },
            Wanted::CustomerKey(_) if bucket.level() < levels::OBJECT_ENCRYPTION => {
                return Err(Error::NotUpgraded);
            }
            Wanted::CustomerKey(key) => (Mode::Customer, key),
        };
        Cipher::create(mode, &key, attributes).map(Some)
    }

    /// Gives a key to an upload that has begun without one. Of concurrent calls the first wins, so the upload
    /// must be read again.
    pub(crate) async fn encrypt_upload(
        &self,
        bucket: &mut Bucket,
        key: &str,
        upload: u64,
    ) -> Result<(), Error> {
        if bucket.level() < levels::MIXED_UPLOADS {
            return Err(Error::PlaintextUpload);
        }
        let mut attributes = Attributes::default();
        self.create(bucket, Wanted::Inherited, &mut attributes).await?;
        let encryption = attributes.system(ENCRYPTION).ok_or(Error::Damaged)?.into();
        bucket.execute(Command::EncryptUpload { key: key.into(), upload, encryption }).await?;
        Ok(())
    }

    /// Returns the cipher of an object or upload that was read through `bucket`. Fails if it is encrypted
    /// with a customer's key.
    pub async fn open(&self, bucket: &mut Bucket, attributes: &Attributes) -> Result<Option<Cipher>, Error> {
        match Mode::of(attributes) {
            None => Ok(None),
            Some(Mode::Customer) => Err(Error::MissingCustomerKey),
            Some(Mode::Bucket) => {
                let id = bucket.id().to_string();
                let key = self.keys.get(&id, || async {
                    self.keyring.open(&Envelope::read(bucket).await?.ok_or(Error::Damaged)?)
                });
                Cipher::open(&key.await?, attributes).map(Some)
            }
        }
    }

    /// Sets a bucket's default encryption, and returns once every member applies it.
    pub(crate) async fn set_default(&self, bucket: &mut Bucket, default: BucketDefault) -> Result<(), Error> {
        self.keyring.set_default(bucket, default).await?;
        self.await_default(default).await;
        Ok(())
    }

    /// Waits until every member applies the default encryption that has just been stored for a bucket.
    pub async fn await_default(&self, default: BucketDefault) {
        if default != BucketDefault::Off {
            // Wait until the members' cached defaults have expired, as with a lease. The margin is for clocks
            // that differ in speed.
            tokio::time::sleep(LIFETIME + LIFETIME / 10).await;
        }
    }
}

impl<T> OrS3<T> for Result<T, Error> {
    fn or_s3(self) -> S3Result<T> {
        self.map_err(|error| {
            let code = match error {
                Error::Files(error) => return from_files(error),
                Error::NoMasterKey | Error::NotUpgraded => Code::NotImplemented,
                // A retry may reach a member that has the key.
                Error::MissingMasterKey(_) => Code::ServiceUnavailable,
                Error::MissingCustomerKey | Error::PlaintextCopy | Error::PlaintextUpload => {
                    Code::InvalidRequest
                }
                Error::WrongCustomerKey => Code::AccessDenied,
                _ => Code::InternalError,
            };
            S3Error::with_message(code, error.to_string())
        })
    }
}
