//! The order in which a backup run saves its groups. If a group has lost its majority, an attempt to save it
//! would delay all other groups for a minute. So such groups come last, and get a grace period to regain
//! their majority.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use std::{mem, thread};

use super::Result;

/// How many times the cluster's status is polled while a backup waits for groups to regain their majority.
const CHECKS: u32 = 30;

/// The operations that the schedule needs from a backup run. Groups are identified by their index.
pub(super) trait Saver {
    /// Returns the groups that have no majority now, or `None` if the cluster's status is not available.
    fn without_majority(&mut self) -> Option<BTreeSet<usize>>;

    fn save(&mut self, group: usize) -> Result<()>;

    /// Called when the backup starts waiting for groups to regain their majority. `group` is the first of
    /// them.
    fn on_wait(&mut self, group: usize);
}

/// Saves the groups `0..count`, except those that still have no majority after the grace period.
pub(super) fn save_all(saver: &mut impl Saver, count: usize, grace: Duration) -> Result<()> {
    let mut pending = Vec::from_iter(0..count);
    let mut deadline = None;
    loop {
        // Check the deadline before reading the status. Saving can take long, and a group must not be skipped
        // because of a status from before the deadline.
        let is_last_pass = deadline.is_some_and(|deadline| Instant::now() > deadline);
        // Without the cluster's status, the first pass tries all groups. A later pass tries none: if the
        // cluster has become unreachable, the attempt would abort the run and discard everything saved so
        // far.
        let unknown = || pending.iter().copied().filter(|_| deadline.is_some()).collect();
        let stuck = saver.without_majority().unwrap_or_else(unknown);
        for group in mem::take(&mut pending) {
            if stuck.contains(&group) { pending.push(group) } else { saver.save(group)? }
        }
        let Some(&first) = pending.first().filter(|_| !is_last_pass) else { return Ok(()) };
        if deadline.is_none() {
            saver.on_wait(first);
            deadline = Some(Instant::now() + grace);
        }
        thread::sleep(grace / CHECKS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_millis(30);

    /// A fake cluster whose status depends on which groups have been saved. Each save takes longer than the
    /// time that groups get to regain their majority.
    struct Script<F> {
        status: F,
        saved: Vec<usize>,
        is_waiting: bool,
    }

    impl<F: Fn(&[usize], bool) -> Option<&'static [usize]>> Saver for Script<F> {
        fn without_majority(&mut self) -> Option<BTreeSet<usize>> {
            (self.status)(&self.saved, self.is_waiting).map(|groups| groups.iter().copied().collect())
        }

        fn save(&mut self, group: usize) -> Result<()> {
            thread::sleep(2 * GRACE);
            self.saved.push(group);
            Ok(())
        }

        fn on_wait(&mut self, _: usize) {
            self.is_waiting = true;
        }
    }

    fn saved(status: impl Fn(&[usize], bool) -> Option<&'static [usize]>) -> Vec<usize> {
        let mut script = Script { status, saved: Vec::new(), is_waiting: false };
        save_all(&mut script, 3, GRACE).expect("no save fails");
        script.saved
    }

    #[test]
    fn a_group_that_returns_while_another_is_saved_is_not_given_up() {
        let order = saved(|saved, is_waiting| match (is_waiting, saved.contains(&0)) {
            (false, _) => Some(&[0, 1]),
            (true, false) => Some(&[1]),
            (true, true) => Some(&[]),
        });
        assert_eq!(order, [2, 0, 1]);
    }

    #[test]
    fn a_cluster_that_becomes_unreachable_during_the_wait_is_not_asked_for_more() {
        assert_eq!(saved(|_, is_waiting| (!is_waiting).then_some(&[1])), [0, 2]);
    }

    #[test]
    fn without_a_status_all_groups_are_tried() {
        assert_eq!(saved(|_, _| None), [0, 1, 2]);
    }
}
