//! The nemesis: at random times it causes one of the faults that are enabled. Faults of single messages are
//! drawn where the messages are sent.

use super::expiry::{DAY_MS, LEAP_MS};
use super::settings::Fault;
use super::world::{LATE_MS, Sim, World, note};
use crate::draw::one_of;

pub async fn run(sim: Sim) {
    loop {
        sim.idle(sim.settings.nemesis_ms).await;
        if !sim.with(|world| world.is_faulty) {
            return;
        }
        let drawn = sim.with(|world| world.pick(&sim.settings.faults).zip(world.pick(&world.up())));
        if let Some((fault, member)) = drawn
            && sim.cause(fault, sim.settings.victim.unwrap_or(member)).is_some()
        {
            sim.world().count(fault.name());
        }
    }
}

/// Advances true time by days while there are clients.
pub async fn leap(sim: Sim) {
    loop {
        sim.idle(sim.settings.faults_ms / 4).await;
        let mut world = sim.world();
        if !world.is_faulty {
            return;
        }
        note!(world, "a day passes");
        world.leapt_ms += LEAP_MS;
    }
}

impl Sim {
    /// Injects a fault. Returns `None` if nothing has happened.
    fn cause(&self, fault: Fault, member: u64) -> Option<()> {
        match fault {
            Fault::Loss | Fault::Late | Fault::Duplicates | Fault::Stall => return None,
            Fault::Partition => self.partition(member),
            Fault::Crash => self.crash(member, self.with(|world| world.random.percent(70))),
            Fault::Blackout => {
                self.with(|world| world.up()).into_iter().for_each(|member| self.crash(member, true))
            }
            Fault::Pause => self.world().pause(member),
            Fault::Hang => self.world().hang(member)?,
            Fault::Clock => self.set_clock(member)?,
            Fault::BitFlip => self.world().flip(member)?,
            Fault::DiskError => self.world().fail_disk(member),
            Fault::ReadError | Fault::ReadOnly | Fault::DiskFull => self.trouble_disks(fault, member),
            Fault::SlowDisk => self.slow_disk(member),
            Fault::Wipe => self.wipe(member)?,
            Fault::Move => self.move_group()?,
            Fault::Drain => self.drain(member)?,
            Fault::Remove => self.remove_members(member),
            Fault::Refound => self.refound(member)?,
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

    /// Injects a fault into one disk, or into several that share their storage. Their members may be
    /// restarted meanwhile.
    fn trouble_disks(&self, fault: Fault, member: u64) {
        let (members, is_restarted) = self.with(|world| {
            let (percent, mut members) = (one_of(&mut world.random, &[0, 0, 0, 50, 100]), world.up());
            members.retain(|id| {
                *id == member || (self.settings.victim.is_none() && world.random.percent(percent))
            });
            members.iter().for_each(|id| world.trouble_disk(*id, fault));
            (members, self.settings.faults.contains(&Fault::Crash) && world.random.percent(40))
        });
        if is_restarted {
            for id in &members {
                self.with(|world| {
                    let power = world.random.percent(30);
                    world.crash(*id, power);
                    world.count(Fault::Crash.name());
                });
                self.start(*id);
            }
        }
        self.later(move |sim| members.into_iter().for_each(|id| sim.world().mend_disk(id, fault)));
    }

    /// Makes a member's clock wrong for a while, or until the faults end. The clocks that have ever been
    /// wrong must be a minority, because answers can be old.
    fn set_clock(&self, id: u64) -> Option<()> {
        let mut world = self.world();
        let count = world.wrong_clocks.len() + usize::from(!world.wrong_clocks.contains(&id));
        let fewest_voters = world.views.iter().map(|view| view.members.voters().count()).min()?;
        (2 * count < fewest_voters).then_some(())?;
        let error_ms = one_of(&mut world.random, &[365, -365]) * DAY_MS as i64;
        note!(world, "the clock of member {id} is {error_ms} ms ahead");
        world.wrong_clocks.insert(id);
        world.member(id).clock_error_ms = error_ms;
        if world.random.percent(30) {
            drop(world);
            self.later(move |sim| {
                _ = sim.world().members.entry(id).and_modify(|member| member.clock_error_ms = 0)
            });
        }
        Some(())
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

    /// Makes a member hang, but only once all members know of volumes, because until then they do not monitor
    /// each other.
    fn hang(&mut self, id: u64) -> Option<()> {
        let (ms, now) = (self.random.between(LATE_MS / 2, 2 * LATE_MS), self.runtime.now());
        let are_watching = self.members.keys().all(|id| !self.view_of(*id).directory.is_empty());
        (are_watching && !self.member(id).hang.contains(&now)).then_some(())?;
        note!(self, "member {id} hangs for {ms} ms");
        self.runtime.pause(id, ms);
        self.member(id).hang = now..now + ms;
        self.late_until = self.late_until.max(now + ms);
        Some(())
    }
}
