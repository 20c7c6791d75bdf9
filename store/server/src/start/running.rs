//! A running member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crossbeam_channel::Receiver;
use quorate_api::ApiError;
use quorate_group::cluster::placement;
use quorate_kv::{Command, DirectoryChange, GroupKind, GroupSettings};
use quorate_protocol::NodeId;
use tokio::runtime::Runtime;

use super::groups::{RunningGroup, RunningGroups};
use quorate_config::Url;
use quorate_etcd_host::grpc::admission::Caller;
use quorate_etcd_host::keyspace::KeyspaceReplica;
use quorate_node::Cluster;
use quorate_node::groups::FIRST_GROUP;
use quorate_node::log_input::LogInput;
use quorate_node::ports::ClientPorts;
use quorate_node::replica::Replica;
use quorate_node::replica::checkpoint::{checkpoint, has_unsaved_changes};
use quorate_node::stop_signal::StopReason;
use quorate_node::threads::map_concurrently;
use quorate_node::volumes::RunningVolumes;
use quorate_node::workers::WorkerStatus;
use quorate_node::{ManagerInput, NodeContext};

/// How long a stopping member waits for requests in progress to finish, and for their clients to disconnect.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a stopping member waits for the errors of unfinished requests to reach their clients.
const ERROR_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of heartbeat intervals for which a member keeps running after it has transferred its
/// leadership. In that time it rejects proposals that are still forwarded to it, so that their senders can
/// retry them at the new leader.
const FAREWELL_HEARTBEATS: u32 = 3;

pub struct Node {
    pub(super) node: Arc<NodeContext>,
    pub(crate) cluster: Arc<Cluster>,
    pub(super) groups: RunningGroups,
    pub(super) volumes: RunningVolumes,
    pub(super) runtime: Option<Runtime>,
    pub(super) threads: Vec<JoinHandle<()>>,
    /// The thread that starts and stops the replicas of all groups but the first.
    pub(super) manager: Option<JoinHandle<()>>,
    pub(super) stop_reasons: Receiver<StopReason>,
    pub(super) clients: Option<ClientPorts>,
    pub(super) peer_addresses: Vec<std::net::SocketAddr>,
}

impl Node {
    /// Returns the default keyspace.
    pub(crate) fn first(&self) -> Arc<KeyspaceReplica> {
        self.cluster.host(FIRST_GROUP).expect("it runs until the member has stopped")
    }

