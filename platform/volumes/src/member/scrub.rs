//! The *scrub*: reads blocks only to verify them, so that damage is repaired while other replicas are still
//! intact.
//!
//! A *deep* scrub also decodes the stripe of each fragment, encodes it again, and compares. That finds a
//! fragment that was wrong before it got its checksums. It reads `k` times as much, over the network.
//!
//! Wall-clock time is divided into *turns*, one for each initial volume. A member saves its position, resumes
//! from there after a restart, and catches up on the turns that it has missed. Added volumes share these
//! turns. Shorter turns would be numbered differently, so that each growth would skip or repeat volumes.

use alloc::format;
use alloc::vec::Vec;

use quorate_directory::{Directory, GroupKind};

use super::forms::Form;
use super::volumes::Volumes;
use crate::blob::BlockId;
use crate::error::Error;
use crate::host::{ScrubPosition, Severity};
use crate::message::Report;

const PAGE_BLOCKS: usize = 256;

/// The pause after each block of a background scrub, so that the disk stays free for clients' requests.
const PAUSE_MS: u64 = 10;

/// The number of blocks that a scrub has read, by outcome.
#[derive(Default)]
struct Tally {
    sound: u64,
    damaged: u64,
    unreadable: u64,
}

impl Volumes {
    pub(super) async fn run_scrub(self) {
        let turn_ms = (self.options.scrub_ms / u64::from(self.options.volumes).max(1)).max(1);
        let mut saved = self.host.scrub_position().await;
        loop {
            let directory = self.host.directory();
            let turns = volumes_by_turn(&directory, self.options.volumes as usize);
            let (turn, into_ms) = (self.wall_ms() / turn_ms, self.wall_ms() % turn_ms);
            let mut position = resume(saved, turn, turns.len() as u64);
            if position.turn <= turn && !turns.is_empty() && !self.is_scrub_asked() {
                // Add the member's id, so that the replicas of a volume tend to scrub it in different time
                // slots. That spreads the checks of the volume's copies over time.
                let at = position.turn.wrapping_add(self.host.member()) % turns.len() as u64;
                self.scrub_turn(&turns[at as usize], &mut position).await;
                saved = Some(position);
            } else if self.wait(|state| &mut state.scrub, Some(turn_ms - into_ms)).await {
                self.scrub_everything().await;
                // The scrub has ended, unless it was requested again meanwhile.
                self.state(|state| state.report.is_scrubbing = state.scrub.is_set);
            }
        }
    }

    pub(super) fn request_scrub(&self, is_deep: bool) -> Report {
        self.state(|state| {
            // A deep scrub that is running begins again, and must stay deep.
            state.is_scrub_deep = is_deep || (state.is_scrub_deep && state.report.is_scrubbing);
            state.report.is_scrubbing = true;
            state.report.scrubbed = 0;
        });
        self.signal(|state| &mut state.scrub);
        self.report()
    }

    fn is_scrub_asked(&self) -> bool {
        self.state(|state| state.scrub.is_set)
    }

    /// Scrubs the next of a turn's volumes.
    async fn scrub_turn(&self, volumes: &[u32], position: &mut ScrubPosition) {
        let at = volumes.iter().position(|id| *id == position.next.volume).unwrap_or(0);
        let end = match volumes.get(at + 1) {
            Some(id) => ScrubPosition { turn: position.turn, next: BlockId::first_of(*id) },
            None => ScrubPosition { turn: position.turn + 1, next: BlockId::default() },
        };
        self.scrub_slowly(volumes[at], position, end).await;
    }

    /// Scrubs a volume from `position` to its last block, and then advances `position` to `end`. Stops early
    /// if a full scrub is requested.
    async fn scrub_slowly(&self, volume: u32, position: &mut ScrubPosition, end: ScrubPosition) {
        self.state(|state| state.scrubbed.insert(volume));
        if position.next.volume != volume {
            position.next = BlockId::first_of(volume);
        }
        let (turn, mut tally) = (position.turn, None);
        while *position != end && !self.is_scrub_asked() {
            let page = self.blocks_of(position.next, PAGE_BLOCKS);
            if tally.is_none() && !page.is_empty() {
                self.host.log(Severity::Info, format_args!("the scrub of volume {volume} begins"));
            }
            for block in &page {
                self.verify(*block, tally.get_or_insert_default()).await;
                self.host.sleep(PAUSE_MS).await;
            }
            *position = match page.last() {
                Some(last) => ScrubPosition { turn, next: last.next() },
                None => end,
            };
            self.host.save_scrub_position(*position).await;
        }
        if let Some(tally) = tally {
            let verb = if *position == end { "ends" } else { "pauses" };
            self.log_tally(&format!("the scrub of volume {volume} {verb}"), &tally);
        }
    }

