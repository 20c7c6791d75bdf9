//! A cluster's own certificate authority, whose files each member keeps in one folder.
//!
//! | file | content |
//! |---|---|
//! | `ca.pem`, `ca-key.pem` | the authority's certificate with its chain, and its key |
//! | `issuer.pem` | that certificate alone. Members trust only it, and not the rest of its chain |
//! | `rotation.pem` | while the authority is being replaced, both: see [`Authorities`] |
//! | `member.pem`, `member-key.pem` | the member's certificate, for clients and peers |
//! | `admin.pem`, `admin-key.pem` | a certificate of the user `root` |
//!
//! A renewal keeps the key, so it replaces one file, and no reader finds a certificate beside another's key.
//! The serial number names the member that has issued the certificate, so that it can be refused once that
//! member is removed.

mod import;
mod rotation;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{BasicConstraints, IsCa, Issuer, KeyUsagePurpose, SerialNumber};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;

use crate::issue::{Subject, new_key, write};
use crate::{KeyPair, Policy, TlsError, certificate, files, legacy};
pub use rotation::Authorities;

/// The common name in the certificates of members.
pub const MEMBER_NAME: &str = "quorate member";
const AUTHORITY_LIFETIME: Duration = Duration::from_secs(20 * 365 * 24 * 3600);
/// A serial number has these bytes, the member's id, and eight random bytes.
const SERIAL_TAG: &[u8; 4] = b"QMBR";
const PEM_END: &str = "-----END CERTIFICATE-----";

/// The folder with the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Folder(pub PathBuf);

impl Folder {
    pub fn authority(&self) -> KeyPair {
        self.pair("ca")
    }

    pub fn member(&self) -> KeyPair {
        self.pair("member")
    }

    pub fn admin(&self) -> KeyPair {
        self.pair("admin")
    }

    pub fn issuer(&self) -> PathBuf {
        self.0.join("issuer.pem")
    }

    fn pair(&self, name: &str) -> KeyPair {
        KeyPair {
            cert_file: self.0.join(format!("{name}.pem")),
            key_file: self.0.join(format!("{name}-key.pem")),
        }
    }
}

pub struct ClusterAuthority {
    /// The certificate with its chain, in PEM.
    chain: String,
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, rcgen::KeyPair>,
}

impl ClusterAuthority {
    /// Creates a root authority, which is valid for 20 years.
    ///
    /// # Errors
    /// Fails if the system's random number generator does.
    pub fn generate() -> Result<Self, TlsError> {
        let name = format!("quorate authority {:016x}", u64::from_be_bytes(random()?));
        let mut params = Subject::new(&name, &[]).lasting(AUTHORITY_LIFETIME).params()?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.extended_key_usages = Vec::new();
        let key = new_key()?;
        let signed = params.self_signed(&key)?;
        Ok(ClusterAuthority {
            chain: signed.pem(),
            certificate: signed.der().clone(),
            issuer: Issuer::new(params, key),
        })
    }

    /// Reads an authority, and checks that what it signs can be verified.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or if the two are not an authority and its key.
    pub fn load(pair: &KeyPair) -> Result<Self, TlsError> {
        files::identity(pair, &*Policy::default().provider()?)?;
        let text = String::from_utf8_lossy(&files::read(&pair.cert_file)?).into_owned();
        ClusterAuthority::with_key(&text, import::key(&pair.key_file)?, &pair.cert_file)
    }

    /// Like [`load`](Self::load), for a text with the key and the certificates. Errors name `origin`.
    ///
    /// # Errors
    /// Fails if the text does not have an authority and its key.
    pub fn from_pem(text: &str, origin: &Path) -> Result<Self, TlsError> {
        ClusterAuthority::with_key(text, import::parse_key(text.as_bytes(), origin)?, origin)
    }

