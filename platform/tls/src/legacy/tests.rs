//! Tests with X.509 certificates of version 1. Each is made from a certificate of a later version, by
//! removing the newer fields and signing the rest again.

use std::time::Duration;

use base64::Engine;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose, SigningKey,
};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, Connection, ServerConnection};

use super::*;
use crate::{Allowed, Client, ClientSettings, Policy, Server, ServerSettings, Version};

type Issuer = CertifiedIssuer<'static, KeyPair>;

fn params(name: &str, is_ca: IsCa) -> CertificateParams {
    let mut params = CertificateParams::new(Vec::new()).expect("no names");
    params.distinguished_name.push(DnType::CommonName, name);
    if is_ca != IsCa::NoCa {
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    }
    params.is_ca = is_ca;
    params
}

fn key() -> KeyPair {
    KeyPair::generate().expect("a key")
}

fn root(name: &str) -> Issuer {
    let params = params(name, IsCa::Ca(BasicConstraints::Unconstrained));
    CertifiedIssuer::self_signed(params, key()).expect("an authority")
}

fn below(issuer: &Issuer, params: CertificateParams) -> Issuer {
    CertifiedIssuer::signed_by(params, key(), issuer).expect("a certificate")
}

/// Returns the same certificate, converted to X.509 version 1.
fn version_1(certificate: &CertificateDer<'_>, issuer: &KeyPair) -> CertificateDer<'static> {
    let sequence = |elements: &[Vec<u8>]| {
        yasna::construct_der(|writer| {
            writer.write_sequence(|writer| {
                elements.iter().for_each(|element| writer.next().write_der(element))
            });
        })
    };
    let parts = yasna::parse_der(certificate, elements).expect("a certificate");
    let mut content = yasna::parse_der(&parts[0], elements).expect("its fields");
    content.retain(|field| !matches!(field[0], 0xa0 | 0xa3));
    let content = sequence(&content);
    let signature = issuer.sign(&content).expect("a signature");
    let signature = yasna::construct_der(|writer| writer.write_bitvec_bytes(&signature, signature.len() * 8));
    sequence(&[content, parts[1].clone(), signature]).into()
}

fn client_of(issuer: &Issuer) -> CertificateDer<'static> {
    version_1(below(issuer, params("alice", IsCa::NoCa)).der(), issuer.key())
}

fn check(leaf: &CertificateDer<'_>, chain: &[&Issuer], trusted: &[&Issuer]) -> Result<(), Error> {
    let der = |issuers: &[&Issuer]| issuers.iter().map(|issuer| issuer.der().clone()).collect::<Vec<_>>();
    let algorithms = Policy::default().provider().expect("a provider").signature_verification_algorithms;
    verify_client(leaf, &der(chain), &der(trusted), &algorithms, UnixTime::now())
}

#[test]
fn an_authority_must_have_signed_it() {
    let (ca, other) = (root("ca"), root("other"));
    let alice = client_of(&ca);
    assert!(is_legacy(&alice) && !is_legacy(ca.der()));
    assert_eq!(check(&alice, &[], &[&other, &ca]), Ok(()));
    let unknown: Error = CertificateError::UnknownIssuer.into();
    assert_eq!(check(&alice, &[], &[&other]), Err(unknown.clone()));
    assert_eq!(check(&alice, &[&ca], &[&other]), Err(unknown.clone()), "showing it does not make it trusted");
    assert_eq!(check(&alice, &[], &[&root("ca")]), Err(unknown.clone()), "another key under the same name");
    let mut changed = alice.to_vec();
    let at = changed.windows(5).position(|part| part == b"alice").expect("the name");
    changed[at] = b'b';
    assert_eq!(check(&changed.into(), &[], &[&ca]), Err(unknown));
}

