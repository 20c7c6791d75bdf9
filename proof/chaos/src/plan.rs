//! The episodes of a run. They depend only on the plan; which member has a role depends on the cluster.

use std::time::Duration;

use quorate_protocol::Random;

use crate::Fault;

/// The role of the member that a fault hits, in the default keyspace and in one group of three replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
}

impl Role {
    pub const ALL: [Role; 2] = [Role::Leader, Role::Follower];

    pub fn name(self) -> &'static str {
        match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
        }
    }
}

#[derive(Debug)]
pub struct Plan {
    pub seed: u64,
    pub faults: Vec<&'static Fault>,
    pub roles: Vec<Role>,
    /// For how long episodes are drawn. `None` is a *sweep*: each fault once on each role, in order.
    pub duration: Option<Duration>,
}

pub struct Step {
    pub fault: &'static Fault,
    pub role: Role,
    /// Choose a group, and one of its followers, each modulo their number.
    pub group: usize,
    pub follower: usize,
}

impl Plan {
    /// Returns the steps. Drawn ones never end, and come in rounds that have every fault on every role.
    pub(crate) fn steps(&self) -> impl Iterator<Item = Step> {
        let pairs = |&fault| self.roles.iter().map(move |&role| (fault, role));
        let round: Vec<(&'static Fault, Role)> = self.faults.iter().flat_map(pairs).collect();
        let mut left = round.clone();
        let mut random = Random::new(self.seed);
        let is_drawn = self.duration.is_some();
        std::iter::from_fn(move || {
            if left.is_empty() && is_drawn {
                left.clone_from(&round);
            }
            let [pair, group] = [(); 2].map(|()| if is_drawn { random.next_u64() as usize } else { 0 });
            let (fault, role) = left.remove(pair.checked_rem(left.len())?);
            Some(Step { fault, role, group, follower: random.next_u64() as usize })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FAULTS;

    fn steps(seed: u64, duration: Option<Duration>) -> Vec<(&'static str, &'static str)> {
        let plan = Plan { seed, faults: FAULTS.iter().collect(), roles: Role::ALL.into(), duration };
        plan.steps().take(4 * FAULTS.len()).map(|step| (step.fault.name, step.role.name())).collect()
    }

    #[test]
    fn the_seed_orders_rounds_that_leave_nothing_out() {
        let sweep = steps(1, None);
        assert_eq!(sweep.len(), 2 * FAULTS.len());
        let drawn = steps(1, Some(Duration::MAX));
        assert_eq!(drawn.len(), 2 * sweep.len());
        assert!(drawn.chunks(sweep.len()).all(|round| sweep.iter().all(|step| round.contains(step))));
        assert_eq!(drawn, steps(1, Some(Duration::MAX)));
        assert_ne!(drawn, steps(2, Some(Duration::MAX)));
    }
}
