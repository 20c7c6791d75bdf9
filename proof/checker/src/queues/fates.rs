//! Checks what has become of the messages of a queue with rules and transactional workers.
//!
//! A worker moves a message to two queues in one transaction, or rejects it. A message that is not moved
//! becomes a dead letter. A second queue gets the same messages, has no workers, and drops them all.
//!
//! | property | what must hold |
//! |---|---|
//! | Atomic | a transaction takes effect whole or not at all |
//! | ExactlyOnce | a confirmed message is moved once or becomes one dead letter, and no message both |
//! | DeclaredRule | a dead letter names a rule of its queue; a rejected one was rejected, and an expired one has had its TTL |
//! | DropsCounted | the broker's counters account for every dropped message and every dead letter |

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::{History, Message, require};
use crate::Violation;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    Rejected,
    Expired,
    Length,
    DeliveryLimit,
}

#[derive(Clone, Copy, Debug)]
pub struct DeadLetter {
    pub message: Message,
    /// `None` unless it has died exactly once, for a known reason.
    pub reason: Option<Reason>,
    /// It has died before this time.
    pub died_before: u64,
}

/// The end of a run, in which the queue has been emptied.
#[derive(Debug, Default)]
pub struct Fates {
    /// The rules of the queue, besides that workers may reject a message.
    pub declared: Vec<Reason>,
    pub ttl: u64,
    /// The messages that a worker has tried to reject.
    pub rejected: BTreeSet<Message>,
    /// The contents of the two queues to which messages are moved.
    pub moved: [Vec<Message>; 2],
    pub dead_letters: Vec<DeadLetter>,
    pub counted_drops: u64,
    pub counted_dead_letters: u64,
}

impl Fates {
    /// # Errors
    /// Returns a violation of a property of the [module](self).
    pub fn check(&self, history: &History) -> Result<(), Violation> {
        let [left, right] = &self.moved;
        require(left == right, "Atomic", format_args!("one queue has {left:?}, and the other {right:?}"))?;
        let mut ended = BTreeSet::new();
        for message in left.iter().chain(self.dead_letters.iter().map(|it| &it.message)) {
            require(ended.insert(*message), "ExactlyOnce", format_args!("{message:?} exists twice"))?;
        }
        for message in history.confirmed() {
            require(ended.contains(&message), "ExactlyOnce", format_args!("{message:?} has vanished"))?;
        }
        for letter in &self.dead_letters {
            require(
                self.is_justified(letter, history),
                "DeclaredRule",
                format_args!("no rule explains {letter:?}"),
            )?;
        }
        let counted = [self.counted_drops, self.counted_dead_letters];
        let seen = [ended.len() as u64, self.dead_letters.len() as u64];
        let detail = format_args!("the counts of drops and dead letters are {counted:?} instead of {seen:?}");
        require(counted == seen, "DropsCounted", detail)
    }

    fn is_justified(&self, letter: &DeadLetter, history: &History) -> bool {
        let has_expired = |published_at: u64| published_at.saturating_add(self.ttl) < letter.died_before;
        match letter.reason {
            Some(Reason::Rejected) => self.rejected.contains(&letter.message),
            Some(reason) if !self.declared.contains(&reason) => false,
            Some(Reason::Expired) => history.published_at(letter.message).is_some_and(has_expired),
            reason => reason.is_some(),
        }
    }
}
