//! The keys of signed tokens.
//!
//! Keys come in PEM files, as `openssl` writes them: public keys as `PUBLIC KEY`, private ones as
//! `PRIVATE KEY`, `RSA PRIVATE KEY` or `EC PRIVATE KEY`; a certificate is accepted in place of a public key.
//! For the HMAC methods (`HS256` and so on), the whole content of the key file is the secret.

use std::path::{Path, PathBuf};

use quorate_tls::certificate;
use ring::rand::SystemRandom;
use ring::signature::{
    self as algorithms, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaKeyPair, UnparsedPublicKey,
};
use ring::signature::{EcdsaSigningAlgorithm, RsaEncoding, VerificationAlgorithm};
use ring::{hmac, signature};
use rustls_pki_types::pem::{PemObject, SectionKind};

use quorate_config::{JwtOptions, SignMethod};

/// Why `--auth-token` cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("--auth-token: cannot read {path}: {error}")]
    Io { path: PathBuf, error: std::io::Error },
    #[error("--auth-token: {path} has no key for sign-method {method}")]
    Unusable { path: PathBuf, method: &'static str },
    #[error("--auth-token: sign-method {method} needs {needed}")]
    Missing { method: &'static str, needed: &'static str },
    #[error("--auth-token: pub-key and priv-key are not the two halves of one key")]
    Mismatch,
}

pub enum SigningKey {
    Shared(hmac::Key),
    Pair {
        algorithm: &'static dyn VerificationAlgorithm,
        public: Vec<u8>,
        /// The private key; `None` if this member only verifies tokens, and does not sign them.
        private: Option<Private>,
    },
}

pub enum Private {
    Rsa(Box<RsaKeyPair>, &'static dyn RsaEncoding),
    Ecdsa(Box<EcdsaKeyPair>),
    Ed25519(Box<Ed25519KeyPair>),
}

impl SigningKey {
    /// Loads the key from the files that `options` names.
    ///
    /// # Errors
    /// Fails if a required file is not named, cannot be read, or has no usable key, or if the public and the
    /// private key do not match: see [`KeyError`].
    pub fn load(options: &JwtOptions) -> Result<Self, KeyError> {
        let method = options.method;
        if let Some(algorithm) = shared(method) {
            let needed = "priv-key, a file with the secret";
            let path =
                options.private_key.as_ref().ok_or(KeyError::Missing { method: method.name(), needed })?;
            let secret = read(path)?;
            return match secret.is_empty() {
                true => Err(KeyError::Unusable { path: path.clone(), method: method.name() }),
                false => Ok(SigningKey::Shared(hmac::Key::new(algorithm, &secret))),
            };
        }
        let unusable = |path: &Path| KeyError::Unusable { path: path.to_owned(), method: method.name() };
        let private = match &options.private_key {
            Some(path) => Some(private_key(method, &read(path)?).ok_or_else(|| unusable(path))?),
            None => None,
        };
        let public = match &options.public_key {
            Some(path) => Some(public_key(&read(path)?).ok_or_else(|| unusable(path))?),
            None => None,
        };
        let own = private.as_ref().map(Private::public);
        if let (Some(given), Some(own)) = (&public, &own)
            && given != own
        {
            return Err(KeyError::Mismatch);
        }
        let needed = "priv-key, or pub-key to verify tokens only";
        let public = public.or(own).ok_or(KeyError::Missing { method: method.name(), needed })?;
        Ok(SigningKey::Pair { algorithm: verification(method), public, private })
    }

    /// Returns the signature of a message; `None` if this key only verifies.
    pub fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        match self {
            SigningKey::Shared(key) => Some(hmac::sign(key, message).as_ref().to_vec()),
            SigningKey::Pair { private, .. } => private.as_ref()?.sign(message),
        }
    }

    /// Returns true if `signature` is a valid signature of `message`.
    pub fn is_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            SigningKey::Shared(key) => hmac::verify(key, message, signature).is_ok(),
            SigningKey::Pair { algorithm, public, .. } => {
                UnparsedPublicKey::new(*algorithm, public).verify(message, signature).is_ok()
            }
        }
    }
}

impl Private {
    fn public(&self) -> Vec<u8> {
        match self {
            Private::Rsa(key, _) => key.public_key().as_ref().to_vec(),
            Private::Ecdsa(key) => key.public_key().as_ref().to_vec(),
            Private::Ed25519(key) => key.public_key().as_ref().to_vec(),
        }
    }

    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        match self {
            Private::Rsa(key, encoding) => {
                let mut signature = vec![0; key.public().modulus_len()];
                key.sign(*encoding, &random, message, &mut signature).ok()?;
                Some(signature)
            }
            Private::Ecdsa(key) => Some(key.sign(&random, message).ok()?.as_ref().to_vec()),
            Private::Ed25519(key) => Some(key.sign(message).as_ref().to_vec()),
        }
    }
}

fn read(path: &Path) -> Result<Vec<u8>, KeyError> {
    std::fs::read(path).map_err(|error| KeyError::Io { path: path.to_owned(), error })
}

/// Returns the HMAC algorithm of a signing method, or `None` if the method does not use a shared secret.
fn shared(method: SignMethod) -> Option<hmac::Algorithm> {
    match method {
        SignMethod::Hs256 => Some(hmac::HMAC_SHA256),
        SignMethod::Hs384 => Some(hmac::HMAC_SHA384),
        SignMethod::Hs512 => Some(hmac::HMAC_SHA512),
        _ => None,
    }
}

