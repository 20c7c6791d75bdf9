//! Leadership transfer (Ongaro's dissertation §3.10). The method works with any consensus protocol.
//!
//! The leader takes no more proposals, replicates its whole log to the target (its designated successor), and
//! then sends the target a single request to campaign (TimeoutNow). If no other node leads within an election
//! timeout, the leader goes on as before.
//!
//! During a transfer the leader reports to its host that no leader is known: proposals and reads wait as
//! they do between leaderships, and go on when a leader is known again.
//!
//! A leader also begins a transfer without being asked, if a voter of higher priority has caught up. It does
//! so at most once per election timeout.

use crate::ids::NodeId;

#[derive(Clone, Debug, Default, Hash)]
pub struct Transfer(Option<Active>);

#[derive(Clone, Debug, Hash)]
struct Active {
    to: NodeId,
    /// True once the transfer's target, `to`, has been asked to campaign.
    sent: bool,
    /// Ticks since the transfer began.
    ticks: u32,
}

impl Transfer {
    pub fn is_active(&self) -> bool {
        self.0.is_some()
    }

    pub fn is_to(&self, node: NodeId) -> bool {
        self.0.as_ref().is_some_and(|transfer| transfer.to == node)
    }

    /// Begins a leadership transfer to `to`, which replaces any transfer to another target. Returns false if
    /// a transfer to `to` is already active. If it returns true, the caller must bring the target up to date.
    #[must_use]
    pub fn begin(&mut self, to: NodeId) -> bool {
        let is_new = !self.is_to(to);
        if is_new {
            self.0 = Some(Active { to, sent: false, ticks: 0 });
        }
        is_new
    }

    pub fn abort(&mut self) {
        self.0 = None;
    }

    /// Returns the target of the transfer once its log is up to date, but only once per transfer. The caller
    /// must then ask the target to campaign.
    #[must_use]
    pub fn take_ready_target(&mut self, is_up_to_date: impl FnOnce(NodeId) -> bool) -> Option<NodeId> {
        let transfer = self.0.as_mut().filter(|transfer| !transfer.sent && is_up_to_date(transfer.to))?;
        transfer.sent = true;
        Some(transfer.to)
    }

    /// Advances time by one tick, and aborts the leadership transfer after `election_ticks`.
    pub fn tick(&mut self, election_ticks: u32) {
        if let Some(transfer) = &mut self.0 {
            transfer.ticks += 1;
            if transfer.ticks >= election_ticks {
                self.abort();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_is_asked_once_and_only_when_it_is_up_to_date() {
        let mut transfer = Transfer::default();
        assert!(!transfer.is_active() && transfer.take_ready_target(|_| true).is_none());
        assert!(transfer.begin(NodeId(2)) && transfer.is_to(NodeId(2)) && !transfer.is_to(NodeId(3)));
        assert_eq!(transfer.take_ready_target(|node| node != NodeId(2)), None);
        assert_eq!(transfer.take_ready_target(|node| node == NodeId(2)), Some(NodeId(2)));
        assert_eq!(transfer.take_ready_target(|_| true), None);
        assert!(transfer.is_active(), "until another leads, or the timeout passes");
    }

    #[test]
    fn it_is_aborted_after_an_election_timeout() {
        let mut transfer = Transfer::default();
        assert!(transfer.begin(NodeId(2)));
        (0..2).for_each(|_| transfer.tick(3));
        assert!(!transfer.begin(NodeId(2)), "a repeated request does not extend the timeout");
        transfer.tick(3);
        assert!(!transfer.is_active());
        transfer.tick(3);
        assert!(transfer.begin(NodeId(2)), "another can begin");
    }

    #[test]
    fn another_target_starts_a_new_transfer() {
        let mut transfer = Transfer::default();
        assert!(transfer.begin(NodeId(2)) && transfer.take_ready_target(|_| true).is_some());
        (0..2).for_each(|_| transfer.tick(3));
        assert!(transfer.begin(NodeId(3)));
        (0..2).for_each(|_| transfer.tick(3));
        assert_eq!(transfer.take_ready_target(|_| true), Some(NodeId(3)));
        transfer.abort();
        assert!(!transfer.is_active() && transfer.take_ready_target(|_| true).is_none());
    }
}
