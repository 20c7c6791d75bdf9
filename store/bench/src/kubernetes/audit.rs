//! Checks that each watcher gets every event once and in order.
//!
//! Revisions need not be consecutive, because other keys change too. An event can also arrive before the
//! answer to its put, or belong to a put whose answer was lost. So the watchers are compared with each other
//! as they go, and with the acknowledged puts at the end.

#[derive(Default)]
pub(super) struct Audit {
    /// The revisions received by the watcher that is furthest ahead, in ascending order.
    history: Vec<i64>,
    /// How many revisions of `history` each watcher has received.
    positions: Vec<usize>,
}

impl Audit {
    /// Adds a watcher and returns its number.
    pub(super) fn add(&mut self) -> usize {
        self.positions.push(0);
        self.positions.len() - 1
    }

    pub(super) fn watchers(&self) -> usize {
        self.positions.len()
    }

    pub(super) fn event(&mut self, watcher: usize, revision: i64) -> Result<(), String> {
        match (self.history.get(self.positions[watcher]), self.history.last()) {
            (Some(&expected), _) if expected == revision => {}
            (Some(other), _) => {
                return Err(format!("a watcher got revision {revision} where another got {other}"));
            }
            (None, Some(&last)) if last >= revision => {
                return Err(format!("a watcher got revision {revision} after {last}"));
            }
            (None, _) => self.history.push(revision),
        }
        self.positions[watcher] += 1;
        Ok(())
    }

    /// Returns the number of watchers that have not reached `revision`.
    pub(super) fn behind(&self, revision: i64) -> usize {
        let earlier = self.history.partition_point(|&other| other < revision);
        self.positions.iter().filter(|&&position| position <= earlier).count()
    }

    /// Checks that there was an event for each of these revisions.
    pub(super) fn covers(&self, written: &[i64]) -> Result<(), String> {
        match written.iter().find(|revision| self.history.binary_search(revision).is_err()) {
            Some(revision) => Err(format!("no watcher got revision {revision}")),
            None => Ok(()),
        }
    }
}
