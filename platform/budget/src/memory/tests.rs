//! Tests who gets the memory of a budget, and who loses it.

use super::*;
use crate::{Direction, Timeouts};

fn client(standing: Standing) -> Client {
    let client = Client::new(Timeouts { queue: Duration::from_millis(1), ..Timeouts::default() });
    client.set_standing(standing);
    client
}

#[tokio::test]
async fn strangers_leave_the_rest_to_known_clients() {
    let (budget, stranger, known) =
        (Budget::new("tests", 80), client(Standing::Stranger), client(Standing::Known));
    let mut held = budget.acquire(&stranger, 1_000).await.expect("all of the share");
    assert_eq!(budget.acquire(&stranger, 1).await.map(drop), Err(Exhausted("tests")));
    let _rest = budget.acquire(&known, 70).await.expect("the rest");
    assert_eq!(budget.usage(), Usage { used: 80, limit: 80, refusals: 1, evictions: 0 });
    held.shrink_to(4);
    assert!(budget.try_acquire(&stranger, 7).is_err() && budget.try_acquire(&stranger, 6).is_ok());
}

#[test]
fn what_is_optional_takes_half_at_most() {
    let (budget, known) = (Budget::new("tests", 80), client(Standing::Known));
    let held: Vec<_> = (0..8).map_while(|_| budget.acquire_spare(&known, 10)).collect();
    assert_eq!(held.len(), 4);
}

#[test]
fn a_part_and_the_rest_cannot_use_each_other_up() {
    let rest = Budget::new("tests", 80);
    let part = rest.set_aside("part", 20);
    let known = client(Standing::Known);
    let fill = |budget: &Budget| Vec::from_iter((0..9).map_while(|_| budget.acquire_now(&known, 10)));
    assert_eq!([fill(&rest), fill(&part)].map(|held| held.len()), [6, 2]);
    assert_eq!([fill(&part), fill(&rest)].map(|held| held.len()), [5, 3]);
}

#[test]
fn only_stalled_holders_are_ended_and_no_known_one_for_a_stranger() {
    let budget = Budget::new("tests", 80);
    let clients = [Standing::Known, Standing::Known, Standing::Stranger].map(client);
    let _held = clients.each_ref().map(|client| budget.try_acquire(client, 10).expect("room"));
    let now = Instant::now();
    clients[1..].iter().for_each(|client| client.set_behind_since(Direction::ToClient, Some(now)));
    let ended_after = |waiter, seconds| {
        budget.evict(waiter, 80, now + Duration::from_secs(seconds));
        clients.each_ref().map(Client::is_ended)
    };
    assert_eq!(ended_after(Standing::Known, 1), [false, false, false]);
    assert_eq!(ended_after(Standing::Stranger, 30), [false, false, true]);
    assert_eq!(ended_after(Standing::Known, 30), [false, true, true]);
}

#[tokio::test]
async fn a_request_that_waits_gets_what_a_stalled_one_held() {
    let timeouts = Timeouts { contended_stranger: Duration::ZERO, ..Timeouts::default() };
    let (budget, stalled) = (Budget::new("tests", 80), Client::new(timeouts));
    let held = budget.try_acquire(&stalled, 10).expect("room");
    stalled.set_behind_since(Direction::FromClient, Some(Instant::now()));
    tokio::spawn(async move {
        stalled.ended().await;
        drop(held);
    });
    assert!(budget.acquire(&Client::default(), 10).await.is_ok());
}

#[test]
fn readers_that_lag_briefly_give_what_is_needed_and_keep_a_quarter() {
    let budget = Budget::new("tests", 80);
    let clients = [Standing::Known; 8].map(client);
    let _held = clients.each_ref().map(|client| budget.try_acquire(client, 10).expect("room"));
    let now = Instant::now();
    clients[1..].iter().for_each(|client| client.set_behind_since(Direction::ToClient, Some(now)));
    clients[0].set_behind_since(Direction::FromClient, Some(now));
    let ended_after = |waiter, lag| {
        budget.evict(waiter, 30, now + lag);
        clients.iter().filter(|client| client.is_ended()).count()
    };
    assert_eq!(ended_after(Standing::Known, CROWD_LAG / 2), 0);
    assert_eq!(ended_after(Standing::Stranger, CROWD_LAG), 0);
    assert_eq!([(); 3].map(|()| ended_after(Standing::Known, CROWD_LAG)), [3, 5, 5]);
    assert!(!clients[0].is_ended());
}

#[tokio::test]
async fn a_tenant_leaves_a_quarter_to_the_others() {
    let budget = Budget::new("tests", 80);
    let known = client(Standing::Known);
    let fill = |name| Vec::from_iter((0..9).map_while(|_| budget.tenant(name).acquire_now(&known, 10)));
    let mut greedy = fill("greedy");
    assert!(budget.tenant("greedy").acquire(&known, 10).await.is_err());
    assert_eq!([greedy.len(), fill("other").len()], [6, 2]);
    greedy[0].shrink_to(3);
    assert_eq!(budget.tenants(), [("greedy".to_owned(), 53)]);
    assert_eq!(budget.usage(), Usage { used: 53, limit: 80, refusals: 1, evictions: 0 });
    drop(greedy);
    assert_eq!((budget.usage().used, budget.0.tenants.lock().len()), (0, 0));
}

#[tokio::test]
async fn a_small_request_waits_for_only_one_of_many_large_ones() {
    let budget = Budget::new("tests", 80);
    let known = Client::default();
    known.set_standing(Standing::Known);
    let held = budget.acquire_now(&known, 80);
    let order = Mutex::new(Vec::new());
    let request = async |bytes| {
        let _lease = budget.acquire(&known, bytes).await.expect("its turn");
        order.lock().push(bytes);
    };
    tokio::join!(request(80), request(80), request(80), request(5), async { drop(held) });
    assert_eq!(*order.lock(), [80, 5, 80, 80]);
}
