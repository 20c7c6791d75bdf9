//! Drawing settings from a source of randomness.

use quorate_protocol::Random;

/// Draws 0 with a probability of `100 - percent` percent, otherwise a value in `1..=most` that is more often
/// small than large.
pub fn intensity(random: &mut Random, percent: u64, most: u64) -> u64 {
    if !random.percent(percent) {
        return 0;
    }
    let bound = random.between(1, most + 1);
    random.between(1, bound + 1)
}

pub fn one_of<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}
