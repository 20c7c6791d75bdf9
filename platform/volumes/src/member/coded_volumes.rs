//! Adds the coded volumes that the cluster's code needs, and removes the retired ones once they are empty.
//!
//! A retired volume gets no fragment on which anybody relies, since a [conversion](super::conversion) reads
//! the directory before it removes the old form. A holder removes its fragment only once the new form is
//! complete. So if all holders are empty, and none of them misses a fragment, nothing needs the volume. Only
//! the owners' lists show that none is missed: a former holder that is away may have the last ones.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_directory::{DirectoryChange, ErasureChange, GroupKind, Move, Placement};
use quorate_group::cluster::placement;

use super::volumes::Volumes;
use crate::error::Error;
use crate::host::Severity;
use crate::message::{Request, Response};

impl Volumes {
    /// Adds a coded volume for each plain volume that lacks one of the cluster's code. The first group's
    /// leader does this at intervals. It does nothing while the code does not fit the cluster.
    ///
    /// # Errors
    /// Fails if the directory cannot be changed.
    pub async fn add_coded_volumes(&self) -> Result<(), Error> {
        let directory = self.host.directory();
        let members = self.host.members();
        let Some(code) = directory.erasure().code else { return Ok(()) };
        let plain = directory.plain_volumes().map(|(_, volume)| volume.id);
        let lacking = Vec::from_iter(plain.filter(|id| directory.target_volume(*id).is_none()));
        if lacking.is_empty() || directory.check_code(code, &Vec::from_iter(members.full_members())).is_err()
        {
            return Ok(());
        }
        let width = code.width().into();
        let fitness = |member| self.host.fitness_of(member);
        let chosen = placement::choose_all_among(
            &members,
            &directory,
            GroupKind::Volume,
            width,
            lacking.len(),
            &fitness,
        );
        let placed = lacking.into_iter().zip(chosen).map(|(id, replicas)| Placement { id, replicas });
        let sources = Vec::from_iter(placed.filter(|placed| placed.replicas.len() == width));
        if let count @ 1.. = sources.len() {
            self.host
                .change_directory(DirectoryChange::Erasure(ErasureChange::Add { code, sources }))
                .await?;
            self.host.log(Severity::Info, format_args!("{count} volumes for the code {code} are added"));
        }
        Ok(())
    }

    pub(super) async fn remove_retired_volumes(&self) {
        let directory = self.host.directory();
        let retired = directory.erasure().volumes.keys().filter(|id| directory.is_retired(**id));
        let settled = Vec::from_iter(
            retired
                .filter_map(|id| directory.volume(*id))
                .filter(|it| it.is_settled() && !it.replicas.is_empty()),
        );
        let mut asked = BTreeMap::<u64, Vec<Move>>::new();
        for volume in &settled {
            volume
                .replicas
                .iter()
                .for_each(|member| asked.entry(*member).or_default().push(volume.last_move()));
        }
        let mut volumes = Vec::from_iter(settled.iter().map(|volume| volume.last_move()));
        for (member, own) in asked {
            if !own.iter().any(|volume| volumes.contains(volume)) {
                continue;
            }
            let empty = match self.ask(member, Request::Emptied(own.clone())).await {
                Ok(Response::Volumes(empty)) => empty,
                _ => Vec::new(),
            };
            volumes.retain(|volume| !own.contains(volume) || empty.contains(&volume.id));
        }
        let count = volumes.len();
        let change = ErasureChange::Remove { generation: directory.erasure().generation, volumes };
        // If this fails, the next check retries it.
        if count > 0 && self.host.change_directory(DirectoryChange::Erasure(change)).await.is_ok() {
            self.host.log(
                Severity::Info,
                format_args!("{count} volumes of an earlier code are empty, and removed"),
            );
        }
    }

    /// Says why this member keeps an earlier code from being removed, if its disk is the cause.
    pub(super) fn obstacle_to_removal(&self) -> Option<String> {
        let directory = self.host.directory();
        if !self.own_volumes().keys().any(|id| directory.is_retired(*id)) {
            return None;
        }
        let why = if self.host.disk_failures().is_some() {
            "a disk of it has failed, and may have fragments of an earlier code; replace that disk, or \
             restart the member without its folder"
        } else if self.host.disk().has_unlisted && !self.host.is_index_damaged() {
            // A damaged page of the index is rebuilt without help.
            "some of its packs cannot be read, and may have fragments of an earlier code; restart it, and \
             drain it if that does not help"
        } else {
            return None;
        };
        Some(why.into())
    }

    /// Returns those of these volumes of which this member certainly has no fragment, and misses none. A disk
    /// that has failed only seems empty.
    pub(super) fn emptied(&self, mut volumes: Vec<Move>) -> Vec<u32> {
        let is_sure = self.host.disk_failures().is_none() && !self.host.disk().has_unlisted;
        volumes.retain(|volume| {
            is_sure
                && self.state(|state| {
                    state.complete.get(&volume.id) == Some(&volume.generation)
                        && !state.stale.doubts(volume.id)
                        && state.silent_owners.is_empty()
                })
                && self.has_no_block_of(volume.id)
        });
        volumes.into_iter().map(|volume| volume.id).collect()
    }
}
