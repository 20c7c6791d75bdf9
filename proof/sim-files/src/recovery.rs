//! The two phases of a simulation of the object store. First, clients run while faults are injected. Then
//! clients and faults stop, and the object store must recover. This file also has the checks of that
//! recovery.

use std::collections::BTreeSet;

use quorate_files::{BlockId, Error, ObjectStore};

use super::clients::{self, BUCKETS, KEYS, Request};
use super::expiry::Lifecycle;
use super::world::{LATE_MS, Order, Sim, World, note};
use super::{folder, nemesis, operator, status, topics};
use crate::faults::{Fault, FaultClass};

/// The deadline for each stage of the object store's recovery after the faults have ended.
const DEADLINE_MS: u64 = 90_000;

const CHECK_MS: u64 = 250;

/// The result of a check. An error holds the name of the violated property, and the evidence.
type Verdict = Result<(), (&'static str, String)>;

pub async fn direct(sim: Sim) {
    sim.with(|world| note!(world, "{:?}", sim.settings));
    sim.runtime.spawn(None, operator::identify(sim.clone()));
    if sim.settings.store.has_growth {
        sim.runtime.spawn(None, super::growth::run(sim.clone()));
    }
    if sim.settings.store.has_erasure {
        sim.runtime.spawn(None, super::erasure::run(sim.clone()));
    }
    sim.runtime.spawn(None, status::audit(sim.clone()));
    if sim.settings.store.has_lifecycle {
        sim.runtime.spawn(None, nemesis::leap(sim.clone()));
    }
    let clients: Vec<_> =
        (0..sim.settings.clients).map(|_| sim.runtime.run(None, clients::run(sim.clone()))).collect();
    let has_topics = sim.settings.store.has_topics;
    let topic_clients =
        has_topics.then(|| sim.runtime.run(None, topics::clients::run(sim.clone(), topics::members::run)));
    sim.runtime.sleep(sim.settings.faults_ms).await;
    for client in clients {
        client.await;
    }
    let reader = async { topic_clients?.await? }.await;
    let late_ms = sim.with(|world| world.late_until).saturating_sub(sim.runtime.now());
    sim.runtime.sleep(late_ms + sim.settings.store.timeout_ms.min(1_000)).await;
    let mut verdict = recover(&sim).await;
    if verdict.is_ok() && sim.settings.store.has_lost_folders {
        super::lost_folders::run(&sim).await;
        verdict = recover(&sim).await;
    }
    if let Some(reader) = reader {
        topics::clients::read_everything(reader).await;
    }
    let mut world = sim.world();
    // Only the first violation is reported, so check the history first: a wrong answer to a client says more
    // than the failed recovery that may follow from it.
    world.check_history();
    if let Err((property, detail)) = verdict {
        world.fail(property, detail);
    }
    world.has_recovered = true;
}

pub fn end_faults(world: &mut World) {
    world.is_faulty = false;
    if world.faults_so_far().any(|fault| fault == Fault::Slow) {
        world.late_until = world.late_until.max(world.runtime.now() + LATE_MS);
    }
    for id in world.members.keys().copied().collect::<Vec<_>>() {
        for fault in [FaultClass::BlocksUnreadable, FaultClass::BlocksReadOnly, FaultClass::BlocksFull] {
            world.mend_disk(id, fault);
        }
        world.member(id).clock_error_ms = 0;
    }
}

async fn recover(sim: &Sim) -> Verdict {
    until(sim, |world| match world.view().members.iter().find(|member| !world.is_up(member.id)) {
        Some(member) => Err(("Liveness", format!("member {} does not start", member.id))),
        None if world.is_changing => Err(("Liveness", "a change of the members does not end".into())),
        None => Ok(()),
    })
    .await?;
    restart_incomplete(sim).await;
    let moves_settle = |world: &World| match world.view().groups().find(|group| !group.is_settled()) {
        Some(group) => Err(("Liveness", format!("the move of {group:?} does not settle"))),
        None => Ok(()),
    };
    // Wait twice: once a move has settled, placement examines the group again and may start another move.
    for _ in 0..2 {
        until(sim, moves_settle).await?;
        sim.runtime.sleep(2 * CHECK_MS).await;
    }
    until(sim, World::check_expired).await?;
    if sim.settings.store.is_attended {
        administer(sim, |files| async move {
            files.scrub_all().await;
            Ok(())
        })
        .await?;
    }
    until(sim, |world| moves_settle(world).and_then(|()| world.check_replicas())).await?;
    if sim.settings.store.is_attended {
        sweep_twice(sim).await?;
    }
    until(sim, |world| world.check_no_garbage(|_, _| false).and_then(|()| world.check_handed_over())).await?;
    if sim.settings.store.has_erasure {
        check_repair_ends(sim).await?;
    }
    read_everything(sim).await
}

async fn check_repair_ends(sim: &Sim) -> Verdict {
    let before = sim.with(|world| world.coding.writes);
    administer(sim, |files| async move {
        files.repair_all().await;
        Ok(())
    })
    .await?;
    let mut world = sim.world();
    let erasure = world.view().directory.erasure().clone();
    for (what, has_happened) in
        [("runs that end coded", erasure.code.is_some()), ("codes retired", !erasure.removed.is_empty())]
    {
        if has_happened && world.named().next().is_some() {
            world.count(what);
        }
    }
    // The leaders of shards go on writing new segments.
    match world.coding.writes - before {
        writes @ 1.. if !sim.settings.store.has_topics => {
            Err(("RepairEnds", format!("a comparison writes {writes} pieces")))
        }
        _ => Ok(()),
    }
}

/// Restarts the members that could not use some entries of a pack file. A member retries damaged entries only
/// at its next start, and says so in its log.
async fn restart_incomplete(sim: &Sim) {
    let incomplete = |world: &mut World| {
        // Even without a block, such an entry keeps an earlier code from being removed.
        let is_incomplete = |id: &u64| {
            let member = &world.members[id];
            let has_unread_slots = member.open().has_unlisted() && !member.open().is_index_damaged();
            member.has_dormant() || (world.settings.store.has_erasure && has_unread_slots)
        };
        world.up().into_iter().filter(is_incomplete).collect::<Vec<_>>()
    };
    if !sim.with(incomplete).is_empty() {
        // Wait first: a file that was entirely unreadable is loaded again without a restart.
        sim.runtime.sleep(2 * folder::CHECK_MS).await;
    }
    for id in sim.with(incomplete) {
        sim.world().orders.push(Order::Restart { member: id, power: false });
        sim.runtime.sleep(CHECK_MS).await;
    }
}

async fn until(sim: &Sim, check: impl Fn(&World) -> Verdict) -> Verdict {
    let deadline = sim.runtime.now() + DEADLINE_MS;
    loop {
        let verdict = sim.with(|world| check(world));
        if verdict.is_ok() || sim.runtime.now() >= deadline {
            return verdict;
        }
        sim.runtime.sleep(CHECK_MS).await;
    }
}

async fn administer<F: Future<Output = Result<(), Error>> + Send + 'static>(
    sim: &Sim,
    act: impl FnOnce(ObjectStore) -> F,
) -> Verdict {
    let chosen = sim.with(|world| world.pick(&world.up()).and_then(|id| Some((id, world.files(id)?))));
    let (member, files) = chosen.expect("all members are up");
    sim.with(|world| note!(world, "the operator asks member {member}"));
    match sim.runtime.within(DEADLINE_MS, sim.runtime.run(Some(member), act(files))).await {
        Some(Some(Ok(()))) => Ok(()),
        result => Err(("Liveness", format!("a scrub or sweep at member {member} ends with {result:?}"))),
    }
}

