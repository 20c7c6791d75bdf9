//! Clients that are closed before they have got what they have popped.

use quorate_resp::split_request;

use crate::world::World;

/// Closes a client, and undoes its pops.
fn abandon(world: &mut World, client: usize) {
    world.routers[client].abandon();
    world.stalled.clear();
    world.settle();
    assert!(world.closed.contains(&client) && world.routers[client].output().is_empty());
    for next in world.routers[client].take_pops().into_returns() {
        let request = next.encode(world.random.below(u64::MAX), 1);
        let mut args = Vec::new();
        split_request(&request, &mut args);
        let shard = [b"b", b"c", b"a"].iter().position(|key| args[6] == *key).unwrap();
        assert!(world.operate(shard, &request).starts_with(b":"));
    }
}

#[test]
fn replies_in_the_output_and_those_that_wait_for_their_turn_are_given_back() {
    let mut world = World::new(true);
    world.check(1, "RPUSH a 1 2 3 4 5; LPOP a", "5; 1");
    world.stalled.insert(1);
    world.send(1, "LPOP a; GET c; LPOP a; RPOP a");
    world.settle();
    world.check(2, "LRANGE a 0 -1", "[4]");
    abandon(&mut world, 1);
    world.check(2, "LRANGE a 0 -1", "[2 3 4 5]");
}

#[test]
fn a_pop_that_is_on_its_way_is_awaited() {
    let mut world = World::new(true);
    world.check(1, "RPUSH a job", "1");
    world.stalled.insert(2);
    world.check(1, "BRPOP a 0", "");
    abandon(&mut world, 1);
    world.check(2, "LRANGE a 0 -1", "[job]");
}

#[test]
fn a_client_that_winds_down_gets_what_it_has_taken_behind_an_unanswered_request() {
    let mut world = World::new(true);
    world.check(1, "SET a job", "OK");
    world.migrate(0, 1);
    world.check(1, "GET b; GETDEL a", "");
    assert!(world.routers[1].owes_reply());
    world.routers[1].wind_down();
    world.check(1, "SET a later", "UNCERTAIN; job");
    assert!(world.closed.contains(&1) && !world.routers[1].owes_reply());
}

#[test]
fn in_a_congestion_nothing_joins_an_unwritten_reply() {
    let mut world = World::new(true);
    world.check(1, "SET a job", "OK");
    world.routers[1].set_congested(true);
    world.check(1, "GETDEL a; GET a", "job");
    world.check(1, "", "nil");
}
