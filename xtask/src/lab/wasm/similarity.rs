//! Orders byte strings so that similar ones are close together, by the nearest-neighbour heuristic.
//!
//! Two strings are as similar as the share of n-grams that they have in common (the Dice coefficient). The
//! constants are those with which Brotli compresses the simulator best.

use std::collections::HashMap;

const GRAM_BYTES: usize = 5;

/// An n-gram that is in more strings than this says little, and is ignored.
const MAX_OWNERS: usize = 1_000;

/// The weight of a chosen string in the next choices falls by this factor with each choice.
const DECAY: f32 = 0.5;

/// Returns the positions of all strings. Each is the remaining one that is most like those just before it.
pub fn order(strings: &[Vec<u8>]) -> Vec<usize> {
    let mut ids = HashMap::new();
    let mut owners: Vec<Vec<usize>> = Vec::new();
    let mut grams = vec![Vec::new(); strings.len()];
    for (at, string) in strings.iter().enumerate() {
        for gram in string.windows(GRAM_BYTES) {
            let id = *ids.entry(gram).or_insert(owners.len());
            owners.resize_with(ids.len(), Vec::new);
            if owners[id].last() != Some(&at) {
                owners[id].push(at);
                grams[at].push(id);
            }
        }
    }
    let mut left = Vec::from_iter(0..strings.len());
    let mut scores = vec![0.0_f32; strings.len()];
    let mut order = Vec::new();
    while let Some(best) = (0..left.len()).max_by(|a, b| scores[left[*a]].total_cmp(&scores[left[*b]])) {
        let chosen = left.remove(best);
        order.push(chosen);
        scores.iter_mut().for_each(|score| *score *= DECAY);
        for other in grams[chosen].iter().map(|id| &owners[*id]).filter(|it| it.len() <= MAX_OWNERS).flatten()
        {
            scores[*other] += 1.0 / (grams[chosen].len() + grams[*other].len()) as f32;
        }
    }
    order
}

#[cfg(test)]
mod tests {
    #[test]
    fn strings_with_common_parts_become_neighbours() {
        let strings = ["a sorted list", "b-tree of keys", "c sorted list", "d-tree of keys"].map(Vec::from);
        assert_eq!(super::order(&strings), [3, 1, 2, 0]);
    }
}
