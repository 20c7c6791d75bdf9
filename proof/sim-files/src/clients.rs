//! The simulated clients of the object store. Each works on a few keys, sends one request at a time to a
//! random member, and records the replies in the history.
//!
//! A request runs as a task of its member, as it does in the real server, and ends if that member's process
//! ends. A bucket that does not exist counts as an empty one in the history.

mod availability;
mod locks;
mod versions;

use std::ops::Range;

use bytes::Bytes;
use quorate_checker::objects::{self, Change, Step};
use quorate_files::{
    Attributes, Bucket, Command, Completion, Condition, Delete, Error, List, NewObject, Object, ObjectStore,
    Operation, Outcome, Part, Writer,
};

use super::groups::{tag, version_of};
use super::requests::{Progress, Sent};
use super::world::{Sim, World, is_masked, note};
use crate::draw::one_of;
use crate::faults::Fault;

pub const BUCKETS: [&str; 2] = ["red", "blue"];
pub const KEYS: [&str; 5] = ["a/1", "a/2", "b/1", "b/2", "c"];

/// The upper bound on the duration of a request, whatever fails.
const REQUEST_MS: u64 = 600_000;

/// The time within which the other members must notice that a member hangs.
const NOTICED_MS: u64 = 2_000;

/// The time within which an upload must finish even though another member hangs. It is longer than the time
/// that the upload needs for its messages and disk syncs, and shorter than any timeout. So an upload that
/// waits for a timeout exceeds it.
const PROMPT_MS: u64 = 450;

/// Sends requests until the faults end.
pub async fn run(sim: Sim) {
    while sim.with(|world| world.is_faulty) {
        let (bucket, member) = sim.with(|world| {
            // Avoid members that hang, or all clients would soon wait for the same member.
            let (now, mut members) = (sim.runtime.now(), world.up());
            members.retain(|id| !world.members[id].hang.contains(&now));
            (one_of(&mut world.random, &BUCKETS[..sim.settings.store.buckets]), world.pick(&members))
        });
        if let Some(member) = member {
            Request::send(&sim, member, bucket, Request::any).await;
        }
        sim.idle(sim.settings.faults_ms / 12).await;
    }
}

#[derive(Clone)]
pub struct Request {
    sim: Sim,
    member: u64,
    files: ObjectStore,
    bucket: &'static str,
    /// The request's number, which is also the logical timestamp of its invocation.
    id: u64,
}