fn verification(method: SignMethod) -> &'static dyn VerificationAlgorithm {
    match method {
        SignMethod::Rs384 => &algorithms::RSA_PKCS1_2048_8192_SHA384,
        SignMethod::Rs512 => &algorithms::RSA_PKCS1_2048_8192_SHA512,
        SignMethod::Ps256 => &algorithms::RSA_PSS_2048_8192_SHA256,
        SignMethod::Ps384 => &algorithms::RSA_PSS_2048_8192_SHA384,
        SignMethod::Ps512 => &algorithms::RSA_PSS_2048_8192_SHA512,
        SignMethod::Es256 => &algorithms::ECDSA_P256_SHA256_FIXED,
        SignMethod::Es384 => &algorithms::ECDSA_P384_SHA384_FIXED,
        SignMethod::EdDsa => &algorithms::ED25519,
        _ => &algorithms::RSA_PKCS1_2048_8192_SHA256,
    }
}

fn private_key(method: SignMethod, pem: &[u8]) -> Option<Private> {
    let (kind, der) =
        <(SectionKind, Vec<u8>)>::pem_slice_iter(pem).filter_map(Result::ok).find(|(kind, _)| {
            matches!(kind, SectionKind::PrivateKey | SectionKind::RsaPrivateKey | SectionKind::EcPrivateKey)
        })?;
    let rsa = |encoding: &'static dyn RsaEncoding| {
        let key = match kind {
            SectionKind::RsaPrivateKey => RsaKeyPair::from_der(&der),
            _ => RsaKeyPair::from_pkcs8(&der),
        };
        Some(Private::Rsa(Box::new(key.ok()?), encoding))
    };
    match method {
        SignMethod::Rs256 => rsa(&signature::RSA_PKCS1_SHA256),
        SignMethod::Rs384 => rsa(&signature::RSA_PKCS1_SHA384),
        SignMethod::Rs512 => rsa(&signature::RSA_PKCS1_SHA512),
        SignMethod::Ps256 => rsa(&signature::RSA_PSS_SHA256),
        SignMethod::Ps384 => rsa(&signature::RSA_PSS_SHA384),
        SignMethod::Ps512 => rsa(&signature::RSA_PSS_SHA512),
        SignMethod::Es256 => ecdsa(&signature::ECDSA_P256_SHA256_FIXED_SIGNING, &kind, &der),
        SignMethod::Es384 => ecdsa(&signature::ECDSA_P384_SHA384_FIXED_SIGNING, &kind, &der),
        SignMethod::EdDsa => {
            Some(Private::Ed25519(Box::new(Ed25519KeyPair::from_pkcs8_maybe_unchecked(&der).ok()?)))
        }
        SignMethod::Hs256 | SignMethod::Hs384 | SignMethod::Hs512 => None,
    }
}

fn ecdsa(algorithm: &'static EcdsaSigningAlgorithm, kind: &SectionKind, der: &[u8]) -> Option<Private> {
    let random = SystemRandom::new();
    let key = match kind {
        SectionKind::EcPrivateKey => {
            let (private, public) = sec1(der)?;
            EcdsaKeyPair::from_private_key_and_public_key(algorithm, private, public, &random)
        }
        _ => EcdsaKeyPair::from_pkcs8(algorithm, der, &random),
    };
    Some(Private::Ecdsa(Box::new(key.ok()?)))
}

/// Returns the public key in a PEM file: the bit string in its `SubjectPublicKeyInfo`, or in that of a
/// certificate.
fn public_key(pem: &[u8]) -> Option<Vec<u8>> {
    let info = |(kind, der): (SectionKind, Vec<u8>)| match kind {
        SectionKind::PublicKey => Some(der),
        SectionKind::Certificate => Some(certificate::public_key(&der.into())?.to_vec()),
        _ => None,
    };
    let der = <(SectionKind, Vec<u8>)>::pem_slice_iter(pem).filter_map(Result::ok).find_map(info)?;
    let info = Der(&der).take(SEQUENCE)?;
    let mut info = Der(info);
    info.take(SEQUENCE)?;
    Some(bit_string(info.take(BIT_STRING)?)?.to_vec())
}

/// Returns the private and the public key in an `ECPrivateKey` (RFC 5915).
fn sec1(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut key = Der(Der(der).take(SEQUENCE)?);
    key.take(INTEGER)?;
    let private = key.take(OCTET_STRING)?;
    // Skip the optional field that names the elliptic curve.
    if key.0.first() == Some(&CURVE) {
        key.take(CURVE)?;
    }
    let public = Der(key.take(PUBLIC)?).take(BIT_STRING)?;
    Some((private, bit_string(public)?))
}

const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const SEQUENCE: u8 = 0x30;
/// The DER tags of the optional fields of an `ECPrivateKey`: the curve and the public key.
const CURVE: u8 = 0xa0;
const PUBLIC: u8 = 0xa1;

/// Returns the bytes of a bit string, or `None` if it has unused bits.
fn bit_string(content: &[u8]) -> Option<&[u8]> {
    content.strip_prefix(&[0])
}

/// A reader of ASN.1 in the DER encoding.
struct Der<'a>(&'a [u8]);

impl<'a> Der<'a> {
    /// Returns the content of the next DER value, which must have this tag.
    fn take(&mut self, tag: u8) -> Option<&'a [u8]> {
        let (found, rest) = self.0.split_first()?;
        let (&first, rest) = rest.split_first()?;
        let (len, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            0x81..=0x82 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first - 0x80))?;
                (digits.iter().fold(0, |len, digit| len << 8 | usize::from(*digit)), rest)
            }
            _ => return None,
        };
        let (content, rest) = rest.split_at_checked(len)?;
        self.0 = rest;
        (*found == tag).then_some(content)
    }
}

#[cfg(test)]
mod tests;
