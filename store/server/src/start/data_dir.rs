//! The data directory: the log, and the state of each group.
//!
//! | path | what it is |
//! |---|---|
//! | `wal/` | the log of all groups, or a symbolic link to `--wal-dir` |
//! | `state/` | the state of the first group |
//! | `state-<id>/` | the state of any other group |
//! | `removed` | exists once the member knows that it has been removed from the cluster |
//! | `files-label` | a copy of the label that identifies the member's folder of blocks |
//!
//! A lock keeps two processes from using the directory at once. The log records which member it belongs to,
//! which keeps another member from using the directory.
//!
//! # What is repaired here
//!
//! - *A group's state is damaged or lost, or is so old that the log no longer has the entries that follow
//!   it.* The state can be rebuilt from the other members. It is set aside, and the group starts with an
//!   empty state. The group's log entries are dropped too, since they cannot be applied without the state.
//!   The promises (votes) in the log are kept, and the member does not campaign until it has regained the
//!   entries that its log is known to have held.
//! - *The log is damaged*, but its promises are readable: recovery skips the damage and reports which entries
//!   are lost.
//! - *The log is so damaged that its promises are not readable.* With `--replace-lost-disk` the directory is
//!   moved aside and the member comes back as a new member; without that flag, the start fails.
//!
//! # What is deleted here
//!
//! Only a group's state is ever deleted. That happens if the log says that the group is deleted, or if the
//! cluster's directory of groups says that this member's replica has moved away or is to be created anew. A
//! state that cannot be read because of an I/O error makes the start fail. A state is set aside only if it
//! was read and found damaged.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_group::cluster::{DELETED, Stored};
use quorate_group::{applied_id, membership};
use quorate_kv::{GroupKind, Member, Meta, State, Storage};
use quorate_protocol::{LogId, Membership, NodeId, Recovered};
use quorate_snapshot::Revisions;
use quorate_storage::{StorageError, Store};
use quorate_wal::{RealDisk, Wal, WalError};
use quorate_wire::Roster;

use super::bootstrap::{self, Bootstrap};
use super::error::{StartError, io};
use super::{leftovers, moved, private};
use quorate_config::Config;
use quorate_node::NodeContext;
use quorate_node::disk_limits::MAX_PINNED_SEGMENTS;
use quorate_node::groups::{FIRST_GROUP, GroupId};
use quorate_node::identity::{Identity, InitialCluster, InitialMember};
use quorate_node::peers::registry::PeerAddresses;
use quorate_node::peers::registry::roster_addresses;
use quorate_node::replica::{Replica, StateFiles};

/// How long to wait before exiting, so that the last log message gets written.
const LOG_TIMEOUT: Duration = Duration::from_millis(500);

/// The size of the storage engine's cache for a shard. Most of a shard's values are read only once, when they
/// move into a partition's segment, so a larger cache would not help.
const SHARD_CACHE_BYTES: usize = 1 << 20;

pub struct Opened {
    pub identity: Identity,
    pub wal: Wal<RealDisk>,
    /// The groups, ordered by id, so that the first group comes first.
    pub groups: Vec<OpenedGroup>,
    /// The promises (votes) of replicas that have moved away from this member.
    pub promises: BTreeMap<GroupId, Recovered>,
    /// The list of members that the others have sent, if this member is joining.
    pub roster: Option<Roster>,
}

pub struct OpenedGroup {
    pub id: GroupId,
    pub state: State<Store>,
    pub files: StateFiles,
    /// The addresses of peers that the state's members table does not list yet.
    unconfirmed_peers: PeerAddresses,
    pub recovered: Recovered,
}

impl OpenedGroup {
    /// Creates the group's replica. `first` is the first group's replica, or `None` if this is the first
    /// group.
    pub fn into_replica(
        self,
        node: &Arc<NodeContext>,
        first: Option<&Arc<Replica>>,
    ) -> (Arc<Replica>, State<Store>, Recovered) {
        let replica =
            Replica::new(self.id, node, first, self.state.meta(), self.files, self.unconfirmed_peers);
        (Arc::new(replica), self.state, self.recovered)
    }
}

