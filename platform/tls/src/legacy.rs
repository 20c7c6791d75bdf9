//! Certificates of X.509 version 1, which `openssl x509 -req` creates unless it is given a file of
//! extensions. Go accepts them from clients, so many users of etcd have such certificates; `webpki` accepts
//! only version 3.
//!
//! These certificates have no alternative names and no key usage. Without a name they cannot identify a
//! server, so they are accepted only from clients. Only their signature and validity period need to be
//! checked (RFC 5280, section 6.1). Their issuers are checked as in Go: each must be an authority that may
//! sign certificates.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, PeerIncompatible};
use webpki::RawPublicKeyEntity;
use yasna::models::ObjectIdentifier;
use yasna::{ASN1Result, Tag};

use crate::certificate::{Fields, elements, fields, is_current, malformed};

/// The maximum number of certificates between a client's certificate and a trusted authority.
const MAX_INTERMEDIATES: usize = 4;

/// The object identifiers of certificate extensions (RFC 5280, section 4.2.1).
const KEY_USAGE: [u64; 4] = [2, 5, 29, 15];
const BASIC_CONSTRAINTS: [u64; 4] = [2, 5, 29, 19];
const EXTENDED_KEY_USAGE: [u64; 4] = [2, 5, 29, 37];
const ANY_USAGE: [u64; 5] = [2, 5, 29, 37, 0];
const CLIENT_AUTH: [u64; 9] = [1, 3, 6, 1, 5, 5, 7, 3, 2];

/// The position of the bit `keyCertSign` in the key usage extension. It allows a key to sign certificates.
const SIGNS_CERTIFICATES: usize = 5;

/// Returns true if the certificate has version 1 or 2, and no extensions.
pub(crate) fn is_legacy(certificate: &CertificateDer<'_>) -> bool {
    fields(certificate).is_ok_and(|fields| !fields.is_version_3 && fields.extensions.is_none())
}

