//! `Volumes`, the handle that is shared by all tasks that work on a member's blocks.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::future::poll_fn;
use core::task::Poll;

use quorate_directory::{DirectoryChange, DirectoryEntry, GroupKind, GroupSettings};
use quorate_group::cluster::placement;

use crate::error::Error;
use crate::host::{FreeSpace, Host, Task};
use crate::message::{Request, Response};
use crate::state::{MemberState, Peer, Signal};

const MINUTE_MS: u64 = 60_000;

/// How long a member's announcement of a full disk stays valid.
const FULL_MS: u64 = 3_000;

#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub block_bytes: u32,
    /// The number of blocks that a download reads at a time; at least 1.
    pub read_blocks: usize,
    /// The number of volumes that are created with the first owner. More are [added](crate::growth) later.
    pub volumes: u32,
    /// The interval at which an owner raises its epoch.
    pub sweep_ms: u64,
    /// The interval between two rounds of repair while nothing is known to be missing.
    pub repair_ms: u64,
    /// The period in which the scrub reads every block once.
    pub scrub_ms: u64,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            block_bytes: 1 << 20,
            read_blocks: 4,
            volumes: 64,
            sweep_ms: 5 * MINUTE_MS,
            repair_ms: 2 * MINUTE_MS,
            scrub_ms: 30 * 24 * 60 * MINUTE_MS,
        }
    }
}

/// A member's handle for reading and writing blobs in the volumes. The host must run the
/// [`workers`](Self::workers) in the background.
#[derive(Clone)]
pub struct Volumes {
    pub(super) host: Arc<dyn Host>,
    pub(super) options: Options,
}

/// A function that picks one `Signal` field of the member's state, such as `|state| &mut state.repair`.
pub(super) type Which = fn(&mut MemberState) -> &mut Signal;

impl Volumes {
    pub fn new(host: Arc<dyn Host>, options: Options) -> Self {
        Volumes { host, options }
    }

    pub fn options(&self) -> &Options {
        &self.options
    }

    pub fn host(&self) -> &dyn Host {
        &*self.host
    }

    /// Creates the volumes, unless they exist.
    ///
    /// # Errors
    /// Fails if the directory cannot be changed.
    pub async fn create_volumes(&self) -> Result<(), Error> {
        if self.has_volumes() {
            return Ok(());
        }
        let names = (0..self.options.volumes).map(|number| alloc::format!("{number}")).collect();
        match self.create_groups(GroupKind::Volume, names).await {
            Err(Error::NameTaken) => Ok(()),
            result => result,
        }
    }

    /// Adds a group or volume to the directory for each name, and chooses the members for its replicas. All
    /// of them are added in one change of the directory.
    ///
    /// # Errors
    /// Returns [`Error::NameTaken`] if a name is in use. Also fails if the directory cannot be changed.
    pub async fn create_groups(&self, kind: GroupKind, names: Vec<String>) -> Result<(), Error> {
        let directory = self.host.directory();
        let wanted = directory.default_replicas() as usize;
        let fitness = |member| self.host.fitness_of(member);
        let replicas = placement::choose_all_among(
            &self.host.members(),
            &directory,
            kind,
            wanted,
            names.len(),
            &fitness,
        );
        let write_quorum = self.host.write_quorum();
        let groups = names.into_iter().zip(replicas).collect();
        self.host.change_directory(DirectoryChange::CreateAll { kind, write_quorum, groups }).await
    }

    /// Adds a group or volume to the directory. It gets `count` replicas, or the cluster's default number if
    /// `count` is 0. A nonzero `count` requires cluster level 6.
    ///
    /// # Errors
    /// Returns [`Error::NameTaken`] if the name is in use. Also fails if the directory cannot be changed.
    pub async fn create_group(&self, kind: GroupKind, name: String, count: u32) -> Result<(), Error> {
        if count == 0 {
            return self.create_groups(kind, [name].into()).await;
        }
        let settings = GroupSettings { replicas: count, ..GroupSettings::default() };
        let fitness = |member| self.host.fitness_of(member);
        let replicas = placement::choose_among(
            &self.host.members(),
            &self.host.directory(),
            kind,
            count as usize,
            &fitness,
        );
        let write_quorum = self.host.write_quorum();
        self.host
            .change_directory(DirectoryChange::CreateGroup { kind, name, settings, write_quorum, replicas })
            .await
    }

