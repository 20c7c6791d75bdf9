//! The two walks through the cache: one announces pieces to their homes, one passes records on to keepers.
//!
//! Both go in the order of the ring, so that one lookup and one datagram serve many items, and both take a
//! few bounded steps in each tick. A record is sent to a keeper until it gives a verdict, and then never
//! again. So a stable ring sends no records, and what a keeper evicts stays evicted.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;

use super::Roles;
use crate::cache::KEEPERS;
use crate::link::{ANNOUNCE_MS, Member, Purpose, Subject};
use crate::message::{PIECES_PER_MESSAGE, RECORDS_PER_MESSAGE};
use crate::{Id, Message, Name, Piece, Reason, Record, Verdict};

const PASS_ON_MS: u64 = 30_000;
/// A sweep of the cache is repeated after this time if it left work unfinished, or the ring has just changed.
const AGAIN_MS: u64 = 3000;
const STEPS_PER_TICK: u32 = 4;
const RECORDS_PER_STEP: usize = 512;
const MAX_KNOWN_KEEPERS: usize = 16_384;

#[derive(Default)]
pub struct Timetable {
    start_at: u64,
    began: u64,
    /// The earliest start of the next walk. The pause is as long as the last walk took, up to `PASS_ON_MS`,
    /// however often the ring changes.
    rest_until: u64,
    steps: u32,
    is_locating: bool,
    must_repeat: bool,
    /// The time before the next repetition. It doubles, so that a lasting fault costs little.
    again_ms: u64,
}

impl Timetable {
    pub fn hurry(&mut self, now: u64) {
        self.start_at = now;
        self.must_repeat = true;
        self.again_ms = AGAIN_MS;
    }

    fn starts(&mut self, now: u64, period: u64) -> bool {
        let is_due = now >= self.start_at.max(self.rest_until);
        if is_due {
            self.began = now;
            self.start_at = now + period;
        }
        is_due
    }

    fn finish(&mut self, now: u64) {
        self.rest_until = now + (now - self.began).min(PASS_ON_MS);
        if core::mem::take(&mut self.must_repeat) {
            self.start_at = self.start_at.min(now + self.again_ms.max(AGAIN_MS));
            self.again_ms = (2 * self.again_ms).clamp(AGAIN_MS, ANNOUNCE_MS);
        }
    }
}

#[derive(Default)]
pub struct Sweeps {
    pub pieces: Timetable,
    pub records: Timetable,
    next_piece: Option<(Id, Piece)>,
    next_record: Option<Name>,
    /// For each keeper's address, the ring identifier that it had when this node last sent it records.
    keepers: BTreeMap<SocketAddr, Id>,
}

impl Sweeps {
    pub fn note_keepers(&mut self, keepers: &[Member]) {
        if self.keepers.len() >= MAX_KNOWN_KEEPERS {
            self.keepers.clear();
        }
        self.keepers.extend(keepers.iter().map(|keeper| (keeper.node, keeper.id)));
    }

    /// Returns the timetable of the sweep over `subject`, and the ring key of the next item that it will
    /// visit.
    fn walk(&mut self, subject: Subject) -> (&mut Timetable, Option<Id>) {
        match subject {
            Subject::Pieces => (&mut self.pieces, self.next_piece.map(|(key, _)| key)),
            Subject::Records => (&mut self.records, self.next_record.map(|name| name.key())),
        }
    }
}

impl Roles {
    pub fn tick_sweeps(&mut self) {
        let sweeps = &mut self.sweeps;
        if self.routes.successors.is_empty() {
            return;
        }
        if sweeps.next_piece.is_none() && sweeps.pieces.starts(self.link.now, ANNOUNCE_MS) {
            sweeps.next_piece = self.cache.announced.first().copied();
        }
        if sweeps.next_record.is_none() && sweeps.records.starts(self.link.now, PASS_ON_MS) {
            sweeps.next_record = self.cache.records.keys().next().copied();
        }
        for subject in [Subject::Pieces, Subject::Records] {
            self.sweeps.walk(subject).0.steps = STEPS_PER_TICK;
            self.continue_sweep(subject);
        }
    }

    fn continue_sweep(&mut self, subject: Subject) {
        if let (timetable, Some(key)) = self.sweeps.walk(subject)
            && timetable.steps > 0
            && !timetable.is_locating
        {
            timetable.steps -= 1;
            timetable.is_locating = true;
            self.routes.locate(key, Purpose::Sweep(subject), &mut self.link);
        }
    }

