//! An ordered map from positions to items, in the pages in which a list is stored. A B-tree of single items
//! would take twice the memory, because ascending keys leave its nodes half empty.

use alloc::collections::{BTreeMap, VecDeque};
use core::ops::RangeInclusive;

const PAGE_POSITIONS: u64 = 64;

#[derive(Debug, PartialEq, Eq)]
pub struct Pages<T> {
    /// No page is empty, and each is sorted by position.
    pages: BTreeMap<u64, VecDeque<(u64, T)>>,
    count: usize,
}

impl<T> Default for Pages<T> {
    fn default() -> Self {
        Pages { pages: BTreeMap::new(), count: 0 }
    }
}

pub fn page_of(position: u64) -> u64 {
    position / PAGE_POSITIONS
}

/// Returns the number of a page's items before `position`.
fn rank<T>(page: &VecDeque<(u64, T)>, position: u64) -> usize {
    page.partition_point(|(other, _)| *other < position)
}

impl<T> Pages<T> {
    pub fn count(&self) -> usize {
        self.count
    }

    pub fn iter(&self) -> impl Iterator<Item = &(u64, T)> {
        self.pages.values().flatten()
    }

    pub fn page(&self, number: u64) -> impl Iterator<Item = &(u64, T)> {
        self.pages.get(&number).into_iter().flatten()
    }

    /// Returns the first item at or after a position.
    pub fn first_from(&self, position: u64) -> Option<&(u64, T)> {
        self.pages.range(page_of(position)..).find_map(|(_, page)| page.get(rank(page, position)))
    }

    /// Replaces the item at this position, if there is one.
    pub fn insert(&mut self, position: u64, item: T) {
        let page = self.pages.entry(page_of(position)).or_default();
        let at = rank(page, position);
        match page.get_mut(at).filter(|(other, _)| *other == position) {
            Some(present) => present.1 = item,
            None => {
                // Priorities share the positions, so many pages have few items. `VecDeque` would allocate 4.
                if page.len() == page.capacity() {
                    page.reserve_exact(page.len().max(1));
                }
                page.insert(at, (position, item));
                self.count += 1;
            }
        }
    }

    /// Removes the first item within these positions.
    pub fn take(&mut self, positions: RangeInclusive<u64>) -> Option<(u64, T)> {
        let &(position, _) = self.first_from(*positions.start()).filter(|(it, _)| it <= positions.end())?;
        let page = self.pages.get_mut(&page_of(position))?;
        let taken = page.remove(rank(page, position))?;
        self.count -= 1;
        if page.is_empty() {
            self.pages.remove(&page_of(position));
        } else if page.len() <= page.capacity() / 8 {
            page.shrink_to(2 * page.len());
        }
        Some(taken)
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::Random;

    use super::*;

    #[test]
    fn a_page_with_one_item_has_room_for_one() {
        let mut pages = Pages::default();
        (0..10).for_each(|page| pages.insert(page * PAGE_POSITIONS, page));
        assert!(pages.pages.values().all(|page| page.capacity() == 1));
    }

    #[test]
    fn pages_behave_like_a_map_and_keep_little_spare_room() {
        for seed in 0..20 {
            let mut random = Random::new(seed);
            let mut pages = Pages::default();
            let mut model = BTreeMap::new();
            for step in 0..2_000 {
                let position = (u64::MAX - 299) * (seed % 2) + random.below(300);
                if random.percent(if step < 1_000 { 80 } else { 10 }) {
                    pages.insert(position, step);
                    model.insert(position, step);
                } else {
                    let positions = position..=position.saturating_add(random.below(100));
                    let first = model.range(positions.clone()).next().map(|(position, _)| *position);
                    assert_eq!(pages.take(positions), first.and_then(|first| model.remove_entry(&first)));
                }
                assert!(pages.iter().map(|(position, item)| (position, item)).eq(&model), "seed {seed}");
                assert_eq!(pages.count(), model.len());
                assert!(pages.pages.values().all(|page| page.capacity() <= 8 * page.len()));
            }
        }
    }
}
