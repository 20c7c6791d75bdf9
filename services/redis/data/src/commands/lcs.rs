//! `LCS`, the longest common subsequence of two strings.

use alloc::vec::Vec;

use quorate_algorithms::lcs::common_positions;
use quorate_resp::{MAX_BULK_BYTES, Reply};
use quorate_table::Text;

use crate::args::Options;
use crate::command::flags::READ;
use crate::command::{Args, Command, Keys, data};
use crate::database::Database;
use crate::error::{Error, Result, SYNTAX};

/// Redis's limit on the product of the two strings' lengths. It keeps the length of a common subsequence
/// within 16 bits.
const MAX_CELLS: usize = MAX_BULK_BYTES / 4;
const CELLS_PER_WORK: usize = 32;

const NOT_STRING: Error = Error::text("ERR The specified keys must contain string values");

pub(super) static COMMANDS: &[Command] = &[data("lcs", -3, READ, Keys::Range(1, 2, 1), lcs)];

fn lcs(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let first = db.string(args[1]).or(Err(NOT_STRING))?.unwrap_or(Text::from(&[][..]));
    let second = db.string(args[2]).or(Err(NOT_STRING))?.unwrap_or(Text::from(&[][..]));
    let mut options = Options(&args[3..]);
    let mut wants_ranges = false;
    let mut wants_len = false;
    let mut wants_range_lens = false;
    let mut min_len = 0;
    while let Some(option) = options.keyword() {
        match &*option {
            b"idx" => wants_ranges = true,
            b"len" => wants_len = true,
            b"withmatchlen" => wants_range_lens = true,
            b"minmatchlen" => min_len = options.integer()?,
            _ => return Err(SYNTAX),
        }
    }
    if wants_ranges && wants_len {
        return Err("ERR If you want both the length and indexes, please just use IDX.".into());
    }
    let cells = (first.len() + 1).saturating_mul(second.len() + 1);
    if cells > MAX_CELLS {
        return Err("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len".into());
    }
    db.spend(cells / CELLS_PER_WORK)?;
    let first = first.bytes();
    let positions = common_positions(&first, &second.bytes());
    if wants_ranges {
        reply_with_ranges(&positions, min_len, wants_range_lens, reply);
    } else if wants_len {
        reply.count(positions.len());
    } else {
        reply.bulk(&positions.iter().rev().map(|[at, _]| first[*at]).collect::<Vec<u8>>());
    }
    Ok(())
}

fn reply_with_ranges(positions: &[[usize; 2]], min_len: i64, with_lens: bool, reply: &mut Reply) {
    let runs = positions.chunk_by(|later, earlier| *later == earlier.map(|at| at + 1));
    let runs = runs.filter(|run| run.len() as i64 >= min_len);
    reply.map(2);
    reply.bulk(b"matches");
    reply.array(runs.clone().count());
    for run in runs {
        reply.array(2 + usize::from(with_lens));
        for last in run[0] {
            reply.array(2);
            reply.count(last + 1 - run.len());
            reply.count(last);
        }
        if with_lens {
            reply.count(run.len());
        }
    }
    reply.bulk(b"len");
    reply.count(positions.len());
}
