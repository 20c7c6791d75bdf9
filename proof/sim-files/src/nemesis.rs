//! The faults of the object store. The nemesis of `quorate-sim-base` chooses them and passes them here; the
//! faults of links, processes and logs are injected elsewhere.

use super::expiry::{DAY_MS, LEAP_MS};
use super::world::{LATE_MS, Order, Sim, World, note};
use crate::draw::one_of;
use crate::faults::FaultClass;

/// Advances all clocks by 25 hours at random intervals, so that objects expire. Stops when the faults end.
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
    /// Injects a fault at a member that is up. Returns `None` if the fault cannot be injected now.
    pub fn cause(&self, fault: FaultClass, member: u64) -> Option<()> {
        match fault {
            FaultClass::Hang => self.world().hang(member)?,
            FaultClass::WrongClock => self.set_clock(member)?,
            FaultClass::BlockFlip => self.world().flip(member)?,
            FaultClass::BlockError => self.world().fail_disk(member),
            FaultClass::BlocksUnreadable | FaultClass::BlocksReadOnly | FaultClass::BlocksFull => {
                self.trouble_disks(fault, member)
            }
            FaultClass::BlocksSlow => self.slow_disk(member),
            FaultClass::Wipe => self.wipe(member)?,
            FaultClass::Move => self.move_group()?,
            FaultClass::Drain => self.drain(member)?,
            FaultClass::Remove => self.remove_members(member),
            FaultClass::Grow => self.grow()?,
            FaultClass::Sweep => self.administer(member)?,
            _ => return None,
        }
        Some(())
    }

    /// Calls `end` after a random delay, which may be short or long, to end a fault.
    fn later(&self, end: impl FnOnce(&Sim) + Send + 'static) {
        let (sim, most_ms) = (self.clone(), one_of(&mut self.world().random, &[30, 500, 500, LATE_MS]));
        self.runtime.spawn(None, async move {
            sim.idle(most_ms).await;
            end(&sim);
        });
    }

    /// Injects a fault into one member's disk, or into the disks of several members at once, as on shared
    /// storage. The members may be restarted while the fault lasts.
    fn trouble_disks(&self, fault: FaultClass, member: u64) {
        let (members, is_restarted) = self.with(|world| {
            let (percent, mut members) = (one_of(&mut world.random, &[0, 0, 0, 50, 100]), world.up());
            members.retain(|id| {
                *id == member || (self.settings.victim.is_none() && world.random.percent(percent))
            });
            members.iter().for_each(|id| world.trouble_disk(*id, fault));
            (members, self.settings.has_crashes && world.random.percent(40))
        });
        if is_restarted {
            let mut world = self.world();
            for &member in &members {
                let power = world.random.percent(30);
                world.orders.push(Order::Restart { member, power });
            }
        }
        self.later(move |sim| members.into_iter().for_each(|id| sim.world().mend_disk(id, fault)));
    }

    /// Makes a member's clock wrong for a while, or until the faults end. Only a minority of the members may
    /// ever get a wrong clock. A clock counts as wrong even after its correction, because another member may
    /// still use an old reading of it.
    fn set_clock(&self, id: u64) -> Option<()> {
        let mut world = self.world();
        let count = world.wrong_clocks.len() + usize::from(!world.wrong_clocks.contains(&id));
        let fewest_voters = world.views.iter().map(|view| view.members.full_members().count()).min()?;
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
    /// Makes a member hang. Does nothing until every member has seen a non-empty directory, because members
    /// do not monitor each other before that.
    fn hang(&mut self, id: u64) -> Option<()> {
        let (ms, now) = (self.random.between(LATE_MS / 2, 2 * LATE_MS), self.runtime.now());
        let are_watching = self.members.keys().all(|id| !self.view_of(*id).directory.is_empty());
        (are_watching && !self.member(id).hang.contains(&now)).then_some(())?;
        note!(self, "member {id} hangs for {ms} ms");
        self.orders.push(Order::Pause { member: id, until_ms: now + ms });
        self.member(id).hang = now..now + ms;
        self.late_until = self.late_until.max(now + ms);
        Some(())
    }
}
