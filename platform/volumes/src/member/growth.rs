//! Carries out the [plan](crate::growth) for the number of volumes, and chooses the volume of an upload.
//!
//! A member may learn of a new volume late. That endangers no block: the member brings its directory up to
//! date before it refuses one, hands over only the volumes that it knows, and lets the owners alone decide
//! what is garbage.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::ToString;
use alloc::vec::Vec;

use quorate_directory::{GroupKind, levels};

use super::volumes::Volumes;
use super::writer::majority;
use crate::error::Error;
use crate::growth::{self, Disk, MAX_WEIGHT, Plan};
use crate::host::Severity;
use crate::message::Request;

impl Volumes {
    /// Sends the volumes' weights to the members in `disks`, and adds the volumes that the cluster lacks. The
    /// first group's leader calls this at intervals. It does nothing below cluster level 7.
    ///
    /// # Errors
    /// Fails if the directory cannot be changed.
    pub async fn grow(&self, disks: &BTreeMap<u64, Disk>, per_member: usize) -> Result<(), Error> {
        if self.host.level() < levels::ADDED_VOLUMES {
            return Ok(());
        }
        let directory = self.host.directory();
        let Plan { added, weights } =
            growth::plan(&directory, disks, self.options.volumes as usize, per_member);
        for member in disks.keys().filter(|member| self.is_alive(**member)) {
            drop(self.host.call(*member, Request::UploadWeights(weights.clone())));
        }
        if added == 0 {
            return Ok(());
        }
        // A plan from a stale directory is refused, because its first name is taken.
        let count = directory.plain_volumes().count();
        let names = (count..count + added).map(|number| number.to_string()).collect();
        match self.create_groups(GroupKind::Volume, names).await {
            Err(Error::NameTaken) => return Ok(()),
            result => result?,
        }
        self.host.log(Severity::Info, format_args!("the number of volumes grows to {}", count + added));
        Ok(())
    }

    /// Chooses, by weight, among the volumes with the fewest replicas on members that are down, full or slow.
    /// So a sealed volume takes an upload that would otherwise get fewer copies.
    pub(super) fn choose_volume(&self, draw: u64) -> Result<u32, Error> {
        let directory = self.host.directory();
        let members = self.host.members();
        let is_full = |member: &u64| !self.free_space_of(*member).for_blocks;
        let usable = BTreeSet::from_iter(members.full_members().filter(|it| self.is_up(*it) && !is_full(it)));
        let slow = BTreeSet::from_iter(usable.iter().copied().filter(|member| self.is_slow(*member)));
        let writable = Vec::from_iter(directory.plain_volumes().filter_map(|(_, volume)| {
            let among = |some: &BTreeSet<u64>| volume.replicas.iter().filter(|it| some.contains(*it)).count();
            let count = among(&usable);
            (count >= majority(volume)).then(|| (volume.replicas.len() - count + among(&slow), volume.id))
        }));
        let fewest = writable.iter().map(|(unusable, _)| *unusable).min();
        let weights = self.state(|state| state.upload_weights.clone());
        let best = writable.into_iter().filter(|(unusable, _)| Some(*unusable) == fewest);
        let best = Vec::from_iter(best.map(|(_, id)| (id, weights.get(&id).copied().unwrap_or(MAX_WEIGHT))));
        match growth::choose(&best, draw) {
            Some(id) => Ok(id),
            None if members.full_members().any(|member| is_full(&member)) => Err(Error::Full),
            None => Err(Error::Unavailable),
        }
    }
}
