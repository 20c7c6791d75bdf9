//! Binds the ports of a member, and starts the runtime that serves clients.

use std::net::TcpListener;
use std::sync::Arc;

use quorate_config::Config;
use quorate_node::ports::{Binder, Handshakes, Listener, Port, bind_peers, ipv6_ports};
use tokio::runtime::Runtime;

use super::error::{StartError, io};
use super::tls;

pub struct Ports {
    pub runtime: Runtime,
    /// The client ports, indexed first by service and then by listener. A listener can have several ports.
    pub clients: Vec<Vec<Vec<Port>>>,
    pub peers: Vec<TcpListener>,
    /// Binds the ports that are opened later, while the member runs.
    pub binder: Binder,
}

impl Ports {
    /// Binds all ports. `listeners` holds one list of listeners for each service.
    ///
    /// # Errors
    /// Fails if a port is in use, if the process lacks the permission to bind it, or if a certificate cannot
    /// be used.
    pub fn bind(config: &Config, listeners: &[Vec<Listener>]) -> Result<Ports, StartError> {
        let all = listeners.concat();
        let tls = tls::for_clients(config, &all)?;
        let start = |server: Option<_>| {
            let started = server
                .map(|server| Handshakes::new(server, config.client_tls.client_cert_auth).map(Arc::new));
            started.transpose().map_err(io("cannot start threads for TLS"))
        };
        let binder = Binder {
            with_certificates: start(tls.with_certificates)?,
            without_certificates: start(tls.without_certificates)?,
            ipv6_ports: ipv6_ports(config, &all),
        };
        let runtime = runtime().map_err(io("cannot start the client runtime"))?;
        let entered = runtime.enter();
        let bind_all = |listeners: &Vec<Listener>| listeners.iter().map(|it| binder.bind(it)).collect();
        let clients = listeners.iter().map(bind_all).collect::<Result<_, _>>()?;
        drop(entered);
        Ok(Ports { runtime, clients, peers: bind_peers(config, &binder.ipv6_ports)?, binder })
    }
}

fn runtime() -> std::io::Result<Runtime> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(cores.min(4))
        .thread_name("clients")
        .enable_all()
        .build()
}
