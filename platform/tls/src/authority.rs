//! A cluster's own certificate authority, whose files each member keeps in one folder.
//!
//! | file | content |
//! |---|---|
//! | `ca.pem`, `ca-key.pem` | the authority's certificate with its chain, and its key |
//! | `issuer.pem` | that certificate alone. Members trust only it, and not the rest of its chain |
//! | `member.pem`, `member-key.pem` | the member's certificate, for clients and peers |
//! | `admin.pem`, `admin-key.pem` | a certificate of the user `root` |
//!
//! A renewal keeps the key, so it replaces one file, and no reader finds a certificate beside another's key.
//! The serial number names the member that has issued the certificate, so that it can be refused once that
//! member is removed.

mod import;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{BasicConstraints, IsCa, Issuer, KeyUsagePurpose, SerialNumber};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;

use crate::issue::{Subject, new_key, write};
use crate::{KeyPair, Policy, TlsError, certificate, files};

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
        Ok(ClusterAuthority { chain: params.self_signed(&key)?.pem(), issuer: Issuer::new(params, key) })
    }

    /// Reads an authority, and checks that what it signs can be verified.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or if the two are not an authority and its key.
    pub fn load(pair: &KeyPair) -> Result<Self, TlsError> {
        let unusable = |why: &str| files::content(&pair.cert_file, why);
        let provider = Policy::default().provider()?;
        files::identity(pair, &provider)?;
        let own = files::certificates(&pair.cert_file)?.swap_remove(0);
        let issuer = Issuer::new(import::params(&own).map_err(unusable)?, import::key(&pair.key_file)?);
        let sample = Subject::new(MEMBER_NAME, &[]).params()?.signed_by(&new_key()?, &issuer)?;
        let roots = files::roots(&pair.cert_file, &[own])?.into();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider).build();
        let verified = verifier.map_err(|error| unusable(&error.to_string()))?.verify_client_cert(
            sample.der(),
            &[],
            UnixTime::now(),
        );
        verified.map_err(|error| unusable(&format!("what it signs cannot be verified: {error}")))?;
        // The file may have the key as well, and the chain is public.
        let text = String::from_utf8_lossy(&files::read(&pair.cert_file)?).into_owned();
        let block = |(at, _)| Some(format!("{}{PEM_END}\n", text[at..].split_once(PEM_END)?.0));
        let chain = text.match_indices("-----BEGIN CERTIFICATE-----").filter_map(block).collect();
        Ok(ClusterAuthority { chain, issuer })
    }

    /// Returns the certificate with its chain, in PEM.
    pub fn chain(&self) -> &str {
        &self.chain
    }

    /// Returns the private key, in PEM.
    pub fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Writes the authority's key, and then its certificate.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn save(&self, folder: &Folder) -> Result<(), TlsError> {
        write(&folder.authority().key_file, &self.key(), 0o600)?;
        write(&folder.authority().cert_file, &self.chain, 0o644)
    }

    /// Writes `issuer.pem`, unless it is up to date.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn save_issuer(&self, folder: &Folder) -> Result<(), TlsError> {
        let own = format!("{}\n", self.chain.split_inclusive(PEM_END).next().unwrap_or_default());
        let is_saved = files::read(&folder.issuer()).is_ok_and(|saved| saved == own.as_bytes());
        if is_saved { Ok(()) } else { write(&folder.issuer(), &own, 0o644) }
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
