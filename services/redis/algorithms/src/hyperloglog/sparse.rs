//! The sparse encoding, which stores runs of equal registers.
//!
//! `00llllll` and `01llllll llllllll` are `l + 1` zeros. `1vvvvvll` is `l + 1` times the value `v + 1`.

use alloc::vec::Vec;

use super::{HEADER_BYTES, Invalid};

/// The default of Redis's `hll-sparse-max-bytes`.
const MAX_BYTES: usize = 3000;
const MAX_VALUE: u8 = 32;
const MAX_VALUE_RUN: usize = 4;
/// How many pairs of adjacent runs to try to join after a change. With any other number, the encoded bytes
/// would differ from Redis's.
const JOIN_ATTEMPTS: usize = 5;

struct Run {
    value: u8,
    len: usize,
    /// The offset of the next run.
    end: usize,
}

fn run_at(bytes: &[u8], at: usize) -> Option<Run> {
    let (value, extra, size) = match *bytes.get(at)? {
        byte @ ..0x40 => (0, byte.into(), 1),
        byte @ 0x40..0x80 => (0, u16::from_be_bytes([byte & 0x3f, *bytes.get(at + 1)?]), 2),
        byte => (((byte >> 2) & 0x1f) + 1, (byte & 3).into(), 1),
    };
    Some(Run { value, len: usize::from(extra) + 1, end: at + size })
}

pub(super) fn push_run(bytes: &mut Vec<u8>, value: u8, len: usize) {
    match (value, len) {
        (_, 0) => {}
        (0, ..=64) => bytes.push(len as u8 - 1),
        (0, _) => bytes.extend((0x4000 | (len as u16 - 1)).to_be_bytes()),
        _ => bytes.push(0x80 | ((value - 1) << 2) | (len as u8 - 1)),
    }
}

pub(super) fn merge_into(bytes: &[u8], mut registers: &mut [u8]) -> Result<(), Invalid> {
    let mut at = HEADER_BYTES;
    while let Some(run) = run_at(bytes, at) {
        let covered = registers.split_off_mut(..run.len).ok_or(Invalid::Runs)?;
        if run.value > 0 {
            covered.iter_mut().for_each(|register| *register = run.value.max(*register));
        }
        at = run.end;
    }
    if registers.is_empty() && at == bytes.len() { Ok(()) } else { Err(Invalid::Runs) }
}

pub(super) enum Outcome {
    Unchanged,
    Raised,
    DoesNotFit,
}

/// Sets register `index` to `value` if it is lower, by splitting the run of equal registers that contains it.
pub(super) fn raise(bytes: &mut Vec<u8>, mut index: usize, value: u8) -> Result<Outcome, Invalid> {
    if value > MAX_VALUE {
        return Ok(Outcome::DoesNotFit);
    }
    let mut previous = HEADER_BYTES;
    let mut at = HEADER_BYTES;
    let run = loop {
        let run = run_at(bytes, at).ok_or(Invalid::Runs)?;
        if index < run.len {
            break run;
        }
        index -= run.len;
        previous = at;
        at = run.end;
    };
    if run.value >= value {
        return Ok(Outcome::Unchanged);
    }
    let mut parts = Vec::new();
    push_run(&mut parts, run.value, index);
    push_run(&mut parts, value, 1);
    push_run(&mut parts, run.value, run.len - index - 1);
    if bytes.len() - (run.end - at) + parts.len() > bytes.len().max(MAX_BYTES) {
        return Ok(Outcome::DoesNotFit);
    }
    bytes.splice(at..run.end, parts);
    join_runs(bytes, previous);
    Ok(Outcome::Raised)
}

fn join_runs(bytes: &mut Vec<u8>, mut at: usize) {
    for _ in 0..JOIN_ATTEMPTS {
        let Some(run) = run_at(bytes, at) else { return };
        match run_at(bytes, run.end) {
            Some(next) if run.value > 0 && next.value == run.value && run.len + next.len <= MAX_VALUE_RUN => {
                bytes[at] += next.len as u8;
                bytes.remove(run.end);
            }
            _ => at = run.end,
        }
    }
}
