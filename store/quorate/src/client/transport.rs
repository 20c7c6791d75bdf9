//! How bytes reach a server: one HTTP/2 connection, and calls over it as raw messages.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::Uri;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint as Transport};
use tonic::{Request, Status, Streaming};
use tower::{BoxError, Service};

use super::stream::{Greeted, Greeting, ReadToEnd, Stream};
use super::{Endpoint, Settings, tls};

/// Connects to an endpoint, and waits until the server has accepted the connection.
pub(super) async fn connect(endpoint: &Endpoint, settings: &Settings) -> Result<Channel, String> {
    let [is_secure, must_be_secure] =
        [settings.tls.is_set(), settings.tls.is_required()].map(|has_flags| endpoint.is_secure(has_flags));
    let connected = match greeted(endpoint, settings, is_secure).await {
        Err(why) if is_secure && !must_be_secure => greeted(endpoint, settings, false).await.map_err(|_| why),
        result => result,
    };
    connected.map_err(|why| format!("{endpoint}: {why}"))
}

/// Connects, and waits for the server's greeting.
async fn greeted(endpoint: &Endpoint, settings: &Settings, is_secure: bool) -> Result<Channel, String> {
    let tls = is_secure.then(|| settings.tls.client()).transpose().map_err(|error| error.to_string())?;
    let scheme = if is_secure { "https" } else { "http" };
    let host = if endpoint.path().is_some() { "localhost" } else { &endpoint.authority };
    let transport = Transport::from_shared(format!("{scheme}://{host}"))
        .map_err(|error| error.to_string())?
        .connect_timeout(settings.deadline.left_to_connect(settings.dial_timeout))
        .http2_keep_alive_interval(settings.tuning.ping_interval())
        .keep_alive_timeout(settings.tuning.keepalive_timeout);
    let (report, greeting) = oneshot::channel();
    let mut report = Some(report);
    let endpoint = endpoint.clone();
    // Called again when the connection is lost. Then the calls themselves fail.
    let connector = tower::service_fn(move |_: Uri| {
        let (endpoint, tls, report) = (endpoint.clone(), tls.clone(), report.take());
        async move { Ok::<_, BoxError>(TokioIo::new(Greeted::new(dial(&endpoint, tls).await?, report))) }
    });
    let channel = transport.connect_with_connector(connector).await.map_err(|error| root_cause(&error))?;
    let Ok(greeting) = tokio::time::timeout(settings.deadline.left(), greeting).await else {
        // The server hangs. The call itself will say that there is no answer.
        return Ok(channel);
    };
    match greeting.unwrap_or(Greeting::End(None)) {
        Greeting::Http2 => Ok(channel),
        Greeting::Refusal(reason) => Err(reason),
        Greeting::Tls => Err("this port speaks TLS".into()),
        Greeting::Other => Err("this port speaks no gRPC".into()),
        Greeting::End(Some(error)) => Err(error),
        Greeting::End(None) if is_secure => Err("the server closed the connection at once".into()),
        Greeting::End(None) => {
            Err("the server closed the connection at once, like one that speaks TLS".into())
        }
    }
}

async fn dial(
    endpoint: &Endpoint,
    tls: Option<Arc<quorate_tls::Client>>,
) -> Result<Box<dyn Stream>, BoxError> {
    if let Some(path) = endpoint.path() {
        return Ok(Box::new(ReadToEnd(UnixStream::connect(path).await?)));
    }
    // It tries the other addresses of a name soon after the first.
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    let socket = connector.call(format!("http://{}", endpoint.authority).parse()?).await?;
    let socket = ReadToEnd(socket.into_inner());
    match tls {
        Some(client) => Ok(Box::new(tls::secure(socket, &endpoint.authority, &client).await?)),
        None => Ok(Box::new(socket)),
    }
}

/// Returns the innermost of a chain of errors, which names the cause.
pub(super) fn root_cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}

/// What a call says about itself.
#[derive(Clone, Default)]
pub(super) struct Metadata {
    /// Of the user, if there is one.
    pub(super) token: Option<AsciiMetadataValue>,
    /// `None` for the default one.
    pub(super) keyspace: Option<AsciiMetadataValue>,
    /// Of reads; `None` for linearizable ones.
    pub(super) consistency: Option<AsciiMetadataValue>,
}

impl Metadata {
    pub(super) fn entries(&self) -> [(&'static str, &Option<AsciiMetadataValue>); 3] {
        [
            ("token", &self.token),
            ("quorate-keyspace", &self.keyspace),
            ("quorate-consistency", &self.consistency),
        ]
    }

    fn on<T>(self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        for (name, value) in self.entries() {
            if let Some(value) = value {
                request.metadata_mut().insert(name, value.clone());
            }
        }
        request
    }
}

/// Begins a call with one request and a stream of responses. The request ends with its message, because a server may wait
/// for that before it answers.
pub(super) async fn server_streaming(
    client: Grpc<Channel>,
    path: &'static str,
    message: Bytes,
    metadata: Metadata,
) -> Result<Streaming<Bytes>, Status> {
    let (request, path) = (metadata.on(message), PathAndQuery::from_static(path));
    Ok(ready(client).await?.server_streaming(request, path, Raw).await?.into_inner())
}

/// Begins a call with a stream of requests, which has one message and is over once the sender is dropped. The server ends
/// the call if it loses contact with the leader.
pub(super) async fn streaming(
    client: Grpc<Channel>,
    path: &'static str,
    message: Bytes,
    metadata: Metadata,
) -> Result<(mpsc::Sender<Bytes>, Streaming<Bytes>), Status> {
    let (requests, receiver) = mpsc::channel(1);
    let _ = requests.send(message).await;
    let mut request = metadata.on(ReceiverStream::new(receiver));
    request.metadata_mut().insert("hasleader", AsciiMetadataValue::from_static("true"));
    let responses = ready(client).await?.streaming(request, PathAndQuery::from_static(path), Raw).await?;
    Ok((requests, responses.into_inner()))
}

/// Makes a call with one request and one response. Returns `None` if there is no answer in time.
pub(super) async fn unary(
    client: Grpc<Channel>,
    path: &'static str,
    message: Bytes,
    metadata: Metadata,
    timeout: Duration,
) -> Option<Result<Bytes, Status>> {
    let call = async {
        let mut request = metadata.on(message);
        // The server can drop what nobody waits for any more. Later than below, so that this side says why.
        request.set_timeout(timeout + Duration::from_millis(100));
        let answer = ready(client).await?.unary(request, PathAndQuery::from_static(path), Raw).await?;
        Ok(answer.into_inner())
    };
    tokio::time::timeout(timeout, call).await.ok()
}

async fn ready(mut client: Grpc<Channel>) -> Result<Grpc<Channel>, Status> {
    client.ready().await.map_err(|error| Status::unavailable(root_cause(&error)))?;
    Ok(client)
}

/// Passes messages as bytes. The generated clients would compile tonic's client once for each type of message.
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Raw;
    type Decoder = Raw;

    fn encoder(&mut self) -> Raw {
        Raw
    }

    fn decoder(&mut self) -> Raw {
        Raw
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(message);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(message.copy_to_bytes(message.remaining())))
    }
}
