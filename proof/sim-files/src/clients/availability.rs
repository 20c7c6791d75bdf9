//! Decides when a request must succeed, and when it must not wait.

use super::{Fault, NOTICED_MS, PROMPT_MS, World, is_masked};

impl World {
    /// Checks the property Prompt: an upload must not wait for a member that is known to hang. Called after
    /// `member` has stored the last blocks of an upload.
    pub(super) fn check_prompt(&mut self, member: u64, began_ms: u64) {
        let (now, victim) = (self.runtime.now(), self.settings.victim.filter(|victim| *victim != member));
        let Some(hang) = victim.map(|victim| self.members[&victim].hang.clone()) else { return };
        // Members notice a hang when a heartbeat stays unanswered. If the timeout of calls is below
        // `NOTICED_MS`, the heartbeat may time out before the hang is noticed, so this check is skipped.
        let is_noticeable = self.settings.store.timeout_ms >= NOTICED_MS && self.settings.founders >= 3;
        if is_noticeable && hang.start + NOTICED_MS <= began_ms && began_ms < hang.end {
            self.count("uploads beside a hang");
            if now >= began_ms + PROMPT_MS {
                self.fail("Prompt", format!("an upload at member {member} has waited since {began_ms} ms"));
            }
        }
    }

    /// Returns true if no request may fail, because all faults so far are ones that the object store must
    /// tolerate. An unreadable, read-only or full disk must be tolerated only if no other disk has had such a
    /// fault, no copy of a block has been lost, and the cluster began with at least three members.
    pub(super) fn must_be_available(&self) -> bool {
        let is_one_of_three =
            self.troubled_disks.len() <= 1 && self.losses.is_empty() && self.settings.founders >= 3;
        let is_harmless = |fault: Fault| match fault {
            Fault::BlocksUnreadable | Fault::BlocksReadOnly | Fault::BlocksFull => is_one_of_three,
            Fault::BlockFlip if !self.troubled_disks.is_empty() => is_one_of_three,
            fault => is_masked(fault),
        };
        self.faults_so_far().all(is_harmless)
    }
}
