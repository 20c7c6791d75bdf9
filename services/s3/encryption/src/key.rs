//! Keys of 256 bits, and the encryption of one key with another.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SecureRandom, SystemRandom};

use crate::{Error, stream};

/// A secret key. It does not implement `Debug`, so that it cannot end up in a log.
#[derive(Clone)]
pub struct Key([u8; 32]);

pub fn fill_random(bytes: &mut [u8]) -> Result<(), Error> {
    SystemRandom::new().fill(bytes).map_err(|_| Error::NoRandomness)
}

impl Key {
    pub fn from_base64(text: &str) -> Option<Key> {
        STANDARD.decode(text).ok()?.try_into().ok().map(Key)
    }

    pub fn secret(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn random() -> Result<Key, Error> {
        let mut key = Key([0; 32]);
        fill_random(&mut key.0).map(|()| key)
    }

    /// Derives a key with HKDF-SHA256.
    pub(crate) fn derive(&self, salt: &[u8], info: &[u8]) -> Key {
        let mut key = Key([0; 32]);
        let extracted = Salt::new(HKDF_SHA256, salt).extract(&self.0);
        let filled = extracted.expand(&[info], HKDF_SHA256).and_then(|output| output.fill(&mut key.0));
        assert!(filled.is_ok(), "a key is as long as the output of SHA-256");
        key
    }

    /// Returns `bytes` bytes in hexadecimal that depend on the key and on `info`, and reveal neither.
    pub(crate) fn fingerprint(&self, info: &str, bytes: usize) -> String {
        let derived = self.derive(b"fingerprint", info.as_bytes());
        hex_simd::encode_to_string(&derived.0[..bytes], hex_simd::AsciiCase::Lower)
    }

    /// Encrypts `inner`, and returns it in base64.
    pub(crate) fn wrap_key(&self, inner: &Key, purpose: &str) -> Result<String, Error> {
        Ok(STANDARD.encode(stream::encrypt(self, purpose, &inner.0)?))
    }

    pub(crate) fn unwrap_key(&self, wrapped: &str, purpose: &str) -> Result<Key, Error> {
        let wrapped = STANDARD.decode(wrapped).map_err(|_| Error::Damaged)?;
        stream::decrypt(self, purpose, &wrapped)?[..].try_into().map(Key).map_err(|_| Error::Damaged)
    }
}
