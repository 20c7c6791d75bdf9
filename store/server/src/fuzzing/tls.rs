//! Fuzzes the parsers of certificates, keys and revocation lists. The parsers get the input as a PEM file. An
//! input in DER, the form in which clients present certificates, is also parsed directly.
//!
//! | first byte | what follows |
//! |---|---|
//! | 0, 1, 2 | the DER of a certificate (0), a key (1) or a revocation list (2); it is wrapped in a PEM file |
//! | 3, 4, 5 | the PEM file of a certificate (3), a key (4) or a revocation list (5); it is used unchanged |

use std::path::Path;
use std::sync::LazyLock;

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use quorate_tls::certificate::{common_name, revoked_serials};
use quorate_tls::issue::{Authority, Subject};
use quorate_tls::rustls::pki_types::CertificateDer;
use quorate_tls::rustls::pki_types::pem::PemObject;
use quorate_tls::{Allowed, KeyPair, Policy, Server, ServerSettings};

struct Files {
    directory: tempfile::TempDir,
    /// A good certificate and its key.
    pair: KeyPair,
    authority: Authority,
}

static FILES: LazyLock<Files> = LazyLock::new(|| {
    let directory = tempfile::tempdir().expect("a directory");
    let in_it = |name: &str| directory.path().join(name);
    let pair = KeyPair { cert_file: in_it("cert.pem"), key_file: in_it("key.pem") };
    let authority = Authority::new("authority").expect("an authority");
    let issued = authority.issue(&Subject::new("a", &["b", "10.0.0.1"])).expect("a certificate");
    issued.write(&pair).expect("written");
    Files { directory, pair, authority }
});

const LABELS: [&str; 3] = ["CERTIFICATE", "PRIVATE KEY", "X509 CRL"];

pub fn run(data: &[u8]) {
    let Some((&kind, content)) = data.split_first() else { return };
    let (kind, is_der) = (usize::from(kind % 6), kind % 6 < 3);
    if is_der {
        let _ = (common_name(&CertificateDer::from(content)), revoked_serials(content));
    }
    let path = FILES.directory.path().join("input");
    let pem = if is_der { pem(LABELS[kind], content).into_bytes() } else { content.to_vec() };
    std::fs::write(&path, pem).expect("written");
    let _ = Server::new(settings(kind % 3, &path));
}

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64.encode(der))
}

/// Returns a server's TLS settings, with `path` as its certificate, key or revocation list, depending on
/// `kind`.
fn settings(kind: usize, path: &Path) -> ServerSettings {
    let good = FILES.pair.clone();
    let file = |wanted: usize| (kind == wanted).then(|| path.to_owned());
    ServerSettings {
        certificate: KeyPair {
            key_file: file(1).unwrap_or(good.key_file),
            cert_file: good.cert_file.clone(),
        },
        trusted_ca_file: Some(file(0).unwrap_or(good.cert_file)),
        crl_file: file(2),
        allowed: Allowed::Anyone,
        policy: Policy::default(),
        protocols: &[],
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let Files { pair, authority, .. } = &*FILES;
    let read = |path: &Path| std::fs::read(path).expect("a file");
    let list = authority.revocation_list(&[&pair.cert_file]).expect("a list").into_bytes();
    let files = [read(&pair.cert_file), read(&pair.key_file), list];
    let der = |file: &Vec<u8>| {
        let text: String =
            String::from_utf8_lossy(file).lines().filter(|line| !line.starts_with("---")).collect();
        BASE64.decode(text).expect("base64")
    };
    assert!(CertificateDer::from_pem_slice(&files[0]).is_ok());
    let mut seeds = Vec::new();
    for (kind, file) in (0u8..).zip(&files) {
        seeds.extend([[vec![kind], der(file)].concat(), [&[kind + 3], &file[..]].concat()]);
    }
    seeds
}
