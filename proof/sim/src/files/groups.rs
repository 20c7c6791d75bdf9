//! The model of consensus: a group is one state, to which a command is applied at the moment when it is
//! committed.
//!
//! A member can commit and read while it reaches a majority of the group. Commands and answers take time and
//! get lost; a command can be committed after its proposer has given up or crashed. Each member follows the
//! directory with a lag of its own, and may be further behind after a restart. A leader that is cut off goes
//! on believing that it leads.

use bytes::Bytes;
use quorate_checker::objects::{self, Change, Step};
use quorate_files::{
    Answer, Candidate, Command, Condition, Delete, Error, List, Operation, Outcome, Query, VersionId, bucket,
};
use quorate_group::FIRST_GROUP;
use quorate_kv::{self as kv, GroupKind, MemoryStorage, Principal, State};
use quorate_protocol::codec::{Decode, Encode, Reader, Writer};

use super::expiry::Lifecycle;
use super::plant::Plant;
use super::records::Records;
use super::settings::Fault;
use super::world::{BucketGroup, Sim, View, World, note};

/// The interval at which a member checks whether it reaches a majority again.
const RETRY_MS: u64 = 200;

/// Returns a value after encoding and decoding it.
pub fn transmitted<T: Encode + Decode>(value: &T) -> T {
    Reader::whole(Writer::whole(value)).expect("what was encoded can be decoded")
}

/// Returns an operation without effect that distinguishes a change from all others.
pub fn tag(request: u64) -> Operation {
    Operation::Check { key: request.to_string(), condition: Condition::Always }
}

/// Returns a deletion without effect that distinguishes a client's deletions of versions from expiry.
pub fn tag_of_deletes() -> Delete {
    Delete { key: "client".into(), version: Some(VersionId::Null), condition: Condition::Always }
}

/// When a command was proposed.
#[derive(Clone, Copy)]
pub struct Proposed {
    /// The time by the proposing member's clock.
    pub time_ms: u64,
    pub true_ms: u64,
}

/// Returns the number of the request that wrote a version.
pub fn version_of(etag: &str) -> u64 {
    etag.parse().expect("an ETag is the number of a request")
}

fn request_of(command: &Command) -> Option<u64> {
    match command {
        Command::Change(operations) => match operations.last()? {
            Operation::Check { key, .. } => key.parse().ok(),
            _ => None,
        },
        Command::Complete(completion) => completion.etag.parse().ok(),
        _ => None,
    }
}

impl World {
    fn voters(&self, group: u32) -> Vec<u64> {
        match self.view().group(group) {
            Some(group) if group.serving().next().is_some() => group.serving().collect(),
            // The group has moved back to members that still vote, and the intermediate ones are gone.
            Some(group) => group.replicas.clone(),
            // A deleted bucket's replicas answer until they have learned of the deletion.
            None => self.view().members.voters().collect(),
        }
    }

    pub fn has_quorum(&self, member: u64, group: u32) -> bool {
        let voters = self.voters(group);
        self.is_up(member)
            && 2 * voters.iter().filter(|voter| self.can_reach(member, **voter)).count() > voters.len()
    }

    /// Gives a group a leader if it has none and can have one, and tells the former leaders that it reaches.
    pub fn elect(&mut self, group: u32) -> Option<u64> {
        let mut able = self.voters(group);
        able.retain(|member| self.has_quorum(*member, group));
        let current = able.iter().copied().find(|member| self.members[member].leads.contains(&group));
        let leader = current.or_else(|| self.pick(&able))?;
        for id in self.up() {
            if self.can_reach(leader, id) {
                self.member(id).leads.remove(&group);
            }
        }
        self.member(leader).leads.insert(group);
        Some(leader)
    }

    /// Makes a member apply the first group's log up to a view.
    pub fn catch_up(&mut self, id: u64, view: usize) {
        if self.member(id).applied < view {
            note!(self, "member {id} has directory {view}");
            self.member(id).applied = view;
            self.member(id).applied_ms = self.runtime.now();
            self.files(id).inspect(|files| files.on_directory());
        }
    }

    fn apply_to_first(&mut self, command: &kv::Command) -> Result<(), kv::Error> {
        let applied = self.first_group.execute_by(&Principal::Node, self.views.len() as u64, command);
        let (meta, before) = (self.first_group.meta(), self.view().clone());
        let view =
            View { members: meta.members.clone(), directory: meta.directory.clone().unwrap_or_default() };
        note!(
            self,
            "directory {}: {command:?} -> {:?}",
            self.views.len(),
            applied.outcome.as_ref().map(drop)
        );
        self.views.push(view.clone());
        for (name, group) in view.directory.of_kind(GroupKind::Bucket) {
            let open_since = Some(self.stamp());
            self.buckets.entry(group.id).or_insert_with(|| BucketGroup {
                name: name.into(),
                state: State::found(MemoryStorage::default(), [], Bytes::new()),
                index: 0,
                open_since,
                records: Records::default(),
                rules: Vec::new(),
                named: Default::default(),
                hidden_sweeps: 0,
            });
        }
        for (_, after) in view.directory.of_kind(GroupKind::Volume) {
            let fewest = self.fewest_replicas.entry(after.id).or_insert(usize::MAX);
            *fewest = after.replicas.len().min(*fewest);
            before.group(after.id).inspect(|before| self.check_move(before, after));
        }
        applied.outcome.map(drop)
    }

