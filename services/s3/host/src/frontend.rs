//! Serves the connections to the S3 port with HTTP/1, on the object store's threads.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use quorate_budget::{Connections, Paced, Timeouts};
use quorate_node::descriptors::ConnectionBudget;
use quorate_node::panics::contain_future;
use quorate_node::ports::{Accepted, Frontend};
use quorate_node::{NodeContext, Task};
use tokio::runtime::Handle;

/// How long a connection may be idle, or take to send the headers of a request. S3's SDKs drop idle
/// connections sooner than this, so they do not send a request on a connection that the member is closing.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(120);

/// The maximum size of a request's first line and headers together. Any client can make the member buffer
/// this much. S3 allows 8 KiB of headers.
const MAX_HEAD_BYTES: usize = 32 << 10;

/// The maximum number of unsent bytes that the kernel buffers for a client. By default the kernel buffers
/// megabytes. While a slow client drains such a buffer, the member can write nothing, and would wrongly
/// conclude that the client has stalled.
const MAX_UNSENT_BYTES: u32 = 512 << 10;

/// The maximum number of connections that have not sent a request with a valid signature. Each can make the
/// member hold about 100 KB.
const MAX_STRANGERS: usize = 2048;

pub struct S3Frontend {
    s3: quorate_s3::Service,
    runtime: Handle,
    connections: Arc<Connections>,
}

impl S3Frontend {
    pub fn new(node: &NodeContext, s3: quorate_s3::Service, runtime: Handle) -> Self {
        let settings = &node.config.files;
        let mut timeouts = Timeouts::default();
        if !settings.limits.s3_stall_timeout.is_zero() {
            timeouts.stall = settings.limits.s3_stall_timeout;
        }
        let connections = Connections::new("S3 clients", 0, MAX_STRANGERS, timeouts);
        node.descriptors.add(ConnectionBudget {
            name: "s3_connections",
            connections: Arc::clone(&connections),
            is_listening: !settings.listen_s3_urls.is_empty(),
        });
        S3Frontend { s3, runtime, connections }
    }
}

impl Frontend for S3Frontend {
    fn connections(&self) -> &Arc<Connections> {
        &self.connections
    }

    fn has_long_transfers(&self) -> bool {
        true
    }

    fn serve(self: Arc<Self>, connection: Accepted) -> Task<'static, ()> {
        Box::pin(async move {
            _ = self.runtime.spawn(contain_future(Box::pin(serve(self.s3.clone(), connection))))
        })
    }
}

/// Serves a connection until it ends. The connection limits treat the client as unauthenticated until it
/// sends a request with a valid signature.
async fn serve(s3: quorate_s3::Service, Accepted { socket, mut open, info, .. }: Accepted) {
    let client = open.client();
    let Ok(socket) = socket.adopt() else { return };
    socket.limit_unsent(MAX_UNSENT_BYTES);
    let from = quorate_s3::Connection { peer: socket.peer_ip(), is_tls: info.has_tls };
    let service =
        service_fn(|request| async { Ok::<_, Infallible>(s3.call_on(&client, from, request).await) });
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
        () = client.ended() => tracing::debug!("an S3 client's connection is closed by the member"),
    }
}
