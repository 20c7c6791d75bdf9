//! A connection to the S3 port: HTTP/1, on the object store's threads.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use quorate_budget::{Client, Paced};

use super::drain::DrainGuard;
use super::socket::Socket;
use crate::files::ObjectStore;

/// How long a connection may be idle, or take for the headers of a request. Longer than the SDKs keep idle
/// connections, so that they do not send a request on one that is being closed.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(120);

/// The maximum size of the first line and the headers of a request, which any client can make the member
/// buffer. S3 allows 8 KiB of headers.
const MAX_HEAD_BYTES: usize = 32 << 10;

/// The maximum number of unsent bytes that the kernel buffers for a client. Without a bound that is
/// megabytes, and a slow reader seems to stall while it works through them.
const MAX_UNSENT_BYTES: u32 = 512 << 10;

/// Serves a connection until it ends.
pub fn serve(store: &Arc<ObjectStore>, socket: Socket, client: Client, mut open: DrainGuard) {
    let s3 = store.s3.clone();
    store.runtime.spawn(async move {
        let Ok(socket) = socket.adopt() else { return };
        socket.limit_unsent(MAX_UNSENT_BYTES);
        let service = service_fn(|request| async { Ok::<_, Infallible>(s3.call_from(&client, request).await) });
        let mut builder = http1::Builder::new();
        // Use vectored writes, or every block of a download would be copied.
        builder.writev(true).timer(TokioTimer::new()).header_read_timeout(HEADERS_TIMEOUT);
        builder.max_header_size(MAX_HEAD_BYTES);
        let connection = builder.serve_connection(TokioIo::new(Paced::new(socket, &client)), service);
        tokio::select! {
            biased;
            result = open.run(connection, http1::Connection::graceful_shutdown) => if let Err(error) = result {
                tracing::debug!("an S3 client's connection ends: {error}");
            },
            () = client.ended() => tracing::debug!("an S3 client's connection is closed to make room"),
        }
    });
}
