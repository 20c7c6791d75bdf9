//! `Office` is a certificate authority for tests, which writes its certificates and keys into a temporary
//! directory. This file also has TLS clients that use these certificates and keys.

use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use etcd_client::Client;
use quorate_tls::issue::{Authority, Subject};
use quorate_tls::rustls::pki_types::ServerName;
use quorate_tls::{ClientSettings, KeyPair};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};

use crate::common::{Process, quorate};

pub struct Office {
    pub directory: tempfile::TempDir,
    authority: Authority,
}

impl Office {
    pub fn new() -> Office {
        let directory = tempfile::tempdir().expect("a directory");
        let authority = Authority::new("office").expect("an authority");
        authority.write_certificate(&directory.path().join("ca.pem")).expect("written");
        Office { directory, authority }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn issue(&self, name: &str, subject: &Subject) -> KeyPair {
        let pair = KeyPair {
            cert_file: self.path(&format!("{name}.pem")),
            key_file: self.path(&format!("{name}.key")),
        };
        self.authority.issue(subject).expect("a certificate").write(&pair).expect("written");
        pair
    }

    /// Returns a certificate for a client with this common name.
    pub fn client(&self, name: &str) -> KeyPair {
        self.issue(name, &Subject::new(name, &[]))
    }

    pub fn server(&self) -> KeyPair {
        self.issue("server", &Subject::new("server", &["localhost", "127.0.0.1"]))
    }

    pub fn revoke(&self, pairs: &[&KeyPair]) {
        let files: Vec<_> = pairs.iter().map(|pair| pair.cert_file.as_path()).collect();
        std::fs::write(self.path("crl.pem"), self.authority.revocation_list(&files).expect("a list"))
            .expect("written");
    }

    /// Returns `--flag=path` for each pair of a flag and the name of a file in this authority's directory.
    pub fn flags(&self, flags: &[(&str, &str)]) -> Vec<String> {
        flags.iter().map(|(flag, name)| format!("--{flag}={}", self.path(name).display())).collect()
    }

    /// Starts a single member that serves clients at `urls` and peers at `port + 1`. Waits until it is ready.
    pub fn serve(&self, port: u16, urls: &str, flags: &[String]) -> Process {
        let mut command = quorate();
        command.args(["serve", "--wal-segment-bytes=4194304"]);
        self.serve_by(command, port, urls, flags)
    }

    /// Starts a single member with any program that takes etcd's flags.
    pub fn serve_by(&self, mut program: Command, port: u16, urls: &str, flags: &[String]) -> Process {
        let peer = format!("http://127.0.0.1:{}", port + 1);
        program.arg(format!("--data-dir={}", self.path(&format!("data-{port}")).display())).args([
            format!("--listen-client-urls={urls}"),
            format!("--advertise-client-urls={urls}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=default={peer}"),
        ]);
        let mut member = Process::start(program.args(flags));
        member.says("ready to serve client requests");
        member
    }

    /// Returns client settings that trust this authority and present this certificate.
    pub fn trusting(&self, certificate: Option<&KeyPair>) -> ClientSettings {
        ClientSettings {
            certificate: certificate.cloned(),
            trusted_ca_file: Some(self.path("ca.pem")),
            protocols: &["h2"],
            ..ClientSettings::default()
        }
    }
}

/// Opens a TLS connection to a port of this machine.
pub async fn secure(port: u16, settings: ClientSettings) -> io::Result<TlsStream<TcpStream>> {
    let config = quorate_tls::Client::new(settings).expect("settings").config();
    let socket = TcpStream::connect(("127.0.0.1", port)).await?;
    socket.set_nodelay(true)?;
    TlsConnector::from(config).connect(ServerName::try_from("localhost").expect("a name"), socket).await
}

/// Sends a request, and returns everything that arrives until the connection ends.
pub async fn exchange(mut stream: impl AsyncReadExt + AsyncWriteExt + Unpin, request: &[u8]) -> String {
    stream.write_all(request).await.expect("sent");
    let mut answer = Vec::new();
    let read = tokio::time::timeout(Duration::from_secs(10), stream.read_to_end(&mut answer)).await;
    read.expect("the connection ends").expect("an orderly end");
    String::from_utf8_lossy(&answer).into_owned()
}

/// Opens a gRPC connection over TLS.
pub async fn channel(port: u16, settings: ClientSettings) -> Result<Channel, String> {
    let dial = tower::service_fn(move |_: Uri| {
        let settings = settings.clone();
        async move { secure(port, settings).await.map(hyper_util::rt::TokioIo::new) }
    });
    let endpoint = Endpoint::from_static("http://localhost").connect_timeout(Duration::from_secs(10));
    endpoint.connect_with_connector(dial).await.map_err(|error| format!("{error:?}"))
}

/// Connects etcd's client over TLS and makes a read. The read is needed because, with TLS 1.3, a client
/// finishes its handshake before it learns whether the server accepts its certificate.
pub async fn connect(port: u16, settings: ClientSettings) -> Result<Client, String> {
    let channel = channel(port, settings).await?;
    let mut client = Client::from_channel(etcd_client::Channel::Tonic(channel), None)
        .await
        .map_err(|error| error.to_string())?;
    client.get("a", None).await.map_err(|error| format!("{error:?}"))?;
    Ok(client)
}

/// Asserts that a client with these settings is refused by the server, or itself refuses the server.
pub async fn refused(port: u16, settings: ClientSettings, why: &str) {
    assert!(connect(port, settings).await.is_err(), "it is served, although {why}");
}
