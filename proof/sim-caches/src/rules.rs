//! The planted bugs of caches.

use quorate_cache::{Correct, Rules};
use quorate_commands::Outgoing;
use quorate_sim_base::plant::{Plant, is_planted};
use quorate_table::{ExportBug, Table};

/// The correct rules, except for the one that a planted bug breaks.
pub struct Planted;

impl Rules for Planted {
    fn awaited_position(outgoing: &Outgoing) -> u64 {
        let plant = if outgoing.has_written { Plant::ReplyBeforeCommit } else { Plant::UncommittedKeyRead };
        if is_planted(plant) { 0 } else { Correct::awaited_position(outgoing) }
    }

    fn is_next(entry: (u64, u64), expected: (u64, u64)) -> bool {
        Correct::is_next(entry, expected) || is_planted(Plant::EpochUnchecked) && entry.0 != expected.0
    }

    fn lease_start_ms(requested_ms: u64, confirmed_ms: u64) -> u64 {
        match is_planted(Plant::LeaseFromAnswer) {
            true => confirmed_ms,
            false => Correct::lease_start_ms(requested_ms, confirmed_ms),
        }
    }

    fn takeover_delay_ms(lease_ms: u64) -> u64 {
        if is_planted(Plant::BeginWithoutWait) { 0 } else { Correct::takeover_delay_ms(lease_ms) }
    }

    fn roll_back(table: &mut Table) {
        if is_planted(Plant::BeforeImageDropped) {
            table.commit(table.position());
        }
        Correct::roll_back(table);
    }

    fn begin_epoch(table: &mut Table) {
        if is_planted(Plant::RenameNotExported) {
            table.plant_export_bug(ExportBug::RenameIgnored);
        } else if is_planted(Plant::EditBeforeCopy) {
            table.plant_export_bug(ExportBug::EditNotHeld);
        }
    }

    fn begin_rewrite(table: &mut Table) {
        Correct::begin_rewrite(table);
        if is_planted(Plant::RenameNotCopied) {
            table.plant_uncopied_renames();
        }
    }
}
