//! Finds buckets by name, and routes requests to their replicas.
//!
//! A bucket exists from the moment the directory lists it until a command closes it. Any member that then
//! sees the closed bucket removes it from the directory. If this member's copy of the directory is stale, a
//! bucket's name is either missing from the copy or leads to a closed bucket. The copy is refreshed only in
//! these two cases. So a request normally needs no linearizable read of the directory.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_kv::{DirectoryChange, DirectoryEntry, GroupKind, levels};
use quorate_volumes::Hints;
use quorate_volumes::tasks::within;

use super::store::ObjectStore;
use crate::bucket::{LISTING_EXPIRY, LOCK, QUOTA, decode};
use crate::command::{Changed, Command, Condition, Operation, Outcome};
use crate::error::Error;
use crate::lifecycle::Rule;
use crate::lock::Lock;
use crate::message::{Request, Response};
use crate::object::{Info, Object, Part, Summary, Upload, VersionId};
use crate::query::{Answer, Entry, List, Listed, Page, Query};
use crate::system::ACL;

/// How long a request keeps trying replicas.
const TIMEOUT_MS: u64 = 5_000;

/// How long a request pauses after it has tried all replicas.
const RETRY_MS: u64 = 20;

/// Before a request is sent to a member that seems to hang, the directory is refreshed. This is the timeout
/// of that refresh.
const CONFIRM_MS: u64 = 500;

/// A handle to a bucket for the duration of a request. Once the bucket has answered, the handle stays bound
/// to that bucket, even if another bucket later takes the name.
#[derive(Clone)]
pub struct Bucket {
    pub(super) store: ObjectStore,
    /// The bucket's name in the directory.
    pub(super) name: String,
    pub(super) id: u32,
    has_answered: bool,
    /// The hints to send to other members once the next command has committed an upload. For example, a hint
    /// tells a member that it lacks blocks of the upload.
    pub(super) hints: Hints,
}

impl ObjectStore {
    /// Returns a handle to a bucket. Names that begin with a dot are reserved for the object store's internal
    /// buckets. Such names are not valid in S3, and those buckets are not [listed](Self::buckets).
    ///
    /// # Errors
    /// Returns [`Error::NoSuchBucket`] if no bucket has this name. If this member's directory is stale, this
    /// call may succeed, and the handle's first request returns that error instead.
    pub async fn bucket(&self, name: &str) -> Result<Bucket, Error> {
        let name = GroupKind::Bucket.name(name);
        if self.host().directory().get(&name).is_none() {
            self.host().confirm_directory().await?;
        }
        let id = self.host().directory().get(&name).ok_or(Error::NoSuchBucket)?.id;
        Ok(Bucket { store: self.clone(), name, id, has_answered: false, hints: Hints::default() })
    }

    /// Returns all buckets in this member's directory, with their names.
    pub(super) fn known_buckets(&self) -> Vec<(String, Bucket)> {
        let handle =
            |(name, group): (&str, &DirectoryEntry)| (name.into(), self.bound_bucket(name, group.id));
        self.host().directory().of_kind(GroupKind::Bucket).map(handle).collect()
    }

    /// Returns a handle that stays bound to the bucket with this id.
    pub(super) fn bound_bucket(&self, name: &str, id: u32) -> Bucket {
        let name = GroupKind::Bucket.name(name);
        Bucket { store: self.clone(), name, id, has_answered: true, hints: Hints::default() }
    }

    /// Creates a bucket. The volumes are created with the first bucket.
    ///
    /// # Errors
    /// Returns [`Error::BucketExists`] if the name is taken. Other errors are possible, too.
    pub async fn create_bucket(&self, name: &str) -> Result<(), Error> {
        self.create_bucket_with(name, 0).await
    }

