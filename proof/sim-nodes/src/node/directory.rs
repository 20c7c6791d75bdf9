//! Starts, suspends and removes the replicas of a simulated node, and moves replicas between nodes.
//! [`Replicas`] and the [`Balancer`] derive these actions from the directory, and this module carries them
//! out.

use std::collections::{BTreeMap, VecDeque};

use quorate_group::cluster::{Action, Balancer, Cluster, DELETED, Origin, Replicas, Stored};
use quorate_group::orderer::Input;
use quorate_group::{FIRST_GROUP, GroupId, Target};
use quorate_kv::{
    Command, Directory, DirectoryChange, DirectoryEntry, GroupKind, MemoryStorage, Meta, Storage,
};
use quorate_protocol::{Consensus, Event, Index, Recovered, Role, WriteOp};

use super::config::timing;
use super::host::Host;
use super::keyspace::KeyspaceService;
use super::process::{DIRECTORY_READ, Mail, Process};
use super::replica::{Replica, service_of};
use super::service::{Cx, Work};
use crate::base::env::Env;
use crate::base::event::NodeEvent;
use crate::base::notice::Notice;
use crate::plant::Plant;
use crate::story::trace::log;

/// An idle group may pin (keep from reuse) only this many of the newest log segments. If the group still
/// needs an older segment, its entries are written again at the end of the log.
const MAX_PINNED_SEGMENTS: usize = 4;

/// A node keeps at most this many reports of completed moves. It proposes them again much later, to simulate
/// delayed duplicates (see `report_late`).
const MAX_LATE_REPORTS: usize = 8;

/// The groups that are waiting to learn from the directory which members they should have. The value is the
/// applied index of the group's replica when the wait began.
type Waiting = BTreeMap<GroupId, Index>;

pub struct Follower {
    replicas: Replicas,
    balancer: Balancer,
    /// The data that the log holds for each group whose replica is not running.
    stopped: BTreeMap<GroupId, (Stored, Recovered)>,
    pub has_changed: bool,
    next_balance: u64,
    /// The groups that are waiting for the next linearizable read of the directory; `None` if no read has
    /// been requested.
    waiting: Option<Waiting>,
    /// The groups that are waiting for the linearizable read of the directory that is in progress.
    reading: Option<Waiting>,
    late_reports: VecDeque<DirectoryChange>,
    /// The data of a deleted keyspace, kept for [`Plant::DeletedDataRevived`].
    deleted: Option<MemoryStorage>,
}

impl Follower {
    pub fn new(stopped: BTreeMap<GroupId, (Stored, Recovered)>, process: &mut Process, env: &Env) -> Self {
        process
            .durable
            .checkpoints
            .retain(|group, _| !matches!(stopped.get(group), Some((Stored::Deleted, _))));
        let mut replicas =
            Replicas::new(process.id(), stopped.iter().map(|(group, (stored, _))| (*group, *stored)));
        if env.plant == Some(Plant::OldDirectoryFollowed) {
            replicas.set_caught_up();
        }
        let (balancer, waiting) = (Balancer::new(timing(env)), Some(Waiting::new()));
        Follower {
            replicas,
            balancer,
            stopped,
            has_changed: true,
            next_balance: 0,
            waiting,
            reading: None,
            late_reports: VecDeque::new(),
            deleted: None,
        }
    }

    pub fn has_stopped_replicas(&self) -> bool {
        self.stopped.values().any(|(stored, _)| *stored == Stored::Replica)
    }
}

/// Returns true once directory entries have generations, which tell one move from another. Until then,
/// `docs/operate/upgrading.md` asks operators not to move replicas back and forth.
pub fn may_move_freely(directory: &Directory, env: &Env) -> bool {
    directory.iter().all(|(_, listed)| listed.generation > 0)
        || env.plant == Some(Plant::MoveWithoutGeneration)
}

impl Host {
    /// Returns a group's entry in this node's copy of the directory.
    pub(super) fn listed(&self, group: GroupId) -> Option<&DirectoryEntry> {
        self.first()
            .meta()
            .directory
            .as_deref()?
            .iter()
            .map(|(_, listed)| listed)
            .find(|listed| listed.id == group)
    }

    pub(super) fn tick_directory(&mut self, env: &mut Env) {
        if self.process.ticks.is_multiple_of(env.swarm.heartbeat_ticks.into()) {
            for peer in self.process.update_connections(env) {
                self.process.on_connection_changed(peer, env);
                self.each(env, |replica, cx| replica.handle(NodeEvent::LinkReset { peer }, cx));
            }
            self.rewrite_idle_logs(env);
        }
        self.follow_directory(env);
        self.rebuild_replicas(env);
        if self.directory.reading.is_none()
            && (self.directory.replicas.begin_read() || self.directory.waiting.is_some())
        {
            self.directory.reading = Some(self.directory.waiting.take().unwrap_or_default());
            self.process.mail.push_back((FIRST_GROUP, Mail::Read(DIRECTORY_READ)));
        }
        if self.process.ticks >= self.directory.next_balance {
            self.balance(env);
        }
    }

