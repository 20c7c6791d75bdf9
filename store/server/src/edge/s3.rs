//! A connection to the S3 port: HTTP/1, on the object store's threads.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};

use super::drain::DrainGuard;
use super::socket::Socket;
use crate::files::ObjectStore;

/// How long a connection may be idle, or take for the headers of a request. Longer than the SDKs keep idle connections, so that they
/// do not send a request on one that is being closed.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(120);

/// Serve a connection until it ends.
pub fn serve(store: &Arc<ObjectStore>, socket: Socket, mut open: DrainGuard) {
    let s3 = store.s3.clone();
    store.runtime.spawn(async move {
        let Ok(socket) = socket.adopt() else { return };
        let service = service_fn(|request| async { Ok::<_, Infallible>(s3.call(request).await) });
        let mut builder = http1::Builder::new();
        // Vectored writes, or every block of a download would be copied.
        builder.writev(true).timer(TokioTimer::new()).header_read_timeout(HEADERS_TIMEOUT);
        let connection = builder.serve_connection(TokioIo::new(socket), service);
        if let Err(error) = open.run(connection, http1::Connection::graceful_shutdown).await {
            tracing::debug!("an S3 client's connection ends: {error}");
        }
    });
}
