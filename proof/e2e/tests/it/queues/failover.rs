//! What clients see when members are killed, stopped or suspended.

use quorate_harness::Cluster;

use super::load::Load;
use super::{CONNECTION_FORCED, assert_holds, await_count, await_state, connect, exclusive, fill};
use super::{leader, others, start};

#[test]
fn confirmed_messages_survive_kills_and_stops() {
    let mut cluster = start(3);
    connect(&cluster, 0);
    let dead = the_death_of_the_leader_is_only_a_pause(&mut cluster, "first");
    cluster.restart(dead);
    a_stop_closes_connections_and_returns_deliveries(&mut cluster);
    nothing_confirmed_is_lost_when_all_are_killed(&mut cluster);
}

/// Returns the member that it has killed.
fn the_death_of_the_leader_is_only_a_pause(cluster: &mut Cluster, queue: &str) -> usize {
    await_state(cluster, 0, "healthy");
    let victim = leader(cluster);
    let [publisher, consumer] = others(victim);
    let held = &format!("{queue}-held");
    let mut holder = connect(cluster, publisher);
    fill(&mut holder, held, &["held"]);
    let tag = holder.get(held).expect("an answer").expect("a message").tag;
    let load = Load::start(cluster, queue, &[publisher], &[consumer]);
    cluster.kill(victim);
    assert_eq!(load.finish().check_undisturbed(), Ok(()), "{queue}");
    holder.ack(tag).and_then(|()| holder.requeue_all()).expect("the tag is still valid");
    assert_holds(&mut holder, held, &[]);
    assert_holds(&mut holder, queue, &[]);
    victim
}

fn a_stop_closes_connections_and_returns_deliveries(cluster: &mut Cluster) {
    await_state(cluster, 0, "healthy");
    let stopped = leader(cluster);
    let mut client = connect(cluster, stopped);
    fill(&mut client, "stop", &["held", "ready"]);
    client.get("stop").expect("an answer");
    cluster.stop(stopped);
    let failure = client.delivery().expect_err("the connection ends");
    assert_eq!(failure.code(), CONNECTION_FORCED, "{failure}");
    assert_holds(&mut connect(cluster, others(stopped)[0]), "stop", &["held*", "ready"]);
    cluster.restart(stopped);
}

fn nothing_confirmed_is_lost_when_all_are_killed(cluster: &mut Cluster) {
    let mut client = connect(cluster, 1);
    fill(&mut client, "kept", &["acknowledged", "held", "ready"]);
    let tag = client.get("kept").expect("an answer").expect("a message").tag;
    client.ack(tag).and_then(|()| client.get("kept")).expect("an answer");
    client.call(exclusive("own")).expect("a queue");
    let load = Load::start(cluster, "busy", &[0, 1, 2], &[2, 0, 1]);
    (0..3).for_each(|at| cluster.kill(at));
    cluster.start_all();
    assert_eq!(load.finish().check(), Ok(()));
    let mut client = connect(cluster, 0);
    assert_holds(&mut client, "kept", &["held*", "ready"]);
    assert_eq!(client.count("own").expect_err("the exclusive queue is gone").code(), Some(404));
}

/// The member stays down, so the leader must end its feed.
#[test]
fn the_deliveries_and_exclusive_queues_of_a_dead_member_are_released() {
    let mut cluster = start(3);
    let mut survivor = connect(&cluster, 0);
    fill(&mut survivor, "work", &["first", "second", "third"]);
    let mut client = connect(&cluster, 1);
    client.call(exclusive("own")).and_then(|_| client.put("own", "private")).expect("confirmed");
    client.consume("work", 2).expect("a consumer");
    await_count(&mut survivor, "work", 1);
    assert_eq!(survivor.call(exclusive("own")).expect_err("its owner lives").code(), Some(405));

    cluster.kill(1);
    // A client that recovers automatically declares its queue again at once.
    let mut client = connect(&cluster, 2);
    client.call(exclusive("own")).expect("the declaration waits for the end of the old connection");
    assert_holds(&mut client, "own", &[]);
    assert_holds(&mut client, "work", &["first*", "second*", "third"]);
}

mod long {
    use std::thread::sleep;
    use std::time::Duration;

    use super::*;

    #[test]
    fn clients_of_other_members_notice_nothing_of_twenty_dead_leaders() {
        let mut cluster = start(3);
        connect(&cluster, 0);
        for round in 0..20 {
            let dead = the_death_of_the_leader_is_only_a_pause(&mut cluster, &format!("round-{round}"));
            cluster.restart(dead);
        }
    }

    #[test]
    fn clients_that_reconnect_lose_nothing_while_members_are_killed_in_turn() {
        let mut cluster = start(5);
        let load = Load::start(&cluster, "work", &[0, 1, 2, 3, 4], &[0, 2, 4, 1, 3]);
        for at in (0..5).cycle().take(10) {
            cluster.kill(at);
            cluster.restart(at);
            load.await_progress();
        }
        let history = load.finish();
        assert_eq!(history.check(), Ok(()));
        assert!(history.check_undisturbed().is_err(), "no kill has hit a client");
    }

    #[test]
    fn a_hung_leader_loses_its_deliveries_and_cannot_acknowledge_them_later() {
        let cluster = start(3);
        connect(&cluster, 0);
        await_state(&cluster, 0, "healthy");
        let hung = leader(&cluster);
        let [publisher, consumer] = others(hung);
        let mut client = connect(&cluster, hung);
        fill(&mut client, "held", &["held"]);
        let tag = client.get("held").expect("an answer").expect("a message").tag;
        let load = Load::start(&cluster, "work", &[publisher], &[consumer]);

        cluster.hang(hung, true);
        load.await_progress();
        await_count(&mut connect(&cluster, consumer), "held", 1);
        client.ack(tag).expect("sent");
        cluster.hang(hung, false);
        let failure = client.sync().expect_err("the connection ends");
        assert_eq!(failure.code(), CONNECTION_FORCED, "{failure}");
        assert_eq!(load.finish().check_undisturbed(), Ok(()));
        assert_holds(&mut connect(&cluster, hung), "held", &["held*"]);
    }

    /// The follower runs for less than a tick at a time, as if it were overloaded. That goes on for longer
    /// than the leader waits for a silent member.
    #[test]
    fn a_slow_follower_keeps_its_connections_and_deliveries() {
        let cluster = start(3);
        connect(&cluster, 0);
        await_state(&cluster, 0, "healthy");
        let [slow, _] = others(leader(&cluster));
        let mut client = connect(&cluster, slow);
        fill(&mut client, "held", &["held"]);
        let tag = client.get("held").expect("an answer").expect("a message").tag;
        for _ in 0..32 {
            cluster.hang(slow, true);
            sleep(Duration::from_millis(750));
            cluster.hang(slow, false);
            sleep(Duration::from_millis(40));
        }
        client.ack(tag).and_then(|()| client.requeue_all()).expect("the connection is still open");
        assert_holds(&mut client, "held", &[]);
    }
}