    pub fn sweep_located(&mut self, subject: Subject, nodes: &[Member]) {
        let (timetable, Some(first)) = self.sweeps.walk(subject) else { return };
        timetable.is_locating = false;
        timetable.must_repeat |= nodes.is_empty();
        // After a failed lookup the walk skips a part of the ring.
        let span = nodes.first().map_or(u64::MAX / 64, |owner| first.distance(owner.id));
        let last = Id(first.0.saturating_add(span));
        match subject {
            Subject::Pieces => self.announce_arc(last, nodes),
            Subject::Records => self.pass_on_arc(last, nodes),
        }
        match self.sweeps.walk(subject) {
            (timetable, None) => timetable.finish(self.link.now),
            _ => self.continue_sweep(subject),
        }
    }

    fn announce_arc(&mut self, last: Id, nodes: &[Member]) {
        let Some(first) = self.sweeps.next_piece else { return };
        let mut rest = self.cache.announced.range(first..);
        let arc = rest.clone().take_while(|(key, _)| *key <= last);
        let pieces: Vec<_> = arc.take(PIECES_PER_MESSAGE).map(|(_, piece)| *piece).collect();
        self.sweeps.next_piece = rest.nth(pieces.len()).copied();
        self.announce(pieces, nodes);
    }

    pub fn announce(&mut self, pieces: Vec<Piece>, nodes: &[Member]) {
        if let Some(home) = self.link.first_live(nodes, 1).first() {
            self.link.send(home.node, Message::Have { pieces });
        }
    }

    fn pass_on_arc(&mut self, last: Id, nodes: &[Member]) {
        let Some(first) = self.sweeps.next_record.take() else { return };
        let own = self.link.own;
        let mut keepers = self.link.first_live(nodes, KEEPERS);
        let is_keeper = keepers.iter().any(|keeper| keeper.node == own.node);
        keepers.retain(|keeper| keeper.node != own.node);
        self.sweeps.note_keepers(&keepers);
        let mut open = Vec::new();
        for (count, (name, cached)) in self.cache.records.range_mut(first..).enumerate() {
            if name.key() > last || count == RECORDS_PER_STEP || open.len() == RECORDS_PER_MESSAGE {
                self.sweeps.next_record = Some(*name);
                break;
            }
            if keepers.iter().any(|keeper| !has_answered(&cached.verdicts, keeper.id)) {
                cached.verdicts = cached
                    .verdicts
                    .map(|it| it.filter(|(id, _)| keepers.iter().any(|keeper| keeper.id == *id)));
                let is_stranded = !is_keeper && !cached.is_recovered && cached.verdicts == [None; KEEPERS];
                open.push((
                    cached.record,
                    cached.verdicts,
                    is_stranded || self.cache.uncopied.contains(name),
                ));
            }
        }
        open.retain(|(record, ..)| self.cache.missing_bytes(record.file()) == 0);
        self.sweeps.records.must_repeat |= !open.is_empty();
        for keeper in keepers {
            let lacking = open.iter().filter(|(_, verdicts, _)| !has_answered(verdicts, keeper.id));
            for reason in [Reason::Repair, Reason::Handover] {
                let due =
                    lacking.clone().filter(|(.., is_handover)| *is_handover == (reason == Reason::Handover));
                let records: Vec<_> = due.map(|(record, ..)| *record).collect();
                if !records.is_empty() {
                    self.link.ask(keeper.node, Message::Replicate { records, reason });
                }
            }
        }
    }

    pub fn note_verdict(&mut self, keeper: SocketAddr, record: Record, verdict: Verdict) {
        let name = record.name;
        let Some(cached) = self.cache.records.get_mut(&name) else { return };
        if cached.record != record || keeper == self.link.own.node {
            return;
        }
        if verdict == Verdict::Kept {
            self.cache.uncopied.remove(&name);
        }
        if let Some(&id) = self.sweeps.keepers.get(&keeper)
            && !has_answered(&cached.verdicts, id)
            && let Some(free) = cached.verdicts.iter_mut().find(|place| place.is_none())
        {
            *free = Some((id, verdict));
            self.sweeps.records.again_ms = AGAIN_MS;
            // A node records no verdict of its own, so it has `KEEPERS` verdicts only if it is not a keeper
            // itself.
            if cached.verdicts.iter().all(|it| it.is_some_and(|(_, other)| other == verdict)) {
                match verdict {
                    Verdict::Kept if record.writer != self.link.own.id => self.cache.mark_surplus(name),
                    // No keeper can store the value, so no other node could find it.
                    Verdict::TooLarge => self.cache.delete_record(name, &mut self.link),
                    Verdict::Kept | Verdict::Full => {}
                }
            }
        }
    }
}

fn has_answered(verdicts: &[Option<(Id, Verdict)>], keeper: Id) -> bool {
    verdicts.iter().flatten().any(|(id, _)| *id == keeper)
}