    /// Creates a bucket whose group has `replicas` replicas. A value of 0 selects the cluster's default; any
    /// other value requires cluster level 6.
    ///
    /// # Errors
    /// Returns [`Error::BucketExists`] if the name is taken. Other errors are possible, too.
    pub async fn create_bucket_with(&self, name: &str, replicas: u32) -> Result<(), Error> {
        match async { self.bucket(name).await?.info().await }.await {
            Ok(info) => {
                if info.created_ms == 0 {
                    // An earlier attempt created the bucket but did not open it, so finish that now.
                    self.bucket(name).await?.open().await?;
                }
                return Err(Error::BucketExists);
            }
            Err(Error::NoSuchBucket) => {}
            Err(error) => return Err(error),
        }
        self.volumes.create_volumes().await?;
        self.volumes.create_group(GroupKind::Bucket, name.into(), replicas).await?;
        // The bucket exists at this point. `Open` waits for its first leader, so that the client's next
        // request does not have to wait. If it fails, that leader opens the bucket in the background.
        if let Ok(mut bucket) = self.bucket(name).await {
            _ = bucket.open().await;
        }
        Ok(())
    }

    /// Deletes a bucket, and ends its uploads in progress.
    ///
    /// # Errors
    /// Returns [`Error::BucketNotEmpty`] if the bucket is not empty. Other errors are possible, too.
    pub async fn delete_bucket(&self, name: &str) -> Result<(), Error> {
        let mut bucket = self.bucket(name).await?;
        if let Err(error) = bucket.execute(Command::Close).await {
            // A lost answer may still mean success. Any member that finds the bucket closed removes it from
            // the directory, and that may stop the replica before it has answered.
            let is_gone = error == Error::OutcomeUnknown
                && self.host().confirm_directory().await.is_ok()
                && bucket.entry().is_none();
            return if is_gone { Ok(()) } else { Err(error) };
        }
        // Buckets are listed from the directory, so the deletion is complete only once the bucket is removed
        // there. If the removal fails, the next request for the bucket repeats it.
        let removed = self.host().change_directory(DirectoryChange::Remove { id: bucket.id }).await;
        removed.map_err(|_| Error::OutcomeUnknown)
    }
}

impl Bucket {
    /// Returns the id of the bucket's group. It can change until the bucket has answered through this handle.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// Binds the handle to the bucket with this id, so that it does not reach another of the same name.
    pub fn bind(&mut self, id: u32) {
        self.id = id;
        self.has_answered = true;
    }

    /// Returns the cluster's level.
    pub fn level(&self) -> u32 {
        self.store.host().level()
    }

    /// Sets a new bucket's creation time, and the range of its version and upload ids. This is idempotent.
    pub(super) async fn open(&mut self) -> Result<(), Error> {
        let command = if self.level() < levels::BUCKET_COMMANDS {
            Command::Open
        } else {
            Command::OpenAs { group: self.id }
        };
        self.execute(command).await.map(drop)
    }

    /// Returns the time for a [`Clearance`](crate::Clearance).
    ///
    /// # Errors
    /// Fails if no majority of the members answers.
    pub async fn reached_ms(&self) -> Result<u64, Error> {
        Ok(self.store.volumes.reached_ms().await?)
    }
}

/// Runs a query, and extracts the matching variant of the answer.
macro_rules! ask {
    ($bucket:ident, $query:expr, $answer:pat => $value:expr) => {
        match $bucket.query($query).await? {
            $answer => Ok($value),
            _ => Err(Error::UnexpectedResponse),
        }
    };
}

/// Each of these methods is linearizable, and is documented at the corresponding [`Query`] or [`Command`].
impl Bucket {
    pub async fn info(&mut self) -> Result<Info, Error> {
        ask!(self, Query::Info, Answer::Info(info) => info)
    }

