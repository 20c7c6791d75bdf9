//! Computes the targets of a group's members. Up to a logarithm, the time is linear in the number of
//! partitions plus the number of topics that each member subscribes to.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use quorate_protocol::layout;

use crate::record::{Partition, Topics};

/// Bounds the work for members with different subscriptions. Equal subscriptions need one pass.
const MAX_PASSES: usize = 16;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Assignor {
    /// Evens out the members' numbers of partitions, and moves no more partitions than that takes.
    #[default]
    Uniform,
    /// Cuts each topic into consecutive ranges, so that topics of equal size are divided alike.
    Range,
}

/// A member as an assignor sees it.
#[derive(Clone, Copy, Debug)]
pub struct Subscriber<'a> {
    pub topics: &'a Topics,
    pub previous: &'a BTreeSet<Partition>,
}

/// The id and the number of partitions of each topic, by the positions of its subscribers.
type TopicsBySubscribers = BTreeMap<Vec<usize>, Vec<(u64, u32)>>;

impl Assignor {
    pub const ALL: [Assignor; 2] = [Assignor::Uniform, Assignor::Range];

    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    /// Returns the target of each member, in the order of `members`.
    pub fn assign(self, members: &[Subscriber<'_>]) -> Vec<BTreeSet<Partition>> {
        let mut by_id: BTreeMap<u64, (u32, Vec<usize>)> = BTreeMap::new();
        for (position, member) in members.iter().enumerate() {
            for (id, topic) in member.topics {
                let (partitions, subscribers) = by_id.entry(*id).or_default();
                *partitions = topic.partitions.max(*partitions);
                subscribers.push(position);
            }
        }
        let mut topics = TopicsBySubscribers::new();
        for (id, (partitions, subscribers)) in by_id {
            topics.entry(subscribers).or_default().push((id, partitions));
        }
        match self {
            Assignor::Uniform => uniform(members, topics),
            Assignor::Range => range(members.len(), topics),
        }
    }
}

fn range(members: usize, topics: TopicsBySubscribers) -> Vec<BTreeSet<Partition>> {
    let mut targets = vec![BTreeSet::new(); members];
    for (subscribers, topics) in topics {
        let count = subscribers.len() as u32;
        for (id, partitions) in topics {
            let start = |rank: u32| rank * (partitions / count) + rank.min(partitions % count);
            for (member, rank) in subscribers.iter().zip(0..partitions) {
                targets[*member].extend((start(rank)..start(rank + 1)).map(|index| (id, index)));
            }
        }
    }
    targets
}

/// The partitions of all topics that have the same subscribers.
#[derive(Default)]
struct Pool {
    subscribers: Vec<usize>,
    held: BTreeMap<usize, Vec<Partition>>,
    free: Vec<Partition>,
}

fn uniform(members: &[Subscriber<'_>], topics: TopicsBySubscribers) -> Vec<BTreeSet<Partition>> {
    let mut previous = BTreeMap::new();
    for (position, member) in members.iter().enumerate() {
        let kept = member.previous.iter().filter(|(id, _)| member.topics.contains_key(id));
        previous.extend(kept.map(|partition| (*partition, position)));
    }
    let mut loads = vec![0; members.len()];
    let mut pools = Vec::new();
    for (subscribers, topics) in topics {
        let mut pool = Pool { subscribers, ..Pool::default() };
        for partition in topics.into_iter().flat_map(|(id, count)| (0..count).map(move |index| (id, index))) {
            match previous.get(&partition) {
                Some(member) => pool.give(*member, partition, &mut loads),
                None => pool.free.push(partition),
            }
        }
        // A member gives up its last partitions first. In this order, they are a part of each topic.
        pool.held.values_mut().for_each(|held| held.sort_unstable_by_key(|&(id, index)| (index, id)));
        pools.push(pool);
    }
    pools.sort_by_key(|pool| pool.subscribers.len());
    pools.iter_mut().for_each(|pool| pool.distribute(&mut loads));
    for _ in 0..MAX_PASSES {
        if pools.iter_mut().map(|pool| pool.balance(&mut loads)).sum::<usize>() == 0 {
            break;
        }
    }
    let mut targets = vec![BTreeSet::new(); members.len()];
    for (member, held) in pools.into_iter().flat_map(|pool| pool.held) {
        targets[member].extend(held);
    }
    targets
}

impl Pool {
    fn give(&mut self, member: usize, partition: Partition, loads: &mut [usize]) {
        self.held.entry(member).or_default().push(partition);
        loads[member] += 1;
    }

    fn by_load(&self, loads: &[usize]) -> BTreeSet<(usize, usize)> {
        self.subscribers.iter().map(|&member| (loads[member], member)).collect()
    }

    /// Gives each free partition to the subscriber that has the fewest partitions.
    fn distribute(&mut self, loads: &mut [usize]) {
        let mut queue = self.by_load(loads);
        for partition in core::mem::take(&mut self.free) {
            let Some((load, member)) = queue.pop_first() else { return };
            self.give(member, partition, loads);
            queue.insert((load + 1, member));
        }
    }

    /// Moves partitions until no holder has two more than any subscriber. Returns the number of moves.
    fn balance(&mut self, loads: &mut [usize]) -> usize {
        let mut queue = self.by_load(loads);
        let mut moves = 0;
        while let Some((most, donor)) = queue.pop_last()
            && let Some(&(least, receiver)) = queue.first()
            && most > least + 1
        {
            let Some(partition) = self.held.get_mut(&donor).and_then(Vec::pop) else { continue };
            loads[donor] -= 1;
            self.give(receiver, partition, loads);
            queue.pop_first();
            queue.extend([(most - 1, donor), (least + 1, receiver)]);
            moves += 1;
        }
        moves
    }
}

layout!(enum Assignor "consumers: unknown assignor" { 1 => Uniform, 2 => Range });