    fn apply_to_bucket(&mut self, id: u32, command: Command, proposed: Proposed) -> Result<Outcome, Error> {
        let stamp = self.stamp();
        let group = self.buckets.get_mut(&id).ok_or(Error::NotHere)?;
        group.index += 1;
        let outcome = bucket::apply(&mut group.state, group.index, proposed.time_ms, transmitted(&command));
        let after = group.records.after(&group.state, proposed.true_ms);
        let before = std::mem::replace(&mut group.records, after);
        if let (Command::SetLifecycle(rules), Ok(_)) = (&command, &outcome) {
            group.rules.clone_from(rules);
        }
        if outcome.is_ok() && command == Command::Close {
            group.open_since = None;
            self.count("buckets deleted");
        }
        note!(self, "bucket {id}: {command:?} -> {outcome:?}");
        if let Some(request) = request_of(&command).filter(|_| outcome.is_ok())
            && self.history.applied.insert(request, stamp).is_some()
        {
            self.fail("AppliedOnce", format!("request {request} was applied twice: {command:?}"));
        }
        let name = self.buckets[&id].name.clone();
        match &command {
            _ if request_of(&command).is_some() => {}
            Command::Close => {}
            Command::Abort { upload, .. } if self.history.aborted.contains(&(name, *upload)) => {}
            Command::DeleteEach(deletes) if deletes.contains(&tag_of_deletes()) => {
                self.record_effect(id, &before)
            }
            _ => {
                self.check_expiry(id, &before);
                self.record_effect(id, &before);
            }
        }
        self.check_records(id);
        outcome
    }

    fn check_expiry(&mut self, id: u32, before: &Records) {
        let (now_ms, group) = (self.true_ms(), &self.buckets[&id]);
        let ended = before.uploads.keys().filter(|upload| !group.records.uploads.contains_key(upload));
        self.history.expired.extend(ended.map(|upload| (group.name.clone(), *upload)));
        match (Lifecycle { rules: &group.rules, now_ms }).check(before, &group.records) {
            Ok((versions, uploads)) => {
                (0..versions).for_each(|_| self.count("versions expired"));
                (0..uploads).for_each(|_| self.count("uploads expired"));
            }
            Err(detail) => self.fail("ExpiryDue", format!("in bucket {id}, {detail}")),
        }
    }

    /// Records in the history how a command has changed the current objects, if no client records that.
    fn record_effect(&mut self, id: u32, before: &Records) {
        let (stamp, group) = (self.stamp(), &self.buckets[&id]);
        let (after, condition) = (&group.records, objects::Condition::Always);
        let changed = before.versions.keys().filter(|key| before.current(key) != after.current(key));
        let change = |key: &String| match after.current(key) {
            Some(etag) => Change::Put { key: key.clone(), value: version_of(etag), condition },
            None => Change::Delete { key: key.clone(), condition },
        };
        let changes: Vec<Change> = changed.map(change).collect();
        if !changes.is_empty() {
            let operation =
                objects::Operation { invoked: stamp, answered: stamp, step: Step::Changed(changes) };
            self.history.answered.entry(group.name.clone()).or_default().push(operation);
        }
    }
}

impl Sim {
    /// Commits a command of the first group now. The members learn of it later.
    pub fn commit(&self, command: &kv::Command) -> Result<(), kv::Error> {
        let (result, up) = self.with(|world| (world.apply_to_first(command), world.up()));
        up.into_iter().for_each(|member| self.follow(member));
        result
    }

    /// Makes a member apply, after its lag, everything that the first group has committed by now.
    pub fn follow(&self, member: u64) {
        let (sim, view) = (self.clone(), self.world().views.len() - 1);
        self.runtime.spawn(Some(member), async move {
            sim.delay(sim.settings.lag_ms).await;
            sim.quorum(member, FIRST_GROUP).await;
            sim.world().catch_up(member, view);
        });
    }

    async fn quorum(&self, member: u64, group: u32) {
        while !self.with(|world| world.has_quorum(member, group)) {
            self.runtime.sleep(RETRY_MS).await;
        }
    }

    /// Performs a linearizable read: `read` runs at some moment between call and return.
    pub async fn read<T>(
        &self,
        member: u64,
        group: u32,
        read: impl FnOnce(&mut World) -> T,
    ) -> Result<T, Error> {
        let confirmed = async {
            self.quorum(member, group).await;
            self.delay(self.settings.network_ms).await;
            let result = self.with(read);
            self.delay(self.settings.network_ms).await;
            result
        };
        self.runtime.within(self.settings.timeout_ms, confirmed).await.ok_or(Error::Unavailable)
    }

