//! The nemesis: at random times it causes one of the faults that are on. Those of single messages are drawn where they are sent.

use quorate_files::Room;
use quorate_wal::{Injection, Operation};

use super::settings::Fault;
use super::world::{LATE_MS, ROOM, Sim, World, note};
use crate::draw::one_of;

pub async fn run(sim: Sim) {
    loop {
        sim.idle(sim.settings.nemesis_ms).await;
        if !sim.with(|world| world.is_faulty) {
            return;
        }
        let drawn = sim.with(|world| world.pick(&sim.settings.faults).zip(world.pick(&world.up())));
        if let Some((fault, member)) = drawn
            && sim.cause(fault, member).is_some()
        {
            sim.world().count(fault.name());
        }
    }
}

impl Sim {
    /// Returns `None` if nothing has happened.
    fn cause(&self, fault: Fault, member: u64) -> Option<()> {
        match fault {
            Fault::Loss | Fault::Late | Fault::Duplicates | Fault::Stall => return None,
            Fault::Partition => self.partition(member),
            Fault::Crash => self.crash(member, self.with(|world| world.random.percent(70))),
            Fault::Blackout => {
                self.with(|world| world.up()).into_iter().for_each(|member| self.crash(member, true))
            }
            Fault::Pause => self.world().pause(member),
            Fault::BitFlip => self.world().flip(member)?,
            Fault::DiskError => self.world().fail_disk(member),
            Fault::DiskFull => self.fill_disk(member),
            Fault::SlowDisk => self.slow_disk(member),
            Fault::Wipe => self.wipe(member)?,
            Fault::Move => self.move_group()?,
            Fault::Drain => self.drain(member)?,
            Fault::Grow => self.grow()?,
            Fault::Sweep => self.administer(member)?,
        }
        Some(())
    }

    /// Ends a fault after a short or a long time.
    fn later(&self, end: impl FnOnce(&Sim) + Send + 'static) {
        let (sim, most_ms) = (self.clone(), one_of(&mut self.world().random, &[30, 500, 500, LATE_MS]));
        self.runtime.spawn(None, async move {
            sim.idle(most_ms).await;
            end(&sim);
        });
    }

    fn crash(&self, member: u64, power: bool) {
        self.world().crash(member, power);
        self.later(move |sim| sim.start(member));
    }

    fn partition(&self, member: u64) {
        let mut world = self.world();
        let (ids, is_noticed): (Vec<u64>, _) =
            (world.members.keys().copied().collect(), world.random.percent(60));
        let (side, others): (Vec<u64>, Vec<u64>) =
            ids.iter().partition(|id| **id == member || world.random.percent(20));
        let mut links: Vec<_> =
            side.iter().flat_map(|a| others.iter().map(move |b| (*a.min(b), *a.max(b)))).collect();
        if world.random.percent(30) {
            links = world.pick(&links).into_iter().collect();
        }
        note!(world, "the links {links:?} fail, noticed: {is_noticed}");
        world.cuts.extend(links.iter().map(|link| (*link, is_noticed)));
        drop(world);
        self.later(move |sim| {
            let mut world = sim.world();
            note!(world, "the links {links:?} work again");
            world.cuts.retain(|link, _| !links.contains(link));
        });
    }

    /// The member knows it, or only finds that its writes fail.
    fn fill_disk(&self, id: u64) {
        self.with(|world| {
            note!(world, "the disk of member {id} is full");
            let (is_known, for_records) = (world.random.percent(70), world.random.percent(60));
            let member = world.member(id);
            member.disk.set_capacity(member.disk.used_bytes());
            member.room = if is_known { Room { for_records, for_blocks: false } } else { ROOM };
        });
        self.later(move |sim| sim.world().free_disk(id));
    }

    fn slow_disk(&self, id: u64) {
        self.with(|world| {
            note!(world, "the disk of member {id} is slow");
            world.member(id).is_slow = true;
        });
        let sim = self.clone();
        self.runtime.spawn(None, async move {
            sim.idle(2 * LATE_MS).await;
            sim.world().members.entry(id).and_modify(|member| member.is_slow = false);
        });
    }

    fn administer(&self, member: u64) -> Option<()> {
        let (files, kind) = self.with(|world| world.files(member).zip(Some(world.random.below(4))))?;
        self.runtime.spawn(Some(member), async move {
            match kind {
                0 => files.repair_all().await,
                1 => files.scrub_all().await,
                _ => _ = files.sweep_all().await,
            }
        });
        Some(())
    }
}

impl World {
    fn pause(&mut self, member: u64) {
        let most_ms = one_of(&mut self.random, &[200, LATE_MS]);
        let ms = self.random.below(most_ms);
        note!(self, "member {member} pauses for {ms} ms");
        self.runtime.pause(member, ms);
        self.late_until = self.late_until.max(self.runtime.now() + ms);
    }

    fn flip(&mut self, id: u64) -> Option<()> {
        let block = self.pick(&self.members[&id].block_ids())?;
        if !self.members[&id].has_sound(block) || !self.can_lose_copy(block) {
            return None;
        }
        note!(self, "a bit of {block:?} is flipped at member {id}");
        let mut random = self.random.fork();
        let member = self.member(id);
        let (file, place) = member.blocks.locate(block.to_key())?;
        member.flipped.insert(block, member.raw(block)?);
        member.disk.flip(&file, random.between(place.start, place.end), random.below(8) as u8);
        *self.losses.entry(block).or_default() += 1;
        Some(())
    }

    fn fail_disk(&mut self, id: u64) {
        let operation =
            one_of(&mut self.random, &[Operation::Write, Operation::Sync, Operation::Sync, Operation::Punch]);
        let nth = self.random.below(4);
        note!(self, "at member {id}, {operation:?} number {nth} from now fails");
        self.member(id).disk.strike(operation, nth, Injection::IoError);
    }

    pub fn free_disk(&mut self, id: u64) {
        if let Some(member) = self.members.get_mut(&id) {
            member.disk.set_capacity(u64::MAX);
            member.room = ROOM;
        }
    }
}
