//! The transport to a server: one HTTP/2 connection.

use std::sync::Arc;

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tokio::sync::oneshot;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint as Transport};
use tower::{BoxError, Service};

use crate::stream::{Greeted, Greeting, ReadToEnd, Stream};
use crate::{Endpoint, Settings, tls};

/// Connects to an endpoint, and waits until the server has accepted the connection.
pub(crate) async fn connect(endpoint: &Endpoint, settings: &Settings) -> Result<Channel, String> {
    let [is_secure, must_be_secure] =
        [settings.tls.is_set(), settings.tls.is_required()].map(|has_flags| endpoint.is_secure(has_flags));
    let connected = match greeted(endpoint, settings, is_secure).await {
        Err(why) if is_secure && !must_be_secure => greeted(endpoint, settings, false).await.map_err(|_| why),
        result => result,
    };
    connected.map_err(|why| format!("{endpoint}: {why}"))
}

/// Connects, and waits for the server's first bytes (its `Greeting`), which show whether it speaks HTTP/2.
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
    // The connector is called again for each reconnection. Only the first connection reports the server's
    // first bytes (`Greeting`). Errors of later connections are reported by the calls that use them.
    let connector = tower::service_fn(move |_: Uri| {
        let (endpoint, tls, report) = (endpoint.clone(), tls.clone(), report.take());
        async move { Ok::<_, BoxError>(TokioIo::new(Greeted::new(dial(&endpoint, tls).await?, report))) }
    });
    let channel = transport.connect_with_connector(connector).await.map_err(|error| root_cause(&error))?;
    let Ok(greeting) = tokio::time::timeout(settings.deadline.left(), greeting).await else {
        // The server has sent nothing before the deadline, so it hangs. Return the channel anyway, and let
        // the call report the timeout.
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
    // This connector implements Happy Eyeballs: it tries a host name's other addresses soon after the first.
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
pub(crate) fn root_cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}
