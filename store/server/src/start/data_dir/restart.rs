//! Opens the data directory of a member that has run before, and repairs it.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use quorate_config::Config;
use quorate_group::applied_id;
use quorate_group::cluster::{DELETED, Stored};
use quorate_kv::{GroupKind, State, levels};
use quorate_node::groups::{FIRST_GROUP, GroupId};
use quorate_node::identity::Identity;
use quorate_node::peers::registry::{PeerAddresses, roster_addresses};
use quorate_node::threads::map_concurrently;
use quorate_protocol::{LogId, Recovered};
use quorate_storage::Store;
use quorate_wal::{RealDisk, Wal, WalError};

use super::{DataDir, Opened, OpenedGroup, make_directory, remove_state};
use crate::start::bootstrap::{self, Bootstrap};
use crate::start::error::StartError;
use crate::start::leftovers;

/// The maximum total size of the caches' states that are read during startup. The remaining states are read
/// in the background.
const EARLY_CACHE_BYTES: u64 = 16 << 20;

/// The state of a group other than a cache is read in the background, not during startup, if it exceeds this
/// size.
const EARLY_STATE_BYTES: u64 = 64 << 20;

/// A group's state as a restart finds it, or why it cannot be used.
type LoadedState = Result<State<Store>, String>;

type States = BTreeMap<GroupId, LoadedState>;

/// Reads a group's state that was left unread during startup. Returns `None` if the state is unusable, and
/// has been set aside. The group's log must then start over.
///
/// # Errors
/// Fails on a disk error.
pub fn open_unread(
    config: &Config,
    id: GroupId,
    kind: GroupKind,
    log: Recovered,
) -> Result<Option<OpenedGroup>, StartError> {
    let data_dir = DataDir { config, protocol: "", kinds: [(id, kind)].into() };
    match data_dir.try_load(id)?.and_then(|state| check_continuous(state, &log)) {
        Ok(state) => Ok(Some(data_dir.opened(id, state, log, PeerAddresses::new()))),
        Err(why) => data_dir.set_aside(id, &why).map(|()| None),
    }
}

impl DataDir<'_> {
    pub(super) fn restart(mut self, identity: Identity) -> Result<Opened, StartError> {
        let (mut states, mut postponed) = self.load_states()?;
        let (mut wal, mut recovered) = match self.log_for(identity, &mut states, &mut postponed) {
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
        for id in postponed.extract_if(.., |id| is_forgotten(id)) {
            remove_state(&self.files(id))?;
        }
        let with_log = |id| (id, (self.kinds[&id], recovered.remove(&id).unwrap_or_default()));
        let unread = postponed.into_iter().map(with_log).collect();
        recovered.retain(|_, found| found.base != DELETED);
        // A replica that has moved to other members has left only its promises (votes) in the log.
        let has_left = |id: &GroupId, found: &mut Recovered| {
            *id != FIRST_GROUP && Stored::of(found, states.contains_key(id)) == Stored::Promises
        };
        let promises: BTreeMap<_, _> = recovered.extract_if(.., has_left).collect();
        for &id in recovered.keys() {
            if let Entry::Vacant(missing) = states.entry(id) {
                missing.insert(Ok(self.load(id)?));
            }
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
        Ok(Opened { identity, wal, groups, unread, promises, roster: None })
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
        self.set_aside(id, why)?;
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

    fn set_aside(&self, id: GroupId, why: &str) -> Result<(), StartError> {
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
        Ok(())
    }

    fn try_load(&self, id: GroupId) -> Result<LoadedState, StartError> {
        let bytes = self.state_bytes(id);
        if bytes > EARLY_STATE_BYTES {
            tracing::info!(id, "verifying a group's state of {} MiB", bytes >> 20);
        }
        match self.load(id) {
            Ok(state) => Ok(Ok(state)),
            Err(error) if error.is_damage() => Ok(Err(error.to_string())),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the states of the groups, and the groups whose states would take too long to read now.
    fn load_states(&mut self) -> Result<(States, BTreeSet<GroupId>), StartError> {
        let first = self.try_load(FIRST_GROUP)?;
        let may_have_older_peers =
            first.as_ref().is_ok_and(|state| state.meta().level < levels::POSTPONED_STATES);
        let needs_all =
            self.config.force_new_cluster || self.config.replace_lost_disk || may_have_older_peers;
        let listed = first.iter().flat_map(|state| &state.meta().directory).flat_map(|it| it.iter());
        self.kinds.extend(listed.map(|(name, entry)| (entry.id, GroupKind::of(name))));
        let mut others = leftovers::groups(self.config)?;
        others.retain(|id| *id != FIRST_GROUP);
        let mut budget = EARLY_CACHE_BYTES;
        let is_large = |id: &mut GroupId| match self.kinds.get(id).filter(|_| !needs_all) {
            Some(GroupKind::Cache) => {
                let left = budget.checked_sub(self.state_bytes(*id));
                budget = left.unwrap_or(budget);
                left.is_none()
            }
            Some(_) => self.state_bytes(*id) > EARLY_STATE_BYTES,
            None => false,
        };
        let postponed = others.extract_if(.., is_large).collect();
        let mut states = States::from([(FIRST_GROUP, first)]);
        for (id, state) in map_concurrently(&others, |&id| (id, self.try_load(id))) {
            states.insert(id, state?);
        }
        Ok((states, postponed))
    }

    fn state_bytes(&self, id: GroupId) -> u64 {
        let files = std::fs::read_dir(self.files(id).directory).into_iter().flatten();
        files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum()
    }

    /// Opens the log. To recover a damaged log, it must be known which entries each state has applied, since
    /// those entries are no longer needed. So if the log is damaged, the `postponed` states are read now.
    fn log_for(
        &self,
        identity: Identity,
        states: &mut States,
        postponed: &mut BTreeSet<GroupId>,
    ) -> Result<(Wal<RealDisk>, BTreeMap<GroupId, Recovered>), StartError> {
        let of =
            |state: &LoadedState| state.as_ref().map_or(LogId::default(), |state| applied_id(state.meta()));
        let applied =
            |states: &States| BTreeMap::from_iter(states.iter().map(|(id, state)| (*id, of(state))));
        if !postponed.is_empty()
            && let Ok((wal, recovered)) = self.log(identity, &applied(states), true)
            && wal.damage().is_empty()
        {
            return Ok((wal, recovered));
        }
        for id in std::mem::take(postponed) {
            states.insert(id, self.try_load(id)?);
        }
        // If this is the cluster's only member, it has no peer from which to fetch lost entries.
        let is_alone = states[&FIRST_GROUP].as_ref().is_ok_and(|state| state.members().len() == 1);
        self.log(identity, &applied(states), is_alone)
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
