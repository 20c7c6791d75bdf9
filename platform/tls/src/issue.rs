//! Certificates that Quorate makes itself: for `--auto-tls`, `--peer-auto-tls`, and `quorate dev --tls`.

use std::fs::File;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyUsagePurpose, RevokedCertParams, SerialNumber,
};
use rustls::pki_types::CertificateDer;
use time::{Duration, OffsetDateTime};

use crate::{KeyPair, Policy, TlsError, certificate, files};

const YEAR: Duration = Duration::days(365);

/// Certificates are backdated by this much, to allow for clock skew.
const EARLIER: Duration = Duration::hours(1);

/// The names and the validity period of a certificate to be issued.
#[derive(Debug, Clone)]
pub struct Subject {
    common_name: String,
    /// Host names and IP addresses.
    hosts: Vec<String>,
    valid_from: OffsetDateTime,
    valid_until: OffsetDateTime,
}

impl Subject {
    /// Creates a subject that is valid for a year.
    pub fn new(common_name: &str, hosts: &[&str]) -> Subject {
        let hosts = hosts.iter().map(|host| (*host).to_owned()).collect();
        Subject {
            common_name: common_name.to_owned(),
            hosts,
            valid_from: now() - EARLIER,
            valid_until: now() + YEAR,
        }
    }

    /// Returns the same subject with a validity period that has ended.
    pub fn expired(self) -> Subject {
        Subject { valid_from: now() - YEAR, valid_until: now() - EARLIER, ..self }
    }

    /// Returns the same subject, valid from now for `lifetime`, or for a hundred years at most.
    pub fn lasting(self, lifetime: std::time::Duration) -> Subject {
        Subject { valid_until: now() + lifetime.min(YEAR.unsigned_abs() * 100), ..self }
    }

    pub(crate) fn params(&self) -> Result<CertificateParams, rcgen::Error> {
        let mut params = CertificateParams::new(self.hosts.clone())?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "quorate");
        if !self.common_name.is_empty() {
            params.distinguished_name.push(DnType::CommonName, self.common_name.as_str());
        }
        (params.not_before, params.not_after) = (self.valid_from, self.valid_until);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // A member both accepts and opens peer connections, so its certificate must allow both uses.
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        Ok(params)
    }

    /// Returns the parameters of a certificate that an authority signs. It has the key identifiers of RFC
    /// 5280, without which strict verifiers refuse it, as Python's does since 3.13.
    pub(crate) fn end_entity_params(&self) -> Result<CertificateParams, rcgen::Error> {
        let mut params = self.params()?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        Ok(params)
    }
}

fn now() -> OffsetDateTime {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    OffsetDateTime::UNIX_EPOCH + Duration::seconds(i64::try_from(since.as_secs()).unwrap_or(0))
}

/// A certificate authority.
pub struct Authority {
    issuer: CertifiedIssuer<'static, rcgen::KeyPair>,
}

impl Authority {
    /// Creates an authority with a new key and a self-signed certificate.
    ///
    /// # Errors
    /// Fails if the system's random number generator fails.
    pub fn new(name: &str) -> Result<Authority, TlsError> {
        Authority::for_hosts(name, &[])
    }

    /// Creates an authority whose certificate is also valid as a server certificate for `hosts`.
    ///
    /// # Errors
    /// Fails if a host name is invalid.
    pub fn for_hosts(name: &str, hosts: &[&str]) -> Result<Authority, TlsError> {
        let mut params = Subject::new(name, hosts).params()?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages.extend([KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign]);
        params.extended_key_usages = Vec::new();
        Ok(Authority { issuer: CertifiedIssuer::self_signed(params, new_key()?)? })
    }

    /// Issues a certificate for `subject`, with a new key.
    ///
    /// # Errors
    /// Fails if a host name is invalid.
    pub fn issue(&self, subject: &Subject) -> Result<Issued, TlsError> {
        let key = new_key()?;
        Ok(Issued { certificate: subject.end_entity_params()?.signed_by(&key, &self.issuer)?, key })
    }