    /// Scrubs all blocks at full speed. Ends early if a scrub is requested again.
    async fn scrub_everything(&self) {
        self.host.log(Severity::Info, format_args!("the scrub of all blocks begins"));
        self.host.reload_blocks().await;
        let (mut from, mut tally) = (BlockId::default(), Tally::default());
        while !self.is_scrub_asked() {
            let page = self.host.blocks(from, PAGE_BLOCKS);
            let Some(last) = page.last() else { break };
            from = last.next();
            for block in page {
                let is_verified = self.verify(block, &mut tally).await;
                if self.state(|state| state.is_scrub_deep) {
                    self.compare_with_stripe(block).await;
                }
                self.state(|state| state.report.scrubbed += u64::from(is_verified));
            }
        }
        self.log_tally("the scrub of all blocks ends", &tally);
    }

    /// Reads a block, which triggers its repair if it is damaged. Returns true if its checksum was checked,
    /// whether or not it matched.
    async fn verify(&self, block: BlockId, tally: &mut Tally) -> bool {
        let (count, is_verified) = match self.read(block, 0, u32::MAX).await {
            Ok(_) => (&mut tally.sound, true),
            Err(Error::Damaged) => (&mut tally.damaged, true),
            // The block has been removed meanwhile.
            Err(Error::NotHere) => return false,
            Err(_) => (&mut tally.unreadable, false),
        };
        *count += 1;
        is_verified
    }

    /// Replaces a fragment if it differs from that of a block which has passed its checksum.
    async fn compare_with_stripe(&self, piece: BlockId) -> Option<()> {
        let form = Form::of(&self.host.directory(), piece.volume).filter(|form| form.coded.is_some())?;
        let own = self.read(piece, 0, u32::MAX).await.ok()?;
        let stripe = form.encode(self.decode(&form, form.block(piece)).await?);
        let right = stripe.into_iter().nth(piece.position().into()).filter(|right| *right != own)?;
        self.host.log(Severity::Warning, format_args!("a wrong fragment is replaced: {piece:?}"));
        // A disk keeps the bytes that it has under an id. If the write fails, repair rebuilds the fragment.
        let _marks = self.mark(&[piece]);
        self.host.remove_blocks([piece].into()).await.ok()?;
        if self.write(piece, right, true).await.is_err() {
            self.schedule(|stale| _ = stale.damaged.insert((piece.bucket, piece.volume)));
        }
        self.state(|state| state.coding.replaced += 1);
        Some(())
    }

    fn log_tally(&self, what: &str, Tally { sound, damaged, unreadable }: &Tally) {
        let severity = if damaged + unreadable == 0 { Severity::Info } else { Severity::Warning };
        self.host
            .log(severity, format_args!("{what}: {sound} sound, {damaged} damaged, {unreadable} unreadable"));
    }
}

/// Distributes the volumes over at most `count` turns. A volume keeps its turn when others are added.
fn volumes_by_turn(directory: &Directory, count: usize) -> Vec<Vec<u32>> {
    let mut volumes = Vec::from_iter(directory.of_kind(GroupKind::Volume));
    let is_added = |name: &str, id| {
        directory.coded_volume(id).is_some() || name.parse().is_ok_and(|it: usize| it >= count)
    };
    volumes.sort_by_key(|(name, volume)| is_added(name, volume.id).then_some(volume.id));
    let count = count.max(1).min(volumes.len());
    (0..count).map(|turn| volumes[turn..].iter().step_by(count).map(|(_, it)| it.id).collect()).collect()
}

/// Returns the position at which the scrub resumes in the current `turn`. The scrub catches up on missed
/// turns, but goes back at most one cycle of `turns`. A saved position beyond the next turn is ignored,
/// because it comes from a clock that was ahead.
fn resume(saved: Option<ScrubPosition>, turn: u64, turns: u64) -> ScrubPosition {
    let beginning = |turn| ScrubPosition { turn, next: BlockId::default() };
    let earliest = (turn + 1).saturating_sub(turns.max(1));
    match saved {
        Some(saved) if saved.turn < earliest => beginning(earliest),
        Some(saved) if saved.turn <= turn + 1 => saved,
        _ => beginning(turn),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_volumes_share_the_turns() {
        let mut directory = Directory::default();
        let [before, after] = [0..3, 3..11].map(|numbers| {
            let groups = numbers.map(|number| (format!("{number}"), Vec::new())).collect();
            let kind = GroupKind::Volume;
            let change = quorate_directory::DirectoryChange::CreateAll { kind, write_quorum: 0, groups };
            directory.change(&change, &[1]).unwrap();
            volumes_by_turn(&directory, 3)
        });
        assert_eq!(before, [[2], [3], [4]]);
        assert_eq!(after, [&[2, 5, 8, 11][..], &[3, 6, 9, 12], &[4, 7, 10]]);
    }

    #[test]
    fn missed_turns_are_made_up_for_once() {
        let saved = |turn| Some(ScrubPosition { turn, next: BlockId::first_of(7) });
        let resumed =
            [None, saved(3), saved(98), saved(101), saved(5_000)].map(|saved| resume(saved, 100, 4));
        let expected = [(100, 0), (97, 0), (98, 7), (101, 7), (100, 0)];
        assert_eq!(resumed.map(|position| (position.turn, position.next.volume)), expected);
    }
}
