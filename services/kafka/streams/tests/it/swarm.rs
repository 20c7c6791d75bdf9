//! Consumers that crash, pause and lose answers, while the coordinator changes and drops proposals.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_protocol::Random;
use quorate_streams::Error;
use quorate_streams::group::*;

use crate::leader::*;

const PARTITIONS: u8 = 8;
const FAULTY_MS: u64 = 90_000;

/// The time in which a consumer group must become stable after the last fault.
const CALM_MS: u64 = 4 * (SESSION_MS + REBALANCE_MS);

#[derive(Default)]
enum Step {
    #[default]
    Join,
    Sync(Vec<(String, Bytes)>),
    /// The consumer owns these partitions.
    Consume(Bytes),
}

#[derive(Default)]
struct Consumer {
    identity: Identity,
    generation: i32,
    step: Step,
    waiting: Option<u64>,
    paused_until_ms: u64,
}

impl Consumer {
    fn next_call(&self, random: &mut Random) -> GroupCall {
        match &self.step {
            Step::Join => {
                let join = join(&self.identity, &format!("{:x}", random.next_u64()));
                GroupCall::Join(Join { needs_known_id: random.percent(50), ..join })
            }
            Step::Sync(assignments) => sync(&self.identity, self.generation, assignments.clone()),
            Step::Consume(partitions) if random.percent(50) => {
                commit(&self.identity, self.generation, partitions)
            }
            Step::Consume(_) => heartbeat(&self.identity, self.generation),
        }
    }

    fn on_reply(&mut self, reply: Reply) {
        match reply {
            Ok(GroupAnswer::Pending(id) | GroupAnswer::IdRequired(id)) => self.identity.id = id,
            Ok(GroupAnswer::Joined(Joined { id, group, .. })) => {
                let count = group.members.len();
                let assign = |(position, member): (usize, Member)| {
                    (member.identity.id, (0..PARTITIONS).skip(position).step_by(count).collect())
                };
                self.identity.id = id;
                self.generation = group.generation;
                self.step = Step::Sync(group.members.into_iter().enumerate().map(assign).collect());
            }
            Ok(GroupAnswer::Synced { assignment, .. }) => self.step = Step::Consume(assignment),
            Ok(GroupAnswer::Done) | Err(Error::NotHere | Error::OutcomeUnknown | Error::Overloaded) => {}
            Err(Error::RebalanceInProgress | Error::IllegalGeneration) => self.step = Step::Join,
            Err(Error::UnknownMember) => self.restart(),
            // `FencedInstance` is a failure too, because no two consumers have the same instance id.
            reply => panic!("a consumer fails with {reply:?}"),
        }
    }

    fn restart(&mut self) {
        self.identity.id.clear();
        self.step = Step::Join;
        self.waiting = None;
    }

    fn act(&mut self, leader: &mut Leader, random: &mut Random) {
        if leader.now_ms < self.paused_until_ms {
            return;
        }
        match self.waiting {
            None if random.percent(30) => self.waiting = Some(leader.send(self.next_call(random))),
            None => {}
            Some(token) => {
                let Some(reply) = leader.reply(token) else { return };
                self.waiting = None;
                self.on_reply(reply);
            }
        }
    }
}

/// Injects a random fault, or none. A new shard leader renews all consumers' sessions, so sessions expire
/// only in runs with a small `election_percent`.
fn inject_fault(consumer: &mut Consumer, leader: &mut Leader, election_percent: u64, random: &mut Random) {
    match random.below(300) {
        0..2 => {
            consumer.restart();
            consumer.paused_until_ms = leader.now_ms + random.below(SESSION_MS);
        }
        2 => consumer.paused_until_ms = leader.now_ms + random.below(2 * SESSION_MS),
        3 => {
            leader.send(GroupCall::Leave(vec![consumer.identity.clone()]));
            consumer.restart();
        }
        4..8 => consumer.waiting = None,
        8..14 if random.percent(election_percent) => leader.change_leader(random.below(3) as usize),
        14..30 => leader.drop_last(),
        _ => {}
    }
}

/// Runs a consumer group under random faults, and checks that it then becomes stable, with each partition
/// assigned once. Returns the group's last generation.
fn run(seed: u64, plant: Option<Plant>) -> i32 {
    let random = &mut Random::new(seed);
    let mut leader = Leader::new();
    leader.plant = plant;
    let mut consumers: Vec<Consumer> = (0..random.between(2, 5)).map(|_| Consumer::default()).collect();
    for (number, consumer) in consumers.iter_mut().enumerate() {
        consumer.identity.instance = random.percent(40).then(|| number.to_string());
    }
    let mut open_in_faults = BTreeSet::new();
    while leader.now_ms < FAULTY_MS + CALM_MS {
        consumers.iter_mut().for_each(|consumer| consumer.act(&mut leader, random));
        if leader.now_ms < FAULTY_MS {
            let victim = random.below(consumers.len() as u64) as usize;
            inject_fault(&mut consumers[victim], &mut leader, [10, 30, 100][seed as usize % 3], random);
            open_in_faults.clone_from(&leader.open);
        }
        if random.percent(40) {
            leader.apply_all();
        }
        leader.pass(TICK_MS);
    }
    leader.apply_all();
    assert!(leader.open.is_disjoint(&open_in_faults), "seed {seed}: a request is never answered");
    let (state, group) = leader.describe();
    let mut owned: Vec<u8> = Vec::new();
    for consumer in &consumers {
        match &consumer.step {
            Step::Consume(partitions) if consumer.generation == group.generation => owned.extend(partitions),
            _ => panic!("seed {seed}: the group does not settle: {state:?}, {group:?}"),
        }
    }
    owned.sort_unstable();
    assert_eq!((state, owned), (GroupState::Stable, (0..PARTITIONS).collect()), "seed {seed}");
    assert!(leader.open.is_empty(), "seed {seed}: a request is never answered");
    group.generation
}

fn run_all(plant: Option<Plant>) -> i32 {
    (0..150).map(|seed| run(seed, plant)).sum()
}

#[test]
fn a_group_keeps_its_promises_and_settles() {
    assert!(run_all(None) > 1_000, "the faults cause too few rebalances");
}

#[test]
#[should_panic(expected = "a request is answered twice")]
fn a_second_answer_is_found() {
    run_all(Some(Plant::AnswersTwice));
}

#[test]
#[should_panic(expected = "a request is never answered")]
fn a_missing_answer_is_found() {
    run_all(Some(Plant::HidesDroppedProposals));
}

#[test]
#[should_panic(expected = "lands after a newer one")]
fn a_commit_of_a_deposed_leader_is_found() {
    run_all(Some(Plant::CommitsForDeposedLeaders));
}

#[test]
#[should_panic(expected = "the group does not settle")]
fn a_group_that_is_stuck_is_found() {
    run_all(Some(Plant::DropsAllProposals));
}