    pub(super) fn request_target(&mut self, group: GroupId) {
        let applied = self.replicas.get(&group).map(|replica| (group, Index(replica.meta().applied_index)));
        self.directory.waiting.get_or_insert_default().extend(applied);
    }

    pub(super) fn directory_read(&mut self, is_confirmed: bool, env: &mut Env) {
        let mut groups = self.directory.reading.take().unwrap_or_default();
        self.directory.replicas.end_read(is_confirmed);
        if !is_confirmed {
            groups.extend(self.directory.waiting.take().unwrap_or_default());
            self.directory.waiting = Some(groups);
            return;
        }
        self.directory.replicas.set_caught_up();
        self.directory.has_changed = true;
        for (group, at) in groups {
            if let Some(target) = Target::of_directory(self.first().meta(), group) {
                self.step(group, Input::Target { target, at }, env);
            }
        }
    }

    /// Acts on changes of the directory. Does nothing while a frame of the log is being synced, since
    /// removing a replica writes a frame of its own.
    pub(super) fn follow_directory(&mut self, env: &mut Env) {
        if self.process.is_writing() || !std::mem::take(&mut self.directory.has_changed) {
            return;
        }
        let meta = self.first().meta();
        let Some(directory) = meta.directory.clone() else { return };
        let (at, is_removed) = (Index(meta.applied_index), meta.members.is_removed(self.process.id().0));
        for (group, action) in self.directory.replicas.follow(&directory, at, is_removed) {
            log!(env, "node {}, group {group}: {action:?}", self.process.id());
            self.directory.next_balance = 0;
            match action {
                _ if self.process.failed => return,
                Action::Start(origin) => self.start_replica(group, origin, &directory, env),
                Action::Retarget => {}
                Action::Suspend(true) if env.plant == Some(Plant::OldDirectoryFollowed) => {
                    self.leave(group, env)
                }
                Action::Suspend(is_suspended) => self.step(group, Input::Suspend(is_suspended), env),
                Action::Leave => self.leave(group, env),
                Action::Delete => self.delete(group, env),
            }
            let limit =
                self.listed(group).map(|listed| listed.settings.quota_bytes).filter(|bytes| *bytes > 0);
            if let Some(service) =
                self.replicas.get_mut(&group).and_then(Replica::service_mut::<KeyspaceService>)
            {
                service.quota.limit = limit;
            }
            if self.replicas.contains_key(&group) {
                self.request_target(group);
            }
        }
    }

    /// Rebuilds each group that has lost its majority, if the directory names this node's replica as the
    /// source.
    fn rebuild_replicas(&mut self, env: &mut Env) {
        let Some(directory) = self.first().meta().directory.clone() else { return };
        let own = self.process.id().0;
        for (&group, rebuild) in directory.recovery().rebuilds.iter().filter(|(_, it)| it.member == own) {
            self.with(group, env, |replica, cx| {
                let is_idle = !cx.process.is_writing() && !replica.orderer.is_writing();
                if is_idle && replica.orderer.needs_rebuild(Index(rebuild.index)) {
                    log!(cx.env, "node {own} rebuilds group {group}");
                    replica.rebuild(Index(rebuild.index), cx);
                }
            });
        }
    }

    fn start_replica(&mut self, group: GroupId, origin: Origin, directory: &Directory, env: &mut Env) {
        let checkpoint = self.process.durable.checkpoints.entry(group).or_default();
        match origin {
            Origin::Stored => {}
            Origin::Empty => *checkpoint = MemoryStorage::new(),
            Origin::Founding(membership) => {
                *checkpoint = self.directory.deleted.take().unwrap_or_default();
                checkpoint.set_meta(&Meta {
                    revision: checkpoint.meta().revision,
                    ..Meta::founding([], membership.to_bytes())
                });
            }
        }
        let found = self.directory.stopped.remove(&group).map(|(_, found)| found).unwrap_or_default();
        let hangs = |peer| env.silent.get(&peer).is_some_and(|during| during.contains(&env.now));
        let leads_first = self.in_cluster(directory, |cluster, balancer| {
            balancer.first_leaders(cluster, hangs).get(&group) == Some(&cluster.own)
        });
        let (name, _) = directory.iter().find(|(_, listed)| listed.id == group).expect("it is listed");
        let cx = &mut Cx { group, process: &mut self.process, env };
        let replica = Replica::start(service_of(GroupKind::of(name), cx), found, leads_first, cx);
        self.replicas.insert(group, replica);
    }