impl Request {
    /// Runs a request on a member. Returns `None` if the member is down or crashes.
    pub async fn send<F: Future<Output = Result<(), Error>> + Send + 'static>(
        sim: &Sim,
        member: u64,
        bucket: &'static str,
        act: impl FnOnce(Request) -> F,
    ) -> Option<Result<(), Error>> {
        let (files, id) = sim.with(|world| Some((world.files(member)?, world.stamp())))?;
        sim.with(|world| note!(world, "request {id} for {bucket} at member {member}"));
        let request = Request { sim: sim.clone(), member, files, bucket, id };
        let task = request.clone().judged(act(request));
        let result = sim.runtime.within(REQUEST_MS, sim.runtime.run(Some(member), task)).await;
        let mut world = sim.world();
        note!(world, "request {id} -> {result:?}");
        world.count("requests");
        if result.is_none() {
            world.fail("Liveness", format!("request {id} at member {member} does not end"));
        }
        result.flatten()
    }

    /// Runs the request in the current task. If it fails, checks that the faults injected so far permit that
    /// error.
    async fn judged(self, act: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
        let task = self.sim.runtime.current_task();
        self.sim.world().requests.insert(task, Progress::default());
        let result = act.await;
        let mut world = self.sim.world();
        let undecided = world.requests.remove(&task).and_then(|progress| progress.undecided);
        result.inspect_err(|error| self.judge(&mut world, *error, undecided))
    }

    fn judge(&self, world: &mut World, error: Error, undecided: Option<Sent>) {
        let Request { id, bucket: name, .. } = *self;
        match error {
            Error::NoSuchBucket => {
                let is_open = |since: Option<u64>| since.is_some_and(|since| since < id);
                if world.buckets.values().any(|bucket| bucket.name == name && is_open(bucket.open_since)) {
                    world.fail(
                        "BucketFound",
                        format!("request {id} did not find {name}, which was there all the time"),
                    );
                }
            }
            Error::BucketExists | Error::BucketNotEmpty | Error::NoSuchKey | Error::PreconditionFailed => {}
            Error::Unavailable if world.refused_at > id => world.count("requests failed"),
            Error::OutcomeUnknown
                if world.must_be_available()
                    && undecided.is_some_and(|sent| world.may_stay_undecided(sent)) =>
            {
                let is_skipped = undecided.is_some_and(|sent| world.is_skipped(sent));
                world.count(if is_skipped { "writes skipped by snapshots" } else { "writes left undecided" })
            }
            _ if world.must_be_available() => {
                world.fail("Available", format!("request {id} has failed: {error}; undecided: {undecided:?}"))
            }
            _ => world.count("requests failed"),
        }
    }

    fn below(&self, bound: u64) -> u64 {
        self.sim.world().random.below(bound)
    }

    fn key(&self) -> String {
        KEYS[self.below(KEYS.len() as u64) as usize].into()
    }

    fn record(&self, invoked: u64, step: Step) {
        let mut world = self.sim.world();
        let answered = world.stamp();
        note!(world, "request {}: [{invoked}..{answered}] {step:?}", self.id);
        world.history.answered.entry(self.bucket.into()).or_default().push(objects::Operation {
            invoked,
            answered,
            step,
        });
    }

    async fn any(self) -> Result<(), Error> {
        let result = match self.below(if self.sim.settings.store.has_lifecycle { 150 } else { 100 }) {
            0..26 => self.put().await,
            26..32 => self.multipart().await,
            32..38 => self.copy().await,
            38..44 => self.delete().await,
            44..54 => self.rename().await,
            54..74 => self.get(self.key(), self.below(2) == 0).await,
            74..92 => self.list().await,
            92..98 if self.sim.settings.store.has_versions => self.tend_versions().await,
            92..98 => self.put().await,
            98..100 => self.delete_bucket().await,
            100..110 => self.delete().await,
            110..135 if self.sim.settings.store.has_locks => self.tend_locks().await,
            _ => self.tend_lifecycle().await,
        };
        if result == Err(Error::NoSuchBucket) {
            self.record(
                self.id,
                Step::Listed { prefix: String::new(), has_folders: false, entries: Vec::new() },
            );
            self.sim.with(|world| self.judge(world, Error::NoSuchBucket, None));
            return self.create_bucket().await;
        }
        result
    }

    async fn open(&self) -> Result<Bucket, Error> {
        self.files.bucket(self.bucket).await
    }

    async fn head(&self, bucket: &mut Bucket, key: &str) -> Result<Option<(u64, Object)>, Error> {
        let invoked = self.sim.with(World::stamp);
        let object = match bucket.object(key, None).await {
            Err(Error::NoSuchKey) => None,
            object => Some(object?).filter(|object| !object.summary.is_delete_marker),
        };
        let found = object.map(|object| (version_of(&object.summary.etag), object));
        self.record(invoked, Step::Read { key: key.into(), value: found.as_ref().map(|(value, _)| *value) });
        Ok(found)
    }

    async fn condition(&self, bucket: &mut Bucket, key: &str) -> Result<objects::Condition, Error> {
        Ok(match self.below(5) {
            0 => objects::Condition::Absent,
            1 => self
                .head(bucket, key)
                .await?
                .map_or(objects::Condition::Absent, |(value, _)| objects::Condition::Matches(value)),
            _ => objects::Condition::Always,
        })
    }

    /// Sends the command of a request. Records in the history whether its `changes` were made or refused, or
    /// that the outcome is unknown.
    async fn execute(
        &self,
        bucket: &mut Bucket,
        command: Command,
        changes: Vec<Change>,
    ) -> Result<(), Error> {
        let invoked = self.sim.with(World::stamp);
        self.sim.world().history.unanswered.insert(self.id, (self.bucket, invoked, changes.clone()));
        let result = bucket.execute(command).await.map(drop);
        if result != Err(Error::OutcomeUnknown) {
            let history = &mut self.sim.world().history;
            history.unanswered.remove(&self.id);
            history.failed.extend(result.is_err().then_some(self.id));
        }
        match result {
            Ok(()) => self.record(invoked, Step::Changed(changes)),
            Err(Error::PreconditionFailed | Error::NoSuchKey) => self.record(invoked, Step::Refused(changes)),
            Err(_) => {}
        }
        result
    }

    /// Applies `changes` to the bucket. `content` is the content of the puts among them.
    async fn change(
        &self,
        bucket: &mut Bucket,
        changes: Vec<Change>,
        content: Option<quorate_files::Content>,
    ) -> Result<(), Error> {
        let operation = |change: &Change| match change.clone() {
            Change::Put { key, value, condition } => {
                let content = content.clone().expect("a put has content");
                let attributes = Attributes { tags: self.draw_tags(), ..Attributes::default() };
                let object = NewObject { etag: value.to_string(), attributes, content };
                Operation::Put { key, object, condition: translate(condition) }
            }
            Change::Delete { key, condition } => {
                Operation::Delete(Delete { key, version: None, condition: translate(condition) })
            }
            Change::Rename { from, to, condition } => {
                Operation::Rename { from, to, source: Condition::Always, condition: translate(condition) }
            }
            Change::RenameFolder { from, to } => Operation::RenameFolder { from, to, must_be_new: false },
        };
        let command = Command::Change(changes.iter().map(operation).chain([tag(self.id)]).collect());
        self.execute(bucket, command, changes).await
    }

    /// With a chance of `stall_percent`, pauses the client's transfer for up to five sweep intervals.
    async fn stall(&self) {
        if self.sim.with(|world| world.strikes(Fault::Stall, world.settings.stall_percent)) {
            self.sim.idle(5 * self.sim.settings.files.sweep_ms).await;
        }
    }

    /// Uploads random bytes, and returns the writer and the bytes. A slow upload lasts several sweep
    /// intervals, but writes often enough to keep its blob from being swept.
    async fn upload(&self, bucket: Bucket) -> Result<(Writer, Bytes), Error> {
        let options = self.sim.settings.files;
        let most = if self.below(8) == 0 { 7 } else { 3 } * u64::from(options.block_bytes);
        let size = if self.below(6) == 0 { self.below(6) } else { self.below(most) };
        let data: Bytes = (0..size).map(|_| self.below(256) as u8).collect();
        let (mut writer, is_slow) = (bucket.writer(self.below(2) * size), self.below(16) == 0);
        for piece in data.chunks(data.len() / if is_slow { 16 } else { 2 } + 1) {
            self.sim.runtime.sleep(if is_slow { options.sweep_ms / 4 } else { 0 }).await;
            writer.write(piece).await?;
            self.stall().await;
        }
        Ok((writer, data))
    }

    /// Puts an object, sometimes deleting another object in the same command.
    async fn put(&self) -> Result<(), Error> {
        let (mut bucket, key) = (self.open().await?, self.key());
        let condition = self.condition(&mut bucket, &key).await?;
        let (writer, data) = self.upload(bucket).await?;
        let began_ms = self.sim.runtime.now();
        let finished = writer.finish().await;
        self.sim.with(|world| world.check_prompt(self.member, began_ms));
        let (mut bucket, content) = finished?;
        self.stall().await;
        self.sim.world().history.contents.insert(self.id, data);
        let mut changes = vec![Change::Put { key, value: self.id, condition }];
        changes.extend(
            (self.below(8) == 0)
                .then(|| Change::Delete { key: self.key(), condition: objects::Condition::Always }),
        );
        self.change(&mut bucket, changes, Some(content)).await
    }

    async fn multipart(&self) -> Result<(), Error> {
        let (mut bucket, key) = (self.open().await?, self.key());
        let begin = Command::BeginUpload { key: key.clone(), attributes: Attributes::default() };
        let Outcome::Upload(upload) = bucket.execute(begin).await? else { return Err(Error::Damaged) };
        let result = self.upload_parts(bucket, key, upload).await;
        let has_expired = self.sim.world().history.expired.contains(&(self.bucket.into(), upload));
        if result == Err(Error::NoSuchUpload) && has_expired { Ok(()) } else { result }
    }

    /// Performs a multipart upload. Parts may be uploaded twice or left out, and the upload may be aborted or
    /// abandoned.
    async fn upload_parts(&self, mut bucket: Bucket, key: String, upload: u64) -> Result<(), Error> {
        let mut parts = std::collections::BTreeMap::new();
        for attempt in 0..=self.below(3) {
            let (writer, data) = self.upload(bucket.clone()).await?;
            let (number, etag) = (1 + self.below(3) as u32, attempt.to_string());
            let (mut handle, blob) = writer.finish_part().await?;
            let part = Part { number, modified_ms: 0, etag: etag.clone(), checksum: None, blob };
            handle.execute(Command::PutPart { key: key.clone(), upload, part }).await?;
            parts.insert(number, (etag, data));
        }
        match self.below(8) {
            0 => {
                self.sim.world().history.aborted.insert((self.bucket.into(), upload));
                return bucket.execute(Command::Abort { key, upload }).await.map(drop);
            }
            1 => return Ok(()),
            2 if parts.len() > 1 => _ = parts.pop_first(),
            _ => {}
        }
        let data = parts.values().flat_map(|(_, data)| data.clone()).collect();
        self.sim.world().history.contents.insert(self.id, data);
        let condition = self.condition(&mut bucket, &key).await?;
        let changes = vec![Change::Put { key: key.clone(), value: self.id, condition }];
        let (parts, etag) =
            (parts.into_iter().map(|(number, (etag, _))| (number, etag)).collect(), self.id.to_string());
        let completion =
            Completion { key, upload, parts, etag, checksum: None, condition: translate(condition) };
        self.execute(&mut bucket, Command::Complete(completion), changes).await
    }

    async fn copy(&self) -> Result<(), Error> {
        let mut bucket = self.open().await?;
        let Some((value, source)) = self.head(&mut bucket, &self.key()).await? else { return Ok(()) };
        self.stall().await;
        self.sim.with(|world| world.history.contents.insert(self.id, world.history.contents[&value].clone()));
        let put = Change::Put { key: self.key(), value: self.id, condition: objects::Condition::Always };
        match self.change(&mut bucket, vec![put], Some(source.content)).await {
            // The copy's source object was replaced meanwhile, so its blob can no longer be committed.
            Err(Error::UploadExpired) => Ok(()),
            result => result,
        }
    }

    async fn delete(&self) -> Result<(), Error> {
        let (mut bucket, key) = (self.open().await?, self.key());
        let condition = self.condition(&mut bucket, &key).await?;
        self.change(&mut bucket, vec![Change::Delete { key, condition }], None).await
    }

    async fn rename(&self) -> Result<(), Error> {
        let (mut bucket, from, to) = (self.open().await?, self.key(), self.key());
        let change = if from == to || self.below(2) == 0 {
            let (from, to) = if from.starts_with('a') { ("a/", "b/") } else { ("b/", "a/") };
            Change::RenameFolder { from: from.into(), to: to.into() }
        } else {
            Change::Rename { condition: self.condition(&mut bucket, &to).await?, from, to }
        };
        self.change(&mut bucket, vec![change], None).await
    }

    pub async fn get(&self, key: String, is_whole: bool) -> Result<(), Error> {
        let mut bucket = self.open().await?;
        let Some((value, object)) = self.head(&mut bucket, &key).await? else { return Ok(()) };
        let data = self.sim.world().history.contents[&value].clone();
        let size = data.len() as u64;
        let start = if is_whole { 0 } else { self.below(size + 1) };
        let range: Range<u64> = start..if is_whole { size } else { start + self.below(size + 2) };
        let mut expected = data.slice(start as usize..range.end.min(size) as usize);
        let mut download = bucket.download(&object.content, range.clone());
        // The blocks of a deleted bucket are removed at once, also under a download.
        let is_deleted = || !self.sim.world().view().groups().any(|group| group.id == bucket.id());
        let excuse =
            |error| if error == Error::Unreadable && is_deleted() { Error::NoSuchBucket } else { error };
        let wrong = loop {
            match download.next().await.map_err(excuse)? {
                Some(piece) if !piece.is_empty() && expected.starts_with(&piece) => {
                    expected = expected.slice(piece.len()..)
                }
                None if expected.is_empty() && object.summary.size == size => return Ok(()),
                wrong => break wrong,
            }
            self.stall().await;
        };
        let detail =
            format!("bytes {range:?} of {key}, version {value}, go on with {expected:?}, not with {wrong:?}");
        self.sim.world().fail("ReadWhole", detail);
        Ok(())
    }

    async fn list(&self) -> Result<(), Error> {
        let (mut bucket, has_folders) = (self.open().await?, self.below(4) == 0);
        let prefix = String::from(if self.below(4) == 0 { "a/" } else { "" });
        let (delimiter, limit) = (if has_folders { "/" } else { "" }.into(), 1 + self.below(3) as u32);
        let mut list = List { prefix: prefix.clone(), delimiter, limit, ..List::default() };
        let mut entries = Vec::new();
        loop {
            let page = match bucket.objects(list.clone()).await {
                Ok(page) if list.revision == 0 || page.revision == list.revision => page,
                Ok(_) | Err(Error::ListingExpired) => {
                    self.sim.with(|world| self.check_compacted(world, list.revision));
                    return Ok(());
                }
                Err(error) => return Err(error),
            };
            let (known, objects) = (entries.len(), page.entries.into_iter());
            entries.extend(objects.map(|(key, summary)| (key, Some(version_of(&summary.etag)))));
            entries.extend(page.folders.into_iter().map(|folder| (folder, None)));
            entries[known..].sort();
            let Some((after, _)) = page.next else { break };
            (list.after, list.revision) = (after, page.revision);
            self.sim.idle(100).await;
            self.stall().await;
        }
        self.record(self.id, Step::Listed { prefix, has_folders, entries });
        Ok(())
    }

    fn check_compacted(&self, world: &mut World, revision: i64) {
        let mut buckets = world.buckets.values().filter(|bucket| bucket.name == self.bucket);
        if !buckets.any(|bucket| bucket.state.compact_revision() > revision) {
            world.fail(
                "OneRevision",
                format!("the listing {} has left revision {revision}, which is still there", self.id),
            );
        }
    }

    /// Deletes the bucket, usually after emptying it.
    async fn delete_bucket(&self) -> Result<(), Error> {
        if self.below(4) > 0 {
            let deletes =
                KEYS.map(|key| Change::Delete { key: key.into(), condition: objects::Condition::Always });
            self.change(&mut self.open().await?, deletes.into(), None).await?;
        }
        self.files.delete_bucket(self.bucket).await
    }
}

fn translate(condition: objects::Condition) -> Condition {
    match condition {
        objects::Condition::Always => Condition::Always,
        objects::Condition::Absent => Condition::Absent,
        objects::Condition::Matches(value) => Condition::Matches(vec![value.to_string()]),
    }
}

impl World {
    /// Checks the clients' history, once no command is in flight. The buckets' logs tell which of the
    /// unanswered changes were made, and when.
    pub fn check_history(&mut self) {
        let mut history = std::mem::take(&mut self.history);
        if let Some(request) = history.failed.iter().find(|request| history.applied.contains_key(request)) {
            self.fail(
                "AppliedOnce",
                format!("request {request} was applied, but its client was told that it had failed"),
            );
        }
        for (request, (bucket, invoked, changes)) in history.unanswered {
            self.count("outcomes unknown");
            let made = history.applied.get(&request);
            let operation = made.map(|answered| objects::Operation {
                invoked,
                answered: *answered,
                step: Step::Changed(changes),
            });
            history.answered.entry(bucket.into()).or_default().extend(operation);
        }
        for (bucket, operations) in history.answered {
            if let Err(violation) = objects::check(&operations) {
                self.fail(violation.property, format!("in {bucket}, {}", violation.detail));
            }
        }
    }
}
