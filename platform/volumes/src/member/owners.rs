//! Finds the groups that own blobs: the directory names them, and the host provides a handle to each.
//!
//! Repair treats the fragments of a blob like a blob of their coded volume. No owner knows that id, so the
//! handle translates it. A blob of a volume that the directory does not have counts as listed.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use quorate_directory::{Directory, GroupKind, levels};
use quorate_protocol::codec::{Encode, Writer};

use super::volumes::Volumes;
use crate::blob::BlobId;
use crate::changes::{BlobChange, ChangePage, ChangesSince};
use crate::error::Error;
use crate::owner::Owner;

/// An owner that the directory lists. If the host has no handle to it, every request fails with
/// `Error::Unavailable`.
pub(super) struct OwnerHandle {
    pub id: u32,
    owner: Option<Box<dyn Owner>>,
    member: Volumes,
}

/// Returns the kind, name and id of every owner. The name lacks the prefix that the directory adds for the
/// kind.
pub(super) fn owners_in(directory: &Directory) -> impl Iterator<Item = (GroupKind, &str, u32)> {
    let kinds = GroupKind::ALL.into_iter().filter(|kind| kind.owns_blobs());
    kinds.flat_map(|kind| directory.of_kind(kind).map(move |(name, entry)| (kind, name, entry.id)))
}

/// Returns a blob's ids in its plain volume and in that volume's coded volumes.
pub(super) fn in_all_forms(directory: &Directory, blob: BlobId) -> impl Iterator<Item = BlobId> {
    [blob].into_iter().chain(directory.coded_from(blob.volume).map(move |volume| BlobId { volume, ..blob }))
}

/// Returns the plain volumes whose blocks these volumes hold, in ascending order.
pub(super) fn sources_of(directory: &Directory, volumes: &[u32]) -> Vec<u32> {
    BTreeSet::from_iter(volumes.iter().filter_map(|id| directory.source_volume(*id))).into_iter().collect()
}

/// Blobs of any volumes, each with the id by which its owner knows it.
struct Translation(Vec<(BlobId, BlobId)>);

impl Translation {
    fn new(directory: &Directory, blobs: Vec<BlobId>) -> Self {
        let translate =
            |blob: BlobId| Some((blob, BlobId { volume: directory.source_volume(blob.volume)?, ..blob }));
        Translation(blobs.into_iter().filter_map(translate).collect())
    }

    fn question(&self) -> Vec<BlobId> {
        BTreeSet::from_iter(self.0.iter().map(|(_, known)| *known)).into_iter().collect()
    }

    /// Returns the blobs that the owner's `answer` names, in their original order.
    fn named_in(self, answer: &[BlobId]) -> Vec<BlobId> {
        self.0
            .into_iter()
            .filter(|(_, known)| answer.binary_search(known).is_ok())
            .map(|(blob, _)| blob)
            .collect()
    }
}

impl Volumes {
    /// Returns all owners in this member's directory.
    pub(super) fn known_owners(&self) -> Vec<OwnerHandle> {
        let directory = self.host.directory();
        let handle = |(kind, name, id)| OwnerHandle {
            id,
            owner: self.host.owner(kind, name, id),
            member: self.clone(),
        };
        owners_in(&directory).map(handle).collect()
    }

    pub(super) fn owner(&self, id: u32) -> Option<Box<dyn Owner>> {
        let directory = self.host.directory();
        let (kind, name, _) = owners_in(&directory).find(|(.., owner)| *owner == id)?;
        self.host.owner(kind, name, id)
    }

    pub(super) fn is_owner(&self, id: u32) -> bool {
        owners_in(&self.host.directory()).any(|(.., owner)| owner == id)
    }
}

impl OwnerHandle {
    /// Returns the owner's count of changes, and its epoch. The count is `None` if the cluster's level is too
    /// low to support it.
    pub async fn changes(&mut self, level: u32) -> Result<(Option<u64>, u32), Error> {
        if level < levels::BLOB_CHANGES {
            return Ok((None, self.owner()?.epoch().await?));
        }
        let (changes, epoch) = self.owner()?.changes().await?;
        Ok((Some(changes), epoch))
    }

    pub fn local_changes(&self) -> Option<u64> {
        self.owner.as_ref()?.local_changes()
    }

    /// `volumes` must be plain ones.
    pub async fn blobs(
        &mut self,
        volumes: Vec<u32>,
        after: Option<BlobId>,
    ) -> Result<Vec<(BlobId, u32)>, Error> {
        self.count(&volumes);
        self.owner()?.blobs(volumes, after).await.inspect(|page| self.count(page))
    }

    pub async fn unlisted(&mut self, blobs: Vec<BlobId>) -> Result<(Vec<BlobId>, u32), Error> {
        let blobs = Translation::new(&self.member.host.directory(), blobs);
        let question = blobs.question();
        self.count(&question);
        let (unlisted, epoch) =
            self.owner()?.unlisted(question).await.inspect(|answer| self.count(answer))?;
        Ok((blobs.named_in(&unlisted), epoch))
    }

    pub async fn uncommitted(&mut self, blobs: Vec<BlobId>) -> Result<Vec<BlobId>, Error> {
        let blobs = Translation::new(&self.member.host.directory(), blobs);
        let question = blobs.question();
        self.count(&question);
        let uncommitted = self.owner()?.uncommitted(question).await.inspect(|answer| self.count(answer))?;
        Ok(blobs.named_in(&uncommitted))
    }

    pub async fn changes_since(&mut self, asked: ChangesSince) -> Result<ChangePage, Error> {
        if self.member.host.level() < levels::INCREMENTAL_REPAIR {
            return Err(Error::NotAllUpgraded);
        }
        let directory = self.member.host.directory();
        let question = ChangesSince { volumes: sources_of(&directory, &asked.volumes), ..asked };
        self.count(&question);
        let mut page = self.owner()?.changes_since(question).await.inspect(|page| self.count(page))?;
        let translate = |BlobChange { blob, blocks }| {
            in_all_forms(&directory, blob).map(move |blob| BlobChange { blob, blocks })
        };
        let is_asked = |change: &BlobChange| asked.volumes.binary_search(&change.blob.volume).is_ok();
        page.changes =
            page.changes.map(|changes| changes.into_iter().flat_map(translate).filter(is_asked).collect());
        Ok(page)
    }

    fn count(&self, list: &impl Encode) {
        let bytes = Writer::whole(list).len() as u64;
        self.member.state(|state| state.list_bytes += bytes);
    }

    fn owner(&mut self) -> Result<&mut Box<dyn Owner>, Error> {
        self.owner.as_mut().ok_or(Error::Unavailable)
    }
}