    /// Returns the bucket's size in bytes. Returns `None` if the cluster's level is below 6, or if the bucket
    /// is still counting its bytes.
    pub async fn bytes(&mut self) -> Result<Option<u64>, Error> {
        if self.store.host().level() < levels::BUCKET_SIZES {
            return Ok(None);
        }
        if let Answer::Bytes(Some(bytes)) = self.query(Query::Bytes).await? {
            return Ok(Some(bytes));
        }
        // The leader counts the bucket's bytes in the background, but with a delay. Run one step of that work
        // now, which is enough to complete the count of a new bucket.
        self.execute(Command::BuildIndexes).await?;
        ask!(self, Query::Bytes, Answer::Bytes(bytes) => bytes)
    }

    pub async fn object(&mut self, key: &str, version: Option<VersionId>) -> Result<Object, Error> {
        ask!(self, Query::Object { key: key.into(), version }, Answer::Object(object) => object)
    }

    pub async fn objects(&mut self, list: List) -> Result<Page<Summary>, Error> {
        ask!(self, Query::Objects(list), Answer::Objects(page) => page)
    }

    pub async fn versions(&mut self, list: List) -> Result<Page<Entry>, Error> {
        ask!(self, Query::Versions(list), Answer::Versions(page) => page)
    }

    /// Lists objects with their storage class and checksum. Below cluster level 6, both are left out.
    pub async fn listed_objects(&mut self, list: List) -> Result<Page<Listed>, Error> {
        match self.level() {
            ..6 => Ok(self.objects(list).await?.map(|summary| Entry { summary, is_latest: true }.into())),
            _ => ask!(self, Query::ListedObjects(list), Answer::Listed(page) => page),
        }
    }

    /// Lists versions with their storage class and checksum. Below cluster level 6, both are left out.
    pub async fn listed_versions(&mut self, list: List) -> Result<Page<Listed>, Error> {
        match self.level() {
            ..6 => Ok(self.versions(list).await?.map(Listed::from)),
            _ => ask!(self, Query::ListedVersions(list), Answer::Listed(page) => page),
        }
    }

    pub async fn uploads(&mut self, list: List) -> Result<Page<Upload>, Error> {
        ask!(self, Query::Uploads(list), Answer::Uploads(page) => page)
    }

    /// Returns a multipart upload, a page of its parts, and whether more parts follow.
    pub async fn parts(
        &mut self,
        key: &str,
        upload: u64,
        after: u32,
        limit: u32,
    ) -> Result<(Upload, Vec<Part>, bool), Error> {
        let query = Query::Parts { key: key.into(), upload, after, limit };
        ask!(self, query, Answer::Parts { upload, parts, has_more } => (upload, parts, has_more))
    }

    pub async fn lifecycle(&mut self) -> Result<Vec<Rule>, Error> {
        ask!(self, Query::Lifecycle, Answer::Lifecycle(rules) => rules)
    }

    pub async fn document(&mut self, name: &str) -> Result<Option<Bytes>, Error> {
        ask!(self, Query::Document(name.into()), Answer::Document(text) => text)
    }

    pub async fn lock(&mut self) -> Result<Option<Lock>, Error> {
        decode(self.document(LOCK).await?)
    }

    pub async fn quota(&mut self) -> Result<Option<u64>, Error> {
        decode(self.document(QUOTA).await?)
    }

    /// Sets or removes the quota, and waits until the bucket's bytes have been counted, so that the quota is
    /// enforced when this returns.
    pub async fn set_quota(&mut self, bytes: Option<u64>) -> Result<(), Error> {
        self.execute(Command::SetQuota(bytes)).await?;
        while self.execute(Command::BuildIndexes).await? == Outcome::Unfinished {}
        Ok(())
    }

    /// Executes a [`Command::Change`] of one operation.
    pub async fn change(&mut self, operation: Operation) -> Result<Changed, Error> {
        match self.execute(Command::Change([operation].into())).await? {
            Outcome::Changed(changes) => changes.first().copied().ok_or(Error::UnexpectedResponse),
            _ => Err(Error::UnexpectedResponse),
        }
    }