    /// Returns a revocation list, in PEM, for the certificates in the files `revoked`.
    ///
    /// # Errors
    /// Fails if one of these files does not hold a certificate.
    pub fn revocation_list(&self, revoked: &[&Path]) -> Result<String, TlsError> {
        let entry = |path: &&Path| {
            let certificate = &files::certificates(path)?[0];
            let serial =
                certificate::serial(certificate).ok_or_else(|| files::content(path, "no serial number"))?;
            Ok(RevokedCertParams {
                serial_number: SerialNumber::from_slice(&serial),
                revocation_time: now(),
                reason_code: None,
                invalidity_date: None,
            })
        };
        let list = CertificateRevocationListParams {
            this_update: now(),
            next_update: now() + YEAR,
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: revoked.iter().map(entry).collect::<Result<_, TlsError>>()?,
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Ok(list.signed_by(&self.issuer)?.pem()?)
    }

    /// Writes the authority's key and certificate to the files that `pair` names.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn write(&self, pair: &KeyPair) -> Result<(), TlsError> {
        write(&pair.key_file, &self.issuer.key().serialize_pem(), 0o600)?;
        self.write_certificate(&pair.cert_file)
    }

    /// Writes the authority's certificate, without its key.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn write_certificate(&self, path: &Path) -> Result<(), TlsError> {
        write(path, &self.issuer.pem(), 0o644)
    }
}

/// A certificate with its key.
pub struct Issued {
    certificate: rcgen::Certificate,
    key: rcgen::KeyPair,
}

impl Issued {
    pub fn der(&self) -> CertificateDer<'static> {
        self.certificate.der().clone()
    }

    /// Writes the key and the certificate to the files that `pair` names. Only the file's owner may read the
    /// key.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn write(&self, pair: &KeyPair) -> Result<(), TlsError> {
        write(&pair.key_file, &self.key.serialize_pem(), 0o600)?;
        write(&pair.cert_file, &self.certificate.pem(), 0o644)
    }
}

/// Generates a key on the curve P-256. The library's default, P-384, signs many times more slowly.
pub(crate) fn new_key() -> Result<rcgen::KeyPair, rcgen::Error> {
    rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

/// Writes a file atomically: it is complete or absent, even after a power failure.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn write(path: &Path, text: &str, mode: u32) -> Result<(), TlsError> {
    let new = path.with_extension("new");
    let open = std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&new);
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let written = open
        .and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()))
        .and_then(|()| std::fs::rename(&new, path))
        .and_then(|()| File::open(directory)?.sync_all());
    written.map_err(|error| TlsError::Write { path: path.into(), error })
}

/// Creates a self-signed certificate for `hosts` in `directory`. An existing certificate is kept, as in etcd,
/// unless it is damaged.
///
/// # Errors
/// Fails if the directory, or a file in it, cannot be written or read.
pub fn self_signed(directory: &Path, hosts: &[&str], valid_years: u32) -> Result<KeyPair, TlsError> {
    let pair = KeyPair { cert_file: directory.join("cert.pem"), key_file: directory.join("key.pem") };
    match files::identity(&pair, &*Policy::default().provider()?) {
        Ok(_) => return Ok(pair),
        Err(TlsError::Read { error, .. }) if error.kind() == ErrorKind::NotFound => {}
        Err(error @ TlsError::Content { .. }) => tracing::warn!("another certificate is made: {error}"),
        Err(error) => return Err(error),
    }
    let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory);
    made.map_err(|error| TlsError::Write { path: directory.into(), error })?;
    let valid_until = now() + YEAR * i32::try_from(valid_years).unwrap_or(i32::MAX).min(100);
    let subject = Subject { valid_until, ..Subject::new("", hosts) };
    let key = new_key()?;
    Issued { certificate: subject.params()?.self_signed(&key)?, key }.write(&pair)?;
    Ok(pair)
}
