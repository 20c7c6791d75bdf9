//! SCRAM (RFC 5802, RFC 7677), by which a client proves a password without sending it.
//!
//! As in Kafka, there is no channel binding, and names and passwords are UTF-8 without SASLprep. The
//! cryptography is that of `ring`.
//!
//! A user's [`Verifier`]s follow the bcrypt hash in its stored password, one per line, in the notation of RFC
//! 5803. So whatever replaces or deletes the password also ends its verifiers.
#![forbid(unsafe_code)]

mod exchange;
#[cfg(test)]
mod tests;

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use quorate_kv::Secret;
use ring::{digest, hmac, pbkdf2, rand};

pub use exchange::{Challenge, Client, ClientFirst, Error};

/// The iteration counts that Kafka's clients accept.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16_384;
pub const DEFAULT_ITERATIONS: u32 = 4096;
pub const SALT_BYTES: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    Sha256,
    Sha512,
}

impl Mechanism {
    pub const ALL: [Mechanism; 2] = [Mechanism::Sha256, Mechanism::Sha512];

    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Sha256 => "SCRAM-SHA-256",
            Mechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    pub fn named(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|it| it.name() == name)
    }

    /// Returns the length of salted passwords, keys and proofs.
    pub fn key_bytes(self) -> usize {
        self.algorithms().0.digest_algorithm().output_len()
    }

    pub fn hmac(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.algorithms().0, key), message).as_ref().to_vec()
    }

    /// Computes `SaltedPassword`, which takes milliseconds.
    pub fn salt_password(self, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
        let mut salted = vec![0; self.key_bytes()];
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(self.algorithms().1, iterations, salt, password, &mut salted);
        salted
    }

    fn hash(self, data: &[u8]) -> Vec<u8> {
        digest::digest(self.algorithms().0.digest_algorithm(), data).as_ref().to_vec()
    }

    fn algorithms(self) -> (hmac::Algorithm, pbkdf2::Algorithm) {
        match self {
            Mechanism::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            Mechanism::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        }
    }
}

/// What a server stores of a password. It does not suffice to log in.
#[derive(Clone)]
pub struct Verifier {
    pub mechanism: Mechanism,
    pub iterations: u32,
    pub salt: Vec<u8>,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
}

impl Verifier {
    pub fn of_password(mechanism: Mechanism, password: &[u8], salt: &[u8], iterations: u32) -> Self {
        Verifier::of_salted(mechanism, &mechanism.salt_password(password, salt, iterations), salt, iterations)
    }

    pub fn of_salted(mechanism: Mechanism, salted_password: &[u8], salt: &[u8], iterations: u32) -> Self {
        let stored_key = mechanism.hash(&mechanism.hmac(salted_password, b"Client Key"));
        let server_key = mechanism.hmac(salted_password, b"Server Key");
        Verifier { mechanism, iterations, salt: salt.to_vec(), stored_key, server_key }
    }

    pub fn is_password(&self, password: &[u8]) -> bool {
        let given = Verifier::of_password(self.mechanism, password, &self.salt, self.iterations);
        self.is_stored_key(&given.stored_key)
    }

    /// Compares digests under a secret key, so that the timing tells nothing about the stored key.
    fn is_stored_key(&self, key: &[u8]) -> bool {
        self.mechanism.hmac(&self.server_key, key) == self.mechanism.hmac(&self.server_key, &self.stored_key)
    }

    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.split(['$', ':']);
        let mechanism = Mechanism::named(fields.next()?)?;
        let iterations = fields.next()?.parse::<u32>().ok().filter(|it| ITERATIONS.contains(it))?;
        let mut bytes = || BASE64.decode(fields.next()?).ok();
        Some(Verifier { mechanism, iterations, salt: bytes()?, stored_key: bytes()?, server_key: bytes()? })
    }
}

/// Returns the verifiers in a stored password, with the newest last. Malformed ones are left out.
pub fn verifiers(stored: &Secret) -> Vec<Verifier> {
    str::from_utf8(stored.verifiers()).unwrap_or_default().lines().filter_map(Verifier::parse).collect()
}

/// Returns a stored password that has the hash of `stored`, and these verifiers.
pub fn with_verifiers(stored: &Secret, verifiers: &[Verifier]) -> Secret {
    let mut bytes = stored.without_verifiers().0.to_vec();
    for it in verifiers {
        let [salt, stored_key, server_key] =
            [&it.salt, &it.stored_key, &it.server_key].map(|it| BASE64.encode(it));
        let line = format!("\n{}${}:{salt}${stored_key}:{server_key}", it.mechanism.name(), it.iterations);
        bytes.extend(line.bytes());
    }
    Secret(bytes.into())
}

/// Adds a verifier of each mechanism to the hash of `password`.
///
/// # Errors
/// Fails if the operating system supplies no random numbers.
pub fn derive_verifiers(hash: &Secret, password: &[u8]) -> Result<Secret, Error> {
    let salt = random()?;
    let verifiers = Mechanism::ALL.map(|it| Verifier::of_password(it, password, &salt, DEFAULT_ITERATIONS));
    Ok(with_verifiers(hash, &verifiers))
}

/// Returns the bytes of a new salt or nonce.
///
/// # Errors
/// Fails if the operating system supplies no random numbers.
pub fn random() -> Result<[u8; SALT_BYTES], Error> {
    let mut bytes = [0; SALT_BYTES];
    rand::SecureRandom::fill(&rand::SystemRandom::new(), &mut bytes).map_err(|_| Error::NoRandomness)?;
    Ok(bytes)
}

/// # Errors
/// Fails if the operating system supplies no random numbers.
pub fn nonce() -> Result<String, Error> {
    Ok(BASE64.encode(random()?))
}
