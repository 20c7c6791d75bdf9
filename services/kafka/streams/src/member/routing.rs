//! Creates the shards, finds them in the directory, and sends requests to their replicas.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::sync::atomic::{AtomicU64, Ordering};

use quorate_kv::{DirectoryEntry, GroupKind};
use quorate_volumes::tasks::within;

use super::{Streams, join_all};
use crate::command::{Command, Outcome};
use crate::error::Error;
use crate::group::{GroupAnswer, GroupRequest};
use crate::message::{Request, Response};
use crate::query::{Answer, Query};
use crate::topic::{CATALOG, SHARDS};

/// How long a request keeps trying replicas. It pauses for `RETRY_MS` after each pass over all replicas.
const TIMEOUT_MS: u64 = 5_000;
const RETRY_MS: u64 = 20;

/// How long a member waits for another to say who leads a shard.
const LEADER_TIMEOUT_MS: u64 = 300;

/// How long clients are still told of a broker that is silent: Kafka's `broker.session.timeout.ms`. Some
/// clients fail their calls to a broker as soon as the metadata omit it.
const BROKER_SESSION_MS: u64 = 9_000;

/// How long the leader of an added shard is remembered. Otherwise each request for metadata would cause a
/// call for nearly every member of a large cluster. A stale leader only costs clients a hop.
const LEADER_CACHE_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct RecentLeader {
    member: AtomicU64,
    until_ms: AtomicU64,
}

/// A handle to a shard or to the catalog.
#[derive(Clone)]
pub(super) struct Shard {
    pub streams: Streams,
    /// The group's name in the cluster's directory.
    pub name: String,
    pub id: u32,
}

impl Streams {
    /// Returns true if the shards and the catalog have been created, as far as this member knows.
    pub fn has_shards(&self) -> bool {
        self.named(CATALOG).is_ok()
    }

    /// Creates the volumes, the shards and the catalog, unless they exist. If an operator has given up a
    /// shard, this also creates an empty replacement.
    ///
    /// # Errors
    /// Fails if the directory cannot be changed, or the cluster's level is below 6.
    pub async fn create_shards(&self) -> Result<(), Error> {
        let host = self.volumes.host();
        let missing = || (0..SHARDS).filter(|number| self.shard(*number).is_err()).map(|it| it.to_string());
        let unless_created = |result| match result {
            Err(quorate_volumes::Error::NameTaken) => Ok(()),
            result => result,
        };
        if missing().next().is_some() {
            // Create the shards before the volumes, so that a cluster below level 6 fails here with neither.
            unless_created(self.volumes.create_groups(GroupKind::Shard, missing().collect()).await)?;
        }
        if !self.has_shards() {
            self.volumes.create_volumes().await?;
            let voters = host.members().full_members().count() as u32;
            unless_created(self.volumes.create_group(GroupKind::Shard, CATALOG.into(), voters).await)?;
        }
        Ok(())
    }

    pub(super) fn named(&self, name: &str) -> Result<Shard, Error> {
        let name = GroupKind::Shard.name(name);
        let id = self.volumes.host().directory().get(&name).ok_or(Error::Unavailable)?.id;
        Ok(Shard { streams: self.clone(), name, id })
    }

    pub(super) fn shard(&self, number: u8) -> Result<Shard, Error> {
        self.named(&number.to_string())
    }

    pub(super) fn number_of(&self, id: u32) -> Result<u8, Error> {
        let directory = self.volumes.host().directory();
        let found = directory.of_kind(GroupKind::Shard).find(|(_, entry)| entry.id == id);
        found.and_then(|(name, _)| name.parse().ok()).ok_or(Error::NotHere)
    }

    /// Returns the shards and the catalog that this member believes it leads.
    pub(super) fn led_shards(&self) -> Vec<Shard> {
        let host = self.volumes.host();
        let handle =
            |(name, entry): (&str, &DirectoryEntry)| host.leads(entry.id).then(|| self.bound(name, entry.id));
        host.directory().of_kind(GroupKind::Shard).filter_map(handle).collect()
    }

    pub(super) fn bound(&self, name: &str, id: u32) -> Shard {
        Shard { streams: self.clone(), name: GroupKind::Shard.name(name), id }
    }

