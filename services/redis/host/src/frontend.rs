//! Hands the connections to a cache's port to the threads of caches.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use quorate_budget::{Client, Connections, Standing, Timeouts};
use quorate_commands::{ClientId, Origin};
use quorate_node::descriptors::ConnectionBudget;
use quorate_node::panics::contain_future;
use quorate_node::ports::socket::Socket;
use quorate_node::ports::{Accepted, Frontend};
use quorate_node::{NodeContext, Task};

use crate::meter::Meter;
use crate::route::{Mail, Route};
use crate::routed::Routed;
use crate::session::Session;
use crate::shared::Shared;

/// The maximum number of connections that have not logged in, or have sent nothing yet.
const MAX_STRANGERS: usize = 4096;

/// Bounds what one write copies into the kernel, and so how long it delays other connections.
pub const MAX_UNSENT_BYTES: u32 = 256 << 10;

/// Creates the budget that the connections to all caches share.
pub fn connections(node: &NodeContext) -> Arc<Connections> {
    let connections = Connections::new("cache clients", 0, MAX_STRANGERS, Timeouts::default());
    node.descriptors.add(ConnectionBudget {
        name: "cache_connections",
        connections: Arc::clone(&connections),
        is_listening: true,
    });
    connections
}

pub struct CacheFrontend {
    pub shared: Arc<Shared>,
    pub route: Arc<Route>,
    pub connections: Arc<Connections>,
}

impl CacheFrontend {
    /// Returns the task that serves a connection, unless the cache has been deleted.
    fn start(
        &self,
        id: ClientId,
        origin: Origin,
        socket: Socket,
        client: Client,
    ) -> Option<Task<'static, io::Result<()>>> {
        let meter = Some(Meter::new(&self.shared.cluster, self.route.group)?);
        let is_sharded = || self.shared.cluster.directory().shard_map(self.route.group).is_some();
        if is_sharded() {
            let mut routed = Routed::new(&self.shared, &self.route, id, origin);
            routed.meter = meter;
            return Some(Box::pin(crate::client::serve(socket, routed, client)));
        }
        let mut session = Session::new(&self.route, id, origin);
        session.meter = meter;
        session.shared = Some(Arc::clone(&self.shared));
        // Only a later change reaches the session as mail.
        session.has_input_ended = is_sharded();
        Some(Box::pin(crate::client::serve(socket, session, client)))
    }
}

impl Frontend for CacheFrontend {
    fn connections(&self) -> &Arc<Connections> {
        &self.connections
    }

    /// The returned task waits for the rare events (eviction, draining, the login deadline), so that the task
    /// that serves requests need not poll them.
    fn serve(self: Arc<Self>, Accepted { socket, mut open, .. }: Accepted) -> Task<'static, ()> {
        Box::pin(async move {
            socket.limit_unsent(MAX_UNSENT_BYTES);
            let text = |it: SocketAddr| SocketAddr::new(it.ip().to_canonical(), it.port()).to_string();
            let [address, local_address] = socket.addresses().map(|both| both.map(text)).unwrap_or_default();
            let id = self.shared.new_id();
            let origin = Origin { address, local_address, is_operator: false };
            let client = open.client();
            let Some(serve) = self.start(id, origin, socket, client.clone()) else { return };
            let serving = Arc::clone(&self.shared.serving);
            let served = self.shared.threads().near(self.route.home, id).spawn(async move {
                let _serving = serving;
                contain_future(serve).await
            });
            let evict = async {
                client.ended().await;
                self.route.post(id, Mail::Abort);
            };
            let drain = async {
                open.closing().await;
                self.route.post(id, Mail::Drain);
            };
            let demand_login = async {
                while client.standing() == Standing::Stranger {
                    tokio::time::sleep(client.timeouts().stall).await;
                    self.route.post(id, Mail::LoginDue);
                }
            };
            tokio::select! {
                ended = served => tracing::debug!("a cache client's connection ends: {ended:?}"),
                _ = async { tokio::join!(evict, drain, demand_login, std::future::pending::<()>()) } => {}
            }
        })
    }
}
