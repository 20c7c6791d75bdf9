//! Tests TLS handshakes between a server and a client, in memory. It checks which clients are accepted, and
//! that changed certificate files take effect at once.

use std::collections::VecDeque;
use std::path::Path;

use quorate_tls::certificate::common_name;
use quorate_tls::issue::{Authority, Subject, self_signed};
use quorate_tls::rustls::pki_types::ServerName;
use quorate_tls::rustls::{ClientConnection, Connection};
use quorate_tls::{Allowed, Client, ClientSettings, KeyPair, Policy, Server, ServerSettings, Version};

/// A certificate authority, and a directory with the certificates that it has signed.
struct Office {
    directory: tempfile::TempDir,
    authority: Authority,
}

impl Office {
    fn new() -> Office {
        let directory = tempfile::tempdir().expect("a directory");
        let authority = Authority::new("office").expect("an authority");
        authority.write_certificate(&directory.path().join("ca.pem")).expect("written");
        Office { directory, authority }
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.directory.path().join(name)
    }

    fn pair(&self, name: &str) -> KeyPair {
        KeyPair { cert_file: self.path(&format!("{name}.pem")), key_file: self.path(&format!("{name}.key")) }
    }

    fn issue(&self, name: &str, subject: &Subject) -> KeyPair {
        let pair = self.pair(name);
        self.authority.issue(subject).expect("a certificate").write(&pair).expect("written");
        pair
    }

    fn revoke(&self, name: &str) {
        let list = self.authority.revocation_list(&[&self.pair(name).cert_file]).expect("a list");
        std::fs::write(self.path("crl.pem"), list).expect("written");
    }

    /// Returns the settings of a server that requires client certificates from this authority.
    fn server(&self) -> ServerSettings {
        ServerSettings {
            certificate: self.issue("server", &Subject::new("server", &["localhost", "127.0.0.1"])),
            trusted_ca_file: Some(self.path("ca.pem")),
            crl_file: None,
            allowed: Allowed::Anyone,
            policy: Policy::default(),
            protocols: &["h2", "http/1.1"],
        }
    }

    /// Returns the settings of a client that trusts this authority and presents `certificate`.
    fn client(&self, certificate: Option<KeyPair>) -> ClientSettings {
        ClientSettings {
            certificate,
            trusted_ca_file: Some(self.path("ca.pem")),
            ..ClientSettings::default()
        }
    }
}

/// Runs a handshake. Returns the client's name as the server sees it, or the first error on either side.
fn shake(server: &Server, client: ClientSettings) -> Result<Option<String>, String> {
    let client = Client::new(client).map_err(|error| error.to_string())?;
    let name = ServerName::try_from("localhost").expect("a name");
    let mut client: Connection = ClientConnection::new(client.config(), name).expect("a client").into();
    let mut hello = VecDeque::new();
    client.write_tls(&mut hello).expect("memory");
    let mut server: Connection =
        server.accept(&mut hello).map_err(|error| format!("server: {error}"))?.into();
    for _ in 0..8 {
        pass(&mut client, &mut server).map_err(|error| format!("server: {error}"))?;
        pass(&mut server, &mut client).map_err(|error| format!("client: {error}"))?;
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    Ok(server.peer_certificates().and_then(|chain| common_name(&chain[0])))
}

fn pass(from: &mut Connection, to: &mut Connection) -> Result<(), quorate_tls::rustls::Error> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).expect("memory");
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        to.read_tls(&mut rest).expect("memory");
        to.process_new_packets()?;
    }
    Ok(())
}

fn refusal(result: Result<Option<String>, String>) -> String {
    result.expect_err("a refusal")
}

#[test]
fn only_certificates_of_the_authority_are_let_in() {
    let office = Office::new();
    let server = Server::new(office.server()).expect("a server");
    let alice = office.issue("alice", &Subject::new("alice", &[]));
    assert_eq!(shake(&server, office.client(Some(alice))), Ok(Some("alice".into())));
    assert!(refusal(shake(&server, office.client(None))).contains("no certificates"));
    let late = office.issue("late", &Subject::new("late", &[]).expired());
    assert!(refusal(shake(&server, office.client(Some(late)))).contains("expired"));
    let elsewhere = Office::new();
    let stranger = elsewhere.issue("alice", &Subject::new("alice", &[]));
    assert!(
        refusal(shake(&server, office.client(Some(stranger)))).contains("server: invalid peer certificate")
    );

    let open = ServerSettings { trusted_ca_file: None, ..office.server() };
    assert_eq!(shake(&Server::new(open).expect("a server"), office.client(None)), Ok(None));
}