    /// Returns, for each shard by number, its replicas and the member to which clients should send its
    /// requests. That is the leader, or else any replica that answers, or else this member. It is `None` if
    /// no majority is up.
    pub async fn placements(&self) -> Vec<(Vec<u64>, Option<u64>)> {
        join_all(0..self.known_shards(), |number| async move {
            let Ok(shard) = self.shard(number) else { return (Vec::new(), None) };
            let replicas: Vec<u64> = shard.entry().iter().flat_map(DirectoryEntry::sources).collect();
            let up = replicas.iter().copied().find(|member| shard.is_served_by(*member));
            let fallback = up.unwrap_or(self.volumes.host().member());
            let best = if shard.has_majority() {
                shard.recent_leader(number).await.or(Some(fallback))
            } else {
                None
            };
            (replicas, best)
        })
        .await
    }

    /// Returns true if a member is connected and does not seem to hang.
    pub fn is_alive(&self, member: u64) -> bool {
        member == self.volumes.host().member()
            || self.volumes.is_up(member) && !self.volumes.is_suspected(member)
    }

    /// Returns true if clients are told that a member is a broker, and that its replicas are in sync.
    pub fn is_listed(&self, member: u64) -> bool {
        self.is_alive(member) || self.host.was_alive_within(member, BROKER_SESSION_MS)
    }

    /// Returns true if this member reaches no majority of the cluster: it is cut off or removed, or has
    /// dropped out.
    fn is_in_minority(&self) -> bool {
        let members = self.volumes.host().members();
        let up = members.quorum_voters().filter(|member| self.volumes.is_up(*member));
        up.count() <= members.quorum_voters().count() / 2
    }

    /// Asks the shard with this number, linearizably. The caller checks the cluster's level.
    pub async fn query(&self, number: u8, query: Query) -> Result<Answer, Error> {
        self.shard(number)?.query(query, true).await
    }

    /// Executes a command in the shard with this number. The caller checks the cluster's level.
    pub async fn execute(&self, number: u8, command: Command) -> Result<Outcome, Error> {
        let shard = self.shard(number)?;
        if command.appended_bytes() > 0 && shard.entry().is_some_and(|it| !self.volumes.has_space_in(&it)) {
            return Err(Error::Full);
        }
        shard.execute(command).await
    }

    /// Serves a request with this member's replica.
    ///
    /// # Errors
    /// Fails if the request does, or with [`Error::NotHere`] if this member has no replica.
    pub async fn serve(&self, request: Request) -> Result<Response, Error> {
        match request {
            Request::Query { shard, query, is_linearizable } => {
                if matches!(query, Query::LastLoss) || is_linearizable && matches!(query, Query::Read { .. })
                {
                    self.date_loss(shard).await?;
                }
                self.host.query(shard, query, is_linearizable).await.map(Response::Answer)
            }
            Request::Execute { shard, command } => {
                if matches!(command, Command::Sweep { .. } | Command::ExpireOffsets { .. }) {
                    self.confirm_level().await?;
                }
                self.date_loss(shard).await?;
                if let Command::Append(appends) = &command {
                    self.pace(appends).await;
                }
                let _admitted = match command.appended_bytes() {
                    0 => None,
                    bytes => Some(self.admit(shard, bytes).await?),
                };
                let time_ms = if command.needs_time() { self.volumes.stamp_ms().await? } else { 0 };
                self.host.execute(shard, command, time_ms).await.map(Response::Outcome)
            }
            Request::Coordinate { shard, request } => {
                self.host.coordinate(shard, request).await.map(Response::Group)
            }
            Request::Leader { shard } => self.host.leader(shard).map(Response::Leader),
        }
    }
}

impl Shard {
    pub fn entry(&self) -> Option<DirectoryEntry> {
        self.streams.volumes.host().directory().get(&self.name).filter(|entry| entry.id == self.id).cloned()
    }

    /// Returns true if this member reaches a majority of the shard's replicas. During a move, that may be the
    /// old ones or the new ones. A mere suspicion does not count, since clients would be told that the shard
    /// has no leader.
    pub fn has_majority(&self) -> bool {
        let is_up = |member: &u64| self.streams.volumes.is_up(*member);
        self.entry().is_some_and(|entry| {
            let sources = entry.sources().filter(is_up).count();
            let replicas = entry.replicas.iter().copied().filter(is_up).count();
            sources > entry.sources().count() / 2 || sources > 0 && replicas > entry.replicas.len() / 2
        })
    }

    fn is_served_by(&self, member: u64) -> bool {
        self.streams.is_alive(member) && !self.streams.host.has_withdrawn(member, self.id)
    }

    pub async fn query(&self, query: Query, is_linearizable: bool) -> Result<Answer, Error> {
        match self.request(Request::Query { shard: self.id, query, is_linearizable }).await? {
            Response::Answer(answer) => Ok(answer),
            _ => Err(Error::Internal),
        }
    }

