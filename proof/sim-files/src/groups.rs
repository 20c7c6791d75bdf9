//! Sends requests to a simulated member's replicas, and checks the commands that the groups commit.
//!
//! The checks treat a command as committed as soon as any replica has applied it. No client gets a reply
//! before then.

use std::collections::BTreeSet;

use quorate_checker::objects::{self, Change, Step};
use quorate_files::{
    Answer, BlobId, Candidate, Command, Condition, Delete, Error, List, Operation, Outcome, Proposal, Query,
    VersionId, bucket,
};
use quorate_group::FIRST_GROUP;
use quorate_kv::{self as kv, GroupKind, MemoryStorage, State};

use super::executor::channel;
use super::expiry::Lifecycle;
use super::locks;
use super::records::Records;
use super::requests::Sent;
use super::world::{BucketGroup, Order, Sim, World, note};
use crate::base::event::{Reply, Request};
use crate::base::notice::View;
use crate::plant::Plant;

/// Returns an operation that has no effect and serves as a tag: it carries the number of a request. The
/// checks use the tag to recognize the request's command when it is committed.
pub fn tag(request: u64) -> Operation {
    Operation::Check { key: request.to_string(), condition: Condition::Always }
}

/// Returns a deletion that has no effect. A client adds it to a command that deletes versions, so that the
/// checks know that a client sent the command, and do not treat those versions as expired.
pub fn tag_of_deletes() -> Delete {
    Delete { key: "client".into(), version: Some(VersionId::Null), condition: Condition::Always }
}

/// Returns the number of the request that wrote the object version with this ETag.
pub fn version_of(etag: &str) -> u64 {
    etag.parse().expect("an ETag is the number of a request")
}

fn request_of(command: &Command) -> Option<u64> {
    match command {
        Command::Change(operations) => match operations.iter().rfind(|it| **it != Operation::MarkCompound)? {
            Operation::Check { key, .. } => key.parse().ok(),
            _ => None,
        },
        Command::Complete(completion) => completion.etag.parse().ok(),
        _ => None,
    }
}

impl World {
    /// Makes a member's object store see the directory at this index of [`World::views`].
    fn show(&mut self, id: u64, view: usize) {
        if self.member(id).applied != view {
            note!(self, "member {id} has directory {view}");
            self.member(id).applied = view;
            self.member(id).applied_ms = self.runtime.now();
            self.files(id).inspect(|files| files.on_directory());
        }
    }

    /// Makes a member's object store see the newest directory that its node has applied, without the usual
    /// lag.
    pub fn catch_up(&mut self, id: u64) {
        self.show(id, self.members[&id].node_applied);
    }

    /// Records and checks a state of the first group. Ignores the state if it is not newer than the last
    /// recorded one, or has the same members and directory.
    pub fn observe_view(&mut self, view: &View) {
        let Some(before) = self.views.last() else { return self.views.push(view.clone()) };
        if view.index <= before.index
            || (view.members == before.members && view.directory == before.directory)
        {
            return;
        }
        let before = before.clone();
        note!(self, "directory {}: {:?}", self.views.len(), view.groups().collect::<Vec<_>>());
        self.views.push(view.clone());
        for (name, group) in view.directory.of_kind(GroupKind::Bucket) {
            let stamp = self.stamp();
            self.buckets.entry(group.id).or_insert_with(|| BucketGroup {
                name: name.into(),
                state: State::restore(MemoryStorage::new()),
                open_since: Some(stamp),
                records: Records::default(),
                rules: Vec::new(),
                default_retention: None,
                named: Default::default(),
                hidden_sweeps: 0,
            });
            for &member in before.group(group.id).iter().flat_map(|before| &before.replicas) {
                if !group.replicas.contains(&member) {
                    self.absent_until.insert((group.id, member), u64::MAX);
                }
            }
            for &member in &group.replicas {
                self.absent_until.entry((group.id, member)).and_modify(|until| *until = stamp.min(*until));
            }
        }
        for (_, after) in view.directory.of_kind(GroupKind::Volume) {
            let fewest = self.fewest_replicas.entry(after.id).or_insert(usize::MAX);
            *fewest = after.replicas.iter().filter(|id| !self.gone.contains(id)).count().min(*fewest);
            before.group(after.id).inspect(|before| self.check_move(before, after));
        }
    }