    fn with_key(text: &str, key: rcgen::KeyPair, origin: &Path) -> Result<Self, TlsError> {
        let unusable = |why: &str| files::content(origin, why);
        let provider = Policy::default().provider()?;
        let certificate = parse_certificate(text, origin)?;
        let issuer = Issuer::new(import::params(&certificate).map_err(unusable)?, key);
        let sample = Subject::new(MEMBER_NAME, &[]).params()?.signed_by(&new_key()?, &issuer)?;
        let roots = files::roots(origin, std::slice::from_ref(&certificate))?.into();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider).build();
        let verified = verifier.map_err(|error| unusable(&error.to_string()))?.verify_client_cert(
            sample.der(),
            &[],
            UnixTime::now(),
        );
        verified.map_err(|error| unusable(&format!("what it signs cannot be verified: {error}")))?;
        // The file may have the key as well, and the chain is public.
        let block = |(at, _)| Some(format!("{}{PEM_END}\n", text[at..].split_once(PEM_END)?.0));
        let chain = text.match_indices("-----BEGIN CERTIFICATE-----").filter_map(block).collect();
        Ok(ClusterAuthority { chain, certificate, issuer })
    }

    /// Returns the key and the certificates, as [`from_pem`](Self::from_pem) reads them.
    pub fn to_pem(&self) -> String {
        self.key() + &self.chain
    }

    /// Returns the SHA-256 of the public key.
    pub fn fingerprint(&self) -> Vec<u8> {
        certificate::key_fingerprint(&self.certificate).unwrap_or_default()
    }

    /// Returns true if this authority has signed the certificate.
    pub fn has_signed(&self, certificate: &CertificateDer<'_>) -> bool {
        Policy::default().provider().is_ok_and(|provider| {
            let algorithms = &provider.signature_verification_algorithms;
            legacy::is_signed(certificate, &self.certificate, algorithms) == Ok(true)
        })
    }

    /// Returns the certificate with its chain, in PEM.
    pub fn chain(&self) -> &str {
        &self.chain
    }

    /// Returns the private key, in PEM.
    pub fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Writes a certificate in the name of `member`. A key is made if there is none.
    ///
    /// # Errors
    /// Fails if a host name is invalid, or if a file cannot be read or written.
    pub fn issue(&self, subject: &Subject, member: u64, pair: &KeyPair) -> Result<(), TlsError> {
        let key = match import::key(&pair.key_file) {
            Err(TlsError::Read { error, .. }) if error.kind() == ErrorKind::NotFound => {
                let key = new_key()?;
                write(&pair.key_file, &key.serialize_pem(), 0o600)?;
                key
            }
            key => key?,
        };
        let mut params = subject.end_entity_params()?;
        let serial = [&SERIAL_TAG[..], &member.to_be_bytes(), &random()?].concat();
        params.serial_number = Some(SerialNumber::from_slice(&serial));
        write(&pair.cert_file, &(params.signed_by(&key, &self.issuer)?.pem() + &self.chain), 0o644)
    }
}

fn random() -> Result<[u8; 8], TlsError> {
    let mut bytes = [0; 8];
    let filled = Policy::default().provider()?.secure_random.fill(&mut bytes);
    filled.map(|()| bytes).map_err(|_| TlsError::Settings("the system gives no random numbers".into()))
}

/// Returns the member that has issued a certificate, if a member has.
pub fn issuing_member(certificate: &CertificateDer<'_>) -> Option<u64> {
    Some(u64::from_be_bytes(*certificate::serial(certificate)?.strip_prefix(SERIAL_TAG)?.first_chunk()?))
}

/// Returns the first certificate in a file.
///
/// # Errors
/// Fails if the file cannot be read, or has none.
pub fn read_certificate(path: &Path) -> Result<CertificateDer<'static>, TlsError> {
    Ok(files::certificates(path)?.swap_remove(0))
}

/// Returns the first certificate in a text. Errors name `origin`.
///
/// # Errors
/// Fails if the text has none.
pub fn parse_certificate(text: &str, origin: &Path) -> Result<CertificateDer<'static>, TlsError> {
    Ok(files::parse_certificates(text.as_bytes(), origin)?.swap_remove(0))
}

/// Gives a pair of files a new key. Its certificate is useless until it is issued again.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn replace_key(pair: &KeyPair) -> Result<(), TlsError> {
    write(&pair.key_file, &new_key()?.serialize_pem(), 0o600)
}