    pub async fn execute(&self, command: Command) -> Result<Outcome, Error> {
        match self.request(Request::Execute { shard: self.id, command }).await? {
            Response::Outcome(outcome) => Ok(outcome),
            _ => Err(Error::OutcomeUnknown),
        }
    }

    /// Executes a command that has a list of items. Returns each item's error, or `None` where it succeeded.
    pub async fn execute_each(&self, command: Command) -> Result<Vec<Option<Error>>, Error> {
        match self.execute(command).await? {
            Outcome::Each(errors) => Ok(errors),
            _ => Err(Error::OutcomeUnknown),
        }
    }

    pub async fn coordinate(&self, request: GroupRequest) -> Result<GroupAnswer, Error> {
        match self.request(Request::Coordinate { shard: self.id, request }).await? {
            Response::Group(answer) => Ok(answer),
            _ => Err(Error::OutcomeUnknown),
        }
    }

    /// Like `leader`, but may repeat a recent answer for an added shard.
    async fn recent_leader(&self, number: u8) -> Option<u64> {
        let recent =
            number.checked_sub(SHARDS).and_then(|at| self.streams.added_leaders.get(usize::from(at)));
        let Some(recent) = recent else { return self.leader().await };
        let now_ms = self.streams.volumes.now_ms();
        let member = recent.member.load(Ordering::Relaxed);
        if now_ms < recent.until_ms.load(Ordering::Relaxed) && self.is_served_by(member) {
            return Some(member);
        }
        let leader = self.leader().await?;
        recent.member.store(leader, Ordering::Relaxed);
        recent.until_ms.store(now_ms + LEADER_CACHE_MS, Ordering::Relaxed);
        Some(leader)
    }

    /// Returns the member that leads the shard, if one is known and alive.
    async fn leader(&self) -> Option<u64> {
        let streams = &self.streams;
        let leader = match streams.host.leader(self.id) {
            Ok(leader) => leader,
            Err(_) => {
                let member = self.replicas().into_iter().find(|member| self.is_served_by(*member))?;
                let call = self.send(member, Request::Leader { shard: self.id });
                match within(call, streams.sleep(LEADER_TIMEOUT_MS)).await? {
                    Ok(Response::Leader(leader)) => leader,
                    _ => None,
                }
            }
        };
        leader.filter(|member| self.is_served_by(*member))
    }

    /// Returns the members to try: this member first, then the leader, and those that seem to hang last.
    fn replicas(&self) -> Vec<u64> {
        let own = self.streams.volumes.host().member();
        let leader = self.streams.host.leader(self.id).ok().flatten();
        let mut replicas = self.entry().unwrap_or_default().contacts(|it| self.is_served_by(it));
        replicas
            .retain(|it| self.streams.volumes.is_up(*it) && !self.streams.host.has_withdrawn(*it, self.id));
        replicas.sort_by_cached_key(|&member| {
            (member != own, !self.streams.is_alive(member), Some(member) != leader, member ^ own)
        });
        replicas
    }

    async fn send(&self, member: u64, request: Request) -> Result<Response, Error> {
        let Streams { volumes, host, .. } = &self.streams;
        match request {
            _ if member == volumes.host().member() => self.streams.serve(request).await,
            Request::Execute { .. } => host.call(member, request).await,
            _ => volumes.unless_suspected(member, host.call(member, request)).await,
        }
    }

    /// Sends a request to the replicas in turn until one serves it. After an unknown outcome, only queries
    /// are retried.
    async fn request(&self, request: Request) -> Result<Response, Error> {
        let volumes = &self.streams.volumes;
        let deadline_ms = volumes.now_ms() + TIMEOUT_MS;
        while volumes.now_ms() < deadline_ms {
            for member in self.replicas().into_iter().take_while(|_| volumes.now_ms() < deadline_ms) {
                match self.send(member, request.clone()).await {
                    Err(Error::NotHere | Error::Unavailable) => {}
                    Err(Error::OutcomeUnknown) if matches!(request, Request::Query { .. }) => {}
                    result => return result,
                }
            }
            // The error sends the client to another member.
            let is_append =
                matches!(&request, Request::Execute { command, .. } if command.appended_bytes() > 0);
            if is_append && self.replicas().is_empty() {
                break;
            }
            // The shard may be new, may have moved to other members, or may be electing a leader.
            self.streams.sleep(RETRY_MS).await;
            if !self.has_majority() && self.streams.is_in_minority() {
                break;
            }
        }
        Err(Error::Unavailable)
    }
}
