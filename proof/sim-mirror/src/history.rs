//! What the store has been given, and what it has answered.

use std::collections::{BTreeMap, BTreeSet};

use quorate_mirror::{Digest, Name, Record};

#[derive(Default)]
pub struct History {
    /// Whether every get must see the puts that were acknowledged before it began.
    pub expects_newest: bool,
    /// Whether the run has faults that can destroy a value.
    pub may_lose_values: bool,
    /// The name, digest and size of every put that a node has received whole.
    pub puts: BTreeSet<(Name, Digest, u64)>,
    /// For each name, the greatest time of an acknowledged put, on its writer's clock.
    pub acknowledged: BTreeMap<Name, u64>,
    /// For each name, the different answers to gets since this map was last cleared.
    pub answers: BTreeMap<Name, BTreeSet<Option<Record>>>,
}

impl History {
    /// Checks that all answers for a name have the same value. Unless values may be lost, no acknowledged
    /// put may be newer than that value. Returns the violated property and a description.
    pub fn check_answers(&self) -> Result<(), (&'static str, String)> {
        for (name, answers) in &self.answers {
            let times: Vec<_> = answers.iter().map(|answer| answer.map(|record| record.time_us)).collect();
            let values: BTreeSet<_> =
                answers.iter().map(|answer| answer.map(|record| record.digest)).collect();
            let detail = format!("{name:?} has the values of the times {times:?}");
            if values.len() > 1 {
                return Err(("ValuesConverge", detail));
            }
            let acknowledged = self.acknowledged.get(name).copied();
            if !self.may_lose_values && times[0] < acknowledged {
                return Err((
                    "NewestWins",
                    format!("{detail}, but one of {acknowledged:?} was acknowledged"),
                ));
            }
        }
        Ok(())
    }
}
