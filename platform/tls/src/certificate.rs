//! Reads the fields of certificates and revocation lists, for the checks that `rustls` does not make.
//!
//! The fields are read with the ASN.1 parser `yasna`, which is already in the build as a dependency of
//! `rcgen`. Using `x509-parser` would add 15 crates.

use std::collections::BTreeSet;
use std::net::{IpAddr, ToSocketAddrs};

use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use webpki::EndEntityCert;
use yasna::models::{ObjectIdentifier, TaggedDerValue};
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, BERReader};

use crate::legacy;

/// The DER tags of the elements that this module looks for.
const SEQUENCE: u8 = 0x30;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

/// The DER encoding of the version field for version 3, the only version that may have extensions.
const VERSION_3: [u8; 5] = [VERSION, 3, 2, 1, 2];

/// The object identifier of the common name attribute (X.520).
const COMMON_NAME: [u64; 4] = [2, 5, 4, 3];

/// The fields of a certificate (RFC 5280, section 4.1), each as DER.
pub(crate) struct Fields {
    pub is_version_3: bool,
    serial: Vec<u8>,
    pub algorithm: Vec<u8>,
    pub issuer: Vec<u8>,
    validity: Vec<u8>,
    pub subject: Vec<u8>,
    /// The `SubjectPublicKeyInfo`.
    pub key: Vec<u8>,
    /// The extensions, including their tag.
    pub extensions: Option<Vec<u8>>,
}

pub(crate) fn fields(certificate: &CertificateDer<'_>) -> ASN1Result<Fields> {
    let parts = yasna::parse_der(certificate, elements)?;
    let mut fields = yasna::parse_der(parts.first().ok_or_else(malformed)?, elements)?.into_iter().peekable();
    let version = fields.next_if(|field| field.first() == Some(&VERSION));
    let mut next = || fields.next().ok_or_else(malformed);
    Ok(Fields {
        is_version_3: version.is_some_and(|version| version == VERSION_3),
        serial: next()?,
        algorithm: next()?,
        issuer: next()?,
        validity: next()?,
        subject: next()?,
        key: next()?,
        extensions: fields.find(|field| field.first() == Some(&EXTENSIONS)),
    })
}

/// Returns the public key, as a `SubjectPublicKeyInfo`. `None` if it cannot be read.
pub fn public_key(certificate: &CertificateDer<'_>) -> Option<SubjectPublicKeyInfoDer<'static>> {
    Some(fields(certificate).ok()?.key.into())
}

/// Returns the SHA-256 of the public key, which a renewed certificate keeps.
pub fn key_fingerprint(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    Some(ring::digest::digest(&ring::digest::SHA256, &public_key(certificate)?).as_ref().to_vec())
}

/// Returns true if the certificate may sign those of clients.
pub fn is_authority(certificate: &CertificateDer<'_>) -> bool {
    fields(certificate).and_then(|fields| legacy::may_sign(&fields, 0, false)) == Ok(true)
}

/// Returns the elements of a sequence, each as DER.
pub(crate) fn elements(reader: BERReader<'_, '_>) -> ASN1Result<Vec<Vec<u8>>> {
    reader.collect_sequence_of(|element| element.read_der())
}

pub(crate) fn malformed() -> ASN1Error {
    ASN1Error::new(ASN1ErrorKind::Invalid)
}

/// Returns the subject's common name, if it has one. If it has several, returns the last, as Go does.
pub fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let attributes = attributes(&fields(certificate).ok()?.subject).ok()?;
    let (_, name) = attributes.iter().rfind(|(kind, _)| *kind.components() == COMMON_NAME)?;
    String::from_utf8(name.value().to_vec()).ok().filter(|name| !name.is_empty())
}

/// Returns the attributes of a distinguished name, in their order.
pub(crate) fn attributes(name: &[u8]) -> ASN1Result<Vec<(ObjectIdentifier, TaggedDerValue)>> {
    let attribute = |attribute: BERReader<'_, '_>| {
        attribute.read_sequence(|pair| Ok((pair.next().read_oid()?, pair.next().read_tagged_der()?)))
    };
    Ok(yasna::parse_der(name, |name| name.collect_sequence_of(|set| set.collect_set_of(attribute)))?.concat())
}

/// Returns a certificate's serial number, in the form that [`revoked_serials`] uses.
pub(crate) fn serial(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    number(&fields(certificate).ok()?.serial).ok()
}

