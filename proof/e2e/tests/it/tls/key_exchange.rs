//! The choice of the key exchange group, on a client port and on a peer port.

use std::net::TcpStream;
use std::sync::Arc;

use quorate_harness::{Cluster, Setup, TIMEOUT};
use quorate_tls::rustls::NamedGroup::{self, X25519, secp256r1, secp384r1};
use quorate_tls::rustls::crypto::CryptoProvider;
use quorate_tls::rustls::pki_types::CertificateDer;
use quorate_tls::rustls::pki_types::pem::PemObject;
use quorate_tls::rustls::version::{TLS12, TLS13};
use quorate_tls::rustls::{ClientConfig, ClientConnection, HandshakeKind, RootCertStore};
use quorate_tls::{Client, ClientSettings};

use super::office::Office;
use crate::common::{free_ports, setup};

/// Runs a handshake, and returns its group, and whether it needed a HelloRetryRequest.
fn negotiate(port: u16, config: Arc<ClientConfig>) -> (NamedGroup, HandshakeKind) {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let mut tls = ClientConnection::new(config, "localhost".try_into().expect("a name")).expect("a client");
    while tls.is_handshaking() {
        tls.complete_io(&mut socket).expect("a handshake");
    }
    (tls.negotiated_key_exchange_group().expect("a group").name(), tls.handshake_kind().expect("a kind"))
}

fn assert_that_clients_choose(office: &Office, port: u16) {
    let own = Client::new(ClientSettings { protocols: &[], ..office.trusting(Some(&office.server())) })
        .expect("settings")
        .config();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(office.path("ca.pem")).expect("a certificate")).expect("a root");
    for (preferred, version) in
        [X25519, secp256r1, secp384r1].into_iter().flat_map(|it| [(it, &TLS13), (it, &TLS12)])
    {
        let mut provider = CryptoProvider::clone(own.crypto_provider());
        provider.kx_groups.sort_by_key(|group| group.name() != preferred);
        let config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[version])
            .expect("versions")
            .with_root_certificates(roots.clone())
            .with_client_cert_resolver(Arc::clone(&own.client_auth_cert_resolver));
        assert_eq!(negotiate(port, Arc::new(config)), (preferred, HandshakeKind::Full));
    }
    assert_eq!(negotiate(port, own), (X25519, HandshakeKind::Full));
}

#[test]
fn a_client_gets_its_preferred_group_without_a_retry() {
    let office = Office::new();
    let port = free_ports(1);
    office.server();
    let flags = office.flags(&[("cert-file", "server.pem"), ("key-file", "server.key")]);
    let _member = office.serve(port, &format!("https://127.0.0.1:{port}"), &flags);
    assert_that_clients_choose(&office, port);
}

#[test]
fn a_peer_gets_its_preferred_group_without_a_retry() {
    let office = Office::new();
    office.server();
    let mut setup = Setup { peer_scheme: "https", ..setup(1) };
    setup.flags.extend(office.flags(&[
        ("peer-cert-file", "server.pem"),
        ("peer-key-file", "server.key"),
        ("peer-trusted-ca-file", "ca.pem"),
    ]));
    let cluster = Cluster::start(setup);
    cluster.await_write(&[0]);
    assert_that_clients_choose(&office, cluster.peer_port(0));
}
