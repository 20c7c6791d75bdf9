//! The longest common subsequence of two strings, one of which is shorter than 65,536 bytes.

use alloc::vec;
use alloc::vec::Vec;

/// Finds a longest common subsequence. Returns each of its bytes' positions in `first` and `second`, last
/// byte first.
pub fn common_positions(first: &[u8], second: &[u8]) -> Vec<[usize; 2]> {
    // For backtracking, one bit per pair of prefixes: set if dropping the last byte of `first`, rather than
    // of `second`, leaves the longer subsequence.
    let mut shortens_first = vec![0u8; (first.len() * second.len()).div_ceil(8)];
    let mut lengths = vec![0u16; second.len()];
    for (row, byte) in first.iter().enumerate() {
        let mut diagonal = 0;
        let mut left = 0;
        for (cell, (other, above)) in (row * second.len()..).zip(second.iter().zip(&mut lengths)) {
            shortens_first[cell / 8] |= u8::from(*above > left) << (cell % 8);
            left = if byte == other { diagonal + 1 } else { left.max(*above) };
            diagonal = core::mem::replace(above, left);
        }
    }
    let mut positions = Vec::new();
    let mut ends = [first.len(), second.len()];
    while let [Some(row), Some(column)] = ends.map(|end| end.checked_sub(1)) {
        let cell = row * second.len() + column;
        if first[row] == second[column] {
            ends = [row, column];
            positions.push(ends);
        } else if shortens_first[cell / 8] & (1 << (cell % 8)) != 0 {
            ends[0] = row;
        } else {
            ends[1] = column;
        }
    }
    positions
}