/// Sweeps twice, and checks that no garbage remains. Blobs that are still reserved at the start are exempt.
/// An abandoned upload's reservation expires only after two sweeps, and until then its blob is not garbage.
/// The blocks of shards are exempt too, because only the periodic sweeps remove them. So is a piece that a
/// member gets during the sweeps: the removal of a coded volume can start a move, which carries garbage
/// along.
async fn sweep_twice(sim: &Sim) -> Verdict {
    let of_bucket = |world: &World, block: BlockId| world.buckets.contains_key(&block.bucket);
    let reserved: BTreeSet<BlockId> = sim.with(|world| {
        let blocks = world.stored().map(|(_, block)| block);
        blocks.filter(|block| of_bucket(world, *block) && world.is_listed(*block)).collect()
    });
    let before: BTreeSet<(u64, BlockId)> = sim.with(|world| world.stored().collect());
    for _ in 0..2 {
        administer(sim, |files| async move { files.sweep_all().await }).await?;
    }
    let has_arrived = |id, block| sim.settings.store.has_erasure && !before.contains(&(id, block));
    sim.with(|world| {
        world.check_no_garbage(|id, block| {
            reserved.contains(&block) || !of_bucket(world, block) || has_arrived(id, block)
        })
    })
}

async fn read_everything(sim: &Sim) -> Verdict {
    for member in sim.with(|world| world.up()) {
        for bucket in &BUCKETS[..sim.settings.store.buckets] {
            let read = |request: Request| async move {
                for key in KEYS {
                    request.get(key.into(), true).await?;
                }
                Ok(())
            };
            match Request::send(sim, member, bucket, read).await {
                Some(Ok(()) | Err(Error::NoSuchBucket)) => {}
                result => {
                    return Err((
                        "Liveness",
                        format!("reading {bucket} at member {member} ends with {result:?}"),
                    ));
                }
            }
        }
    }
    Ok(())
}

