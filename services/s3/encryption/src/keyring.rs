//! The keys of buckets, and the rotation of the master key.
//!
//! Invariants:
//! 1. A bucket's key never changes. Its document is written only by compare-and-set, and never removed.
//! 2. Keys are wrapped only by the cluster's *current* master key, whose id is recorded at its first use. So
//!    a member with a different master key refuses to encrypt, since no other member could read the result.
//! 3. The same [`Bucket`] value reads the key and then writes the object. The read binds that value to one
//!    bucket, so the object cannot end up in a later bucket of the same name, which has another key.

use bytes::Bytes;
use quorate_files::{self as files, Bucket, Command, ObjectStore, Saved, levels};

use crate::{Error, Key, MasterKeys};

/// The name of the document in which each bucket stores its [`Envelope`].
const ENVELOPE: &str = "encryption";

/// The name of the document, in an internal bucket, that stores the id of the current master key.
const CURRENT: &str = files::MASTER_KEY_DOCUMENT;

pub const PURPOSE: &str = "bucket key";

const MAX_ATTEMPTS: usize = 8;

/// Says whether a bucket encrypts objects whose requests do not ask for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketDefault {
    Off,
    On,
    /// Like `On`, and written with S3's `BucketKeyEnabled`, which clients expect to read back.
    OnWithBucketKey,
}

/// A bucket's wrapped key, and whether the bucket encrypts by default. Both are stored in one document, so
/// that an upload reads them at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    pub default: BucketDefault,
    pub(crate) master_id: String,
    pub(crate) wrapped: String,
}

impl Envelope {
    /// Returns `None` if the bucket has never needed a key.
    pub async fn read(bucket: &mut Bucket) -> Result<Option<Envelope>, Error> {
        let text = bucket.document(ENVELOPE).await?;
        text.map(|text| Envelope::decode(&text).ok_or(Error::Damaged)).transpose()
    }

    /// Returns `None` if this item of a backup is not an envelope.
    pub fn of_saved(item: &Saved) -> Option<Envelope> {
        match item {
            Saved::Document { name, text } if name == ENVELOPE => Envelope::decode(text),
            _ => None,
        }
    }

    /// Returns the id of the master key that a bucket needs. `document` reads its documents by name.
    pub fn master_key_in(document: impl FnOnce(&str) -> Option<Bytes>) -> Option<String> {
        Some(Envelope::decode(&document(ENVELOPE)?)?.master_id)
    }

    pub(crate) fn decode(text: &[u8]) -> Option<Envelope> {
        let mut fields = str::from_utf8(text).ok()?.splitn(3, ' ');
        let default = match fields.next()? {
            "off" => BucketDefault::Off,
            "on" => BucketDefault::On,
            "on+bucket-key" => BucketDefault::OnWithBucketKey,
            _ => return None,
        };
        Some(Envelope { default, master_id: fields.next()?.into(), wrapped: fields.next()?.into() })
    }

    pub(crate) fn encode(&self) -> Bytes {
        let default = match self.default {
            BucketDefault::Off => "off",
            BucketDefault::On => "on",
            BucketDefault::OnWithBucketKey => "on+bucket-key",
        };
        format!("{default} {} {}", self.master_id, self.wrapped).into()
    }
}

