//! Certificates, keys and revocation lists, read from files.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{InconsistentKeys, RootCertStore};

use crate::certificate::{public_key, revoked_serials};
use crate::legacy::is_legacy;
use crate::{KeyPair, TlsError};

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    std::fs::read(path).map_err(|error| TlsError::Read { path: path.into(), error })
}

pub(crate) fn content(path: &Path, why: impl ToString) -> TlsError {
    TlsError::Content { path: path.into(), why: why.to_string() }
}

/// Reads the certificates of a PEM file, which must have at least one.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    parse_certificates(&read(path)?, path)
}

/// Like [`certificates`], for the content of the file `path`.
pub(crate) fn parse_certificates(pem: &[u8], path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let found = found.map_err(|error| content(path, format!("not a PEM file: {error}")))?;
    if found.is_empty() {
        return Err(content(path, "there is no certificate in it (BEGIN CERTIFICATE)"));
    }
    Ok(found)
}

/// Reads a certificate with its chain and its key.
pub(crate) fn identity(pair: &KeyPair, provider: &CryptoProvider) -> Result<Arc<SingleCertAndKey>, TlsError> {
    let key = PrivateKeyDer::from_pem_slice(&read(&pair.key_file)?).map_err(|_| {
        content(&pair.key_file, "there is no private key in it that can be read without a password")
    })?;
    let chain = certificates(&pair.cert_file)?;
    let certified = if is_legacy(&chain[0]) {
        // `CertifiedKey::from_der` checks that the certificate matches the private key, but can read only
        // certificates of version 3. So make that check here.
        provider.key_provider.load_private_key(key).and_then(|key| {
            match key.public_key().is_none_or(|own| public_key(&chain[0]).as_ref() == Some(&own)) {
                true => Ok(CertifiedKey::new(chain, key)),
                false => Err(InconsistentKeys::KeyMismatch.into()),
            }
        })
    } else {
        CertifiedKey::from_der(chain, key, provider)
    };
    let unusable = |error| {
        content(&pair.cert_file, format!("not usable with the key in {}: {error}", pair.key_file.display()))
    };
    Ok(Arc::new(certified.map_err(unusable)?.into()))
}

pub(crate) fn roots(
    path: &Path,
    certificates: &[CertificateDer<'static>],
) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        roots.add(certificate.clone()).map_err(|error| content(path, error))?;
    }
    Ok(roots)
}

/// Returns the serial numbers in a file of revocation lists, in PEM or DER.
pub(crate) fn revoked(path: Option<&Path>) -> Result<BTreeSet<Vec<u8>>, TlsError> {
    let Some(path) = path else { return Ok(BTreeSet::new()) };
    let bytes = read(path)?;
    let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(&bytes).collect();
    let mut lists = lists.map_err(|error| content(path, error))?;
    if lists.is_empty() {
        lists.push(CertificateRevocationListDer::from(bytes));
    }
    let mut serials = BTreeSet::new();
    for list in &lists {
        serials
            .extend(revoked_serials(list).map_err(|_| content(path, "not a certificate revocation list"))?);
    }
    Ok(serials)
}
