//! Tests of the assignors of the consumer protocol.

use std::collections::BTreeSet;

use quorate_consumers::{Assignor, Partition, Subscriber, Topic, Topics};
use quorate_protocol::Random;

type Targets = Vec<BTreeSet<Partition>>;

/// Returns the topics `t1`, `t2` and so on, with these numbers of partitions.
pub fn topics(sizes: impl IntoIterator<Item = u32>) -> Topics {
    let topic = |(partitions, id)| (id, Topic { id, prefix: 9, name: format!("t{id}"), partitions });
    sizes.into_iter().zip(1_u64..).map(topic).collect()
}

/// Runs an assignor, and checks that each partition goes to exactly one of its subscribers.
fn assign(assignor: Assignor, subscriptions: &[Topics], mut previous: Targets) -> Targets {
    previous.resize(subscriptions.len(), BTreeSet::new());
    let members =
        subscriptions.iter().zip(&previous).map(|(topics, previous)| Subscriber { topics, previous });
    let targets = assignor.assign(&Vec::from_iter(members));
    let sizes = BTreeSet::from_iter(subscriptions.iter().flatten().map(|(id, it)| (*id, it.partitions)));
    let mut assigned = Vec::from_iter(targets.iter().flatten().copied());
    assigned.sort_unstable();
    assert!(sizes.into_iter().flat_map(|(id, count)| (0..count).map(move |index| (id, index))).eq(assigned));
    assert!(
        targets
            .iter()
            .zip(subscriptions)
            .all(|(own, topics)| own.iter().all(|it| topics.contains_key(&it.0)))
    );
    targets
}

#[test]
fn uniform_moves_only_what_new_members_need_even_in_the_largest_group() {
    let members = vec![topics([10_000, 10_000]); 2_000];
    let before = assign(Assignor::Uniform, &members[..1_000], Vec::new());
    let after = assign(Assignor::Uniform, &members, before.clone());
    assert!(after.iter().all(|target| target.len() == 10));
    assert!(before.iter().zip(&after).all(|(old, new)| new.is_subset(old)));
    let fewer = assign(Assignor::Uniform, &members[..1_999], after.clone());
    assert!(after.iter().zip(&fewer).all(|(old, new)| old.is_subset(new) && new.len() <= 11));
}

#[test]
fn uniform_balances_different_subscriptions_and_then_moves_nothing() {
    let mut random = Random::new(1);
    let mut targets = Targets::new();
    for _ in 0..300 {
        let mut members = vec![topics((0..5).map(|_| random.between(1, 20) as u32)); 6];
        members.iter_mut().for_each(|topics| topics.retain(|_, _| random.percent(60)));
        assign(Assignor::Range, &members, Vec::new());
        targets = assign(Assignor::Uniform, &members, targets);
        for (own, topics) in targets.iter().zip(&members) {
            let mut spare = targets.iter().filter(|other| other.len() > own.len() + 1).flatten();
            assert!(spare.all(|(id, _)| !topics.contains_key(id)), "{targets:?}");
        }
        assert_eq!(assign(Assignor::Uniform, &members, targets.clone()), targets);
    }
}

#[test]
fn range_divides_topics_of_equal_size_alike() {
    let targets = assign(Assignor::Range, &[topics([3, 3]), topics([3, 3])], Vec::new());
    assert_eq!(targets, [BTreeSet::from([(1, 0), (1, 1), (2, 0), (2, 1)]), BTreeSet::from([(1, 2), (2, 2)])]);
}
