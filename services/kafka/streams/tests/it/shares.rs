//! An application's share of the limits of a shard.

use std::sync::Arc;

use quorate_kv::application::{Application, Applications};
use quorate_protocol::codec::{Reader, Writer};
use quorate_streams::group::{GroupAnswer, GroupCall, Identity, Offset};
use quorate_streams::limits::{EARLY_TRANSACTIONAL_ID_EXPIRY_MS, Limit};
use quorate_streams::transaction::{Producer, Step, Ticket};
use quorate_streams::{Answer, Append, CatalogChange, Command, Error, Query};

use crate::common::{Batch, START_MS, Shard, partition};
use crate::leader::{Leader, commit, join};
use crate::trash::new_topic;

fn applications() -> Arc<Applications> {
    let all = [(1, "shop"), (2, "shopping")];
    let all = all.map(|(id, name)| Application { id, name: name.into(), ..Application::default() });
    Arc::new(Reader::whole(Writer::whole(&all.to_vec())).unwrap())
}

fn leader_with(limit: Limit, value: u64) -> Leader {
    let mut leader = Leader::new();
    leader.applications = applications();
    leader.shard.apply(0, Command::SetLimits(vec![(limit, value)]));
    leader
}

/// Makes a call for one new consumer group after the other. Returns how many pass, and the first refusal.
fn fill(leader: &mut Leader, prefix: &str, call: impl Fn(&str, i64) -> GroupCall) -> (i64, Error) {
    let refusal = (0..1_000).find_map(|number| {
        leader.group = format!("{prefix}.{number:03}");
        let request = call(&leader.group, number);
        let token = leader.send(request);
        leader.apply_all();
        Some((number, leader.reply(token)?.err()?))
    });
    assert!(*leader.shard.restored().state == *leader.shard.state);
    refusal.expect("a refusal")
}

fn first_commit(_: &str, _: i64) -> GroupCall {
    commit(&Identity::default(), -1, &[0])
}

#[test]
fn an_application_leaves_a_fifth_of_the_groups_and_other_clients_leave_none() {
    let leader = &mut leader_with(Limit::Groups, 50);
    let exceeded = Error::ShareExceeded(Limit::Groups);
    assert_eq!(fill(leader, "shopping", first_commit), (40, exceeded));
    assert_eq!(fill(leader, "shop", first_commit), (8, exceeded));
    assert_eq!(fill(leader, "shop", first_commit), (8, exceeded), "existing groups go on");
    assert_eq!(fill(leader, "user", first_commit), (2, Error::TooManyGroups));
    assert!(exceeded.to_string().ends_with("raise shard.max.groups"));
}

#[test]
fn an_application_at_its_share_of_offsets_still_advances_them() {
    // Each offset of `shop` counts 105 bytes.
    let leader = &mut leader_with(Limit::OffsetBytes, 105 * 50);
    let exceeded = Error::ShareExceeded(Limit::OffsetBytes);
    assert_eq!(fill(leader, "shop", first_commit), (40, exceeded));
    leader.group = "shop.000".into();
    let both = commit(&Identity::default(), -1, &[0, 1]);
    assert_eq!(leader.call(both.clone()), Ok(GroupAnswer::Each(vec![None, Some(exceeded)])));
    leader.shard.apply(0, Command::DeleteGroup("shop.001".into()));
    assert_eq!(leader.call(both), Ok(GroupAnswer::Done));
    assert_eq!(fill(leader, "shopping", first_commit), (6, Error::TooManyGroups));
}

#[test]
fn an_application_leaves_room_for_the_consumers_of_another() {
    let leader = &mut leader_with(Limit::MembershipBytes, 30_000);
    let call = |_: &str, _: i64| GroupCall::Join(join(&Identity::default(), "m"));
    assert_eq!(fill(leader, "shop", call).1, Error::ShareExceeded(Limit::MembershipBytes));
    assert!(fill(leader, "shopping", call).0 > 0);
}

#[test]
fn an_application_leaves_room_for_the_pending_offsets_of_another() {
    // Each offset of `shop` counts 48 bytes.
    let leader = &mut leader_with(Limit::PendingOffsetBytes, 48 * 50);
    let call = |name: &str, id: i64| GroupCall::CommitInTransaction {
        identity: Identity::default(),
        generation: -1,
        offsets: vec![(partition(1, 0), Offset::default())],
        ticket: Ticket { id: name.into(), producer: Producer { id, epoch: 0 }, number: 1 },
    };
    assert_eq!(fill(leader, "shop", call), (40, Error::ShareExceeded(Limit::PendingOffsetBytes)));
    assert_eq!(fill(leader, "shopping", |name, id| call(name, 100 + id)), (3, Error::TooManyPendingOffsets));
}

#[test]
fn an_application_at_its_share_of_transactional_ids_gets_more_after_an_hour() {
    let shard = &mut leader_with(Limit::TransactionalIds, 20).shard;
    let applications = applications();
    let check = |shard: &Shard, owner: &str, id: &str| {
        shard.state.check_transactional_id_share(applications.named(owner).unwrap(), id)
    };
    for number in 0..16 {
        let id = format!("shop.{number}");
        assert_eq!(check(shard, "shop", &id), Ok(()));
        let step = Step::Init { timeout_ms: 1_000, current: None, spare_id: Some(number) };
        shard.apply(START_MS, Command::Transact { id, step });
    }
    assert_eq!(check(shard, "shop", "shop.new"), Err(Error::ShareExceeded(Limit::TransactionalIds)));
    assert_eq!([check(shard, "shop", "shop.0"), check(shard, "shopping", "shopping.0")], [Ok(()); 2]);
    shard.apply(START_MS, Command::Sweep { now_ms: START_MS + EARLY_TRANSACTIONAL_ID_EXPIRY_MS + 1 });
    assert_eq!(check(shard, "shop", "shop.new"), Ok(()));
}

#[test]
fn the_producers_of_all_topics_of_an_application_count_together() {
    let shard = &mut leader_with(Limit::Producers, 200).shard;
    let names = ["shopping", "user", "shop.a", "shop.b", "shop.c"];
    let creations = names.map(|name| CatalogChange::Create { topic: new_topic(name, 1), salt: 1 });
    shard.apply(START_MS, Command::Catalog(creations.into()));
    let Answer::Catalog(catalog) = shard.state.query(&Query::Catalog) else { unreachable!() };
    let append = |name: &str, producer: i64| Append {
        partition: catalog.topic(name).unwrap().partition(0).unwrap().1,
        batch: Batch { producer, epoch: 0, sequence: 0, ..Batch::plain(0) }.sent(),
        first_new_producer: 0,
        ticket: None,
    };
    for (name, count) in names.into_iter().zip([20, 20, 64, 64]) {
        assert!(!shard.state.has_many_producers());
        shard.apply(START_MS, Command::Append((0..count).map(|it| append(name, it)).collect()));
    }
    assert!(shard.state.has_many_producers());
    let check = |appends: &[Append]| shard.state.check_producer_shares(&applications(), &catalog, appends);
    let exceeded = Some(Error::ShareExceeded(Limit::Producers));
    assert_eq!(check(&names.map(|name| append(name, 99))), [None, None, exceeded, exceeded, None]);
    assert_eq!(check(&[append("shop.a", 0), append("shop.a", -1)]), [None, None]);
}
