//! Tests the retirement (permanent removal) of a site while participants decide a three-phase commit without
//! the coordinator. The randomized tests of retirement are in the module `storms`.

use quorate_commit::{
    Age, Body, Decision, Event, FINAL_FLOOR, Message, Paper, Protocol, Record, Retirement, SiteId,
    Termination, TxnId,
};

use crate::common::config;
use crate::common::store::work;
use crate::common::world::{Packet, World};

const COORDINATOR: SiteId = SiteId(1);
const RETIRING: SiteId = SiteId(2);
const TXN: TxnId = TxnId { epoch: 1, coordinator: COORDINATOR, number: 1 };

/// Runs a three-phase commit, and drops all acknowledgements of the coordinator's pre-commit. Stops just
/// before delivering the first message for which `is_awaited` returns true.
fn run_until(is_awaited: impl Fn(&Packet) -> bool) -> World<Paper> {
    let mut world = World::new(3, 1, config);
    let works = world.ids().into_iter().map(|site| (site, work("put a 1"))).collect();
    world.begin(TXN, Age(1), Protocol::ThreePhase(Termination::Quorum), works).unwrap();
    for _ in 0..10_000 {
        match world.net.first().cloned() {
            Some(packet) if is_awaited(&packet) => return world,
            Some(packet) if matches!(packet.message.body, Body::PreAck { ballot } if ballot.round == 0) => {
                world.net.remove(0);
            }
            Some(_) => world.deliver(0).unwrap(),
            None if world.ids().into_iter().any(|site| world.sync(site).unwrap()) => {}
            None => world.tick().unwrap(),
        }
    }
    panic!("the message is never sent");
}

fn restart(world: &mut World<Paper>) {
    world.restart(COORDINATOR, 0).unwrap();
    world.step(COORDINATOR, 0, Event::Drive(true)).unwrap();
}

fn run_on(world: &mut World<Paper>) {
    for _ in 0..400 {
        world.step(RETIRING, 0, Event::Floor(FINAL_FLOOR)).unwrap();
        world.stabilize().unwrap();
        world.tick().unwrap();
    }
}

#[test]
fn a_coordinator_that_terminates_its_own_transaction_records_the_commit_first() {
    let mut world = run_until(|it| it.to == RETIRING && matches!(it.message.body, Body::Decision(_)));
    assert_eq!(world.net[0].from, COORDINATOR);
    world.crash(COORDINATOR, 0);
    run_on(&mut world);
    restart(&mut world);
    run_on(&mut world);
    assert!(matches!(world.site(COORDINATOR).unwrap().fate(TXN), Some(Decision::Commit { .. })));
}

#[test]
fn a_commit_that_is_kept_for_a_removed_coordinator_does_not_hold_up_a_retirement() {
    let mut world = run_until(|it| matches!(it.message.body, Body::Query { .. }));
    world.crash(COORDINATOR, 0);
    run_on(&mut world);
    assert_eq!(world.site(RETIRING).unwrap().retirement(), Retirement::Draining);
    world.removed = Some(COORDINATOR);
    run_on(&mut world);
    assert_eq!(world.site(RETIRING).unwrap().retirement(), Retirement::Complete);
}

#[test]
fn a_late_abort_from_a_site_that_has_forgotten_does_not_override_the_commit() {
    let mut world = run_until(|it| it.to == RETIRING && matches!(it.message.body, Body::Decision(_)));
    // Crash the coordinator, and drop the `Resolve` record that it wrote as a participant.
    world.crash(COORDINATOR, 0);
    world.places.get_mut(&COORDINATOR).unwrap().log.retain(|it| !matches!(it, Record::Resolve { .. }));
    restart(&mut world);
    let message = Message { txn: TXN, body: Body::Decision(Decision::Abort) };
    world.hand_over(Packet { from: RETIRING, to: COORDINATOR, message }).unwrap();
    run_on(&mut world);
    assert!(matches!(world.site(COORDINATOR).unwrap().fate(TXN), Some(Decision::Commit { .. })));
}

#[test]
fn a_retiring_coordinator_remembers_its_own_part_until_the_decision_is_recorded() {
    let mut world = run_until(|it| it.to == COORDINATOR && matches!(it.message.body, Body::Decision(_)));
    world.step(COORDINATOR, 0, Event::Floor(FINAL_FLOOR)).unwrap();
    world.deliver(0).unwrap();
    world
        .places
        .get_mut(&COORDINATOR)
        .unwrap()
        .proposed
        .retain(|(_, it)| !matches!(it, Record::Decide { .. }));
    world.sync(COORDINATOR).unwrap();
    world.net.clear();
    world.crash(COORDINATOR, 0);
    restart(&mut world);
    run_on(&mut world);
    assert!(matches!(world.site(SiteId(3)).unwrap().fate(TXN), Some(Decision::Commit { .. })));
}
