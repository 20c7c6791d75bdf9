//! Converts an authority that another tool has made into the forms that `rcgen` signs with.

use std::path::Path;

use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyIdMethod};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use yasna::models::ObjectIdentifier;
use yasna::tags::{TAG_IA5STRING, TAG_PRINTABLESTRING, TAG_UTF8STRING};
use yasna::{ASN1Result, Tag};

use crate::certificate::{Fields, attributes, fields, malformed};
use crate::legacy::{may_sign, read_extension};
use crate::{TlsError, files};

const SUBJECT_KEY_IDENTIFIER: &[u64] = &[2, 5, 29, 14];
const RSA: &[u64] = &[1, 2, 840, 113_549, 1, 1, 1];
const ELLIPTIC_CURVE: &[u64] = &[1, 2, 840, 10_045, 2, 1];
/// P-256 and P-384.
const CURVES: [&[u64]; 2] = [&[1, 2, 840, 10_045, 3, 1, 7], &[1, 3, 132, 0, 34]];

/// Returns the name and the key identifier of an authority.
pub fn params(certificate: &CertificateDer<'_>) -> Result<CertificateParams, &'static str> {
    let fields = fields(certificate).ok().filter(|fields| may_sign(fields, 0, true) == Ok(true));
    let fields =
        fields.ok_or("its first certificate is not an authority that may sign for clients and servers")?;
    let mut params = CertificateParams::default();
    params.distinguished_name =
        name(&fields).ok_or("its subject repeats an attribute, or has an unusual encoding")?;
    if let Ok(identifier) = key_identifier(&fields) {
        params.key_identifier_method = KeyIdMethod::PreSpecified(identifier);
    }
    Ok(params)
}

fn name(fields: &Fields) -> Option<DistinguishedName> {
    let mut name = DistinguishedName::new();
    for (kind, value) in attributes(&fields.subject).ok()? {
        let kind = Some(DnType::from_oid(kind.components())).filter(|kind| name.get(kind).is_none())?;
        let text = str::from_utf8(value.value()).ok()?;
        let value = match value.tag() {
            TAG_UTF8STRING => DnValue::Utf8String(text.into()),
            TAG_PRINTABLESTRING => DnValue::PrintableString(text.try_into().ok()?),
            TAG_IA5STRING => DnValue::Ia5String(text.try_into().ok()?),
            _ => return None,
        };
        name.push(kind, value);
    }
    Some(name)
}

fn key_identifier(fields: &Fields) -> ASN1Result<Vec<u8>> {
    let extensions = yasna::parse_der(fields.extensions.as_ref().ok_or_else(malformed)?, |tagged| {
        tagged.read_tagged(Tag::context(3), |list| list.collect_sequence_of(read_extension))
    })?;
    let found = extensions.iter().find(|(kind, ..)| kind.as_ref() as &[u64] == SUBJECT_KEY_IDENTIFIER);
    yasna::parse_der(&found.ok_or_else(malformed)?.2, |value| value.read_bytes())
}

/// Reads a private key in PKCS #8, PKCS #1 or SEC 1. `rcgen` itself takes only the first.
pub fn key(path: &Path) -> Result<rcgen::KeyPair, TlsError> {
    parse_key(&files::read(path)?, path)
}

/// Like [`key`], for the content of the file `path`.
pub fn parse_key(pem: &[u8], path: &Path) -> Result<rcgen::KeyPair, TlsError> {
    let candidates = match PrivateKeyDer::from_pem_slice(pem) {
        Ok(PrivateKeyDer::Pkcs1(key)) => vec![pkcs8(RSA, None, key.secret_pkcs1_der())],
        Ok(PrivateKeyDer::Sec1(key)) => {
            CURVES.map(|curve| pkcs8(ELLIPTIC_CURVE, Some(curve), key.secret_sec1_der())).into()
        }
        Ok(key) => vec![key.secret_der().to_vec()],
        Err(_) => Vec::new(),
    };
    let key = candidates.into_iter().find_map(|der| rcgen::KeyPair::try_from(der).ok());
    key.ok_or_else(|| files::content(path, "it has no RSA, P-256, P-384 or Ed25519 key without a password"))
}

/// Wraps a key in a `PrivateKeyInfo` (RFC 5208, section 5).
fn pkcs8(algorithm: &[u64], curve: Option<&[u64]>, key: &[u8]) -> Vec<u8> {
    yasna::construct_der(|out| {
        out.write_sequence(|info| {
            info.next().write_u8(0);
            info.next().write_sequence(|identifier| {
                identifier.next().write_oid(&ObjectIdentifier::from_slice(algorithm));
                match curve {
                    Some(curve) => identifier.next().write_oid(&ObjectIdentifier::from_slice(curve)),
                    None => identifier.next().write_null(),
                }
            });
            info.next().write_bytes(key);
        });
    })
}