#[test]
fn servers_are_verified_too() {
    let (office, elsewhere) = (Office::new(), Office::new());
    let serve = |certificate| {
        let settings = ServerSettings { certificate, trusted_ca_file: None, ..office.server() };
        Server::new(settings).expect("a server")
    };
    let server = serve(office.issue("other", &Subject::new("localhost", &["example.org"])));
    assert!(refusal(shake(&server, office.client(None))).contains("client: invalid peer certificate"));
    let server = serve(office.pair("server"));
    let client = ClientSettings { trusted_ca_file: Some(elsewhere.path("ca.pem")), ..office.client(None) };
    assert!(refusal(shake(&server, client.clone())).contains("client: invalid peer certificate"));
    assert_eq!(shake(&server, ClientSettings { skips_verification: true, ..client }), Ok(None));
}

#[test]
fn allowed_names() {
    let office = Office::new();
    let alice = office.issue("alice", &Subject::new("alice", &["a.example.org"]));
    for (allowed, is_let_in) in [
        (Allowed::CommonNames(vec!["bob".into(), "alice".into()]), true),
        (Allowed::CommonNames(vec!["bob".into()]), false),
        (Allowed::HostNames(vec!["b.example.org".into(), "a.example.org".into()]), true),
        (Allowed::HostNames(vec!["alice".into(), "example.org".into()]), false),
    ] {
        let server =
            Server::new(ServerSettings { allowed: allowed.clone(), ..office.server() }).expect("a server");
        let result = shake(&server, office.client(Some(alice.clone())));
        assert_eq!(result.is_ok(), is_let_in, "{allowed:?}: {result:?}");
    }
}

#[test]
fn revocations_and_renewals_count_from_the_next_connection_on() {
    let office = Office::new();
    let (alice, bob) =
        (office.issue("alice", &Subject::new("alice", &[])), office.issue("bob", &Subject::new("bob", &[])));
    office.revoke("bob");
    let server = ServerSettings { crl_file: Some(office.path("crl.pem")), ..office.server() };
    let server = Server::new(server).expect("a server");
    let shake = |pair: &KeyPair| shake(&server, office.client(Some(pair.clone())));
    assert_eq!(shake(&alice), Ok(Some("alice".into())));
    assert!(refusal(shake(&bob)).contains("Revoked"));
    office.revoke("alice");
    assert!(refusal(shake(&alice)).contains("Revoked"));
    assert_eq!(shake(&bob), Ok(Some("bob".into())));

    // Write an invalid revocation list, and later a new certificate without its key. In both cases the
    // previous configuration must stay in force.
    std::fs::write(office.path("crl.pem"), "nonsense").expect("written");
    assert!(refusal(shake(&alice)).contains("Revoked"));
    office.revoke("bob");
    let renewed = office.issue("renewed", &Subject::new("server", &["localhost"]));
    std::fs::rename(&renewed.cert_file, office.path("server.pem")).expect("renamed");
    assert!(refusal(shake(&alice)).contains("Revoked"), "the new list counts only with a whole certificate");
    std::fs::rename(&renewed.key_file, office.path("server.key")).expect("renamed");
    assert_eq!(shake(&alice), Ok(Some("alice".into())));
}

#[test]
fn versions_are_kept_to() {
    let office = Office::new();
    let only = |version| Policy { min: version, max: version, cipher_suites: Vec::new() };
    let server = ServerSettings { policy: only(Version::Tls13), trusted_ca_file: None, ..office.server() };
    let server = Server::new(server).expect("a server");
    let client = |version| ClientSettings { policy: only(version), ..office.client(None) };
    assert_eq!(shake(&server, client(Version::Tls13)), Ok(None));
    assert!(refusal(shake(&server, client(Version::Tls12))).contains("server: "));
}

