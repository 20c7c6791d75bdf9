//! Carries out the actions that [`Replicas`] and the [`Balancer`] derive from the directory. It starts and
//! stops replicas, using the service that runs each replica's kind.
//!
//! A replica's state is deleted only if the replicated directory says so: either the group has been deleted,
//! or a move has settled and the group no longer has a replica on this member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_group::cluster::{self as placement, Action, Balancer, Handovers, Origin, Replicas, Stored};
use quorate_kv::{Command, Directory, DirectoryChange, DirectoryEntry, GroupKind, Meta};
use quorate_protocol::{Index, NodeId, Recovered};

use quorate_storage::StorageError;
use rustix::io::Errno;
use tokio::task::JoinHandle;

use super::data_dir::{self, OpenedGroup};
use super::decisions::Decisions;
use super::error::StartError;
use super::groups::{RunningGroup, RunningGroups, StartGroup, quarantine_failed};
use super::leaders::{can_take_over, hand_over, has_left, is_unfit_to_lead, substitutes};
use super::measurement::Measurement;
use super::unread::{Removal, Unread};
use super::waiting::Waiting;
use quorate_node::Cluster;
use quorate_node::cluster::NewReplica;
use quorate_node::groups::GroupId;
use quorate_node::log_input::LogInput;
use quorate_node::mailbox::Receiver;
use quorate_node::replica::Replica;
use quorate_node::replica::ticks::TICK;
use quorate_node::{ManagerInput, Shortage};

/// The interval at which the services may retry failed actions, such as opening a port that was in use.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(5);

/// The delay after a failed read of the directory. While the manager waits for an answer from the log thread,
/// it also checks at this interval whether the member has failed.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// How long a member leads a cache before the balancer may move that leadership. The previous leader may be
/// stopping, and its notice may have been lost. If it got the cache back, it would stop with unanswered
/// writes, and their clients would lose their connections.
const MIN_CACHE_TENURE: Duration = Duration::from_secs(5);

pub struct ReplicaManager {
    cluster: Arc<Cluster>,
    groups: RunningGroups,
    start_group: StartGroup,
    replicas: Replicas,
    balancer: Balancer,
    handovers: Handovers,
    measurement: Measurement,
    decisions: Decisions,
    /// The caches that this member leads, each with the consensus round of that leadership and the time at
    /// which the manager noticed it.
    led_caches: BTreeMap<GroupId, (u64, Instant)>,
    directory: Arc<Directory>,
    /// Groups that were found in the data directory and are not started yet.
    found: BTreeMap<GroupId, OpenedGroup>,
    unread: Unread,
    waiting: Waiting,
    /// The promises (votes) of replicas that have moved away from this member.
    promises: BTreeMap<GroupId, Recovered>,
    /// The task that proposes this member's latest change of the directory.
    proposal: Option<JoinHandle<()>>,
    /// True once the member listens to its peers. Until then replicas get no ticks: their campaigns would be
    /// in vain, slow the start, and lengthen the pause before the next campaign.
    is_listening: bool,
}

impl ReplicaManager {
    pub fn new(
        cluster: &Arc<Cluster>,
        found: impl Iterator<Item = OpenedGroup>,
        unread: BTreeMap<GroupId, (GroupKind, Recovered)>,
        promises: BTreeMap<GroupId, Recovered>,
        groups: &RunningGroups,
        start_group: StartGroup,
    ) -> Self {
        let found: BTreeMap<_, _> = found.map(|group| (group.id, group)).collect();
        let stored = found.values().map(|group| (group.id, Stored::of(&group.recovered, true)));
        let stored = stored.chain(unread.iter().map(|(id, (_, log))| (*id, Stored::of(log, true))));
        cluster.node.descriptors.set_of_groups(found.len() + unread.len());
        ReplicaManager {
            cluster: Arc::clone(cluster),

            groups: Arc::clone(groups),
            start_group,
            replicas: Replicas::new(
                NodeId(cluster.member()),
                stored.chain(promises.keys().map(|id| (*id, Stored::Promises))),
            ),
            balancer: Balancer::measuring(placement::Timing::default()),
            handovers: Handovers::default(),
            measurement: Measurement::default(),
            decisions: Decisions::default(),
            led_caches: BTreeMap::new(),
            directory: Arc::default(),
            found,
            unread: Unread::new(unread),
            waiting: Waiting::default(),
            promises,

            proposal: None,
            is_listening: false,
        }
    }

