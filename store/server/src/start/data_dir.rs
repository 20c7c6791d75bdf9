//! The data directory: the log, and the state of each group.
//!
//! | path | what it is |
//! |---|---|
//! | `wal/` | the log of all groups, or a symbolic link to `--wal-dir` |
//! | `state/` | the state of the first group |
//! | `state-<id>/` | the state of any other group |
//! | `disks` | the identity of this disk, and those of the other members' disks |
//! | `spans` | how far the other members' logs have come |
//! | `founder` | exists if the member has founded a cluster that is large enough for observers |
//! | `removed` | exists once the member knows that it has been removed from the cluster |
//! | `used-FLAG` | exists if the last start had a flag that is meant for [one start](super::one_time_flags) |
//! | `files-label`, `files-label-ID` | copies of the labels that identify the member's folders of blocks |
//! | `files-index`, `files-index-ID` | the index of the blocks in each of these folders |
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

mod restart;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_group::{applied_id, membership};
use quorate_kv::{GroupKind, Member, Meta, State, Storage, Voting, levels, revision_by_clock};
use quorate_protocol::{LogId, Membership, NodeId, Recovered};
use quorate_snapshot::{Protection, Revisions, access, database};
use quorate_storage::{StorageError, Store};
use quorate_wal::{RealDisk, Wal};
use quorate_wire::Roster;

use super::bootstrap::Bootstrap;
use super::error::{StartError, io};
use super::{leftovers, moved, private};
use quorate_config::Config;
use quorate_node::NodeContext;
use quorate_node::disk_limits::MAX_PINNED_SEGMENTS;
use quorate_node::founder;
use quorate_node::groups::{FIRST_GROUP, GroupId};
use quorate_node::identity::{Identity, InitialCluster, InitialMember};
use quorate_node::known_disks::KnownDisks;
use quorate_node::peers::registry::PeerAddresses;
use quorate_node::peers::registry::roster_addresses;
use quorate_node::replica::ticks::wall_us;
use quorate_node::replica::{Replica, StateFiles};
pub use restart::open_unread;

/// How long to wait before exiting, so that the last log message gets written.
const LOG_TIMEOUT: Duration = Duration::from_millis(500);

/// The size of the storage engine's cache for a shard. Most of a shard's values are read only once, when they
/// move into a partition's segment, so a larger cache would not help. The same holds for the journal of a
/// cache, which is read only to load its table.
const SHARD_CACHE_BYTES: usize = 1 << 20;

