//! Natural numbers of any size, with the few operations that convert between decimal and binary.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// An unsigned integer of any size, as 32-bit digits, lowest first. The highest digit is never zero.
pub(super) struct Natural(Vec<u32>);

impl From<u64> for Natural {
    fn from(value: u64) -> Self {
        Natural([value, value >> 32].into_iter().filter(|rest| *rest != 0).map(|rest| rest as u32).collect())
    }
}

/// Returns factors that each fit into a `u32`, and whose product is `base^exponent`.
fn factors(base: u32, exponent: u32) -> impl Iterator<Item = u32> {
    let step = u32::MAX.ilog(base);
    (0..exponent).step_by(step as usize).map(move |done| base.pow(step.min(exponent - done)))
}

impl Natural {
    pub fn multiply_and_add(&mut self, factor: u32, mut carry: u32) {
        for digit in &mut self.0 {
            (*digit, carry) = digit.carrying_mul(factor, carry);
        }
        self.0.extend((carry != 0).then_some(carry));
    }

    pub fn multiply_by_power(&mut self, base: u32, exponent: u32) {
        factors(base, exponent).for_each(|factor| self.multiply_and_add(factor, 0));
    }

    /// Divides the number by `divisor` in place, and returns the remainder.
    fn divide(&mut self, divisor: u32) -> u64 {
        let mut remainder = 0;
        for digit in self.0.iter_mut().rev() {
            let dividend = (remainder << 32) | u64::from(*digit);
            *digit = (dividend / u64::from(divisor)) as u32;
            remainder = dividend % u64::from(divisor);
        }
        self.0.pop_if(|highest| *highest == 0);
        remainder
    }

    /// Divides the number by `base^exponent` in place. Returns true if there is a remainder.
    pub fn divide_by_power(&mut self, base: u32, exponent: u32) -> bool {
        factors(base, exponent).map(|factor| self.divide(factor)).sum::<u64>() != 0
    }

    /// Returns this number times 2^`exponent` as a mantissa and an exponent. The mantissa's lowest bit stands
    /// for all bits that were cut off.
    pub fn leading_bits(&self, exponent: i32) -> (u128, i32) {
        let (low, high) = self.0.split_at(self.0.len().saturating_sub(3));
        let leading = high.iter().rfold(0, |bits, digit| (bits << 32) | u128::from(*digit));
        let is_inexact = low.iter().any(|digit| *digit != 0);
        ((leading << 1) | u128::from(is_inexact), exponent + 32 * low.len() as i32 - 1)
    }

    /// Formats a number that is not zero.
    pub fn into_decimal(mut self) -> String {
        let mut groups = Vec::new();
        while !self.0.is_empty() {
            groups.push(format!("{:09}", self.divide(1_000_000_000)));
        }
        groups.reverse();
        groups.concat().trim_start_matches('0').into()
    }
}
