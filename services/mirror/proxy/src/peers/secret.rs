//! The keys that all members derive from the ring's secret.
//!
//! A datagram is a version, a message, and an HMAC over these and over the addresses of both sides. For TLS,
//! every member derives the same Ed25519 key, and trusts only the certificate that this key has signed.

use std::error::Error;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use quorate_tls::rustls::pki_types::PrivateKeyDer;
use quorate_tls::rustls::server::WebPkiClientVerifier;
use quorate_tls::rustls::{self, ClientConfig, RootCertStore, ServerConfig};
use ring::hmac;
use tokio_rustls::{TlsAcceptor, TlsConnector};

pub const MIN_SECRET_BYTES: usize = 32;
pub const MAX_DATAGRAM_BYTES: usize = 1 + quorate_mirror::MAX_MESSAGE_BYTES + TAG_BYTES;
pub const CERTIFICATE_NAME: &str = "quorate-mirror";

const DATAGRAM_VERSION: u8 = 1;
const TRANSFER_PROTOCOL: &[u8] = b"quorate-mirror/1";
const TAG_BYTES: usize = 32;
/// What precedes the seed of an Ed25519 key in PKCS #8 (RFC 8410, section 7).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

pub struct Keys {
    datagrams: hmac::Key,
    pub acceptor: TlsAcceptor,
    pub connector: TlsConnector,
}

impl Keys {
    pub fn derive(secret: &[u8]) -> Result<Keys, Box<dyn Error>> {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let datagrams = hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&secret, b"mirror datagrams").as_ref());
        let key = [PKCS8_PREFIX, hmac::sign(&secret, b"mirror transfers").as_ref()].concat();
        let key = PrivateKeyDer::Pkcs8(key.into());
        let parameters = rcgen::CertificateParams::new([CERTIFICATE_NAME.to_string()])?;
        let certificate = parameters.self_signed(&rcgen::KeyPair::try_from(&key)?)?.der().clone();
        let mut roots = RootCertStore::empty();
        roots.add(certificate.clone())?;
        let roots = Arc::new(roots);
        #[allow(deprecated, reason = "`ring` is the only provider that the workspace builds")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build()?;
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(clients)
            .with_single_cert(vec![certificate.clone()], key.clone_key())?;
        server.alpn_protocols = vec![TRANSFER_PROTOCOL.into()];
        server.send_tls13_tickets = 0;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![certificate], key)?;
        client.alpn_protocols = vec![TRANSFER_PROTOCOL.into()];
        Ok(Keys { datagrams, acceptor: Arc::new(server).into(), connector: Arc::new(client).into() })
    }

    pub fn seal(&self, from: SocketAddr, to: SocketAddr, message: &[u8]) -> Vec<u8> {
        let tag = hmac::sign(&self.datagrams, &covered(from, to, message));
        [&[DATAGRAM_VERSION], message, tag.as_ref()].concat()
    }

    pub fn open<'a>(&self, from: SocketAddr, to: SocketAddr, datagram: &'a [u8]) -> Option<&'a [u8]> {
        let (message, tag) = datagram.strip_prefix(&[DATAGRAM_VERSION])?.split_last_chunk::<TAG_BYTES>()?;
        hmac::verify(&self.datagrams, &covered(from, to, message), tag).ok().map(|()| message)
    }
}

fn covered(from: SocketAddr, to: SocketAddr, message: &[u8]) -> Vec<u8> {
    [&[DATAGRAM_VERSION][..], &address_bytes(from), &address_bytes(to), message].concat()
}

/// Encodes an address as 18 bytes: the IPv6 or IPv4-mapped address, and the port in little-endian order.
pub fn address_bytes(address: SocketAddr) -> Vec<u8> {
    let ip = match address.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    [&ip.octets()[..], &address.port().to_le_bytes()].concat()
}
