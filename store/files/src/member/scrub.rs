//! Reads blocks only to verify them, so that damage is repaired while other replicas are sound.
//!
//! The volumes take turns by the wall clock. So a member need not store how far it is, and one that restarts often still reads all.

use alloc::vec::Vec;

use quorate_kv::GroupKind;

use super::files::Files;
use crate::blob::BlockId;

const PAGE_BLOCKS: usize = 256;

/// After each block of a scrub that nobody has asked for, so that clients have the disk.
const PAUSE_MS: u64 = 10;

impl Files {
    pub(super) async fn run_scrub(self) {
        loop {
            let directory = self.host.directory();
            let volumes: Vec<u32> =
                directory.of_kind(GroupKind::Volume).map(|(_, volume)| volume.id).collect();
            let turn_ms = (self.options.scrub_ms / u64::from(self.options.volumes).max(1)).max(1);
            let (turn, into_ms) = (self.wall_ms() / turn_ms + 1, self.wall_ms() % turn_ms);
            if self.wait(|shared| &mut shared.scrub, Some(turn_ms - into_ms)).await {
                self.scrub(None).await;
                // Unless it was asked for again meanwhile.
                self.shared(|shared| shared.report.is_scrubbing = shared.scrub.is_set);
            } else if !volumes.is_empty() {
                // Members differ in their turns, so that a volume is read somewhere several times as often.
                let at = turn.wrapping_add(self.host.member()) % volumes.len() as u64;
                self.scrub(Some(volumes[at as usize])).await;
            }
        }
    }

    /// One volume slowly, or all at full speed. Ends early if a scrub is asked for.
    async fn scrub(&self, volume: Option<u32>) {
        let mut from = BlockId::first_of(volume.unwrap_or(0));
        while !self.shared(|shared| shared.scrub.is_set) {
            let page = match volume {
                Some(_) => self.blocks_of(from, PAGE_BLOCKS),
                None => self.host.blocks(from, PAGE_BLOCKS),
            };
            let Some(last) = page.last() else { return };
            from = last.next();
            for block in page {
                // Reading it is what reports damage.
                _ = self.read(block, 0, u32::MAX).await;
                match volume {
                    Some(_) => self.host.sleep(PAUSE_MS).await,
                    None => self.shared(|shared| shared.report.scrubbed += 1),
                }
            }
        }
    }
}