/// Returns an integer's magnitude, without leading zeros.
fn number(der: &[u8]) -> ASN1Result<Vec<u8>> {
    let (bytes, _) = yasna::parse_der(der, |number| number.read_bigint_bytes())?;
    Ok(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// Returns the serial numbers in a revocation list (RFC 5280, section 5.1), of version 1 or 2.
///
/// # Errors
/// Fails if the bytes are not a revocation list.
pub fn revoked_serials(der: &[u8]) -> ASN1Result<BTreeSet<Vec<u8>>> {
    let list = yasna::parse_der(der, elements)?;
    let fields = yasna::parse_der(list.first().ok_or_else(malformed)?, elements)?;
    // Some fields are optional, so the list of revoked certificates has no fixed position. It follows the one
    // or two time fields.
    let is_time = |field: &&Vec<u8>| matches!(field.first(), Some(&(UTC_TIME | GENERALIZED_TIME)));
    if !fields.iter().any(|field| is_time(&field)) {
        return Err(malformed());
    }
    let after_times = fields.iter().skip_while(|field| !is_time(field)).find(|field| !is_time(field));
    let Some(entries) = after_times.filter(|field| field.first() == Some(&SEQUENCE)) else {
        return Ok(BTreeSet::new());
    };
    let mut serials = BTreeSet::new();
    for entry in yasna::parse_der(entries, elements)? {
        let entry = yasna::parse_der(&entry, elements)?;
        serials.insert(number(entry.first().ok_or_else(malformed)?)?);
    }
    Ok(serials)
}

/// Returns true if the certificate is valid at this time. The signature is not checked.
pub(crate) fn is_current(certificate: &CertificateDer<'_>, now: UnixTime) -> bool {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    validity(certificate).is_some_and(|(from, until)| (from..=until).contains(&now))
}

/// Returns the beginning and the end of a certificate's validity, in seconds since 1970.
pub fn validity(certificate: &CertificateDer<'_>) -> Option<(i64, i64)> {
    let read = yasna::parse_der(&fields(certificate).ok()?.validity, |validity| {
        validity.read_sequence(|times| Ok((seconds(times.next())?, seconds(times.next())?)))
    });
    read.ok()
}

/// Reads a time, in seconds since 1970.
fn seconds(time: BERReader<'_, '_>) -> ASN1Result<i64> {
    if time.lookahead_tag()? == yasna::tags::TAG_UTCTIME {
        return Ok(time.read_utctime()?.datetime().unix_timestamp());
    }
    Ok(time.read_generalized_time()?.datetime().unix_timestamp())
}

/// Returns true if the certificate is valid for this host name or address.
pub fn is_valid_for(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let Ok(name) = ServerName::try_from(host) else { return false };
    EndEntityCert::try_from(certificate)
        .is_ok_and(|certificate| certificate.verify_is_valid_for_subject_name(&name).is_ok())
}

/// Checks that a peer's certificate is valid for the address from which the peer connects, as etcd does. The
/// certificate must either list `address`, or list a host name that matches `address` in a forward or a
/// reverse DNS lookup. A certificate without any names is accepted.
///
/// # Errors
/// Fails if the certificate does not match the address. The error's text says why.
pub fn check_address(certificate: &CertificateDer<'_>, address: IpAddr) -> Result<(), String> {
    if legacy::is_legacy(certificate) {
        return Ok(());
    }
    let address = address.to_canonical();
    let parsed = EndEntityCert::try_from(certificate).map_err(|error| error.to_string())?;
    let Err(mismatch) = parsed.verify_is_valid_for_subject_name(&ServerName::from(address)) else {
        return Ok(());
    };
    let names: Vec<&str> = parsed.valid_dns_names().collect();
    if names.is_empty() {
        return match mismatch {
            webpki::Error::CertNotValidForName(context) if context.presented.is_empty() => Ok(()),
            _ => Err(format!("its certificate is for other addresses than {address}")),
        };
    }
    let resolves = |name: &str| {
        (name, 0)
            .to_socket_addrs()
            .is_ok_and(|mut found| found.any(|found| found.ip().to_canonical() == address))
    };
    if names.iter().any(|name| !name.starts_with("*.") && resolves(name)) {
        return Ok(());
    }
    let reverse = dns_lookup::lookup_addr(&address).unwrap_or_default();
    if is_named(&names, reverse.trim_end_matches('.')) {
        return Ok(());
    }
    Err(format!("its certificate is for {}, none of which is the name of {address}", names.join(", ")))
}

/// Returns true if `host` matches one of `names`. A name may begin with the wildcard `*.`, which matches any
/// number of DNS labels, as in etcd.
fn is_named(names: &[&str], host: &str) -> bool {
    names.iter().any(|name| match name.strip_prefix('*') {
        Some(domain) => host.len() > domain.len() && host.ends_with(domain),
        None => *name == host,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rustls::pki_types::CertificateRevocationListDer;
    use rustls::pki_types::pem::PemObject;

    use super::*;
    use crate::issue::{Authority, Subject};

    fn issued(name: &str, hosts: &[&str]) -> CertificateDer<'static> {
        let authority = Authority::new("test").expect("an authority");
        authority.issue(&Subject::new(name, hosts)).expect("a certificate").der()
    }

    #[test]
    fn common_names_are_read() {
        assert_eq!(common_name(&issued("alice", &["localhost"])).as_deref(), Some("alice"));
        assert_eq!(common_name(&issued("J\u{fc}rgen", &[])).as_deref(), Some("J\u{fc}rgen"));
        let long = "x".repeat(300);
        assert_eq!(common_name(&issued(&long, &[])), Some(long));
        assert_eq!(common_name(&issued("", &["localhost"])), None);
    }

    #[test]
    fn a_peers_certificate_fits_its_address() {
        let local: IpAddr = [127, 0, 0, 1].into();
        let check = |hosts: &[&str]| check_address(&issued("peer", hosts), local);
        assert_eq!(check(&["127.0.0.1"]), Ok(()));
        assert_eq!(check(&["10.0.0.1", "localhost"]), Ok(()));
        assert_eq!(check(&[]), Ok(()), "no names promise nothing");
        assert!(check(&["10.0.0.1"]).expect_err("another address").contains("127.0.0.1"));
        assert!(check(&["name.invalid"]).expect_err("another host").contains("name.invalid"));
        let mapped: IpAddr = "::ffff:127.0.0.1".parse().expect("an address");
        assert_eq!(check_address(&issued("peer", &["127.0.0.1"]), mapped), Ok(()));
    }

    #[test]
    fn names_with_a_wildcard() {
        assert!(is_named(&["*.etcd.svc"], "n1.etcd.svc"));
        assert!(is_named(&["a", "b"], "b"));
        for other in ["etcd.svc", ".etcd.svc", "n1.etcd.svc.example", "xetcd.svc"] {
            assert!(!is_named(&["*.etcd.svc"], other), "{other}");
        }
    }

    /// OpenSSL makes revocation lists of version 1 by default; `webpki` reads only version 2.
    #[test]
    fn revocation_lists_of_version_1_are_read() {
        let pem = include_bytes!("../tests/data/openssl-v1.crl.pem");
        let list = CertificateRevocationListDer::from_pem_slice(pem).expect("PEM");
        let serial = b"\x41\xdc\xf6\x94\x74\xa3\xaf\x60\x2c\x75\x82\x75\xff\xa3\x1b\x2f\x8f\x4b\x17\x35";
        assert_eq!(revoked_serials(&list), Ok(BTreeSet::from([serial.to_vec()])));
    }

    #[test]
    fn validity_is_read() {
        let certificate = issued("a", &[]);
        let now = UnixTime::now();
        let in_years = |years: u64| {
            UnixTime::since_unix_epoch(std::time::Duration::from_secs(now.as_secs() + years * 31_557_600))
        };
        assert!(is_current(&certificate, now));
        assert!(!is_current(&certificate, in_years(30)));
        assert!(!is_current(&certificate, UnixTime::since_unix_epoch(std::time::Duration::ZERO)));
    }

    proptest! {
        #[test]
        fn nothing_that_is_read_panics(noise in proptest::collection::vec(any::<u8>(), 0..200), at in 0..700usize) {
            let _ = revoked_serials(&noise);
            let _ = common_name(&CertificateDer::from(noise.as_slice()));
            // A valid certificate with a damaged part gets further into the parser than random bytes do.
            let mut damaged = issued("a", &["b", "10.0.0.1"]).to_vec();
            let at = at % damaged.len();
            let end = damaged.len().min(at + noise.len() % 5 + 1);
            damaged[at..end].iter_mut().zip(&noise).for_each(|(to, from)| *to = *from);
            let damaged = CertificateDer::from(damaged);
            let _ = (common_name(&damaged), serial(&damaged), is_current(&damaged, UnixTime::now()));
        }
    }
}