    /// Runs until told to stop. A failure of the disk stops the member.
    pub fn run(mut self, inputs: &Receiver<ManagerInput>) {
        self.is_listening = true;
        self.groups.lock().iter_mut().for_each(RunningGroup::start_clock);
        if self.cluster.node.removal.is_known() {
            self.cluster.first.end_removed();
        }
        let mut taken = Vec::new();
        let (mut next_balance, mut next_follow) = (Instant::now(), Instant::now());
        loop {
            let has_work = !self.directory.is_empty() || !self.directory.caches().is_empty();
            inputs.take_all(&mut taken, has_work.then(|| next_balance.min(next_follow)));
            let (has_changed, mut has_caught_up) = (!taken.is_empty(), false);
            for input in taken.drain(..) {
                match input {
                    ManagerInput::Directory | ManagerInput::Members => {}
                    ManagerInput::Read { is_confirmed } => self.replicas.end_read(is_confirmed),
                    ManagerInput::CaughtUp => {
                        self.replicas.set_caught_up();
                        self.cluster.presume_outdated(Default::default());
                        has_caught_up = true;
                    }
                    ManagerInput::Stop => return,
                }
            }
            if has_changed || Instant::now() >= next_follow {
                next_follow = Instant::now() + FOLLOW_INTERVAL;
                if !self.follow_or_fail() {
                    return;
                }
            }
            if has_caught_up && !self.cluster.node.removal.is_known() {
                // Become ready only after the replicas have been started, or clients would be told that their
                // keyspace does not exist.
                self.cluster.node.readiness.set();
            }
            self.record_cache_memory();
            if has_changed || Instant::now() >= next_balance {
                next_balance = Instant::now() + self.balance();
            }
        }
    }

    /// Brings the replicas and the services in line with the directory. Returns false if the disk has failed,
    /// which stops the member.
    ///
    /// The first call restarts the replicas that are stored on the disk. That call must come before the
    /// member listens to its peers, since a peer relays clients' calls for those replicas as soon as it is
    /// connected.
    pub fn follow_or_fail(&mut self) -> bool {
        self.follow().map_err(|error| self.cluster.node.stop_signal.fail(error.to_string())).is_ok()
    }