    /// Proposes a command once. `apply` is polled once the command is committed.
    pub async fn propose<T: Send + 'static>(
        &self,
        member: u64,
        group: u32,
        apply: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        let timeout_ms = self.settings.timeout_ms;
        self.runtime.within(timeout_ms, self.quorum(member, group)).await.ok_or(Error::Unavailable)?;
        let sim = self.clone();
        let committed = self.runtime.run(None, async move {
            sim.delay(sim.settings.network_ms + sim.settings.sync_ms).await;
            if sim.with(|world| world.strikes(Fault::Loss)) {
                return None;
            }
            let outcome = apply.await;
            sim.delay(sim.settings.network_ms).await;
            (!sim.with(|world| world.strikes(Fault::Loss))).then_some(outcome)
        });
        let answer = self.runtime.within(timeout_ms, committed).await;
        answer.flatten().flatten().unwrap_or(Err(Error::OutcomeUnknown))
    }

    /// Applies a committed command to a bucket, with the planted bug if there is one.
    pub async fn apply(self, id: u32, mut command: Command, proposed: Proposed) -> Result<Outcome, Error> {
        match (self.plant, &mut command) {
            (Some(Plant::CommitWithoutFence), Command::Sweep) if self.world().is_faulty => {
                self.world().buckets.entry(id).and_modify(|bucket| bucket.hidden_sweeps += 1);
                return Ok(Outcome::Done);
            }
            (Some(Plant::ReservationIgnored), Command::Reserve(_)) => return Ok(Outcome::Done),
            (Some(Plant::ConditionNotChecked), Command::Change(operations)) => {
                if let Some(Operation::Put { condition, .. }) = operations.first_mut() {
                    *condition = Condition::Always;
                }
            }
            (Some(Plant::RenameInSteps), Command::Change(operations)) => {
                if let Some(Operation::RenameFolder { from, to, .. }) = operations.first() {
                    self.rename_one(id, from, to, proposed).await;
                }
            }
            (Some(Plant::RankNotChecked), Command::ExpireVersions { candidates, .. }) => {
                let noncurrent = candidates.extract_if(.., |candidate| candidate.successor.is_some());
                let mut world = self.world();
                let delete = |Candidate { key, sequence, .. }| {
                    let version =
                        Some(world.buckets.get(&id)?.records.version(&key, sequence)?.summary.version());
                    Some(Delete { key, version, condition: Condition::Sequence(sequence) })
                };
                let deletes = noncurrent.filter_map(delete).collect();
                _ = world.apply_to_bucket(id, Command::DeleteEach(deletes), proposed);
            }
            _ => {}
        }
        self.world().apply_to_bucket(id, command, proposed)
    }

    /// Renames the first object of a folder that has several.
    async fn rename_one(&self, id: u32, from: &str, to: &str, proposed: Proposed) {
        let list = Query::Objects(List { prefix: from.into(), limit: 2, ..List::default() });
        let Ok(Answer::Objects(page)) = self.with(|world| self.answer(world, id, list)) else { return };
        if let [(key, _), _] = &page.entries[..] {
            let (source, condition) = (Condition::Always, Condition::Always);
            let rename =
                Operation::Rename { from: key.clone(), to: key.replacen(from, to, 1), source, condition };
            let tag = tag(self.with(World::stamp));
            _ = self.world().apply_to_bucket(id, Command::Change(vec![rename, tag]), proposed);
            self.idle(100).await;
        }
    }

    /// Answers a query, with the planted bug if there is one.
    pub fn answer(&self, world: &World, id: u32, mut query: Query) -> Result<Answer, Error> {
        let group = world.buckets.get(&id).ok_or(Error::NotHere)?;
        let mut asked_revision = 0;
        match (self.plant, &mut query) {
            (Some(Plant::PagesOfThePresent), Query::Objects(list)) => {
                asked_revision = std::mem::take(&mut list.revision)
            }
            (Some(Plant::StaleRead), Query::Objects(list)) if list.revision == 0 => {
                list.revision = group.state.revision() - 1
            }
            (Some(Plant::GarbageKept), Query::Unlisted(blobs)) => blobs.clear(),
            _ => {}
        }
        let mut answer = bucket::query(&group.state, &query)?;
        match &mut answer {
            Answer::Objects(page) if asked_revision != 0 => page.revision = asked_revision,
            Answer::Unlisted { epoch, .. } if self.has(Plant::SweptTooEarly) => *epoch = 2 * *epoch + 2,
            Answer::Unlisted { epoch, .. } => *epoch += group.hidden_sweeps,
            Answer::Info(info) => info.epoch += group.hidden_sweeps,
            _ => {}
        }
        Ok(answer)
    }
}