pub struct Opened {
    pub identity: Identity,
    pub wal: Wal<RealDisk>,
    /// The groups, ordered by id, so that the first group comes first.
    pub groups: Vec<OpenedGroup>,
    /// The kind and the recovered log of each group that is not in `groups` because its state is [read
    /// later](super::unread).
    pub unread: BTreeMap<GroupId, (GroupKind, Recovered)>,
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
    /// Do not skip, at the first start, the revisions that clients of the snapshot's source may have seen.
    pub keeps_history: bool,
    /// Accept a snapshot that brings no users along although its keyspace required a login.
    pub may_open: bool,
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

/// Creates the state of a group that is new to this member. `founding` is the group's initial metadata if
/// this member is one of its founders, and `None` otherwise. With `None`, the state starts empty, and the
/// group's leader sends the data later.
///
/// # Errors
/// Fails on a disk error.
pub fn create_state(
    config: &Config,
    id: GroupId,
    kind: GroupKind,
    founding: Option<Meta>,
) -> Result<OpenedGroup, StartError> {
    let data_dir = DataDir { config, protocol: "", kinds: [(id, kind)].into() };
    let files = data_dir.files(id);
    remove_state(&files)?;
    let mut store = Store::open(&files.directory, &files.options)?;
    if let Some(meta) = founding {
        store.set_meta(&meta);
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
        let is_large = initial.members.len() > Voting::MAX_ALL_VOTING;
        self.set_founder(is_large && self.config.max_level >= levels::OBSERVERS)?;
        let mut store = Store::open(&files.directory, &files.options)?;
        let restored = match snapshot {
            Some(Snapshot { path, skip_hash_check, revisions, keeps_history, may_open }) => {
                let meta = quorate_snapshot::read(path, *skip_hash_check, *revisions, &mut store)?;
                if !may_open {
                    access::check_protection(&mut database::open(path, true)?, Protection::Open)?;
                }
                if !keeps_history
                    && revisions.bump == 0
                    && revision_by_clock(meta.revision, wall_us()).is_none()
                {
                    return Err(StartError::ClockBehind { revision: meta.revision });
                }
                if *keeps_history { meta } else { meta.marked_as_restored() }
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
        // A restore must not depend on every machine, and the operator has said which data count.
        let others = initial.members.iter().filter(|member| member.id != initial.identity.member);
        let awaited = others.filter(|_| snapshot.is_none()).map(|member| NodeId(member.id)).collect();
        self.open_new(initial.identity, state, PeerAddresses::new(), awaited)
    }

    /// Creates the data directory of a joining member. Its state is empty until a leader sends a snapshot.
    fn join(self, identity: Identity, roster: &Roster) -> Result<Opened, StartError> {
        leftovers::clear(self.config)?;
        self.set_founder(false)?;
        let state = self.load(FIRST_GROUP)?;
        let opened = self.open_new(identity, state, roster_addresses(roster), Vec::new())?;
        Ok(Opened { roster: Some(roster.clone()), ..opened })
    }

    fn set_founder(&self, is_founder: bool) -> Result<(), StartError> {
        let directory = &self.config.data_dir;
        let result = if is_founder { founder::record(directory) } else { founder::forget(directory) };
        result.map_err(io(format!("cannot write to the data directory {}", directory.display())))
    }

    /// Opens a log that holds nothing yet.
    fn open_new(
        self,
        identity: Identity,
        state: State<Store>,
        peers: PeerAddresses,
        awaited: Vec<NodeId>,
    ) -> Result<Opened, StartError> {
        KnownDisks::create(&self.config.data_dir, identity, awaited)
            .map_err(io("cannot record the disk's identity"))?;
        let (wal, mut recovered) = self.log(identity, &BTreeMap::new(), false)?;
        let recovered = recovered.remove(&FIRST_GROUP).unwrap_or_default();
        let groups = vec![self.opened(FIRST_GROUP, state, recovered, peers)];
        Ok(Opened { identity, wal, groups, unread: BTreeMap::new(), promises: BTreeMap::new(), roster: None })
    }

    fn files(&self, id: GroupId) -> StateFiles {
        let mut files = files(self.config, id);
        if self.kinds.get(&id).is_some_and(|kind| kind.is_log_structured()) {
            files.options.cache_bytes = SHARD_CACHE_BYTES;
        }
        files
    }

    /// Loads a group's state. A missing state counts as empty.
    fn load(&self, id: GroupId) -> Result<State<Store>, StorageError> {
        let files = self.files(id);
        if self.config.force_new_cluster {
            // This state is about to become the only one.
            quorate_storage::require_verification(&files.directory);
        }
        let mut store = Store::open(&files.directory, &files.options)?;
        if id == FIRST_GROUP {
            moved::enter(&self.config.moved_members, &mut store)?;
        }
        Ok(State::restore(store))
    }

    /// Opens the log, and reports any damage in a warning. Entries up to `applied` need not be readable.
    /// With `refuses_losses` it fails, and changes nothing, if entries are lost.
    fn log(
        &self,
        identity: Identity,
        applied: &BTreeMap<GroupId, LogId>,
        refuses_losses: bool,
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
        let is_only_copy = refuses_losses && !self.config.force_new_cluster;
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

/// Exits the process because a stored key-value record is unreadable: without it, the state machine cannot
/// answer correctly.
fn exit_unreadable(error: StorageError) -> ! {
    tracing::error!("this node must stop: {error}");
    // Log messages may be written by another thread; give it time.
    std::thread::sleep(LOG_TIMEOUT);
    std::process::exit(1)
}