    /// Returns a guard operation: a command that contains it fails if the object has changed since it was
    /// read. Below cluster level 6, a change of the object's tags is not detected.
    pub fn check_unchanged(&self, key: &str, object: &Object) -> Operation {
        let (key, sequence) = (key.into(), object.summary.sequence);
        match self.store.host().level() {
            ..6 => Operation::Check { key, condition: Condition::Sequence(sequence) },
            _ => Operation::CheckUnchanged { key, sequence, tags: object.attributes.tags.clone() },
        }
    }

    /// Like [`check_unchanged`](Self::check_unchanged), for the version that was read, including its ACL.
    /// Below cluster level 6, a version that was read by its id is not checked.
    pub fn check_attributes(&self, key: &str, version: Option<VersionId>, object: &Object) -> Operation {
        match (self.level(), version) {
            (..6, None) => self.check_unchanged(key, object),
            (..6, Some(_)) => Operation::Check { key: key.into(), condition: Condition::Always },
            _ => Operation::CheckAttributes {
                key: key.into(),
                version,
                sequence: object.summary.sequence,
                tags: object.attributes.tags.clone(),
                acl: object.attributes.system(ACL).map(String::from),
            },
        }
    }

    /// Returns a guard operation: a command that contains it fails unless versioning is enabled. Returns
    /// `None` below cluster level 6, where that operation does not exist.
    pub fn check_versioning(&self) -> Option<Operation> {
        (self.store.host().level() >= levels::BUCKET_COMMANDS).then_some(Operation::CheckVersioning)
    }

    /// Replaces the tags of an object's version, if `condition` holds for the object's key. Below cluster
    /// level 6 the condition is not checked.
    pub async fn set_tags(
        &mut self,
        (key, version): (String, Option<VersionId>),
        tags: Vec<(String, String)>,
        condition: Condition,
    ) -> Result<Changed, Error> {
        let command =
            match condition == Condition::Always || self.store.host().level() < levels::BUCKET_COMMANDS {
                true => Command::SetTags { key, version, tags },
                false => {
                    let check = Operation::Check { key: key.clone(), condition };
                    Command::Change([check, Operation::SetTags { key, version, tags }].into())
                }
            };
        match self.execute(command).await? {
            Outcome::Changed(mut changes) => changes.pop().ok_or(Error::UnexpectedResponse),
            _ => Err(Error::UnexpectedResponse),
        }
    }

    pub async fn execute(&mut self, mut command: Command) -> Result<Outcome, Error> {
        if (self.level() < levels::BUCKET_COMMANDS && command.needs_level_6())
            || (self.level() < levels::MIXED_UPLOADS && command.needs_level_8())
        {
            return Err(Error::NotAllUpgraded);
        }
        if command.is_growth() && self.entry().is_some_and(|group| !self.store.volumes.has_space_in(&group)) {
            return Err(Error::Full);
        }
        if command.is_growth() && self.store.replicas.is_owner_full(&self.name) {
            return Err(Error::QuotaExceeded);
        }
        if self.level() >= LISTING_EXPIRY {
            command.mark_if_compound();
        }
        let response =
            self.request(&|bucket| Request::Execute { bucket, command: command.clone() }, false).await;
        self.store.volumes.send_hints(self.id, &self.hints, matches!(response, Err(Error::OutcomeUnknown)));
        match response? {
            Response::Outcome(outcome) => Ok(outcome),
            _ => Err(Error::OutcomeUnknown),
        }
    }

    pub(super) async fn query(&mut self, query: Query) -> Result<Answer, Error> {
        match self.request(&|bucket| Request::Query { bucket, query: query.clone() }, true).await? {
            Response::Answer(answer) => Ok(answer),
            _ => Err(Error::UnexpectedResponse),
        }
    }

    /// Returns `None` only if the bucket has been removed. It has another name while it is in the trash, and
    /// a request must not take it for closed then: it would remove the bucket once that is restored.
    pub(super) fn entry(&self) -> Option<DirectoryEntry> {
        let directory = self.store.host().directory();
        let all = directory.of_kind(GroupKind::Bucket).map(|(_, group)| group);
        directory.get(&self.name).into_iter().chain(all).find(|group| group.id == self.id).cloned()
    }