/// Opens the log and the states, and checks that they belong together.
///
/// # Errors
/// Fails if the log and the states do not belong together, or cannot be read.
pub fn open(config: &Config, protocol: &'static str, bootstrap: Bootstrap) -> Result<Opened, StartError> {
    let data_dir = DataDir { config, protocol, kinds: BTreeMap::new() };
    if let Bootstrap::Join(..) = bootstrap
        && config.replace_lost_disk
    {
        leftovers::move_aside(config)?;
    }
    make_directory(config)?;
    let opened = match bootstrap {
        Bootstrap::Restart(identity) => data_dir.restart(identity),
        Bootstrap::NewCluster(initial) => data_dir.create(&initial, None),
        Bootstrap::Join(identity, roster) => data_dir.join(identity, &roster),
    }?;
    private::close_data(&config.data_dir);
    // Take the higher of the log's and the state's cluster level: after a crash, the state may have a level
    // that the log has not recorded yet.
    let level = opened.wal.level().max(opened.groups[0].state.meta().level);
    match level > config.max_level {
        true => Err(StartError::Level { directory: config.data_dir.clone(), level, known: config.max_level }),
        false => Ok(opened),
    }
}

/// The snapshot file to restore, with the options for it.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub path: PathBuf,
    /// Skip the hash check, for a file copied from a data directory of etcd, which has no hash.
    pub skip_hash_check: bool,
    pub revisions: Revisions,
}

/// Creates the data directory of an initial member from a snapshot.
///
/// # Errors
/// Fails if the snapshot cannot be read, or if the directory cannot be written.
pub fn restore(
    config: &Config,
    protocol: &'static str,
    initial: &InitialCluster,
    snapshot: &Snapshot,
) -> Result<(), StartError> {
    make_directory(config)?;
    drop(DataDir { config, protocol, kinds: BTreeMap::new() }.create(initial, Some(snapshot))?);
    Ok(())
}

/// Creates the state of a group that is new to this member. `founding` is the group's initial membership if
/// this member is part of that membership, and `None` otherwise. With `None`, the state starts empty, and the
/// group's leader sends the data later.
///
/// # Errors
/// Fails on a disk error.
pub fn create_state(
    config: &Config,
    id: GroupId,
    kind: GroupKind,
    founding: Option<&Membership>,
) -> Result<OpenedGroup, StartError> {
    let data_dir = DataDir { config, protocol: "", kinds: [(id, kind)].into() };
    let files = data_dir.files(id);
    remove_state(&files)?;
    let mut store = Store::open(&files.directory, &files.options)?;
    if let Some(membership) = founding {
        store.set_meta(&Meta::founding([], membership.to_bytes()));
        store.checkpoint(true)?;
    }
    let state = State::restore(store);
    Ok(data_dir.opened(id, state, Recovered::default(), PeerAddresses::new()))
}

pub fn files(config: &Config, group: GroupId) -> StateFiles {
    let name = match group {
        FIRST_GROUP => "state".to_owned(),
        group => format!("state-{group}"),
    };
    StateFiles {
        directory: config.data_dir.join(name),
        options: quorate_storage::Options { fatal: exit_unreadable, ..Default::default() },
    }
}

/// Removes the files of a group's state, if there are any.
///
/// # Errors
/// Fails on a disk error.
pub fn remove_state(files: &StateFiles) -> Result<(), StartError> {
    match std::fs::remove_dir_all(&files.directory) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(io(format!("cannot remove {}", files.directory.display()))(error))
        }
        _ => Ok(()),
    }
}

fn make_directory(config: &Config) -> Result<(), StartError> {
    let directory = &config.data_dir;
    private::create(directory)
        .map_err(io(format!("cannot create the data directory {}", directory.display())))
}

struct DataDir<'a> {
    config: &'a Config,
    protocol: &'static str,
    /// The kinds of the groups, as far as the first group's checkpoint knows them.
    kinds: BTreeMap<GroupId, GroupKind>,
}

/// A group's state as a restart finds it, or why it cannot be used.
type LoadedState = Result<State<Store>, String>;