/// Checks that a client's certificate is valid now, and is signed by a trusted authority or by the first
/// certificate of `chain`. The chain must lead, in its order, to a trusted authority.
///
/// # Errors
/// Fails if the certificate does not pass all of these checks.
pub(crate) fn verify_client(
    leaf: &CertificateDer<'_>,
    chain: &[CertificateDer<'_>],
    trusted: &[CertificateDer<'_>],
    algorithms: &WebPkiSupportedAlgorithms,
    now: UnixTime,
) -> Result<(), Error> {
    if !is_current(leaf, now) {
        return Err(CertificateError::Expired.into());
    }
    let mut certificate = leaf;
    for below in 0..=MAX_INTERMEDIATES {
        let is_issuer = |issuer: &CertificateDer<'_>, is_root: bool| {
            let may_sign = |issuer| may_sign(&fields(issuer)?, below, is_root);
            is_current(issuer, now)
                && may_sign(issuer).unwrap_or(false)
                && is_signed(certificate, issuer, algorithms).unwrap_or(false)
        };
        if trusted.iter().any(|root| is_issuer(root, true)) {
            return Ok(());
        }
        match chain.get(below).filter(|issuer| is_issuer(issuer, false)) {
            Some(issuer) => certificate = issuer,
            None => break,
        }
    }
    Err(CertificateError::UnknownIssuer.into())
}

/// Returns true if `issuer` has signed the certificate.
pub(crate) fn is_signed(
    certificate: &CertificateDer<'_>,
    issuer: &CertificateDer<'_>,
    algorithms: &WebPkiSupportedAlgorithms,
) -> ASN1Result<bool> {
    let (signed, issuer) = (fields(certificate)?, fields(issuer)?);
    let parts = yasna::parse_der(certificate, elements)?;
    let [content, algorithm, signature] = parts.as_slice() else { return Err(malformed()) };
    if signed.issuer != issuer.subject || signed.algorithm != *algorithm {
        return Ok(false);
    }
    let algorithm = yasna::parse_der(algorithm, |algorithm| algorithm.read_tagged_der())?;
    let (signature, bits) = yasna::parse_der(signature, |signature| signature.read_bitvec_bytes())?;
    let key = SubjectPublicKeyInfoDer::from(issuer.key);
    let key = RawPublicKeyEntity::try_from(&key).map_err(|_| malformed())?;
    let mut known =
        algorithms.all.iter().filter(|known| known.signature_alg_id().as_ref() == algorithm.value());
    Ok(bits == signature.len() * 8
        && known.any(|algorithm| key.verify_signature(*algorithm, content, &signature).is_ok()))
}

/// Returns true if `issuer` is an authority that may sign client certificates, with `below` intermediates
/// between it and the client. An issuer without extensions is accepted only as a trusted root.
pub(crate) fn may_sign(issuer: &Fields, below: usize, is_root: bool) -> ASN1Result<bool> {
    let Some(extensions) = &issuer.extensions else { return Ok(is_root && !issuer.is_version_3) };
    let extensions = yasna::parse_der(extensions, |tagged| {
        tagged.read_tagged(Tag::context(3), |list| list.collect_sequence_of(read_extension))
    })?;
    let mut is_authority = false;
    for (kind, is_critical, value) in extensions {
        let is_fine = match kind.components().as_slice() {
            kind if *kind == BASIC_CONSTRAINTS => {
                let (is_ca, most_below) = basic_constraints(&value)?;
                is_authority = is_ca;
                most_below.is_none_or(|most| below as u64 <= most)
            }
            kind if *kind == KEY_USAGE => {
                let usage = yasna::parse_der(&value, |usage| usage.read_bitvec_bytes())?.0;
                usage.first().is_some_and(|bits| bits & (0x80 >> SIGNS_CERTIFICATES) != 0)
            }
            kind if *kind == EXTENDED_KEY_USAGE => {
                let usages =
                    yasna::parse_der(&value, |list| list.collect_sequence_of(|usage| usage.read_oid()))?;
                let is_clients = |usage: &ObjectIdentifier| {
                    *usage.components() == ANY_USAGE || *usage.components() == CLIENT_AUTH
                };
                usages.iter().any(is_clients)
            }
            // An unknown critical extension may be a constraint that the client's certificate violates.
            _ => !is_critical,
        };
        if !is_fine {
            return Ok(false);
        }
    }
    Ok(is_authority)
}

type Extension = (ObjectIdentifier, bool, Vec<u8>);

pub(crate) fn read_extension(reader: yasna::BERReader<'_, '_>) -> ASN1Result<Extension> {
    reader.read_sequence(|fields| {
        let kind = fields.next().read_oid()?;
        let is_critical = fields.read_default(false, |critical| critical.read_bool())?;
        Ok((kind, is_critical, fields.next().read_bytes()?))
    })
}

/// Parses the basic constraints extension. Returns whether the certificate belongs to a certificate
/// authority, and the maximum number of intermediate certificates below it.
fn basic_constraints(value: &[u8]) -> ASN1Result<(bool, Option<u64>)> {
    yasna::parse_der(value, |constraints| {
        constraints.read_sequence(|fields| {
            let is_authority = fields.read_default(false, |authority| authority.read_bool())?;
            Ok((is_authority, fields.read_optional(|most| most.read_u64())?))
        })
    })
}

/// Verifies the certificate owner's signature in a TLS 1.2 handshake.
pub(crate) fn verify_tls12_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let key = public_key(certificate)?;
    let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
    let known = algorithms.mapping.iter().find(|(scheme, _)| *scheme == signature.scheme);
    let (_, known) = known.ok_or(PeerIncompatible::NoSignatureSchemesInCommon)?;
    let is_valid =
        known.iter().any(|known| key.verify_signature(*known, message, signature.signature()).is_ok());
    if is_valid {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

/// Verifies the certificate owner's signature in a TLS 1.3 handshake.
pub(crate) fn verify_tls13_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signature, algorithms)
}

fn public_key(certificate: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    crate::certificate::public_key(certificate).ok_or_else(|| CertificateError::BadEncoding.into())
}

#[cfg(test)]
mod tests;
