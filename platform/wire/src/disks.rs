//! The identities of the members' disks, by which a member that has lost its votes is recognised.
//!
//! A member's id follows from its flags, so it is the same after the loss of its disk. The disk's id is not:
//! it is drawn when the log is created. Each member remembers the first disk with which it has heard of every
//! other member, and sends what it knows in its [hello](crate::Hello). Two members that disagree about any
//! disk exchange nothing else. That includes the disk of a third member: one of the two has then counted
//! votes that contradict those of the lost disk, so their logs may differ in committed entries.
//!
//! A member that has never heard of a peer cannot tell its first disk from a later one. So a founder with
//! an empty disk votes only once it has met every other founder.

use quorate_protocol::{NodeId, layout};

/// The most disks in a hello. Earlier releases refuse a hello of more than 1 KiB.
const MAX_GREETED: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    pub member: NodeId,
    pub id: u64,
}

impl Disk {
    /// The id of every disk whose log was created before disks had ids.
    pub const INHERITED: u64 = 0;
}

/// The disks that one member knows, in the order in which it has learned of them. Its own is the first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disks {
    list: Vec<Disk>,
}

layout!(struct Disk { member, id });
layout!(struct Disks { list });

impl Disks {
    pub fn new(own: Disk) -> Self {
        Disks { list: vec![own] }
    }

    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub fn of(&self, member: NodeId) -> Option<u64> {
        self.list.iter().find(|disk| disk.member == member).map(|disk| disk.id)
    }

    /// Returns the part that fits into a hello. It has the sender's disk, and the receiver's if that is
    /// known.
    pub fn for_hello(&self, to: NodeId) -> Disks {
        let is_sent = |(at, disk): &(usize, &Disk)| *at < MAX_GREETED - 1 || disk.member == to;
        Disks { list: self.list.iter().enumerate().filter(is_sent).map(|(_, disk)| *disk).collect() }
    }

    /// Returns a member for which `theirs` has another disk. If there are several, the owner of `self` comes
    /// first.
    pub fn disputed(&self, theirs: &Disks) -> Option<NodeId> {
        let differs = |disk: &&Disk| theirs.of(disk.member).is_some_and(|id| id != disk.id);
        self.list.iter().find(differs).map(|disk| disk.member)
    }

    /// Adds the disks of members that were not known. Returns true if there are any.
    pub fn learn(&mut self, theirs: &Disks) -> bool {
        let before = self.list.len();
        for disk in &theirs.list {
            if self.of(disk.member).is_none() {
                self.list.push(*disk);
            }
        }
        self.list.len() > before
    }
}