    /// Returns true if all members that had a replica of the bucket have been removed.
    fn is_lost(&self) -> bool {
        self.entry().is_some_and(|group| group.replicas.is_empty() && group.leaving.is_empty())
    }

    /// Sends a request to one of the bucket's replicas. If `is_read` is set, the request is retried even if
    /// it may already have been executed.
    async fn request(
        &mut self,
        request: &(dyn Fn(u32) -> Request + Sync),
        is_read: bool,
    ) -> Result<Response, Error> {
        let deadline = self.store.volumes.now_ms() + TIMEOUT_MS;
        loop {
            match self.try_replicas(request, is_read, deadline).await {
                Err(Error::NoSuchBucket) => {
                    self.store.host().confirm_directory().await?;
                    if self.entry().is_some() {
                        self.store.host().change_directory(DirectoryChange::Remove { id: self.id }).await?;
                    }
                    let successor = self.store.host().directory().get(&self.name).map(|group| group.id);
                    self.id = successor.filter(|_| !self.has_answered).ok_or(Error::NoSuchBucket)?;
                }
                Err(Error::Unavailable) if self.is_lost() => {
                    // All members that had a replica of the bucket have been removed. Retrying is useless
                    // unless a refresh of the directory shows that another bucket now has this name.
                    self.store.host().confirm_directory().await?;
                    if self.is_lost() {
                        return Err(Error::Unavailable);
                    }
                }
                Err(Error::Unavailable) if self.store.volumes.now_ms() < deadline => {
                    // The bucket may be new or have moved to other members, so refresh the directory.
                    self.store.host().sleep(RETRY_MS).await;
                    self.store.host().confirm_directory().await?;
                }
                result => {
                    self.has_answered |= result.is_ok();
                    return result;
                }
            }
        }
    }

    async fn try_replicas(
        &self,
        request: &(dyn Fn(u32) -> Request + Sync),
        is_read: bool,
        deadline: u64,
    ) -> Result<Response, Error> {
        let (store, own) = (&self.store, self.store.host().member());
        let entry = self.entry().ok_or(Error::NoSuchBucket)?;
        let mut replicas = entry.contacts(|member| store.volumes.is_up(member));
        // Try this member first, and members that are suspected to be down last. Each member tries the rest
        // in a different order.
        replicas.sort_by_cached_key(|member| {
            (*member != own && store.volumes.is_suspected(*member), member ^ own)
        });
        let mut may_be_starting = false;
        for member in replicas {
            // The replicas tried so far may have refused because the bucket has been moved or deleted. So
            // refresh the directory before waiting for a member that seems to hang.
            if member != own
                && store.volumes.is_suspected(member)
                && let Some(refreshed) =
                    within(store.host().confirm_directory(), store.host().sleep(CONFIRM_MS)).await
            {
                // A replica that has not started yet will probably answer sooner than this member. But a
                // retry needs the directory.
                let may_retry = refreshed.is_ok() && store.volumes.now_ms() + TIMEOUT_MS / 2 < deadline;
                if may_be_starting && may_retry || self.entry().as_ref() != Some(&entry) {
                    break;
                }
            }
            let result = match member == own {
                true => store.serve(request(self.id)).await,
                false if is_read && store.volumes.is_up(member) => {
                    store
                        .volumes
                        .unless_suspected(member, store.replicas.call(member, request(self.id)))
                        .await
                }
                false if store.volumes.is_up(member) => store.replicas.call(member, request(self.id)).await,
                false => Err(Error::Unavailable),
            };
            match result {
                Err(Error::NotHere) => may_be_starting = true,
                Err(Error::Unavailable) => {}
                Err(Error::OutcomeUnknown) if is_read => {}
                result => return result,
            }
            if store.volumes.now_ms() >= deadline {
                break;
            }
        }
        Err(Error::Unavailable)
    }
}
