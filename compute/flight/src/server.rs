//! The listener.

use std::error::Error;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arrow_flight::flight_service_server::FlightServiceServer;
use clap::Args;
use tokio::net::{TcpListener, lookup_host};
use tonic::transport::{Identity, Server, ServerTlsConfig};
use tonic::{Request, Status};
use tower::util::MapResponseLayer;

use crate::connections::Connections;
use crate::logins::Logins;
use crate::service::Service;
use crate::workers::{Client, Workers};
use crate::{metadata, open_answer};

/// A client that answers no ping within the second time has gone, and its queries end.
const PING_INTERVAL: Duration = Duration::from_secs(20);
const PING_TIMEOUT: Duration = Duration::from_secs(20);

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of calls that one connection may have open.
const MAX_STREAMS: u32 = 64;

#[derive(Args, Clone, Debug)]
pub struct Options {
    /// The address to listen on. Beyond loopback, --cert-file, --key-file and --users-file are required
    #[arg(long, default_value = "127.0.0.1", value_name = "ADDRESS")]
    host: String,
    /// The port to listen on; 0 picks a free one
    #[arg(long, default_value_t = 32010)]
    port: u16,
    /// The server's certificate for TLS, in PEM
    #[arg(long, value_name = "FILE", requires = "key_file")]
    cert_file: Option<PathBuf>,
    /// The private key of --cert-file, in PEM
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
    /// A file with a line NAME:PASSWORD for each user who may log in [default: only the user who runs the
    /// server, and root, may connect]
    #[arg(long, value_name = "FILE")]
    users_file: Option<PathBuf>,
    /// How many queries run at a time. One client may run all but one. Each gets an equal share of --memory
    #[arg(long, default_value_t = 4, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..))]
    pub max_queries: u16,
    /// End a query that has run for this long
    #[arg(long, default_value_t = 3600, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    query_timeout: u32,
}

impl Options {
    fn tls(&self) -> Result<Option<ServerTlsConfig>, String> {
        let Some((certificate, key)) = self.cert_file.as_ref().zip(self.key_file.as_ref()) else {
            return Ok(None);
        };
        let read = |path: &Path| std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()));
        let identity = Identity::from_pem(read(certificate)?, read(key)?);
        // The libraries bring two providers, so rustls cannot choose. This fails if one is installed already.
        _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        Ok(Some(ServerTlsConfig::new().identity(identity).timeout(HANDSHAKE_TIMEOUT)))
    }

    async fn bind(&self) -> Result<TcpListener, String> {
        let failed = |error| format!("cannot listen at {}:{}: {error}", self.host, self.port);
        let addresses: Vec<SocketAddr> =
            lookup_host((&*self.host, self.port)).await.map_err(failed)?.collect();
        let is_protected = self.cert_file.is_some() && self.users_file.is_some();
        if !is_protected && addresses.iter().any(|address| !address.ip().is_loopback()) {
            return Err(format!(
                "{} is not on loopback, so it needs TLS and a login: give --cert-file, --key-file and --users-file",
                self.host
            ));
        }
        TcpListener::bind(&addresses[..]).await.map_err(failed)
    }
}

/// Serves queries of the tables with these names, until the process ends. `worker` is the program and the
/// arguments of a process that calls [`worker::run`](crate::worker::run).
///
/// # Errors
/// Fails if the options cannot be used, or if a table cannot be opened.
#[tokio::main]
pub async fn serve(options: &Options, tables: Vec<String>, worker: Vec<OsString>) -> Result<(), String> {
    let logins = Arc::new(Logins::read(options.users_file.as_deref())?);
    let tls = options.tls()?;
    let scheme = if tls.is_some() { "grpc+tls" } else { "grpc" };
    let mut server = Server::builder()
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .max_concurrent_streams(MAX_STREAMS);
    if let Some(tls) = tls {
        server = server
            .tls_config(tls)
            .map_err(|error| format!("--cert-file and --key-file: {}", root_cause(&error)))?;
    }
    let listener = options.bind().await?;
    let timeout = Duration::from_secs(options.query_timeout.into());
    let connections = Arc::new(Connections::default());
    let workers = Arc::new(Workers::new(worker, options.max_queries.into(), timeout, connections.clone()));
    for table in &tables {
        metadata::table_schema(&workers, &Client::default(), table)
            .await
            .map_err(|status| status.message().to_owned())?;
    }
    let address = listener.local_addr().map_err(|error| error.to_string())?;
    println!("Flight SQL is served at {scheme}://{address}");
    let service = Service { workers, logins: logins.clone(), tables };
    let incoming = connections.clone().accept(listener);
    let has_logins = options.users_file.is_some();
    let admit = move |request: Request<()>| {
        if !has_logins && !request.remote_addr().is_some_and(|peer| connections.is_of_own_user(peer)) {
            return Err(Status::permission_denied(
                "without --users-file, the server answers only its own user",
            ));
        }
        let user = logins.user(request.metadata())?;
        request.remote_addr().into_iter().for_each(|peer| connections.note_call(peer, user.clone()));
        Ok(request)
    };
    let served = server
        .layer(MapResponseLayer::new(open_answer::attach))
        .add_service(FlightServiceServer::with_interceptor(service, admit))
        .serve_with_incoming(incoming);
    served.await.map_err(|error| root_cause(&error))
}

fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
