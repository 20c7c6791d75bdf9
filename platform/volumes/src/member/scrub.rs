//! The *scrub*: reads blocks only to verify them, so that damage is repaired while other replicas are still
//! intact.
//!
//! Wall-clock time is divided into *turns*, and one volume is scrubbed in each turn. A member saves its
//! position, resumes from there after a restart, and catches up on the turns that it has missed.

use alloc::format;
use alloc::vec::Vec;

use quorate_directory::GroupKind;

use super::volumes::Volumes;
use crate::blob::BlockId;
use crate::error::Error;
use crate::host::{ScrubPosition, Severity};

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
            let volumes: Vec<u32> =
                directory.of_kind(GroupKind::Volume).map(|(_, volume)| volume.id).collect();
            let (turn, into_ms) = (self.wall_ms() / turn_ms, self.wall_ms() % turn_ms);
            let mut position = resume(saved, turn, volumes.len() as u64);
            if position.turn <= turn && !volumes.is_empty() && !self.is_scrub_asked() {
                // Add the member's id, so that the replicas of a volume tend to scrub it in different time
                // slots. That spreads the checks of the volume's copies over time.
                let at = position.turn.wrapping_add(self.host.member()) % volumes.len() as u64;
                self.scrub_slowly(volumes[at as usize], &mut position).await;
                saved = Some(position);
            } else if self.wait(|state| &mut state.scrub, Some(turn_ms - into_ms)).await {
                self.scrub_everything().await;
                // The scrub has ended, unless it was requested again meanwhile.
                self.state(|state| state.report.is_scrubbing = state.scrub.is_set);
            }
        }
    }

    fn is_scrub_asked(&self) -> bool {
        self.state(|state| state.scrub.is_set)
    }

    /// Scrubs a volume from `position` to its last block, and then advances `position` to the next time slot
    /// (`turn`). Stops early if a full scrub is requested.
    async fn scrub_slowly(&self, volume: u32, position: &mut ScrubPosition) {
        if position.next.volume != volume {
            position.next = BlockId::first_of(volume);
        }
        let (turn, mut tally) = (position.turn, None);
        while position.turn == turn && !self.is_scrub_asked() {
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
                None => ScrubPosition { turn: turn + 1, next: BlockId::default() },
            };
            self.host.save_scrub_position(*position).await;
        }
        if let Some(tally) = tally {
            let verb = if position.turn == turn { "pauses" } else { "ends" };
            self.log_tally(&format!("the scrub of volume {volume} {verb}"), &tally);
        }
    }

    /// Scrubs all blocks at full speed. Ends early if a scrub is requested again.
    async fn scrub_everything(&self) {
        self.host.log(Severity::Info, format_args!("the scrub of all blocks begins"));
        let (mut from, mut tally) = (BlockId::default(), Tally::default());
        while !self.is_scrub_asked() {
            let page = self.host.blocks(from, PAGE_BLOCKS);
            let Some(last) = page.last() else { break };
            from = last.next();
            for block in page {
                let is_verified = self.verify(block, &mut tally).await;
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

    fn log_tally(&self, what: &str, Tally { sound, damaged, unreadable }: &Tally) {
        let severity = if damaged + unreadable == 0 { Severity::Info } else { Severity::Warning };
        self.host
            .log(severity, format_args!("{what}: {sound} sound, {damaged} damaged, {unreadable} unreadable"));
    }
}

/// Returns the position at which the scrub resumes. The scrub reads one volume per time slot, and `turn` is
/// the current slot. The scrub catches up on missed slots, but goes back at most one cycle through all
/// volumes. A saved position beyond the next slot is ignored, because it comes from a clock that was ahead.
fn resume(saved: Option<ScrubPosition>, turn: u64, volumes: u64) -> ScrubPosition {
    let beginning = |turn| ScrubPosition { turn, next: BlockId::default() };
    let earliest = (turn + 1).saturating_sub(volumes.max(1));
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
    fn missed_turns_are_made_up_for_once() {
        let saved = |turn| Some(ScrubPosition { turn, next: BlockId::first_of(7) });
        let resumed =
            [None, saved(3), saved(98), saved(101), saved(5_000)].map(|saved| resume(saved, 100, 4));
        let expected = [(100, 0), (97, 0), (98, 7), (101, 7), (100, 0)];
        assert_eq!(resumed.map(|position| (position.turn, position.next.volume)), expected);
    }
}
