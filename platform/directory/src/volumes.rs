//! The index of volumes by id. Every block that is stored or read looks its volume up, and there may be
//! thousands of volumes. They are never renamed.

use alloc::collections::BTreeMap;
use alloc::string::String;

use crate::{Directory, DirectoryEntry, GroupKind};

impl Directory {
    pub fn volume(&self, id: u32) -> Option<&DirectoryEntry> {
        self.get(self.volumes.get(&id)?)
    }
}

pub(crate) fn index(entries: &BTreeMap<String, DirectoryEntry>) -> BTreeMap<u32, String> {
    let volumes = entries.iter().filter(|(name, _)| GroupKind::of(name) == GroupKind::Volume);
    volumes.map(|(name, volume)| (volume.id, name.clone())).collect()
}