    fn follow(&mut self) -> Result<(), StartError> {
        let (cluster, own) = (Arc::clone(&self.cluster), self.cluster.member());
        let Some(meta) = cluster.read_meta(Clone::clone) else { return Ok(()) };
        let Some(directory) = meta.directory else {
            cluster.set_followed(&Directory::default(), meta.applied_index);
            return Ok(());
        };
        let before = std::mem::replace(&mut self.directory, Arc::clone(&directory));
        cluster.node.peers.fence(directory.recovery().lost.iter().copied().map(NodeId));
        let services = cluster.services();
        services.iter().for_each(|service| service.before_replicas_change(&directory));
        cluster.set_followed(&directory, meta.applied_index);
        let names: BTreeMap<GroupId, _> =
            directory.iter().map(|(name, entry)| (entry.id, (name, entry))).collect();
        let renamed = names.iter().filter(|(id, _)| before.is_trashed(**id) != directory.is_trashed(**id));
        renamed
            .filter(|(id, _)| cluster.first.other(**id).is_some())
            .for_each(|(id, (name, _))| cluster.node.groups.set_name(*id, name));
        for (id, action) in
            self.replicas.follow(&directory, Index(meta.applied_index), meta.members.is_removed(own))
        {
            match action {
                Action::Start(origin) => self.waiting.insert(id, origin),
                Action::Retarget => _ = cluster.first.other(id).inspect(|replica| replica.update_target()),
                Action::Suspend(is_suspended) => {
                    self.waiting.suspend(id, is_suspended);
                    cluster.first.other(id).inspect(|replica| replica.orderer().suspend(is_suspended));
                }
                Action::Leave => self.remove(id, Removal::Moved)?,
                Action::Delete => self.remove(id, Removal::Deleted)?,
            }
        }
        self.read_states()?;
        self.start_waiting(&names)?;
        for (id, rebuild) in directory.recovery().rebuilds.iter().filter(|(_, it)| it.member == own) {
            let is_behind = |replica: &Arc<Replica>| replica.view.last_index().0 < rebuild.index;
            // A keyspace takes its new revision from the cluster's time.
            let is_time_known =
                || cluster.node.runtime.block_on(quorate_admin::trash::now_ms(&cluster)).is_ok();
            let replica = cluster.first.other(*id).filter(|replica| is_behind(replica) && is_time_known());
            replica.inspect(|replica| replica.orderer().rebuild(Index(rebuild.index)));
        }
        let failed = quarantine_failed(&cluster, &self.groups);
        let is_absent = |id| self.waiting.contains(id) || failed.contains(&id);
        services.iter().for_each(|service| service.after_replicas_change(&directory, &is_absent));
        cluster.node.unread_replicas.store(self.unread.count_without_caches(), Ordering::Relaxed);
        self.count_descriptors();
        cluster.volumes().inspect(|access| access.volumes.on_directory());
        if self.replicas.begin_read() {
            self.cluster.node.runtime.spawn(async move {
                let is_confirmed = cluster.first.confirm_read().await.is_ok();
                if !is_confirmed {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                cluster.node.manager.send(ManagerInput::Read { is_confirmed });
            });
        }
        Ok(())
    }

    /// Collects the groups' states that background threads have read from disk, and starts further reads.
    fn read_states(&mut self) -> Result<(), StartError> {
        while let Some((id, outcome, removal)) = self.unread.take_finished() {
            if let Some(removal) = removal {
                drop(outcome);
                self.remove_data(id, removal)?;
                continue;
            }
            match outcome? {
                Some(opened) => _ = self.found.insert(id, opened),
                // The state was unusable, so the replica starts empty, with only its promises (votes).
                None => self.keep_only_promises(id)?,
            }
        }
        self.unread.read_next(&self.cluster.node)
    }

    /// Keeps the directory's record of this member's memory for caches up to date. Does nothing until some
    /// member has recorded its memory.
    fn record_cache_memory(&mut self) {
        let member = self.cluster.member();
        let recorded = &self.directory.caches().memory;
        if recorded.is_empty() || !self.cluster.node.readiness.is_set() {
            return;
        }
        let bytes = self.cluster.node.config.cache_memory_bytes();
        if recorded.get(&member) != Some(&bytes)
            && self.cluster.members().full_members().any(|id| id == member)
        {
            self.propose(DirectoryChange::CacheMemory { member, bytes });
        }
    }

    /// Starts as many of the waiting replicas as the free descriptors allow.
    fn start_waiting(
        &mut self,
        names: &BTreeMap<GroupId, (&str, &DirectoryEntry)>,
    ) -> Result<(), StartError> {
        let (node, own) = (Arc::clone(&self.cluster.node), NodeId(self.cluster.member()));
        let (mut leaders, mut shortage) = (None, None);
        for (id, origin) in self.waiting.startable() {
            if self.unread.contains(id) {
                continue;
            }
            let is_open = origin == Origin::Stored;
            if !is_open {
                self.count_descriptors();
            }
            if !is_open && !node.descriptors.has_room(1) {
                shortage = Some(Shortage::Descriptors);
                continue;
            }
            let leaders = leaders.get_or_insert_with(|| self.first_leaders());
            match self.start(names[&id], origin, leaders.get(&id) == Some(&own)) {
                Ok(()) => self.waiting.remove(id),
                Err(error) if !is_open && is_out_of_descriptors(&error) => {
                    shortage = Some(Shortage::Descriptors)
                }
                Err(error) => return Err(error),
            }
        }
        self.waiting.log(shortage);
        node.waiting_replicas.store(self.waiting.count(), Ordering::Relaxed);
        Ok(())
    }

    /// Returns the member that campaigns at once in each group. A starting member assumes that its peers are
    /// up. It has no connections yet, so otherwise every member would campaign in every group.
    fn first_leaders(&mut self) -> BTreeMap<GroupId, NodeId> {
        let here = Arc::clone(&self.cluster);
        let is_connected = |peer| !here.node.readiness.is_set() || here.node.peers.is_up(peer);
        let mut leaders = self.in_cluster(|cluster, balancer| {
            let cluster = placement::Cluster { is_connected: &is_connected, ..*cluster };
            balancer.first_leaders(&cluster, |peer| is_unfit_to_lead(&here, peer))
        });
        leaders.extend(substitutes(&self.directory, &leaders));
        leaders
    }

    /// Updates the number of file descriptors that groups use: one for each replica's state file, and one for
    /// each port of a group.
    fn count_descriptors(&self) {
        let listeners: usize = self.cluster.services().iter().map(|service| service.group_sockets()).sum();
        let states = self.cluster.first.others.read().len() + self.found.len() + self.unread.count();
        self.cluster.node.descriptors.set_of_groups(states + listeners);
    }

    fn start(
        &mut self,
        (name, entry): (&str, &DirectoryEntry),
        origin: Origin,
        is_first_leader: bool,
    ) -> Result<(), StartError> {
        let (node, first, id) = (&self.cluster.node, &self.cluster.first, entry.id);
        let found = self.found.remove(&id).filter(|_| origin == Origin::Stored);
        let opened = match (found, origin) {
            (Some(opened), _) => opened,
            (None, Origin::Founding(members)) => {
                let lineage = self.directory.lineage();
                let meta = Meta::founding([], members.to_bytes())
                    .beginning_at(lineage.first_revision(id))
                    .awaiting_load(lineage.is_created_for_load(id));
                data_dir::create_state(&node.config, id, GroupKind::of(name), Some(meta))?
            }
            (None, _) => data_dir::create_state(&node.config, id, GroupKind::of(name), None)?,
        };
        node.groups.set_name(id, name);
        let (replica, store, recovered) = opened.into_replica(node, Some(first));
        let service = self.cluster.service(GroupKind::of(name)).expect("a kind with consensus has a service");
        let hosted =
            service.start_replica(NewReplica { name, settings: entry.settings, replica: &replica, store })?;
        let mut running = (self.start_group)(
            &self.cluster,
            Arc::clone(&replica),
            self.promises.remove(&id).unwrap_or(recovered),
            hosted,
            is_first_leader,
        );
        if self.is_listening {
            running.start_clock();
        }
        self.groups.lock().push(running);
        first.others.write().insert(id, Arc::clone(&replica));
        replica.update_target();
        tracing::info!(group = replica.name(), id, "serving");
        Ok(())
    }

    /// Stops a replica, and removes its data. If its state is still being read in the background, neither the
    /// state nor the log is removed until that read ends. So a crash meanwhile leaves a complete replica.
    fn remove(&mut self, id: GroupId, removal: Removal) -> Result<(), StartError> {
        let group = self.cluster.node.groups.name_of(id);
        self.end(id);
        if let Removal::Moved = removal {
            tracing::info!(group, id, "other members have it now");
        }
        if self.unread.postpone(id, removal) { Ok(()) } else { self.remove_data(id, removal) }
    }

    fn remove_data(&mut self, id: GroupId, removal: Removal) -> Result<(), StartError> {
        if let Removal::Moved = removal {
            return self.keep_only_promises(id);
        }
        self.promises.remove(&id);
        self.cluster.node.log.send(LogInput::Forget(id));
        data_dir::remove_state(&data_dir::files(&self.cluster.node.config, id))
    }

    fn keep_only_promises(&mut self, id: GroupId) -> Result<(), StartError> {
        let (node, (kept, promises)) = (&self.cluster.node, crossbeam_channel::bounded(1));
        node.log.send(LogInput::Leave { group: id, kept });
        while !node.stop_signal.has_failed() {
            if let Ok(promises) = promises.recv_timeout(RETRY_INTERVAL) {
                self.promises.insert(id, promises);
                // Remove the state last: after a crash, log entries without a state would look like damage.
                return data_dir::remove_state(&data_dir::files(&node.config, id));
            }
        }
        Ok(())
    }

    /// Stops the replica of a group, whether it is running or has only been opened.
    fn end(&mut self, id: GroupId) {
        self.found.remove(&id);
        self.waiting.remove(id);
        self.cluster.services().iter().for_each(|service| service.before_replica_stops(id));
        self.cluster.remove_host(id);
        self.cluster.first.others.write().remove(&id);
        let Some(mut running) = self.groups.lock().extract_if(.., |running| running.replica.id == id).next()
        else {
            return;
        };
        running.replica.fail_requests();
        running.stop();
        running.join();
        running.replica.announce_failure(false);
        self.cluster.node.groups.remove(id);
        running.replica.update_links();
    }

    fn in_cluster<T>(&mut self, act: impl FnOnce(&placement::Cluster<'_>, &mut Balancer) -> T) -> T {
        let first = &self.cluster.first;
        let is_recent =
            |id| self.led_caches.get(&id).is_some_and(|(_, since)| since.elapsed() < MIN_CACHE_TENURE);
        let leads = |id| self.cluster.leads(id) && !is_recent(id);
        let cluster = placement::Cluster {
            own: NodeId(first.member()),
            members: &first.view.table(),
            directory: &self.directory,
            is_connected: &|peer| first.node.peers.detector().is_alive(peer),
            leads: &leads,
        };
        self.balancer.set_level(first.node.level.get());
        act(&cluster, &mut self.balancer)
    }

    fn note_led_caches(&mut self) {
        let led = self.directory.of_kind(GroupKind::Cache).filter_map(|(_, cache)| {
            let replica = self.cluster.first.other(cache.id).filter(|it| it.leadership.is_leader())?;
            let round = replica.leadership.round();
            let known = self.led_caches.get(&cache.id).filter(|(known, _)| *known == round);
            Some((cache.id, known.copied().unwrap_or((round, Instant::now()))))
        });
        self.led_caches = led.collect();
    }

    /// Runs the balancer and carries out its moves. Returns the delay until the next run.
    fn balance(&mut self) -> Duration {
        self.note_led_caches();
        let now = self.cluster.node.now_ms() / TICK.as_millis() as u64;
        self.balancer.set_withdrawn(self.cluster.withdrawn_replicas(), now);
        if let Some(space) = self.measurement.take() {
            self.balancer.set_space(space, now);
        }
        let here = Arc::clone(&self.cluster);
        let mut handovers = std::mem::take(&mut self.handovers);
        handovers.forget(|id| has_left(&here, id));
        let election_ticks = here.node.config.election_timeout_ms / TICK.as_millis() as u64;
        let can_lead =
            |id, peer| handovers.can_begin(id, now, election_ticks) && can_take_over(&here, peer, id);
        let moves = self.in_cluster(|cluster, balancer| {
            let has_witnesses = cluster.directory.caches().settings.values().any(|cache| cache.copies != 0);
            let leaders = if has_witnesses { balancer.leaders(cluster) } else { BTreeMap::new() };
            let staying = substitutes(cluster.directory, &leaders);
            let leads = |id| (cluster.leads)(id) && !staying.contains_key(&id);
            balancer.balance_among(&placement::Cluster { leads: &leads, ..*cluster }, now, can_lead)
        });
        self.measurement.begin(&self.cluster, &moves.to_measure);
        self.decisions.report(&self.cluster, &self.directory, &moves.confirmed);
        let settled = self.replicas.settled(|id| self.cluster.first.other(id)?.view.settled());
        let led = |id| Some(here.first.other(id)?.report().filter(|it| it.is_leader)?.membership);
        if let Some(report) = settled.or_else(|| self.replicas.corrected_sources(led)) {
            self.propose(report);
        } else if let Some(change) = moves.change() {
            if let keyspaces @ 1.. = moves.replicas.len() + moves.unpins.len() {
                tracing::info!(keyspaces, "replicas of keyspaces are moved");
            }
            self.propose(change);
        }
        for (id, to) in moves.leaderships {
            handovers.begin(id, now);
            hand_over(&here, id, to);
        }
        self.handovers = handovers;
        TICK * moves.wait_ticks as u32
    }

    /// Proposes a change of the directory, unless an earlier proposal is still in flight. Does not wait for
    /// the result: the manager sees the change when the directory is next updated.
    fn propose(&mut self, change: DirectoryChange) {
        if self.proposal.as_ref().is_some_and(|last| !last.is_finished()) {
            return;
        }
        let cluster = Arc::clone(&self.cluster);
        self.proposal = Some(self.cluster.node.runtime.spawn(async move {
            let why = match cluster.propose(&Command::Keyspace(change)).await.map(|applied| applied.outcome) {
                Ok(Ok(_)) => return,
                Ok(Err(error)) => error.to_string(),
                Err(error) => error.to_string(),
            };
            tracing::warn!("the directory is changed later: {why}");
        }));
    }
}

/// Returns true if the error is a lack of file descriptors. That can happen even if the member is within its
/// own budget of descriptors, because the system as a whole has a limit, too.
fn is_out_of_descriptors(error: &StartError) -> bool {
    let (StartError::State(StorageError::Io { source: error, .. }) | StartError::Io { error, .. }) = error
    else {
        return false;
    };
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}