    /// Records and checks a command that a bucket has committed, and the state after it.
    pub fn observe_command(&mut self, id: u32, proposal: Proposal, is_ok: bool, state: MemoryStorage) {
        let Proposal { origin, request, command, .. } = proposal;
        self.committed.insert((id, origin, request));
        let stamp = self.stamp();
        let group = self.buckets.get_mut(&id).expect("a bucket is in the directory before it has replicas");
        group.state = State::restore(state);
        let after = group.records.after(&group.state, self.proposed_ms[&request]);
        let before = std::mem::replace(&mut group.records, after);
        if let (Command::SetLifecycle(rules), true) = (&command, is_ok) {
            group.rules.clone_from(rules);
        }
        if let (Command::SetLock(lock), true) = (&command, is_ok) {
            group.default_retention = lock.default;
        }
        if is_ok && command == Command::Close {
            group.open_since = None;
            self.count("buckets deleted");
        }
        note!(self, "bucket {id}: {command:?} {}", if is_ok { "succeeds" } else { "fails" });
        if let Some(request) = request_of(&command).filter(|_| is_ok)
            && self.history.applied.insert(request, stamp).is_some()
        {
            self.fail("AppliedOnce", format!("request {request} was applied twice: {command:?}"));
        }
        self.check_locks(id, &command, &before);
        let name = self.buckets[&id].name.clone();
        match &command {
            _ if request_of(&command).is_some() => {}
            Command::Close => {}
            Command::Abort { upload, .. } if self.history.aborted.contains(&(name, *upload)) => {}
            Command::Change(operations) if operations.contains(&Operation::Delete(tag_of_deletes())) => {
                self.record_effect(id, &before)
            }
            Command::DeleteEach(deletes) if deletes.contains(&tag_of_deletes()) => {
                self.record_effect(id, &before)
            }
            _ => {
                self.check_expiry(id, &before);
                self.record_effect(id, &before);
            }
        }
        self.check_records(id);
    }

