//! Accepts the connections of the client ports, and dispatches them by protocol.
//!
//! | a connection begins with | served by |
//! |---|---|
//! | HTTP/2's preface | one of the threads dedicated to HTTP/2 ([`worker`](super::worker)) |
//! | anything else | the HTTP/1 server, on the main Tokio runtime |
//!
//! Ports without gRPC speak HTTP/1 only.

use std::sync::Arc;

use quorate_budget::{Connections, Standing, Timeouts};
use quorate_node::Task;
use quorate_node::cluster::Job;
use quorate_node::descriptors::ConnectionBudget;
use quorate_node::ports::{Accepted, Frontend};
use tokio::sync::mpsc;

use super::http1;
use super::lenient::PREFACE;
use super::port_kind::PortKind;
use super::routing::KeyspaceRouter;
use super::worker;

#[derive(Clone)]
pub struct EtcdFrontend {
    pub router: KeyspaceRouter,
    kind: PortKind,
    connections: Arc<Connections>,
    edge: mpsc::UnboundedSender<worker::Accepted>,
}

impl EtcdFrontend {
    /// Returns the frontend of the client ports, and a job for the *edge* thread, which serves HTTP/2
    /// connections. The job ends once this frontend and all its copies are dropped.
    pub fn new(router: KeyspaceRouter) -> (Self, Job) {
        let node = Arc::clone(&router.default.node);
        let connections = Connections::new("clients", 0, usize::MAX, Timeouts::default());
        node.descriptors.add(ConnectionBudget {
            name: "client_connections",
            connections: Arc::clone(&connections),
            is_listening: true,
        });
        let (edge, accepted) = mpsc::unbounded_channel();
        let frontend = EtcdFrontend { router: router.clone(), kind: PortKind::Clients, connections, edge };
        let work = move || {
            if let Err(error) = worker::run(router, accepted) {
                node.stop_signal.fail(format!("clients cannot be served: {error}"));
            }
        };
        (frontend, Box::new(work))
    }

    pub fn with_kind(&self, kind: PortKind) -> Arc<Self> {
        Arc::new(EtcdFrontend { kind, ..self.clone() })
    }

    pub fn with_router(&self, router: KeyspaceRouter) -> Arc<Self> {
        Arc::new(EtcdFrontend { router, ..self.clone() })
    }
}

impl Frontend for EtcdFrontend {
    fn connections(&self) -> &Arc<Connections> {
        match self.kind {
            PortKind::Clients | PortKind::Http => &self.connections,
            PortKind::Metrics => &self.router.default.node.descriptors.monitors,
        }
    }

    fn preface(&self) -> &'static [u8] {
        if self.kind == PortKind::Clients { PREFACE } else { &[] }
    }

    fn serves_during_dropout(&self) -> bool {
        true
    }

    fn waits_for_readiness(&self) -> bool {
        self.kind != PortKind::Metrics
    }

    fn serve(self: Arc<Self>, Accepted { socket, info, begun, mut open }: Accepted) -> Task<'static, ()> {
        // A watch may be silent for hours, and its connection must not be closed as idle. So mark the client
        // as known, and count one request as running for as long as the connection is open.
        let client = open.client();
        client.set_standing(Standing::Known);
        open.hold(client.begin_request());
        let router = match self.kind {
            PortKind::Clients | PortKind::Http => self.router.for_client(client),
            PortKind::Metrics => self.router.clone(),
        };
        Box::pin(async move {
            match begun == PREFACE {
                // Sending fails only if the edge thread has ended, in which case the member is stopping.
                true => _ = self.edge.send(worker::Accepted { socket, info, open, router }),
                false => http1::serve(router, self.kind, socket, info, begun, open).await,
            }
        })
    }
}
