//! Erasure coding: the cluster's code, and the volumes that hold fragments.
//!
//! Uploads go to *plain* volumes, whose replicas are copies. For each of these *sources* there is a *coded*
//! volume with `k + m` replicas, each of which holds one *position* of every stripe. It is placed, moved and
//! drained like any volume, so its positions are on distinct members and spread over the zones. The list of
//! replicas is sorted, and so cannot say who holds which position. That is recorded here, and follows every
//! change of the list.
//!
//! A coded volume is *retired* while the cluster has another code, or none. It is removed once it is empty.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

use quorate_protocol::layout;

use crate::{Code, Directory, DirectoryEntry, Error, GroupKind, GroupSettings, Move, Placement};

const DEFAULT_RATE_BYTES: u64 = 32 << 20;

/// The number of codes whose volumes can exist at a time: the cluster's, and the one before it.
const MAX_CODES: usize = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Erasure {
    /// The code that all data is converted to; `None` for copies.
    pub code: Option<Code>,
    /// Counts the changes of `code`.
    pub generation: u64,
    /// See [`rate_bytes`](Self::rate_bytes). 0 means the default.
    pub chosen_rate_bytes: u64,
    /// The coded volumes, by id.
    pub volumes: BTreeMap<u32, CodedVolume>,
    /// The ids of the coded volumes that were removed. A member that was away may still have their fragments.
    pub removed: BTreeSet<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CodedVolume {
    /// The id of the plain volume whose blocks it holds.
    pub source: u32,
    pub code: Code,
    pub positions: Vec<Position>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The replica that ought to have this position's fragments. There is none after a member's removal.
    pub holder: Option<u64>,
    /// The members that have given the position up since the volume was last settled, the earliest first.
    pub former: Vec<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ErasureChange {
    /// Sets the cluster's code. It is refused if that would make three codes.
    Code(Option<Code>),
    Rate(u64),
    /// Adds a coded volume for each of these sources, on the given members. A source that has one, or whose
    /// members do not suit, is skipped. So is the whole change if the cluster's code has changed.
    Add {
        code: Code,
        sources: Vec<Placement>,
    },
    /// Removes retired volumes that were found empty. A volume is skipped if it has moved since, or if the
    /// code is no longer that of `generation`: either may have given it fragments.
    Remove {
        generation: u64,
        volumes: Vec<Move>,
    },
}

layout!(struct Erasure { code, generation, chosen_rate_bytes, volumes, removed });
layout!(struct CodedVolume { source, code, positions });
layout!(struct Position { holder, former });
layout!(enum ErasureChange "erasure: unknown change" {
    1 => Code(code),
    2 => Rate(bytes),
    3 => Add { code, sources },
    4 => Remove { generation, volumes },
});

impl Erasure {
    /// Returns the bytes of blocks that each member converts per second.
    pub fn rate_bytes(&self) -> u64 {
        if self.chosen_rate_bytes == 0 { DEFAULT_RATE_BYTES } else { self.chosen_rate_bytes }
    }

    /// Returns the codes of the retired volumes.
    pub fn retired_codes(&self) -> BTreeSet<Code> {
        self.volumes.values().map(|volume| volume.code).filter(|code| Some(*code) != self.code).collect()
    }

    /// Returns false if the cluster must finish a conversion before it can take this code.
    pub fn can_change_to(&self, code: Option<Code>) -> bool {
        let codes = self.volumes.values().map(|volume| volume.code).chain(code);
        BTreeSet::from_iter(codes).len() <= MAX_CODES
    }
}

impl CodedVolume {
    pub fn holder(&self, position: u8) -> Option<u64> {
        self.positions.get(usize::from(position))?.holder
    }

    pub fn position_of(&self, member: u64) -> Option<u8> {
        (0..self.code.width()).find(|position| self.holder(*position) == Some(member))
    }

    /// Returns one member for each position whose fragments are all on members that run. `complete_at`
    /// returns the generation of `volume` in which a running member has last found its position complete.
    ///
    /// While a position moves, each of its members may have some of the fragments. So it counts if its new
    /// holder is complete, or else if the old one was and all of them run.
    pub fn complete_holders(
        &self,
        volume: &DirectoryEntry,
        is_running: impl Fn(u64) -> bool,
        complete_at: impl Fn(u64) -> Option<u64>,
    ) -> BTreeSet<u64> {
        let complete = |position: &Position| {
            let holder = position.holder.filter(|holder| is_running(*holder))?;
            match complete_at(holder) {
                generation if !volume.joining.contains(&holder) => return generation.map(|_| holder),
                Some(generation) if generation == volume.generation => return Some(holder),
                _ => {}
            }
            let old = position.settled_holder(volume).filter(|old| complete_at(*old).is_some())?;
            position.former.iter().all(|member| is_running(*member)).then_some(old)
        };
        self.positions.iter().filter_map(complete).collect()
    }

    /// Gives each replica a position. One that returns gets its old position if that is vacant.
    fn assign(&mut self, entry: &DirectoryEntry) {
        for position in &mut self.positions {
            let left = position.holder.take_if(|holder| !entry.replicas.contains(holder));
            position.former.extend(left.filter(|member| !position.former.contains(member)));
            position.former.retain(|member| entry.is_held_by(*member) && !entry.is_settled());
        }
        for must_be_former in [true, false] {
            for member in &entry.replicas {
                let suits =
                    |it: &Position| it.holder.is_none() && (!must_be_former || it.former.contains(member));
                if let (None, Some(at)) = (self.position_of(*member), self.positions.iter().position(suits)) {
                    self.positions[at].holder = Some(*member);
                }
            }
        }
    }
}

impl Position {
    /// Returns the member that had all fragments of this position when `volume` was last settled, unless it
    /// has left the cluster.
    pub fn settled_holder(&self, volume: &DirectoryEntry) -> Option<u64> {
        let complete = self.holder.filter(|holder| !volume.joining.contains(holder));
        complete.or(self.former.first().copied().filter(|member| volume.is_source(*member)))
    }
}

impl Directory {
    pub fn erasure(&self) -> &Erasure {
        &self.erasure
    }

    /// Sets the part on erasure coding, when a stored directory is loaded.
    pub fn set_erasure(&mut self, erasure: Erasure) {
        self.coded = erasure.volumes.iter().map(|(id, volume)| (volume.source, *id)).collect();
        self.erasure = erasure;
    }

    pub fn coded_volume(&self, id: u32) -> Option<&CodedVolume> {
        self.erasure.volumes.get(&id)
    }

    /// Returns the ids of a plain volume's coded volumes.
    pub fn coded_from(&self, source: u32) -> impl Iterator<Item = u32> {
        self.coded.range((source, 0)..=(source, u32::MAX)).map(|(_, id)| *id)
    }

    /// Returns the volumes that take uploads, with their names.
    pub fn plain_volumes(&self) -> impl Iterator<Item = (&str, &DirectoryEntry)> {
        self.of_kind(GroupKind::Volume).filter(|(_, volume)| self.coded_volume(volume.id).is_none())
    }

    /// Returns the plain volume whose blocks a volume holds, which may be that volume itself.
    pub fn source_volume(&self, id: u32) -> Option<u32> {
        self.coded_volume(id).map(|volume| volume.source).or(self.volume(id).map(|volume| volume.id))
    }

    /// Returns the volume in which the old blocks of a plain volume ought to be. Returns `None` if that is a
    /// coded volume which has not been added yet.
    pub fn target_volume(&self, source: u32) -> Option<u32> {
        let Some(code) = self.erasure.code else { return Some(source) };
        self.coded_from(source).find(|id| self.coded_volume(*id).is_some_and(|volume| volume.code == code))
    }

    /// Returns true for a volume whose blocks are to be converted to another form.
    pub fn is_outdated(&self, id: u32) -> bool {
        self.volume(id).is_some() && self.coded_volume(id).map(|volume| volume.code) != self.erasure.code
    }

    pub fn is_retired(&self, id: u32) -> bool {
        self.coded_volume(id).is_some_and(|volume| Some(volume.code) != self.erasure.code)
    }

    /// Returns the number of entries that count towards [`MAX_KEYSPACES`](crate::MAX_KEYSPACES).
    pub fn limited_len(&self) -> usize {
        self.len().saturating_sub(self.erasure.volumes.len())
    }

    pub(crate) fn change_erasure(&mut self, change: &ErasureChange, members: &[u64]) -> Result<(), Error> {
        match change {
            ErasureChange::Code(code) if !self.erasure.can_change_to(*code) => {
                return Err(Error::TooManyEntries);
            }
            ErasureChange::Code(code) => {
                self.erasure.generation += u64::from(self.erasure.code != *code);
                self.erasure.code = *code;
            }
            ErasureChange::Rate(bytes) => self.erasure.chosen_rate_bytes = *bytes,
            ErasureChange::Add { code, sources } => {
                sources.iter().try_for_each(|source| self.add_coded(*code, source, members))?;
            }
            ErasureChange::Remove { generation, volumes } if *generation == self.erasure.generation => {
                volumes.iter().try_for_each(|volume| self.remove_coded(*volume))?;
            }
            ErasureChange::Remove { .. } => {}
        }
        Ok(())
    }

    fn add_coded(&mut self, code: Code, placed: &Placement, members: &[u64]) -> Result<(), Error> {
        let source = placed.id;
        let holders = Vec::from_iter(members.iter().copied().filter(|id| placed.replicas.contains(id)));
        let is_due = self.erasure.code == Some(code)
            && self.coded_volume(source).is_none()
            && self.target_volume(source).is_none()
            && holders.len() == code.width().into();
        let Some(name) = self.volumes.get(&source).filter(|_| is_due) else { return Ok(()) };
        let settings = GroupSettings { replicas: code.width().into(), ..GroupSettings::default() };
        // The first positions serve all reads, so the members take turns at them.
        let turn = source as usize % holders.len();
        let rotated = holders[turn..].iter().chain(&holders[..turn]);
        let positions =
            rotated.map(|member| Position { holder: Some(*member), former: Vec::new() }).collect();
        self.insert_unlimited(format!("{name}/{code}"), &settings, 0, holders)?;
        self.erasure.volumes.insert(self.last_id, CodedVolume { source, code, positions });
        self.coded.insert((source, self.last_id));
        Ok(())
    }

    fn remove_coded(&mut self, empty: Move) -> Result<(), Error> {
        let is_unmoved = self.volume(empty.id).is_some_and(|it| it.is_settled() && it.last_move() == empty);
        if is_unmoved
            && self.is_retired(empty.id)
            && let Some(volume) = self.erasure.volumes.remove(&empty.id)
        {
            self.coded.remove(&(volume.source, empty.id));
            self.erasure.removed.insert(empty.id);
            self.remove(empty.id)?;
        }
        Ok(())
    }

    /// Makes the positions follow the replicas. It must be called after each change of a placement.
    pub(crate) fn assign_positions(&mut self) {
        for (id, volume) in &mut self.erasure.volumes {
            if let Some(entry) = self.volumes.get(id).and_then(|name| self.keyspaces.get(name)) {
                volume.assign(entry);
            }
        }
    }
}

#[cfg(test)]
mod tests;