    fn end_replica(&mut self, group: GroupId, env: &mut Env) {
        self.with(group, env, |replica, cx| replica.service.work(Work::End, cx));
        self.replicas.remove(&group);
        env.notify(self.process.place, || Notice::Role { group, is_leader: false });
        self.process.end_group(group);
        self.directory.stopped.remove(&group);
        let Follower { waiting, reading, .. } = &mut self.directory;
        waiting.iter_mut().chain(reading).for_each(|groups| _ = groups.remove(&group));
    }

    fn leave(&mut self, group: GroupId, env: &mut Env) {
        env.stats.moves += 1;
        env.checks.replica_removed(env.checks.replica(self.process.place, group));
        self.end_replica(group, env);
        if let Some(promises) = self.process.commit(|wal| wal.start_over(group), env) {
            self.directory.stopped.insert(group, (Stored::Promises, promises));
            self.process.durable.checkpoints.remove(&group);
        }
    }

    fn delete(&mut self, group: GroupId, env: &mut Env) {
        self.end_replica(group, env);
        self.process.durable.logs.remove(&group);
        let reset = [WriteOp::Reset { id: DELETED }];
        if self.process.commit(|wal| wal.append(group, &reset).and_then(|()| wal.commit()), env).is_some() {
            let checkpoint = self.process.durable.checkpoints.remove(&group);
            self.directory.deleted = checkpoint.filter(|_| env.plant == Some(Plant::DeletedDataRevived));
        }
    }

    fn rewrite_idle_logs(&mut self, env: &mut Env) {
        if self.process.is_writing() {
            return;
        }
        for group in self.process.wal.groups_pinning(MAX_PINNED_SEGMENTS) {
            if let Some(replica) = self.replicas.get(&group) {
                self.process.rewrite(group, replica.orderer.core().entries(Index(0), Index(u64::MAX)), env);
            }
        }
    }

    fn in_cluster<T>(
        &mut self,
        directory: &Directory,
        act: impl FnOnce(&Cluster<'_>, &mut Balancer) -> T,
    ) -> T {
        self.directory.balancer.set_level(self.replicas[&FIRST_GROUP].meta().level);
        let cluster = Cluster {
            own: self.process.id(),
            members: &self.replicas[&FIRST_GROUP].meta().members,
            directory,
            is_connected: &|peer| {
                self.process.ask(|it| it.is_alive(peer)).unwrap_or(self.process.is_connected(peer))
            },
            leads: &|group| self.replicas.get(&group).is_some_and(|replica| replica.role == Role::Leader),
        };
        act(&cluster, &mut self.directory.balancer)
    }

    /// Keeps copies of the reports that a move is complete, and proposes them during a later move. A real
    /// node repeats a report until the directory has applied it, and any copy can be delayed. The simulated
    /// network alone would rarely delay a copy until two more moves have happened.
    fn report_late(&mut self, report: Option<&DirectoryChange>, directory: &Directory, env: &mut Env) {
        let late = &mut self.directory.late_reports;
        if let Some(report) = report {
            let is_new = late.len() < MAX_LATE_REPORTS && !late.contains(report);
            late.extend((is_new && may_move_freely(directory, env)).then(|| report.clone()));
        } else if directory.iter().any(|(_, listed)| !listed.is_settled())
            && let Some(report) = late.pop_front_if(|_| env.random.host.percent(20))
        {
            self.propose(FIRST_GROUP, &Command::Keyspace(report), env);
        }
    }

    fn balance(&mut self, env: &mut Env) {
        let (Some(directory), now) = (self.first().meta().directory.clone(), self.process.ticks) else {
            return;
        };
        let moves = self.in_cluster(&directory, |cluster, balancer| balancer.balance(cluster, now));
        self.directory.next_balance = now + moves.wait_ticks;
        let settled = self.directory.replicas.settled(|group| match env.plant {
            Some(Plant::MoveSettledEarly) => Some(u64::MAX),
            _ => self.replicas.get(&group)?.orderer.settled(),
        });
        self.report_late(settled.as_ref(), &directory, env);
        let led = |group| {
            let status = self.replicas.get(&group)?.status();
            (status.leader == Some(status.id)).then_some(status.membership)
        };
        let report = settled.or_else(|| self.directory.replicas.corrected_sources(led));
        if let Some(change) = report.or_else(|| moves.change()) {
            self.propose(FIRST_GROUP, &Command::Keyspace(change), env);
        }
        for (group, to) in moves.leaderships {
            let can_lead = self.process.ask(|detector| detector.can_lead(to, group)) != Some(false);
            if can_lead || env.plant == Some(Plant::SickLeaderReturns) {
                self.step(group, Event::Transfer(to).into(), env);
            }
        }
    }
}