    /// Notifies the background tasks that the directory has changed.
    pub fn on_directory(&self) {
        self.signal(|state| &mut state.directory);
    }

    pub(super) fn state<T>(&self, change: impl FnOnce(&mut MemberState) -> T) -> T {
        let (mut change, mut result) = (Some(change), None);
        self.host.with_state(&mut |state| result = change.take().map(|change| change(state)));
        result.expect("it is called once")
    }

    pub(super) fn with_peer<T>(&self, member: u64, change: impl FnOnce(&mut Peer) -> T) -> T {
        self.state(|state| change(state.peers.entry(member).or_default()))
    }

    pub(super) fn signal(&self, which: Which) {
        let waker =
            self.state(|state| core::mem::replace(which(state), Signal { is_set: true, waker: None }).waker);
        waker.into_iter().for_each(core::task::Waker::wake);
    }

    /// Waits for a signal, and clears it. Returns false on timeout.
    pub(super) async fn wait(&self, which: Which, ms: Option<u64>) -> bool {
        self.wait_until(which, ms.map(|ms| self.host.sleep(ms))).await
    }

    pub(super) async fn wait_until(&self, which: Which, mut timeout: Option<Task<'static, ()>>) -> bool {
        poll_fn(|context| {
            let waiting = Signal { is_set: false, waker: Some(context.waker().clone()) };
            match self.state(|state| core::mem::replace(which(state), waiting).is_set) {
                true => Poll::Ready(true),
                false => timeout
                    .as_mut()
                    .map_or(Poll::Pending, |timeout| timeout.as_mut().poll(context).map(|()| false)),
            }
        })
        .await
    }

    /// Returns the time on this member's monotonic clock.
    pub fn now_ms(&self) -> u64 {
        self.host.now().monotonic_ms
    }

    /// Returns the Unix time on this member's clock, which may be wrong.
    pub fn wall_ms(&self) -> u64 {
        self.host.now().wall_us / 1000
    }

    pub(super) fn name_of(&self, member: u64) -> String {
        self.host.members().name_of(member)
    }

    /// Returns true if `member` is the local member, or is connected to it.
    pub fn is_up(&self, member: u64) -> bool {
        member == self.host.member() || self.host.is_connected(member)
    }

    /// Returns whether a member's disks have free space, as far as this member knows.
    pub fn free_space_of(&self, member: u64) -> FreeSpace {
        let said = self.state(|state| state.full.get(&member).copied());
        let recent = said.filter(|(_, at)| self.now_ms() < at + FULL_MS);
        recent.map_or(FreeSpace { for_records: true, for_blocks: true }, |(space, _)| space)
    }

    /// Returns true if the group has disk space for more records: either all replicas have space, or a
    /// majority is running and has space. In the second case, a replica with a nearly full disk keeps writing
    /// into the disk's reserved space, and at worst its member stops.
    pub fn has_space_in(&self, group: &DirectoryEntry) -> bool {
        let has_space = |member: &&u64| self.free_space_of(**member).for_records;
        let usable = || group.replicas.iter().filter(has_space).filter(|member| self.is_up(**member)).count();
        group.replicas.iter().all(|member| has_space(&member)) || usable() > group.replicas.len() / 2
    }

    /// Returns true if the volumes exist, according to this member's directory.
    pub(super) fn has_volumes(&self) -> bool {
        self.host.directory().of_kind(GroupKind::Volume).next().is_some()
    }

    /// Returns a volume from this member's directory.
    pub(super) fn volume(&self, id: u32) -> Option<DirectoryEntry> {
        self.host.directory().volume(id).cloned()
    }

    /// Returns the volumes that the directory assigns to this member, as a map from id to generation.
    pub(super) fn own_volumes(&self) -> BTreeMap<u32, u64> {
        let (directory, own) = (self.host.directory(), self.host.member());
        let volumes =
            directory.of_kind(GroupKind::Volume).filter(|(_, volume)| volume.replicas.contains(&own));
        volumes.map(|(_, volume)| (volume.id, volume.generation)).collect()
    }

    /// Like [`Host::call`], but fails at once if the member is down or seems to hang. A healthy member can
    /// seem to hang, so use this only for work that no client waits for.
    pub(super) async fn ask(&self, member: u64, request: Request) -> Result<Response, Error> {
        self.note_request(member);
        if self.is_alive(member) { self.host.call(member, request).await } else { Err(Error::Unavailable) }
    }
}