impl World {
    /// Returns every block on every disk, with its member.
    fn stored(&self) -> impl Iterator<Item = (u64, BlockId)> {
        self.members.iter().flat_map(|(id, member)| member.block_ids().into_iter().map(|block| (*id, block)))
    }

    fn check_expired(&self) -> Verdict {
        for (id, bucket) in &self.buckets {
            let lifecycle = Lifecycle::at_last_midnight(&bucket.rules, self.true_ms());
            if let Some(what) = lifecycle.overdue(&bucket.records) {
                return Err((
                    "Liveness",
                    format!("in bucket {id}, {what} does not expire under {:?}", bucket.rules),
                ));
            }
        }
        Ok(())
    }

    pub fn check_replicas(&self) -> Verdict {
        let directory = &self.view().directory;
        for (block, _) in self.named() {
            let target = directory.target_volume(block.volume).and_then(|id| directory.volume(id));
            let target =
                target.ok_or(("Liveness", format!("volume {} gets no coded volume", block.volume)))?;
            for id in &target.replicas {
                let is_sound = |piece| self.members[id].has_sound(piece) && self.members[id].confirms(piece);
                if !self.piece_at(*id, block, target.id).is_some_and(is_sound) {
                    let holders = self.whereabouts(block);
                    return Err((
                        "Liveness",
                        format!("member {id} does not get its piece of {block:?}: {holders}"),
                    ));
                }
            }
        }
        match directory.erasure().retired_codes().first() {
            Some(code) => Err(("Liveness", format!("the volumes of the code {code} are not removed"))),
            None => Ok(()),
        }
    }

    pub fn check_handed_over(&self) -> Verdict {
        let is_in_place = |id: u64, piece: BlockId| {
            let block = self.block_of(piece);
            self.view().directory.target_volume(block.volume).and_then(|it| self.piece_at(id, block, it))
                == Some(piece)
        };
        match self.stored().find(|(id, piece)| !is_in_place(*id, *piece)) {
            Some((id, block)) => {
                Err(("Liveness", format!("member {id} keeps {block:?}, which belongs elsewhere")))
            }
            None => Ok(()),
        }
    }

    fn check_no_garbage(&self, is_exempt: impl Fn(u64, BlockId) -> bool) -> Verdict {
        match self.stored().find(|(id, block)| !self.is_named(*block) && !is_exempt(*id, *block)) {
            Some((id, block)) => {
                Err(("NoGarbage", format!("member {id} keeps {block:?}, which no record names")))
            }
            None => Ok(()),
        }
    }
}
