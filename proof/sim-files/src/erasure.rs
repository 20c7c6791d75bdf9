//! An operator who changes the erasure code while the faults last, and the fault that makes a fragment wrong.
//!
//! Blobs would be old enough only after most runs, so the operator often asks for a conversion.

use quorate_files::{BlockId, Error, Request};
use quorate_kv::{Code, DirectoryChange, ErasureChange};

use super::host::Reply;
use super::world::{Sim, World, note};

/// The interval between the operator's commands after the faults.
const CHECK_MS: u64 = 1_000;

/// A read is held up in steps of this length, for at most [`CHECK_MS`].
const HOLD_STEP_MS: u64 = 20;

pub async fn run(sim: Sim) {
    let change_percent = sim.with(|world| world.pick(&[5, 20, 50])).unwrap_or_default();
    while sim.with(|world| world.is_faulty) {
        let has_had_code = sim.with(|world| world.view().directory.erasure().generation > 0);
        if !has_had_code || sim.with(|world| world.random.percent(change_percent)) {
            sim.set_code(sim.with(|world| world.pick(&world.choices(has_had_code))).flatten());
        }
        sim.idle(sim.settings.faults_ms / 10).await;
        for member in sim.with(|world| world.up()) {
            if sim.with(|world| world.random.percent(80)) {
                sim.instruct(member, Request::Convert);
            }
        }
        sim.with(|world| world.random.percent(15).then(|| world.falsify_fragment()));
    }
    loop {
        sim.finish_conversion();
        sim.runtime.sleep(CHECK_MS).await;
    }
}

impl Sim {
    /// Sometimes delays a client's read of a block's old form until `member` has removed its piece. Otherwise
    /// a conversion would hardly ever overtake a read.
    pub async fn let_conversion_overtake(&self, member: u64, piece: BlockId, reply: Reply) -> Reply {
        let block = self.with(|world| world.block_of(piece));
        let is_converting =
            |world: &mut World| world.view().directory.is_outdated(piece.volume) && world.is_named(block);
        let is_delayed = self.with(|world| {
            let progress = world.requests.get(&self.runtime.current_task())?;
            let has_missed = progress.missed.get(&block).is_some_and(|missed| !missed.is_empty());
            Some(reply.is_ok() && is_converting(world) && (has_missed || world.random.percent(10)))
        });
        if is_delayed != Some(true) {
            return reply;
        }
        self.look_for_new_form_first(block);
        let end_ms = self.runtime.now() + CHECK_MS;
        while self.runtime.now() < end_ms && self.with(is_converting) {
            if !self.with(|world| world.members[&member].has_sound(piece)) {
                self.with(|world| world.count("reads overtaken by a conversion"));
                self.with(|world| world.record_miss(block, piece.volume));
                return Err(Error::NotHere);
            }
            self.runtime.sleep(HOLD_STEP_MS).await;
        }
        reply
    }

    fn set_code(&self, code: Option<Code>) {
        self.with(|world| note!(world, "the operator sets the code {code:?}"));
        let sim = self.clone();
        self.runtime.spawn(None, async move {
            _ = sim.commit(DirectoryChange::Erasure(ErasureChange::Code(code))).await
        });
    }

    fn instruct(&self, member: u64, request: Request) {
        if let Some(files) = self.with(|world| world.files(member)) {
            self.runtime.spawn(Some(member), async move { _ = files.serve(request).await });
        }
    }

    /// Does what the status would ask of an operator. In some runs blobs are left to come of age.
    fn finish_conversion(&self) {
        if !self.with(|world| world.choices(true).contains(&world.view().directory.erasure().code)) {
            self.set_code(None);
        }
        let is_patient = !self.settings.store.is_attended && self.settings.store.sweep_ms < 1_000;
        for member in self.with(|world| world.up()) {
            let with_wrong = self.with(|world| world.files(member).filter(|_| world.has_wrong(member)));
            if with_wrong.is_some_and(|files| !files.report().is_scrubbing) {
                self.instruct(member, Request::DeepScrub);
            }
            if !is_patient {
                self.instruct(member, Request::Convert);
            }
        }
    }
}

impl World {
    /// Records that the current request has not found a block in a volume.
    pub fn record_miss(&mut self, block: BlockId, volume: u32) {
        if let Some(progress) = self.requests.get_mut(&self.runtime.current_task()) {
            let missed = progress.missed.entry(block).or_default();
            missed.extend((!missed.contains(&volume)).then_some(volume));
        }
    }

    /// Returns the codes that fit the cluster, and `None` for copies if `with_copies` is set.
    fn choices(&self, with_copies: bool) -> Vec<Option<Code>> {
        let view = self.view();
        let members = Vec::from_iter(view.members.full_members());
        let codes = Code::all()
            .filter(|code| code.parity() == 2 && view.directory.check_code(*code, &members).is_ok());
        codes.map(Some).chain(with_copies.then_some(None)).collect()
    }

    fn has_wrong(&self, id: u64) -> bool {
        self.coding.wrong.keys().any(|fragment| self.members[&id].has_damaged(*fragment))
    }

    /// Replaces a first parity fragment with that of a slightly different block, as faulty memory would. The
    /// disk's checksums are right for it. A wrong data fragment would be served to reads of ranges.
    fn falsify_fragment(&mut self) -> Option<()> {
        let id = self.pick(&self.up())?;
        let directory = self.view().directory.clone();
        let code_of = |piece: BlockId| directory.coded_volume(piece.volume).map(|coded| coded.code);
        let mut parity = self.members[&id].block_ids();
        parity.retain(|piece| code_of(*piece).is_some_and(|code| code.data() == piece.position()));
        let fragment = self.pick(&parity)?;
        let member = &self.members[&id];
        let is_writable =
            member.confirms(fragment) && !self.troubled_disks.contains(&id) && !member.has_io_errors;
        (is_writable && member.has_sound(fragment) && self.can_lose_copy(fragment)).then_some(())?;
        let stripe = quorate_erasure::encode(code_of(fragment)?, &self.falsified(self.block_of(fragment))?);
        let mut wrong = self.right_bytes(fragment)?.to_vec();
        let part_bytes = wrong.len() - quorate_erasure::TRAILER_BYTES;
        wrong[..part_bytes].copy_from_slice(&stripe[usize::from(fragment.position())][..part_bytes]);
        note!(self, "{fragment:?} becomes wrong at member {id}");
        let member = self.member(id);
        member.open().remove(&[fragment.to_key()]).expect("the disk works");
        member.open().write(fragment.to_key(), &wrong).expect("the disk works");
        member.flipped.insert(fragment);
        self.coding.wrong.insert(fragment, wrong.into());
        self.record_losses(&[fragment]);
        self.count("fragments falsified");
        Some(())
    }
}
