//! Paces the rewrite, which keeps the journal short: the leader mixes a copy of every key into its batches,
//! and then all earlier entries can be deleted.
//!
//! A rewrite begins when the journal has twice the size of the data. It copies two bytes for each byte that
//! clients write, so the journal peaks at three and a half times the data.

use quorate_table::Table;

use super::pipeline::Pipeline;
use super::replay::Replay;
use crate::contract::Limits;
use crate::entry::Content;
use crate::rules::Rules;

/// The interval between a rewrite's copying steps while no client writes. A short interval keeps each step
/// small.
const STEP_MS: u64 = 2;

/// Without a debt, copying waits while this much is uncommitted, because clients' writes queue behind it.
const MAX_BACKLOG_BYTES: usize = 512 << 10;

#[derive(Debug, Default)]
pub(super) enum Rewrite {
    #[default]
    Idle,
    /// Keys are being copied into the journal. `debt` is the number of bytes by which the copying is behind.
    Copying { debt: usize, stepped_ms: u64 },
    /// The last entry of the rewrite is not committed yet.
    Ending,
}

impl Rewrite {
    pub fn on_written(&mut self, bytes: usize) {
        if let Rewrite::Copying { debt, .. } = self {
            *debt += 2 * bytes;
        }
    }

    pub fn debt(&self) -> usize {
        if let Rewrite::Copying { debt, .. } = self { *debt } else { 0 }
    }

    pub fn next_step_ms(&self) -> Option<u64> {
        if let Rewrite::Copying { stepped_ms, .. } = self { Some(stepped_ms + STEP_MS) } else { None }
    }

    pub fn step<R: Rules>(
        &mut self,
        table: &mut Table,
        pipeline: &mut Pipeline,
        replay: &Replay,
        limits: &Limits,
        now_ms: u64,
    ) {
        let bytes = replay.journal_bytes();
        match self {
            Rewrite::Idle if bytes >= limits.min_rewrite_bytes && bytes >= 2 * table.data_bytes() => {
                pipeline.seal(table, limits.entry_bytes);
                pipeline.push(Content::BeginRewrite(replay.seed.unwrap_or_default()), None);
                R::begin_rewrite(table);
                *self = Rewrite::Copying { debt: 0, stepped_ms: now_ms };
            }
            Rewrite::Copying { debt, stepped_ms } => {
                let elapsed_ms = now_ms.saturating_sub(core::mem::replace(stepped_ms, now_ms));
                let paced = (elapsed_ms.min(2 * STEP_MS) * limits.rewrite_bytes_per_ms) as usize;
                let backlog = pipeline.bytes() + table.log_len();
                let wanted = if backlog < MAX_BACKLOG_BYTES { paced.max(*debt) } else { *debt }
                    .min(limits.entry_bytes);
                if wanted == 0 || backlog >= limits.window_bytes {
                    return;
                }
                *debt = debt.saturating_sub(wanted);
                if table.rewrite(wanted) {
                    pipeline.seal(table, limits.entry_bytes);
                    pipeline.push(Content::EndRewrite, None);
                    *self = Rewrite::Ending;
                }
            }
            Rewrite::Idle | Rewrite::Ending => {}
        }
    }
}
