//! Blocking clients of gRPC and HTTP. Messages are written as JSON, so that a test can call any method.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::{Arc, LazyLock};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use hyper_util::rt::TokioIo;
use quorate_api::json::{from_protobuf, to_protobuf};
use quorate_api::rpc::{Outgoing, Untyped};
use quorate_api::schema::{Method, Schema};
use quorate_harness::TIMEOUT;
use quorate_harness::dial::Dialer;
use quorate_tls::rustls::{ClientConfig, ClientConnection, StreamOwned};
use quorate_tls::{ClientSettings, KeyPair};
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint, Uri};

use super::{Result, describe};

/// The source of gRPC connections with TLS. It differs from the source of the members' own connections.
pub const SOURCE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 77);

fn wait<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().expect("a runtime"));
    RUNTIME.block_on(async { tokio::time::timeout(TIMEOUT, future).await }).expect("an answer in time")
}

fn status_text(status: tonic::Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

pub fn encode(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}

pub fn decode(value: &Value) -> String {
    String::from_utf8(BASE64_STANDARD.decode(value.as_str().expect("text")).expect("base64")).expect("text")
}

/// Returns the method of this name, which is not one of gRPC's own.
pub fn method(name: &str) -> &'static Method {
    Schema::get().methods().iter().find(|it| it.name == name && !it.service.starts_with("grpc.")).expect(name)
}

#[derive(Clone)]
pub struct Port {
    pub address: SocketAddr,
    /// `None` for a port without TLS.
    pub ca_file: Option<String>,
    pub certificate: Option<KeyPair>,
}

impl Port {
    pub fn presenting(self, certificate: KeyPair) -> Port {
        Port { certificate: Some(certificate), ..self }
    }

    fn tls(&self, protocols: &'static [&'static str]) -> Option<Arc<ClientConfig>> {
        let settings = ClientSettings {
            trusted_ca_file: Some(self.ca_file.as_ref()?.into()),
            certificate: self.certificate.clone(),
            protocols,
            ..ClientSettings::default()
        };
        Some(quorate_tls::Client::new(settings).expect("usable certificates").config())
    }

    pub fn dialer(&self) -> Dialer {
        Dialer { address: self.address, tls: self.tls(&[]), timeout: TIMEOUT }
    }

    pub fn grpc(&self) -> Result<Grpc> {
        let address = self.address;
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an endpoint");
        let dial = move |config: Arc<ClientConfig>| async move {
            let socket = tokio::net::TcpSocket::new_v4()?;
            socket.bind((SOURCE, 0).into())?;
            let socket = socket.connect(address).await?;
            socket.set_nodelay(true)?;
            TlsConnector::from(config).connect(address.ip().into(), socket).await.map(TokioIo::new)
        };
        let channel = wait(async {
            let Some(config) = self.tls(&["h2"]) else { return endpoint.connect().await.map_err(describe) };
            let connector = tower::service_fn(move |_: Uri| dial(Arc::clone(&config)));
            endpoint.connect_with_connector(connector).await.map_err(describe)
        })?;
        Ok(Grpc { channel, headers: Vec::new() })
    }

    pub fn stream(&self) -> StreamOwned<ClientConnection, TcpStream> {
        let socket = TcpStream::connect(self.address).expect("a connection");
        socket.set_nodelay(true).and_then(|()| socket.set_read_timeout(Some(TIMEOUT))).expect("a socket");
        let tls = ClientConnection::new(self.tls(&[]).expect("TLS"), self.address.ip().into());
        StreamOwned::new(tls.expect("a client"), socket)
    }

    /// Sends a request such as `GET /health`. Returns the status and the whole response, or its beginning if
    /// it is a stream of messages.
    pub fn http(&self, line: &str, headers: &[(&str, String)], body: &str) -> (u16, String) {
        let mut request = format!("{line} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n", self.address);
        request.extend(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        request += &format!("Content-Length: {}\r\n\r\n{body}", body.len());
        let mut stream = self.stream();
        stream.write_all(request.as_bytes()).expect("sent");
        let mut response = String::new();
        let mut buffer = [0; 1 << 14];
        while !response.contains(r#"{"result":"#)
            && let Ok(length @ 1..) = stream.read(&mut buffer)
        {
            response += &String::from_utf8_lossy(&buffer[..length]);
        }
        (response.split(' ').nth(1).and_then(|status| status.parse().ok()).expect(line), response)
    }
}

#[derive(Clone, Debug)]
pub struct Grpc {
    channel: Channel,
    pub headers: Vec<(&'static str, String)>,
}

impl Grpc {
    pub fn with(mut self, header: &'static str, value: &str) -> Grpc {
        self.headers.push((header, value.into()));
        self
    }

    pub fn log_in(self, name: &str, password: &str) -> Result<Grpc> {
        let answer = self.call("Authenticate", json!({ "name": name, "password": password }))?;
        Ok(self.with("authorization", answer["token"].as_str().expect("a token")))
    }

    /// Returns the first response.
    pub fn call(&self, name: &str, request: Value) -> Result<Value> {
        self.begin(method(name), &request)?.receive()
    }

    pub fn begin(&self, method: &'static Method, request: &Value) -> Result<Responses> {
        let mut message = Vec::new();
        to_protobuf(method.input, request.to_string().as_bytes(), &mut message).expect("a valid request");
        let mut request = tonic::Request::new(Outgoing::encoded(message));
        for (name, value) in &self.headers {
            request.metadata_mut().insert(*name, value.parse().expect("a header"));
        }
        let path = format!("/{}/{}", method.service, method.name).parse().expect("a path");
        let mut grpc = tonic::client::Grpc::new(self.channel.clone());
        wait(async {
            grpc.ready().await.map_err(describe)?;
            let response = grpc.server_streaming(request, path, Untyped).await.map_err(status_text)?;
            Ok(Responses { method, messages: response.into_inner() })
        })
    }
}

pub struct Responses {
    method: &'static Method,
    messages: tonic::Streaming<Bytes>,
}

impl Responses {
    pub fn receive(&mut self) -> Result<Value> {
        let message = wait(async { self.messages.message().await.map_err(status_text) })?;
        let mut text = String::new();
        from_protobuf(self.method.output, &message.ok_or("the stream has ended")?, &mut text).expect("valid");
        Ok(serde_json::from_str(&text).expect("JSON"))
    }
}
