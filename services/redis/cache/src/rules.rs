//! The rules on which the safety of a cache rests. The simulator breaks them one at a time, to prove that its
//! checks notice.

use quorate_commands::Outgoing;
use quorate_table::Table;

pub trait Rules {
    /// Returns the position that must be committed before a response is sent.
    fn awaited_position(outgoing: &Outgoing) -> u64 {
        outgoing.needs
    }

    /// Returns true if the journal should append `entry`. Both arguments are (epoch, number within that
    /// epoch).
    fn is_next(entry: (u64, u64), expected: (u64, u64)) -> bool {
        entry == expected
    }

    /// Returns the time from which a lease counts. Another leader may have been elected at any time after the
    /// confirmation was requested.
    fn lease_start_ms(requested_ms: u64, _confirmed_ms: u64) -> u64 {
        requested_ms
    }

    /// Returns how long a new leader waits for the last lease to end. It allows for a drift of 10 %, and
    /// for clocks that are rounded to milliseconds.
    fn takeover_delay_ms(lease_ms: u64) -> u64 {
        lease_ms + lease_ms / 10 + 1
    }

    /// Restores the committed state when a leadership ends.
    fn roll_back(table: &mut Table) {
        table.roll_back_uncommitted();
    }

    /// Prepares the table of a new leader.
    fn begin_epoch(_: &mut Table) {}

    fn begin_rewrite(table: &mut Table) {
        table.begin_rewrite();
    }
}

/// The production rules, without any planted bug.
#[derive(Debug)]
pub struct Correct;

impl Rules for Correct {}
