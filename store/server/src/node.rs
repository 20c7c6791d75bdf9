//! What all groups of a node share: configuration, identity, the log, the peers, metrics.
//!
//! A group uses these. What has to go the other way, a peer's message or a completed write, goes through the
//! [`GroupHandle`](groups::GroupHandle) that each group registers in [`Groups`](groups::Groups). Nothing here names a
//! consensus protocol: messages pass as bytes.

pub mod combiner;
pub mod descriptors;
pub mod groups;
pub mod identity;
pub mod jwt;
pub mod level;
pub mod log;
pub mod log_input;
pub mod mailbox;
pub mod metrics;
pub mod parked;
pub mod peers;
pub mod process;
pub mod readiness;
pub mod scrubbing;
pub mod shutdown;
pub mod stop_signal;

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::config::Config;
use descriptors::Slots;
use groups::Groups;
use identity::Identity;
use jwt::Jwt;
use level::Level;
use log_input::LogInput;
use mailbox::Sender;
use metrics::Metrics;
use peers::registry::Peers;
use readiness::Readiness;
use shutdown::Shutdown;
use stop_signal::StopSignal;

/// To the thread that starts and ends the groups of keyspaces.
pub enum KeyspacesInput {
    /// The first group has applied a change of the directory.
    Directory,
    /// A linearizable read of it has ended, or failed.
    Read {
        is_confirmed: bool,
    },
    /// It has applied a change of the members.
    Members,
    /// It has applied what this node knew before it started.
    CaughtUp,
    Stop,
}

pub struct NodeContext {
    pub config: Config,
    pub identity: Identity,
    pub level: Arc<Level>,
    /// Signs and verifies the tokens of clients, if they are signed.
    pub signer: Option<Arc<Jwt>>,
    /// Where requests run, for threads that have to wait for one.
    pub runtime: tokio::runtime::Handle,
    pub peers: Arc<Peers>,
    pub groups: Arc<Groups>,
    pub log: Sender<LogInput>,
    pub keyspaces: Sender<KeyspacesInput>,
    pub metrics: Metrics,
    pub stop_signal: StopSignal,
    pub readiness: Readiness,
    /// That of the first group, too.
    pub shutdown: Arc<Shutdown>,
    /// Room for clients' connections.
    pub client_slots: Arc<Slots>,
    pub monitor_slots: Arc<Slots>,
    /// The zero of [`NodeContext::now_ms`].
    pub started: Instant,
}

impl NodeContext {
    /// Milliseconds since the node started.
    pub fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    /// How long a request may take: as in etcd, five seconds and two election timeouts.
    pub fn request_timeout(&self) -> Duration {
        self.config.request_timeout + Duration::from_millis(2 * self.config.election_timeout_ms)
    }
}