/// Sets the bucket's document `name` to `text` if its current content is `expected`. Returns false otherwise.
async fn replace(
    bucket: &mut Bucket,
    name: &str,
    expected: Option<Bytes>,
    text: Bytes,
) -> Result<bool, Error> {
    match bucket.execute(Command::ReplaceDocument { name: name.into(), expected, text: Some(text) }).await {
        Ok(_) => Ok(true),
        Err(files::Error::PreconditionFailed) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

pub struct Keyring {
    files: ObjectStore,
    master_keys: MasterKeys,
    /// The name of the internal bucket that has the document [`CURRENT`].
    registry: &'static str,
}

impl Keyring {
    pub fn new(files: ObjectStore, master_keys: MasterKeys, registry: &'static str) -> Keyring {
        Keyring { files, master_keys, registry }
    }

    pub fn open(&self, envelope: &Envelope) -> Result<Key, Error> {
        self.master_keys.get(&envelope.master_id)?.unwrap_key(&envelope.wrapped, PURPOSE)
    }

    /// Returns a bucket's key, and creates it if there is none.
    pub async fn ensure_key(&self, bucket: &mut Bucket) -> Result<Key, Error> {
        if let Some(envelope) = Envelope::read(bucket).await? {
            return self.open(&envelope);
        }
        if bucket.level() < levels::OBJECT_ENCRYPTION {
            return Err(Error::NotUpgraded);
        }
        let envelope = self.seal(&Key::random()?, self.ensure_current().await?, BucketDefault::Off)?;
        replace(bucket, ENVELOPE, None, envelope.encode()).await?;
        // A concurrent rotation may have skipped this bucket, because it had no key yet.
        self.rewrap_bucket(bucket).await?;
        self.open(&Envelope::read(bucket).await?.ok_or(Error::Damaged)?)
    }

    /// Sets whether a bucket encrypts new objects by default. Turning that off needs no master key.
    pub async fn set_default(&self, bucket: &mut Bucket, default: BucketDefault) -> Result<(), Error> {
        if default != BucketDefault::Off {
            self.ensure_key(bucket).await?;
        }
        for _ in 0..MAX_ATTEMPTS {
            let Some(old) = Envelope::read(bucket).await? else { return Ok(()) };
            if replace(bucket, ENVELOPE, Some(old.encode()), Envelope { default, ..old }.encode()).await? {
                return Ok(());
            }
        }
        Err(files::Error::Overloaded.into())
    }

    /// Returns the id of the cluster's current master key, or `None` if it has never used one.
    pub async fn current(&self) -> Result<Option<String>, Error> {
        match async { self.files.bucket(self.registry).await?.document(CURRENT).await }.await {
            Err(files::Error::NoSuchBucket) => Ok(None),
            id => Ok(id?.map(|id| String::from_utf8_lossy(&id).into())),
        }
    }

    /// Begins a rotation. The caller must have checked that all members have the key, and must afterwards
    /// list the buckets and [`rewrap`](Self::rewrap) each.
    pub async fn set_current(&self, id: &str) -> Result<(), Error> {
        self.master_keys.get(id)?;
        let command = Command::SetDocument { name: CURRENT.into(), text: Some(id.to_owned().into()) };
        self.registry().await?.execute(command).await?;
        Ok(())
    }

    /// Returns the id of the master key that wraps a bucket's key.
    pub async fn master_key_of(&self, bucket: &str) -> Result<Option<String>, Error> {
        Ok(Envelope::read(&mut self.files.bucket(bucket).await?).await?.map(|envelope| envelope.master_id))
    }

    /// Wraps a bucket's key with the current master key. Returns false if there was nothing to do.
    pub async fn rewrap(&self, bucket: &str) -> Result<bool, Error> {
        self.rewrap_bucket(&mut self.files.bucket(bucket).await?).await
    }

    async fn rewrap_bucket(&self, bucket: &mut Bucket) -> Result<bool, Error> {
        let mut is_changed = false;
        // Look again even after a success: another rotation may have begun meanwhile.
        for _ in 0..MAX_ATTEMPTS {
            let Some(old) = Envelope::read(bucket).await? else { return Ok(false) };
            let current = self.ensure_current().await?;
            if old.master_id == current {
                return Ok(is_changed);
            }
            let new = self.seal(&self.open(&old)?, current, old.default)?;
            is_changed |= replace(bucket, ENVELOPE, Some(old.encode()), new.encode()).await?;
        }
        Err(files::Error::Overloaded.into())
    }

    fn seal(&self, key: &Key, master_id: String, default: BucketDefault) -> Result<Envelope, Error> {
        Ok(Envelope {
            wrapped: self.master_keys.get(&master_id)?.wrap_key(key, PURPOSE)?,
            master_id,
            default,
        })
    }

    async fn ensure_current(&self) -> Result<String, Error> {
        if let Some(id) = self.current().await? {
            return Ok(id);
        }
        let newest = self.master_keys.ids().into_iter().next().ok_or(Error::NoMasterKey)?;
        replace(&mut self.registry().await?, CURRENT, None, newest.into()).await?;
        self.current().await?.ok_or(Error::Damaged)
    }

    async fn registry(&self) -> Result<Bucket, Error> {
        let bucket = match self.files.create_bucket(self.registry).await {
            Ok(()) | Err(files::Error::BucketExists) => self.files.bucket(self.registry).await?,
            Err(error) => return Err(error.into()),
        };
        if bucket.level() < levels::OBJECT_ENCRYPTION { Err(Error::NotUpgraded) } else { Ok(bucket) }
    }
}