    fn check_locks(&mut self, id: u32, command: &Command, before: &Records) {
        let group = &self.buckets[&id];
        let kept = locks::check_kept(command, before, &group.records, self.true_ms());
        if let Err(detail) = kept.and(locks::check_default(group.default_retention, before, &group.records)) {
            self.fail("LockHeld", format!("in bucket {id}, {detail}"));
        }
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

    /// Adds to the history how a command has changed the current objects. Called for the commands whose
    /// effect no client records, such as expiry.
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
    /// Records that a member's node has applied the first group's log up to an index. If the member's object
    /// store is running, it sees the new state after a lag, which does not count as a fault.
    pub fn follow(&self, id: u64, index: u64) {
        let mut world = self.world();
        let view = world.views.partition_point(|view| view.index <= index) - 1;
        let is_new = std::mem::replace(&mut world.member(id).node_applied, view) != view;
        if !world.is_up(id) {
            world.catch_up(id);
        } else if is_new {
            let sim = self.clone();
            let lag = self.runtime.sleep(world.delay(self.settings.store.lag_ms));
            self.runtime.spawn(Some(id), async move {
                lag.await;
                sim.with(|world| world.show(id, view.max(world.members[&id].applied)));
            });
        }
    }

    /// Sends a request to a member's replica of the first group. Returns `None` if it times out. As in the
    /// server, after a reply the member's object store sees a directory that is at least as new as the state
    /// from which the reply came.
    async fn ask_first(&self, member: u64, request: Request) -> Option<Reply> {
        let (end, reply) = channel();
        self.with(|world| {
            let number = world.stamp();
            world.waiting.requests.insert(number, end);
            world.orders.push(Order::Request { member, number, request: Box::new(request) });
        });
        let reply = self.runtime.within(self.settings.store.timeout_ms, reply).await.flatten()?;
        if self.world().is_up(member) {
            self.world().catch_up(member);
        }
        Some(reply)
    }

    /// Performs a linearizable read of the first group.
    pub async fn confirm_first(&self, member: u64) -> Result<(), Error> {
        let range = kv::KeyRange { key: "any".into(), ..kv::KeyRange::default() };
        match self.ask_first(member, Request::Read(kv::Range { range, ..kv::Range::default() })).await {
            Some(Reply::Range { .. }) => Ok(()),
            _ => Err(Error::Unavailable),
        }
    }

    /// Proposes a change of the directory, without retries.
    pub async fn change_directory(&self, member: u64, change: kv::DirectoryChange) -> Result<(), Error> {
        let sent = Sent { origin: member, group: FIRST_GROUP, stamp: self.world().next_stamp() };
        let result = match self.ask_first(member, Request::Write(kv::Command::Keyspace(change.clone()))).await
        {
            Some(Reply::Applied { outcome: Ok(_), .. }) => Ok(()),
            Some(Reply::Applied { outcome: Err(kv::Error::KeyspaceExists), .. }) => Err(Error::BucketExists),
            Some(Reply::Applied { .. } | Reply::Refused) => Err(Error::Unavailable),
            _ => Err(Error::OutcomeUnknown),
        };
        if result == Err(Error::OutcomeUnknown) {
            self.world().end_unanswered_change(sent, &change);
        }
        result
    }

    /// Proposes a command to a bucket, without retries.
    async fn propose(
        &self,
        origin: u64,
        group: u32,
        command: Command,
        time_ms: u64,
    ) -> Result<Outcome, Error> {
        let (end, outcome) = channel();
        let request = self.with(|world| {
            let request = world.stamp();
            world.waiting.commands.insert(request, end);
            world.proposed_ms.insert(request, world.true_ms());
            let proposal = Box::new(Proposal { origin, request, time_ms, command });
            world.orders.push(Order::Execute { group, proposal });
            request
        });
        let answer = self.runtime.within(self.settings.store.timeout_ms, outcome).await.flatten();
        let mut world = self.world();
        // A replica answers `OutcomeUnknown` only when it stops, so record that it has stopped. After a
        // timeout, `answer` is `None` instead.
        if answer == Some(Err(Error::OutcomeUnknown)) {
            let stamp = world.stamp();
            world.ended_at.insert((group, origin), stamp);
        }
        let outcome = answer.unwrap_or(Err(Error::OutcomeUnknown));
        world.end_command(Sent { origin, group, stamp: request }, &outcome);
        outcome
    }

    /// Executes a command at a member's replica of a bucket, with the planted bug if there is one.
    pub async fn execute(
        &self,
        member: u64,
        id: u32,
        mut command: Command,
        time_ms: u64,
    ) -> Result<Outcome, Error> {
        let extra = match (self.plant, &mut command) {
            (Some(Plant::CommitWithoutFence), Command::Sweep) if self.world().is_faulty => {
                self.world().buckets.entry(id).and_modify(|bucket| bucket.hidden_sweeps += 1);
                return Ok(Outcome::Done);
            }
            (Some(Plant::ReservationIgnored), Command::Reserve(_)) => return Ok(Outcome::Done),
            (Some(Plant::ConditionNotChecked), Command::Change(operations)) => {
                if let Some(Operation::Put { condition, .. }) = operations.first_mut() {
                    *condition = Condition::Always;
                }
                None
            }
            (Some(Plant::RenameInSteps), Command::Change(operations)) => {
                self.with(|world| world.rename_one(id, operations.first()?))
            }
            (Some(Plant::RankNotChecked), Command::ExpireVersions { candidates, .. }) => {
                let noncurrent = candidates.extract_if(.., |candidate| candidate.successor.is_some());
                let world = self.world();
                let delete = |Candidate { key, sequence, .. }| {
                    let version =
                        Some(world.buckets.get(&id)?.records.version(&key, sequence)?.summary.version());
                    Some(Delete { key, version, condition: Condition::Sequence(sequence) })
                };
                Some(Command::DeleteEach(noncurrent.filter_map(delete).collect()))
            }
            _ => None,
        };
        if let Some(extra) = extra {
            _ = self.propose(member, id, extra, time_ms).await;
            self.idle(100).await;
        }
        self.propose(member, id, command, time_ms).await
    }

    /// Implements [`Plant::DamagedPageHidesKeys`].
    fn hidden_by_damage(&self, query: &Query) -> Vec<BlobId> {
        match query {
            // The damaged page has a quarter of the blobs.
            Query::Unlisted(blobs) | Query::Uncommitted(blobs) if self.has(Plant::DamagedPageHidesKeys) => {
                blobs.iter().copied().filter(|blob| blob.nonce % 4 == 0).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Answers a query at a member's replica of a bucket, with the planted bug if there is one.
    pub async fn query(&self, member: u64, group: u32, mut query: Query) -> Result<Answer, Error> {
        let mut asked_revision = 0;
        match (self.plant, &mut query) {
            (Some(Plant::PagesOfThePresent), Query::Objects(list)) => {
                asked_revision = std::mem::take(&mut list.revision)
            }
            (Some(Plant::StaleRead), Query::Objects(list)) if list.revision == 0 => {
                list.revision = self.world().buckets[&group].state.revision() - 1
            }
            (Some(Plant::GarbageKept), Query::Unlisted(blobs)) => blobs.clear(),
            (Some(Plant::PositionKept), Query::BlobChanges(asked)) => {
                if let Some(position) = &mut asked.position {
                    let newest = self.world().buckets[&group].state.revision().unsigned_abs();
                    position.rebuilds = 0;
                    position.revision = position.revision.min(newest);
                }
            }
            _ => {}
        }
        let unlisted = self.taken_for_unlisted(group, &query);
        let hidden = self.hidden_by_damage(&query);
        let has_position = matches!(&query, Query::BlobChanges(asked) if asked.position.is_some());
        let (end, answer) = channel();
        self.with(|world| {
            let number = world.stamp();
            world.waiting.queries.insert(number, end);
            world.orders.push(Order::Query { member, group, number, query });
        });
        let answer = self.runtime.within(self.settings.store.timeout_ms, answer).await;
        let mut answer = answer.flatten().unwrap_or(Err(Error::Unavailable))?;
        let hidden_sweeps = self.world().buckets[&group].hidden_sweeps;
        if let (Some(all), Answer::Unlisted { blobs, .. } | Answer::Uncommitted(blobs)) =
            (unlisted, &mut answer)
        {
            *blobs = all;
        }
        match &mut answer {
            Answer::Objects(page) if asked_revision != 0 => page.revision = asked_revision,
            Answer::Unlisted { blobs, .. } | Answer::Uncommitted(blobs) if !hidden.is_empty() => {
                *blobs = BTreeSet::from_iter(blobs.drain(..).chain(hidden)).into_iter().collect();
            }
            Answer::Unlisted { epoch, .. } if self.has(Plant::SweptTooEarly) => *epoch = 2 * *epoch + 2,
            Answer::Unlisted { epoch, .. } => *epoch += hidden_sweeps,
            Answer::BlobChanges(page) if has_position && self.has(Plant::GapSkipped) => {
                _ = page.changes.get_or_insert_default()
            }
            Answer::BlobChanges(page) if self.settings.store.has_rebuilds => {
                self.world().lose_revisions(&mut page.next)
            }
            Answer::Info(info) => info.epoch += hidden_sweeps,
            _ => {}
        }
        Ok(answer)
    }
}

impl World {
    /// Models what a member sees of a recovery. Its position comes from a replica that is then lost, with
    /// some revisions whose numbers the rebuilt bucket uses again. The bucket's group itself is not rebuilt,
    /// because the checks of the history allow no write to be lost.
    fn lose_revisions(&mut self, position: &mut quorate_volumes::Position) {
        if self.is_faulty && self.random.percent(50) {
            position.rebuilds = position.rebuilds.wrapping_sub(1);
            position.revision += self.random.between(1, 8);
        }
    }

    /// Implements [`Plant::RenameInSteps`]. If `operation` renames a folder with several objects, returns a
    /// command that renames only the first of them.
    fn rename_one(&mut self, id: u32, operation: &Operation) -> Option<Command> {
        let Operation::RenameFolder { from, to, .. } = operation else { return None };
        let list = Query::Objects(List { prefix: from.clone(), limit: 2, ..List::default() });
        let Ok(Answer::Objects(page)) = bucket::query(&self.buckets[&id].state, &list) else { return None };
        let [(key, _), _] = &page.entries[..] else { return None };
        let rename = Operation::Rename {
            from: key.clone(),
            to: key.replacen(from, to, 1),
            source: Condition::Always,
            condition: Condition::Always,
        };
        Some(Command::Change(vec![rename, tag(self.stamp())]))
    }
}