impl DataDir<'_> {
    /// Creates the data directory of an initial member. The first group's state is made durable before the
    /// log is created. Only that state lists the initial members, so a crash must not leave a log without it.
    /// `snapshot` is the initial content of the first group.
    fn create(self, initial: &InitialCluster, snapshot: Option<&Snapshot>) -> Result<Opened, StartError> {
        let member = |initial: &InitialMember| Member {
            id: initial.id,
            peer_urls: initial.peer_urls.iter().map(ToString::to_string).collect(),
            ..Member::default()
        };
        let voters = Membership::new(initial.members.iter().map(|member| NodeId(member.id)), [])
            .with_write_quorum(initial.write_quorum);
        let founding = Meta::founding(initial.members.iter().map(member), voters.to_bytes());
        let files = files(self.config, FIRST_GROUP);
        leftovers::clear(self.config)?;
        let mut store = Store::open(&files.directory, &files.options)?;
        let restored = match snapshot {
            Some(Snapshot { path, skip_hash_check, revisions }) => {
                quorate_snapshot::read(path, *skip_hash_check, *revisions, &mut store)?
            }
            None => Meta::default(),
        };
        store.set_meta(&Meta {
            applied_index: founding.applied_index,
            members: founding.members,
            membership: founding.membership,
            ..restored
        });
        store.checkpoint(true)?;
        let state = State::restore(store);
        self.open_new(initial.identity, state, PeerAddresses::new())
    }

    /// Creates the data directory of a joining member. Its state is empty until a leader sends a snapshot.
    fn join(self, identity: Identity, roster: &Roster) -> Result<Opened, StartError> {
        leftovers::clear(self.config)?;
        let state = self.load(FIRST_GROUP)?;
        let opened = self.open_new(identity, state, roster_addresses(roster))?;
        Ok(Opened { roster: Some(roster.clone()), ..opened })
    }

    /// Opens a log that holds nothing yet.
    fn open_new(
        self,
        identity: Identity,
        state: State<Store>,
        peers: PeerAddresses,
    ) -> Result<Opened, StartError> {
        let (wal, mut recovered) = self.log(identity, &BTreeMap::new(), false)?;
        let recovered = recovered.remove(&FIRST_GROUP).unwrap_or_default();
        let groups = vec![self.opened(FIRST_GROUP, state, recovered, peers)];
        Ok(Opened { identity, wal, groups, promises: BTreeMap::new(), roster: None })
    }

    fn restart(mut self, identity: Identity) -> Result<Opened, StartError> {
        let mut states: BTreeMap<GroupId, LoadedState> = BTreeMap::new();
        for id in leftovers::groups(self.config)? {
            let state = match self.load(id) {
                Ok(state) => Ok(state),
                Err(error) if error.is_damage() => Err(error.to_string()),
                Err(error) => return Err(error.into()),
            };
            let listed = state.iter().flat_map(|state| &state.meta().directory).flat_map(|it| it.iter());
            self.kinds.extend(listed.map(|(name, entry)| (entry.id, GroupKind::of(name))));
            states.insert(id, state);
        }
        // Tell the log which entries each state has applied. Damage to those entries does not matter, because
        // they are not needed again.
        let applied =
            |state: &LoadedState| state.as_ref().map_or(LogId::default(), |state| applied_id(state.meta()));
        let applied: BTreeMap<_, _> = states.iter().map(|(id, state)| (*id, applied(state))).collect();
        let is_alone = states[&FIRST_GROUP].as_ref().is_ok_and(|state| state.members().len() == 1);
        let (mut wal, mut recovered) = match self.log(identity, &applied, is_alone) {
            Err(StartError::Log(error)) if bootstrap::is_damage(&error) && self.config.replace_lost_disk => {
                drop(states);
                return self.replace_directory(&error);
            }
            found => found?,
        };
        // A group that was deleted has left a mark in the log, and perhaps files.
        let is_forgotten = |id: &GroupId| recovered.get(id).is_some_and(|found| found.base == DELETED);
        for (id, _) in states.extract_if(.., |id, _| is_forgotten(id)) {
            remove_state(&self.files(id))?;
        }
        recovered.retain(|_, found| found.base != DELETED);
        // A replica that has moved to other members has left only its promises (votes) in the log.
        let has_left = |id: &GroupId, found: &mut Recovered| {
            *id != FIRST_GROUP && Stored::of(found, states.contains_key(id)) == Stored::Promises
        };
        let promises: BTreeMap<_, _> = recovered.extract_if(.., has_left).collect();
        for &id in recovered.keys().filter(|id| !applied.contains_key(id)) {
            states.insert(id, Ok(self.load(id)?));
        }
        let check = |(id, state): (GroupId, LoadedState)| {
            let recovered = recovered.remove(&id).unwrap_or_default();
            (id, state.and_then(|state| check_continuous(state, &recovered)), recovered)
        };
        let found: Vec<(GroupId, LoadedState, Recovered)> = states.into_iter().map(check).collect();
        if self.config.replace_lost_disk && found.iter().all(|(_, state, _)| state.is_ok()) {
            return Err(StartError::NotLost { directory: self.config.data_dir.clone() });
        }
        // Find the peers before anything is touched, so that nothing has changed if no member answers.
        let peers = self.find_peers(identity, &found)?;
        let mut groups = Vec::new();
        for (id, state, recovered) in found {
            groups.push(match state {
                Ok(state) => self.opened(id, state, recovered, peers.clone()),
                Err(why) => self.without_state(id, &mut wal, &why, peers.clone())?,
            });
        }
        Ok(Opened { identity, wal, groups, promises, roster: None })
    }

    /// Asks the other members for the peers' addresses, if the first group's state has no members table. The
    /// table is missing if the state is unusable, or if this member was stopped before a leader sent it
    /// anything. If the state has the table, no member is asked and the result is empty.
    fn find_peers(
        &self,
        identity: Identity,
        found: &[(GroupId, LoadedState, Recovered)],
    ) -> Result<PeerAddresses, StartError> {
        let has_members =
            |state: &LoadedState| state.as_ref().is_ok_and(|state| state.meta().applied_index > 0);
        if found.iter().all(|(id, state, _)| *id != FIRST_GROUP || has_members(state)) {
            return Ok(PeerAddresses::new());
        }
        let roster = bootstrap::roster(self.config, self.protocol, identity).inspect_err(|_| {
            for why in found.iter().filter_map(|(_, state, _)| state.as_ref().err()) {
                tracing::error!(
                    "the state cannot be used, and it can only be restored from the other members: {why}"
                );
            }
        })?;
        Ok(roster_addresses(&roster))
    }

    /// Opens a group whose state is unusable, so that the leader can send the state anew. Only the group's
    /// promises (votes) in the log are kept.
    fn without_state(
        &self,
        id: GroupId,
        wal: &mut Wal<RealDisk>,
        why: &str,
        peers: PeerAddresses,
    ) -> Result<OpenedGroup, StartError> {
        let files = self.files(id);
        // If an earlier start was interrupted in this function, it has already set the damaged state
        // aside and left an empty one. Do not set the empty state aside, because it would overwrite
        // the damaged one.
        let is_empty = self.load(id).is_ok_and(|state| state.meta().applied_index == 0);
        let aside = if is_empty { None } else { quorate_storage::set_aside(&files.directory)? };
        tracing::warn!(
            ?aside,
            "the state cannot be used, is set aside, and will be sent anew by the leader: {why}"
        );
        // Drop the log's entries, too: the leader's snapshot may end before the first of them, which
        // would leave a gap.
        let recovered = wal.start_over(id)?;
        let state = self.load(id)?;
        Ok(self.opened(id, state, recovered, peers))
    }

    /// Rejoins as a new member. Used when the log is damaged beyond repair and `--replace-lost-disk` is set.
    fn replace_directory(self, error: &WalError) -> Result<Opened, StartError> {
        tracing::warn!("the log cannot be used: {error}");
        let bootstrap = bootstrap::replace_member(self.config, self.protocol)?;
        let Bootstrap::Join(identity, roster) = bootstrap else { unreachable!("a replaced member joins") };
        leftovers::move_aside(self.config)?;
        make_directory(self.config)?;
        self.join(identity, &roster)
    }

    fn files(&self, id: GroupId) -> StateFiles {
        let mut files = files(self.config, id);
        if self.kinds.get(&id) == Some(&GroupKind::Shard) {
            files.options.cache_bytes = SHARD_CACHE_BYTES;
        }
        files
    }

    /// Loads a group's state. A missing state counts as empty.
    fn load(&self, id: GroupId) -> Result<State<Store>, StorageError> {
        let files = self.files(id);
        let mut store = Store::open(&files.directory, &files.options)?;
        if id == FIRST_GROUP {
            moved::enter(&self.config.moved_members, &mut store)?;
        }
        Ok(State::restore(store))
    }

    /// Opens the log, and reports any damage in a warning. Entries up to `applied` need not be readable.
    /// `is_alone` means that this is the only member, so that lost entries cannot be fetched from others.
    fn log(
        &self,
        identity: Identity,
        applied: &BTreeMap<GroupId, LogId>,
        is_alone: bool,
    ) -> Result<(Wal<RealDisk>, BTreeMap<GroupId, Recovered>), StartError> {
        leftovers::link_log(self.config)?;
        let mut disk = RealDisk::open(self.config.data_dir.join("wal"))?;
        if self.config.unsafe_no_fsync {
            disk = disk.without_sync();
        }
        let owner = quorate_wal::Identity {
            cluster: identity.cluster,
            node: identity.member,
            protocol: self.protocol.to_owned(),
        };
        // An idle group can keep `MAX_PINNED_SEGMENTS` segments in use, and then frees them all at once. Keep
        // that many spares. Otherwise some would be deleted, only to be created and zero-filled again.
        let options = quorate_wal::Options {
            segment_bytes: self.config.wal_segment_bytes,
            spares: MAX_PINNED_SEGMENTS,
        };
        let is_only_copy = is_alone && !self.config.force_new_cluster;
        let (wal, groups) = Wal::open_copy(disk, options, &owner, applied, is_only_copy)?;
        for damage in wal.damage() {
            tracing::warn!(
                "{damage}; it is read around, and left as it is until its segment is no longer needed"
            );
        }
        for missing in wal.missing() {
            tracing::warn!("{missing}");
        }
        Ok((wal, groups))
    }

    fn opened(
        &self,
        id: GroupId,
        state: State<Store>,
        recovered: Recovered,
        unconfirmed_peers: PeerAddresses,
    ) -> OpenedGroup {
        let (applied, membership) = (applied_id(state.meta()), membership(state.meta()));
        let asked = self.config.write_quorum.filter(|&asked| asked != membership.write_quorum());
        if let Some(asked) = asked.filter(|_| !membership.voters().is_empty()) {
            let actual = membership.write_quorum();
            tracing::warn!(
                "--write-quorum {asked} has no effect: this cluster was founded with another, and writes with {}",
                if actual == 0 { "a majority".to_owned() } else { actual.to_string() }
            );
        }
        let recovered = Recovered { applied, membership, ..recovered };
        OpenedGroup { id, state, files: self.files(id), unconfirmed_peers, recovered }
    }
}

/// Returns the state if no entries are missing between its applied index and the start of the log.
fn check_continuous(state: State<Store>, log: &Recovered) -> LoadedState {
    let applied = state.meta().applied_index;
    let is_empty = log.base.index.0 == 0 && log.entries.is_empty() && log.held.index.0 == 0;
    match applied >= log.base.index.0 && (applied > 0 || is_empty) {
        true => Ok(state),
        false => {
            Err(format!("it ends at index {applied}, and the log begins after index {}", log.base.index))
        }
    }
}

/// Exits the process because a stored key-value record is unreadable: without it, the state machine cannot
/// answer correctly.
fn exit_unreadable(error: StorageError) -> ! {
    tracing::error!("this node must stop: {error}");
    // Log messages may be written by another thread; give it time.
    std::thread::sleep(LOG_TIMEOUT);
    std::process::exit(1)
}
