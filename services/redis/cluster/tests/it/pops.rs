//! Clients that are closed before they have got what they have popped.

use quorate_resp::split_request;

use crate::world::World;

/// Closes a client, and undoes its pops.
fn abandon(world: &mut World, client: usize) {
    world.routers[client].abandon();
    world.stalled.clear();
    world.settle();
    assert!(world.closed.contains(&client) && world.routers[client].output().is_empty());
    for request in world.routers[client].take_pops().into_returns() {
        let mut args = Vec::new();
        split_request(&request, &mut args);
        let shard = [b"b", b"c", b"a"].iter().position(|key| args[4] == *key).unwrap();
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