#[test]
fn authorities_in_between_must_be_some() {
    let ca = root("ca");
    let authority = |constraint| params("between", IsCa::Ca(constraint));
    let between = below(&ca, authority(BasicConstraints::Constrained(0)));
    assert_eq!(check(&client_of(&between), &[&between], &[&ca]), Ok(()));
    check(&client_of(&between), &[], &[&ca]).expect_err("the one in between is missing");
    let lowest = below(&between, authority(BasicConstraints::Unconstrained));
    check(&client_of(&lowest), &[&lowest, &between], &[&ca]).expect_err("one too many");
    let bob = below(&ca, params("bob", IsCa::NoCa));
    check(&client_of(&bob), &[&bob], &[&ca]).expect_err("bob is not an authority");
    check(&client_of(&bob), &[], &[&bob]).expect_err("not even if he is trusted");
    let mut usage = authority(BasicConstraints::Unconstrained);
    usage.key_usages = vec![KeyUsagePurpose::CrlSign];
    let lists = below(&ca, usage);
    check(&client_of(&lists), &[&lists], &[&ca]).expect_err("it may sign lists only");
}

#[test]
fn it_must_be_valid_now() {
    let ca = root("ca");
    let mut late = params("late", IsCa::NoCa);
    late.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let late = version_1(below(&ca, late).der(), ca.key());
    assert_eq!(check(&late, &[], &[&ca]), Err(CertificateError::Expired.into()));
    let algorithms = Policy::default().provider().expect("a provider").signature_verification_algorithms;
    let then = UnixTime::since_unix_epoch(Duration::from_secs(1_500_000_000));
    assert_eq!(verify_client(&late, &[], &[ca.der().clone()], &algorithms, then), Ok(()));
}

/// A server accepts a client certificate of version 1. The test uses real files, and
/// handshakes of TLS 1.2 and 1.3.
#[test]
fn a_client_with_such_a_certificate_is_let_in() {
    let directory = tempfile::tempdir().expect("a directory");
    let write = |name: &str, text: String| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).expect("written");
        path
    };
    let ca = root("ca");
    let alice = below(&ca, params("alice", IsCa::NoCa));
    let old = version_1(alice.der(), ca.key());
    let pair = crate::KeyPair {
        cert_file: write("alice.pem", pem(&old)),
        key_file: write("alice.key", alice.key().serialize_pem()),
    };
    let authority = write("ca.pem", ca.pem());
    for version in [Version::Tls12, Version::Tls13] {
        let policy = Policy { min: version, max: version, cipher_suites: Vec::new() };
        let server = Server::new(ServerSettings {
            certificate: pair.clone(),
            trusted_ca_file: Some(authority.clone()),
            crl_file: None,
            allowed: Allowed::CommonNames(vec!["alice".into()]),
            policy: policy.clone(),
            protocols: &[],
        });
        let client = ClientSettings { certificate: Some(pair.clone()), policy, ..ClientSettings::default() };
        let insecure = Client::new(ClientSettings { skips_verification: true, ..client.clone() });
        let (server, insecure) = (server.expect("a server"), insecure.expect("a client"));
        assert_eq!(shake(&server, &insecure), Ok(()), "{version:?}");
        // A certificate of version 1 names no host, so a client that verifies the server refuses it.
        let strict = Client::new(ClientSettings { trusted_ca_file: Some(authority.clone()), ..client });
        assert_eq!(shake(&server, &strict.expect("a client")), Err(CertificateError::NotValidForName.into()));
    }
    let swapped = crate::KeyPair { key_file: write("ca.key", ca.key().serialize_pem()), ..pair };
    let refused = Client::new(ClientSettings {
        certificate: Some(swapped),
        skips_verification: true,
        ..Default::default()
    });
    assert!(refused.expect_err("another's key").to_string().contains("ca.key"));
}

fn pem(certificate: &CertificateDer<'_>) -> String {
    let text = base64::prelude::BASE64_STANDARD.encode(certificate);
    format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
}

fn shake(server: &Server, client: &Client) -> Result<(), Error> {
    let name = ServerName::try_from("localhost").expect("a name");
    let mut client: Connection = ClientConnection::new(client.config(), name).expect("a client").into();
    let mut server: Connection = ServerConnection::new(server.config()).expect("a server").into();
    while client.is_handshaking() || server.is_handshaking() {
        for is_clients in [true, false] {
            let (from, to) = if is_clients { (&mut client, &mut server) } else { (&mut server, &mut client) };
            let mut bytes = Vec::new();
            while from.wants_write() {
                from.write_tls(&mut bytes).expect("memory");
            }
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                to.read_tls(&mut rest).expect("memory");
                to.process_new_packets()?;
            }
        }
    }
    Ok(())
}
