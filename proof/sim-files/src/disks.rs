//! Faults of the disks that hold blocks. Only a flipped bit destroys data, so the other faults may hit any
//! number of members at once.

use quorate_files::FreeSpace;
use quorate_wal::{Injection, Operation};

use super::member::ROOM;
use super::world::{World, note};
use crate::draw::one_of;
use crate::faults::FaultClass;

impl World {
    pub fn flip(&mut self, id: u64) -> Option<()> {
        if self.flip_in_index(id).is_some() {
            return Some(());
        }
        let block = self.pick(&self.members[&id].block_ids())?;
        if !self.members[&id].has_sound(block) || !self.can_lose_copy(block) {
            return None;
        }
        let (file, place) = self.member(id).open().locate(block.to_key())?;
        note!(self, "a bit of {block:?} is flipped at member {id}");
        let mut random = self.random.fork();
        let member = self.member(id);
        member.flipped.insert(block);
        member.disk.flip(&file, random.between(place.start, place.end), random.below(8) as u8);
        self.record_losses(&[block]);
        Some(())
    }

    /// Makes one of the next few writes, syncs or hole punches of a member's disk fail.
    pub fn fail_disk(&mut self, id: u64) {
        let operation =
            one_of(&mut self.random, &[Operation::Write, Operation::Sync, Operation::Sync, Operation::Punch]);
        let nth = self.random.below(4);
        note!(self, "at member {id}, {operation:?} number {nth} from now fails");
        let member = self.member(id);
        member.disk.strike(operation, nth, Injection::IoError);
        member.has_io_errors = true;
    }

    /// Makes a disk unreadable, read-only or full, until [`mend_disk`](Self::mend_disk) is called.
    pub fn trouble_disk(&mut self, id: u64, fault: FaultClass) {
        note!(self, "the disk of member {id} has the fault {}", fault.name());
        self.troubled_disks.insert(id);
        self.flip_in_index(id);
        let mut random = self.random.fork();
        let member = self.member(id);
        match fault {
            FaultClass::BlocksUnreadable => {
                let percent = one_of(&mut random, &[10, 40, 100]);
                member.has_io_errors = true;
                member.disk.set_hook(move |operation, _, _| {
                    let fails = operation == Operation::Read && random.percent(percent);
                    if fails { Injection::IoError } else { Injection::Pass }
                });
            }
            FaultClass::BlocksReadOnly => {
                member.disk.set_read_only(true);
                member.is_read_only = true;
            }
            // The member either knows that its disk is full, or only finds that its writes fail.
            _ => {
                let (is_known, for_records) = (random.percent(70), random.percent(60));
                member.disk.set_capacity(member.disk.used_bytes());
                member.room = if is_known { FreeSpace { for_records, for_blocks: false } } else { ROOM };
            }
        }
    }

    pub fn mend_disk(&mut self, id: u64, fault: FaultClass) {
        let Some(member) = self.members.get_mut(&id) else { return };
        match fault {
            FaultClass::BlocksUnreadable => {
                member.disk.clear_hook();
                member.has_io_errors = false;
            }
            FaultClass::BlocksReadOnly => {
                member.disk.set_read_only(false);
                member.is_read_only = false;
            }
            _ => {
                member.disk.set_capacity(u64::MAX);
                member.room = ROOM;
            }
        }
        note!(self, "the disk of member {id} is free of the fault {}", fault.name());
    }
}