    /// Returns the state of the background tasks, by name.
    pub fn workers(&self) -> BTreeMap<&'static str, WorkerStatus> {
        self.node.workers.statuses()
    }

    /// Returns the member's id.
    pub fn id(&self) -> u64 {
        self.node.identity.member
    }

    /// Returns the leader's id, if known.
    pub fn leader(&self) -> Option<u64> {
        self.cluster.first.leadership.leader()
    }

    /// Returns the advertised client URLs.
    pub fn client_urls(&self) -> &[Url] {
        &self.node.config.advertise_client_urls
    }

    /// Waits until the member serves clients, and has read all states but those of caches. Returns false
    /// after `timeout`.
    pub fn wait_ready(&self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline {
            if self.node.readiness.is_set() && self.node.unread_replicas.load(Ordering::Relaxed) == 0 {
                return true;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        false
    }

    /// Creates a keyspace, unless it is there already.
    ///
    /// # Errors
    /// Fails if the name is invalid, or if the cluster does not answer.
    pub fn create_keyspace(&self, name: &str) -> Result<(), ApiError> {
        let settings = GroupSettings::default();
        let (name, write_quorum) = (name.to_owned(), self.cluster.first.view.write_quorum());
        let directory = self.cluster.directory();
        let replicas = placement::choose_among(
            &self.cluster.first.view.table(),
            &directory,
            GroupKind::Keyspace,
            directory.replicas_for(&settings),
            &|member| self.cluster.fitness_of(member),
        );
        match self.node.runtime.block_on(Caller::member(&self.first()).set_first_revision(&name, false)) {
            Err(ApiError::KeyspaceExists) => return Ok(()),
            result => result?,
        }
        let change = DirectoryChange::Create { name, settings, write_quorum, replicas };
        match self.node.runtime.block_on(self.first().propose_as_node(&Command::Keyspace(change)))?.outcome {
            Ok(_) | Err(quorate_kv::Error::KeyspaceExists) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Makes sure that a cache of this name exists, answers, and has this port. If the cache must be created,
    /// it gets no password. Its memory is then `memory_bytes`, capped at this member's memory for caches.
    ///
    /// # Errors
    /// Fails if the cluster refuses the cache, or does not answer.
    pub fn provide_cache(&self, name: &str, port: u16, memory_bytes: u64) -> Result<(), tonic::Status> {
        self.node.runtime.block_on(quorate_redis_admin::provide(&self.cluster, name, port, memory_bytes))
    }

    /// Returns the channel that gets the reason if the member cannot continue or has been removed. The caller
    /// must then stop the member.
    pub fn stop_reasons(&self) -> &Receiver<StopReason> {
        &self.stop_reasons
    }

    fn all_groups(&self) -> Vec<Arc<Replica>> {
        self.groups.lock().iter().map(|running| Arc::clone(&running.replica)).collect()
    }

    /// Transfers the leadership of all groups that this member leads. Otherwise they would have no leader for
    /// an election timeout after this member stops. Returns the time at which the transfers ended, or `None`
    /// if there were none.
    ///
    /// This waits until another member leads, not just until this one has stepped down. The election may need
    /// this member's vote, and the followers must still learn which of their forwarded proposals this member
    /// has accepted. As in etcd, the wait is limited by the request timeout.
    fn transfer_leadership(&self) -> Option<Instant> {
        let deadline = Instant::now() + self.node.request_timeout();
        let groups = self.all_groups();
        for group in &groups {
            group.orderer().prepare_stop();
            self.wake_for_transfer(group);
        }
        let mut transfers: Vec<(bool, Option<NodeId>)> = vec![(false, None); groups.len()];
        loop {
            let mut is_pending = false;
            for (group, (has_led, asked)) in groups.iter().zip(&mut transfers) {
                let is_leader = group.leadership.is_leader();
                *has_led |= is_leader;
                // The leader's periodic quorum check marks all followers as inactive, so `successor` is
                // `None` until one answers again. Meanwhile, keep transferring to the previously chosen
                // successor. Otherwise this leader could resume accepting writes, which would be lost if that
                // successor is already campaigning.
                if let Some(target) = self.cluster.successor(group).or(*asked).filter(|_| is_leader) {
                    if asked.replace(target) != Some(target) {
                        tracing::info!(
                            "transferring the leadership to member {}",
                            self.node.peers.name_of(target)
                        );
                    }
                    self.cluster.transfer_leadership(group, target);
                }
                let has_successor = !is_leader && group.leadership.leader().is_some();
                is_pending |= *has_led && !has_successor && self.can_elect_another(group);
            }
            if !is_pending || Instant::now() >= deadline {
                return transfers.iter().any(|(_, asked)| asked.is_some()).then(Instant::now);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Wakes a group with a read, if this member leads it and knows no successor. The leader's quorum check
    /// marks all followers as inactive. If the group became quiescent right after that check, no follower
    /// would ever answer again, so none could become the successor.
    fn wake_for_transfer(&self, group: &Arc<Replica>) {
        if group.leadership.is_leader()
            && self.cluster.successor(group).is_none()
            && self.can_elect_another(group)
        {
            let group = Arc::clone(group);
            self.node.runtime.spawn(async move { group.confirm_read().await });
        }
    }

    /// Returns true if a group can elect another leader: this member is not a quorum by itself, but forms one
    /// with the voters that are connected to it. A silent voter counts, since it may only be stalled.
    fn can_elect_another(&self, group: &Replica) -> bool {
        let is_own = |voter: NodeId| voter.0 == self.id();
        let may_vote = |voter| {
            let detector = self.node.peers.detector();
            detector.is_replicating(voter, group.id) || detector.is_silent(voter)
        };
        !group.view.has_election_quorum(is_own)
            && group.view.has_election_quorum(|voter| is_own(voter) || may_vote(voter))
    }

    /// Refuses new connections, answers the requests in progress, and tells clients to go elsewhere.
    fn drain_clients(&mut self) {
        self.all_groups().iter().for_each(|group| group.shutdown.drain());
        let Some(runtime) = self.runtime.take() else { return };
        let mut unfinished = self.clients.take();
        unfinished.take_if(|clients| runtime.block_on(clients.close(DRAIN_TIMEOUT)));
        self.cluster.services().iter().for_each(|service| service.end_sessions());
        if let Some(mut clients) = unfinished {
            // Without a majority, for example, requests remain unfinished. Fail them, so that their
            // clients get an error before the connection closes.
            tracing::warn!("requests have not finished within {DRAIN_TIMEOUT:?}, and fail");
            self.fail_requests();
            runtime.block_on(clients.close(ERROR_TIMEOUT));
        }
        self.fail_requests();
        runtime.shutdown_timeout(Duration::from_secs(1));
    }

    fn fail_requests(&self) {
        self.all_groups().iter().for_each(|group| group.fail_requests());
    }

    /// Waits for S3 transfers, which can take much longer than other requests. They are finished first, while
    /// the member still serves everything else.
    fn finish_transfers(&mut self) {
        let timeout = self.node.config.files.limits.s3_stop_timeout;
        if let (Some(runtime), Some(clients)) = (&self.runtime, &mut self.clients)
            && !runtime.block_on(clients.close_transfers(timeout))
        {
            tracing::warn!(
                "S3 transfers have not finished within {timeout:?} (--s3-stop-timeout), and are cut"
            );
        }
    }

    /// Stops gracefully: finishes S3 transfers, transfers the leadership, finishes the requests in progress,
    /// and makes everything durable.
    pub fn shutdown(mut self) {
        self.finish_transfers();
        self.node.runtime.block_on(self.cluster.announce_stop());
        self.node.manager.send(ManagerInput::Stop);
        if let Some(manager) = self.manager.take() {
            let _ = manager.join();
        }
        // Withdraw the priority only now. Otherwise the consensus core could start a transfer of its own, to
        // another successor, during the waits above.
        self.cluster.first.orderer().withdraw_priority();
        let transferred = self.transfer_leadership();
        self.drain_clients();
        self.cluster.services().iter().for_each(|service| service.hand_over());
        self.volumes.stop();
        if let Some(at) = transferred {
            let heartbeat = Duration::from_millis(self.node.config.heartbeat_interval_ms);
            let end = at + FAREWELL_HEARTBEATS * heartbeat;
            std::thread::sleep(end.saturating_duration_since(Instant::now()));
        }
        let mut groups = std::mem::take(&mut *self.groups.lock());
        groups.iter().for_each(RunningGroup::stop);
        self.node.log.send(LogInput::Stop);
        self.node.peers.stop();
        // The threads of the peer listeners block in `accept`, so connect to each one to wake it.
        for address in &self.peer_addresses {
            let _ = std::net::TcpStream::connect_timeout(address, Duration::from_millis(200));
        }
        groups.iter_mut().for_each(RunningGroup::join);
        self.node.pools.stop();
        self.cluster.stop();
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
        let replicas: Vec<&Replica> = groups.iter().map(|group| &*group.replica).collect();
        map_concurrently(&replicas, |replica| {
            if !replica.node.stop_signal.has_failed()
                && has_unsaved_changes(replica)
                && !replica.has_failed()
                && let Err(error) = checkpoint(replica)
            {
                tracing::warn!("the last checkpoint failed; the log is replayed at the next start: {error}");
            }
        });
        self.cluster.first.others.write().clear();
        self.node.groups.clear();
        tracing::info!("stopped");
    }
}
