//! The key of one object. The object's attribute [`ENCRYPTION`] has the mode, a random id and the wrapped
//! key, separated by spaces. The id and a part's number are the associated data of that part's stream.

use bytes::Bytes;
use quorate_files::Attributes;
use quorate_files::system::{ENCRYPTION, PLAIN_PARTS};

use crate::{Error, Key, stream};

/// Says which key wraps an object's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The bucket's key (SSE-S3).
    Bucket,
    /// A key that the client sends with each request (SSE-C).
    Customer,
}

impl Mode {
    /// Returns `None` if the object is not encrypted.
    pub fn of(attributes: &Attributes) -> Option<Mode> {
        let is_customers = attributes.system(ENCRYPTION)?.starts_with(Mode::Customer.name());
        Some(if is_customers { Mode::Customer } else { Mode::Bucket })
    }

    /// Like [`of`](Self::of), but returns `None` if some parts may be stored as plaintext. This is what
    /// clients are told.
    pub fn of_whole(attributes: &Attributes) -> Option<Mode> {
        Mode::of(attributes).filter(|_| attributes.system(PLAIN_PARTS).is_none())
    }

    fn name(self) -> &'static str {
        match self {
            Mode::Bucket => "bucket",
            Mode::Customer => "customer",
        }
    }
}

/// What is needed to encrypt and decrypt one object.
#[derive(Clone)]
pub struct Cipher {
    mode: Mode,
    /// The mode's name and the id of `key`, as stored at the start of the object's `ENCRYPTION` attribute.
    label: String,
    pub(crate) key: Key,
}

impl Cipher {
    /// Creates the key of a new object, and stores it in `attributes`, wrapped by `outer`.
    pub fn create(mode: Mode, outer: &Key, attributes: &mut Attributes) -> Result<Cipher, Error> {
        let key = Key::random()?;
        let label = format!("{} {}", mode.name(), key.fingerprint("object id", 8));
        attributes.set_system(ENCRYPTION, Some(format!("{label} {}", outer.wrap_key(&key, &label)?)));
        Ok(Cipher { mode, label, key })
    }

    /// Unwraps the key of an encrypted object or upload.
    pub fn open(outer: &Key, attributes: &Attributes) -> Result<Cipher, Error> {
        let fields = attributes.system(ENCRYPTION).and_then(|text| text.rsplit_once(' '));
        let (mode, (label, wrapped)) = Mode::of(attributes).zip(fields).ok_or(Error::Damaged)?;
        match outer.unwrap_key(wrapped, label) {
            Err(_) if mode == Mode::Customer => Err(Error::WrongCustomerKey),
            key => Ok(Cipher { mode, label: label.into(), key: key? }),
        }
    }

    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Returns the ETag for a plaintext with this MD5. Under a customer's key it is a keyed hash, so that a
    /// listing does not confirm a guess of the content.
    pub fn etag(&self, md5: String) -> String {
        match self.mode {
            Mode::Bucket => md5,
            Mode::Customer => self.key.fingerprint(&format!("etag {md5}"), 16),
        }
    }

    /// Encrypts a whole object in memory.
    pub fn encrypt(&self, data: &[u8]) -> Result<Bytes, Error> {
        stream::encrypt(&self.key, &self.associated_data(0), data).map(Bytes::from)
    }

    /// Returns the associated data for encrypting the part with the number `part`, which is 0 for an object
    /// that was not uploaded in parts.
    pub(crate) fn associated_data(&self, part: u32) -> String {
        format!("{} {part}", self.label)
    }
}
