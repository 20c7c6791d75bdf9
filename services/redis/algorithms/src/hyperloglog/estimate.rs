//! Algorithm 6 of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017).

use core::f64::consts::LOG2_E;

use super::{INDEX_BITS, REGISTER_BITS};

pub(super) fn count(registers: &[u8]) -> i64 {
    let mut histogram = [0u32; 1 << REGISTER_BITS];
    for register in registers {
        histogram[usize::from(*register)] += 1;
    }
    let histogram = histogram.map(f64::from);
    let m = registers.len() as f64;
    let q = (u64::BITS - INDEX_BITS) as usize;
    let saturated = m * tau(1.0 - histogram[q + 1] / m);
    let z = histogram[1..=q].iter().rfold(saturated, |z, count| (z + count) / 2.0);
    libm::round(LOG2_E / 2.0 * m * m / (z + m * sigma(histogram[0] / m))) as i64
}

/// Returns the correction for the share of registers that are zero.
fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let mut sum = x;
    let mut weight = 1.0;
    loop {
        x *= x;
        let next = sum + x * weight;
        if next == sum {
            return sum;
        }
        sum = next;
        weight *= 2.0;
    }
}

/// Returns the correction for saturated registers. `x` is the share of registers that are not saturated.
fn tau(mut x: f64) -> f64 {
    if x == 0.0 {
        return 0.0;
    }
    let mut sum = 1.0 - x;
    let mut weight = 1.0;
    loop {
        x = libm::sqrt(x);
        weight /= 2.0;
        let next = sum - (1.0 - x) * (1.0 - x) * weight;
        if next == sum {
            return sum / 3.0;
        }
        sum = next;
    }
}
