//! Helpers that choose random values for the simulator's settings.

use quorate_protocol::Random;

/// With a probability of `percent` percent, returns a value in `1..=most`, with small values more likely than
/// large ones. Otherwise returns 0.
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
