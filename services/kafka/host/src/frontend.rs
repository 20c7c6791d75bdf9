//! Serves the connections to a Kafka port.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_budget::{Connections, Paced, Timeouts};
use quorate_kafka::Peer;
use quorate_node::descriptors::ConnectionBudget;
use quorate_node::ports::{Accepted, Frontend};
use quorate_node::{NodeContext, Task};

/// The maximum number of connections that have not logged in. Each can make the member hold about 100 KB.
const MAX_STRANGERS: usize = 2048;

/// Writes to a client's socket wait while the kernel holds this many unsent bytes (only on Linux).
const MAX_UNSENT_BYTES: u32 = 512 << 10;

/// The minimum interval between warnings about requests that cannot be answered. Clients reconnect and repeat
/// such a request at once, which would flood the log.
const WARNING_INTERVAL_MS: u64 = 10_000;

/// Creates the budget that the connections to all Kafka ports share.
pub fn connections(node: &NodeContext) -> Arc<Connections> {
    let connections = Connections::new("Kafka clients", 0, MAX_STRANGERS, Timeouts::default());
    node.descriptors.add(ConnectionBudget {
        name: "kafka_connections",
        connections: Arc::clone(&connections),
        is_listening: !node.config.kafka.listen_urls.is_empty(),
    });
    connections
}

pub struct KafkaFrontend {
    pub node: Arc<NodeContext>,
    pub kafka: Arc<quorate_kafka::Service>,
    pub connections: Arc<Connections>,
    /// The position of the port's URL in `--listen-kafka-urls`.
    pub listener: usize,
    pub next_warning_ms: AtomicU64,
}

impl Frontend for KafkaFrontend {
    fn connections(&self) -> &Arc<Connections> {
        &self.connections
    }

    fn serve(self: Arc<Self>, Accepted { socket, info, mut open, .. }: Accepted) -> Task<'static, ()> {
        Box::pin(async move {
            let client = open.client();
            socket.limit_unsent(MAX_UNSENT_BYTES);
            let ip = socket.peer_ip();
            let certificate_name = info.certificate_name.clone();
            let settings = &self.node.config.kafka;
            let needs_password = settings.password_urls.contains(&settings.listen_urls[self.listener]);
            let peer = Peer {
                listener: self.listener,
                ip,
                certificate_name,
                client: client.clone(),
                needs_password,
            };
            let result = tokio::select! {
                biased;
                result = self.kafka.serve(Paced::new(socket, &client), peer, open.closing()) => result,
                () = client.ended() => return tracing::debug!("a Kafka client's connection is closed by the member"),
            };
            let Err(error) = result else { return };
            let now_ms = self.node.now_ms();
            if error.kind() == ErrorKind::InvalidData
                && now_ms >= self.next_warning_ms.load(Ordering::Relaxed)
            {
                self.next_warning_ms.store(now_ms + WARNING_INTERVAL_MS, Ordering::Relaxed);
                let from = ip.map(|ip| ip.to_string()).unwrap_or_default();
                tracing::warn!(from, "a Kafka client's connection is closed: {error}");
            } else {
                tracing::debug!("a Kafka client's connection ends: {error}");
            }
        })
    }
}