/// `openssl req -x509` marks its certificates as certificate authorities, yet people use them as server
/// certificates. A client that trusts such a certificate must accept it from the server.
#[test]
fn a_certificate_can_be_its_own_authority() {
    let directory = tempfile::tempdir().expect("a directory");
    let made = self_signed(directory.path(), &["localhost"], 1).expect("a certificate");
    let again = self_signed(directory.path(), &["localhost"], 1).expect("the same");
    assert_eq!(made, again);
    check_own_authority(&made, &made.cert_file);

    let office = Office::new();
    let own = office.pair("own");
    let authority = Authority::for_hosts("own", &["localhost"]).expect("an authority");
    authority.write(&own).expect("written");
    check_own_authority(&own, &own.cert_file);
}

/// Empties the key file, then the certificate file, as a power failure could if they were not written
/// atomically. Each time, `self_signed` must create a new pair.
#[test]
fn a_damaged_certificate_of_our_own_is_made_again() {
    let directory = tempfile::tempdir().expect("a directory");
    let made = self_signed(directory.path(), &["localhost"], 1).expect("a certificate");
    for damaged in [&made.key_file, &made.cert_file] {
        std::fs::write(damaged, "").expect("written");
        let again = self_signed(directory.path(), &["localhost"], 1).expect("another one");
        check_own_authority(&again, &again.cert_file);
    }
    let files = std::fs::read_dir(directory.path()).expect("a directory");
    assert_eq!(files.count(), 2, "nothing else is left");
}

fn check_own_authority(pair: &KeyPair, authority: &Path) {
    let server = Server::new(ServerSettings {
        certificate: pair.clone(),
        trusted_ca_file: Some(authority.into()),
        crl_file: None,
        allowed: Allowed::Anyone,
        policy: Policy::default(),
        protocols: &[],
    });
    let client = ClientSettings {
        certificate: Some(pair.clone()),
        trusted_ca_file: Some(authority.into()),
        ..ClientSettings::default()
    };
    shake(&server.expect("a server"), client).expect("it is trusted as it is");
}

#[test]
fn what_is_wrong_with_a_file_is_said() {
    let office = Office::new();
    let good = office.server();
    let refusal = |settings: ServerSettings| Server::new(settings).expect_err("a refusal").to_string();
    let certificate = |cert: &str, key: &str| ServerSettings {
        certificate: KeyPair { cert_file: office.path(cert), key_file: office.path(key) },
        ..good.clone()
    };
    let other = office.issue("other", &Subject::new("other", &[]));
    assert!(refusal(certificate("missing.pem", "server.key")).contains("cannot read"));
    assert!(refusal(certificate("server.key", "server.key")).contains("no certificate in it"));
    assert!(refusal(certificate("server.pem", "server.pem")).contains("no private key in it"));
    let mixed = refusal(certificate("server.pem", "other.key"));
    assert!(mixed.contains("server.pem") && mixed.contains("other.key"), "{mixed}");
    let list = ServerSettings { crl_file: Some(other.cert_file), ..good.clone() };
    assert!(refusal(list).contains("not a certificate revocation list"));
}

#[test]
fn a_refused_hello_is_answered_with_an_alert() {
    let office = Office::new();
    let only = |version| Policy { min: version, max: version, ..Policy::default() };
    let server =
        Server::new(ServerSettings { policy: only(Version::Tls13), ..office.server() }).expect("a server");
    let client = Client::new(ClientSettings { policy: only(Version::Tls12), ..office.client(None) })
        .expect("settings");
    let name = ServerName::try_from("localhost").expect("a name");
    let mut client = ClientConnection::new(client.config(), name).expect("a client");
    let mut socket = VecDeque::new();
    client.write_tls(&mut socket).expect("memory");
    server.accept(&mut socket).expect_err("no common version");
    while !socket.is_empty() {
        client.read_tls(&mut socket).expect("memory");
    }
    let error = client.process_new_packets().expect_err("an alert");
    assert!(matches!(error, quorate_tls::rustls::Error::AlertReceived(_)), "{error}");
}
