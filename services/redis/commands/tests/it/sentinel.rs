//! Sentinel's events, and the roles that clients verify.

use std::sync::{Arc, Mutex};

use quorate_commands::{ClientId, Environment, Facts, Origin, Response};

use crate::common::{Driver, OPERATOR, show_all};

/// The first client after the operator has its socket at the leader. All later ones are at followers.
const AT_LEADER: ClientId = OPERATOR + 1;

const SWITCH: &str = "['message' '+switch-master' 'jobs b 1 a 1']";

/// The cache `jobs`, whose leader has moved from the host `b` to `a`.
#[derive(Clone, Default)]
struct Members(Arc<Mutex<Facts>>);

impl Members {
    fn set(&self, replicas: &[&str], unreachable: &[&str]) {
        let addresses = |hosts: &[&str]| Vec::from_iter(hosts.iter().map(|host| (host.to_string(), 1)));
        *self.0.lock().unwrap() = Facts {
            name: "jobs".into(),
            address: ("a".into(), 1),
            replicas: addresses(replicas),
            unreachable: addresses(unreachable),
            ..Facts::default()
        };
    }
}

impl Environment for Members {
    fn facts(&self) -> Facts {
        self.0.lock().unwrap().clone()
    }

    fn previous_leader(&self) -> Option<(String, u16)> {
        Some(("b".into(), 1))
    }

    fn address_behind(&self, link: u64) -> Option<(String, u16)> {
        Some((["a", "b", "c"][link as usize].into(), 1))
    }

    fn is_connected_here(&self, client: ClientId) -> bool {
        client <= AT_LEADER
    }
}

fn start() -> (Driver, Members) {
    let members = Members::default();
    members.set(&["b", "c"], &[]);
    let mut driver = Driver::in_environment(Box::new(members.clone()));
    assert_eq!(driver.ask(OPERATOR, "CONFIG SET requirepass ''"), "OK");
    assert_eq!(connect(&mut driver, "x:1", "ioredis"), AT_LEADER);
    (driver, members)
}

fn connect(driver: &mut Driver, address: &str, library: &str) -> ClientId {
    let client = driver.connect_from(Origin { address: address.into(), ..Origin::default() });
    assert_eq!(driver.ask(client, &format!("CLIENT SETINFO LIB-NAME '{library}'")), "OK");
    client
}

/// Returns a new subscriber, and the messages that it gets at once.
fn subscribe(driver: &mut Driver, library: &str, line: &str) -> (ClientId, String) {
    let client = connect(driver, "x:2", library);
    driver.ask(client, line);
    (client, show_all(&driver.pushes(client)))
}

/// Also checks that all three commands agree.
fn sees_replica(driver: &mut Driver, client: ClientId) -> bool {
    let is_replica = driver.ask(client, "ROLE").starts_with("['slave' 'a' 1 'connected'");
    assert_eq!(driver.ask(client, "INFO replication").contains("role:slave"), is_replica);
    assert_eq!(driver.ask(client, "HELLO").contains("'role' 'replica'"), is_replica);
    is_replica
}

#[test]
fn only_a_program_that_has_asked_for_the_replicas_finds_them() {
    let (mut driver, _) = start();
    let same = connect(&mut driver, "x:2", "ioredis(bullmq)");
    let clients =
        [AT_LEADER, same, connect(&mut driver, "y:2", "ioredis"), connect(&mut driver, "x:3", "GlidePy")];
    let roles = |driver: &mut Driver| clients.map(|client| sees_replica(driver, client));
    assert_eq!(roles(&mut driver), [false; 4]);
    assert!(driver.ask(AT_LEADER, "ROLE").ends_with(" []]"));
    driver.ask(AT_LEADER, "SENTINEL REPLICAS jobs");
    assert_eq!(roles(&mut driver), [false, true, false, false]);
    assert!(driver.ask(AT_LEADER, "ROLE").contains("[['b' '1'"));
    assert!(driver.ask(AT_LEADER, "INFO").contains("slave1:ip=c,port=1,"));
    assert!(!driver.ask(AT_LEADER, "INFO").contains("mem_clients_slaves"), "nothing measures it");
    assert_eq!(driver.ask(same, "SET a 1"), "OK");
    driver.advance(60_000);
    assert_eq!(roles(&mut driver), [false; 4]);

    driver.ask(OPERATOR, "CONFIG SET roles actual");
    assert_eq!(roles(&mut driver), [false, true, true, true]);
    driver.ask(OPERATOR, "CONFIG SET roles master");
    assert_eq!(driver.ask(same, "SENTINEL REPLICAS jobs"), "[]");
    assert_eq!(roles(&mut driver), [false; 4]);
}

#[test]
fn a_subscriber_hears_of_a_switch_even_after_a_gap() {
    let (mut driver, members) = start();
    let (client, _) = subscribe(&mut driver, "jedis", "SUBSCRIBE +switch-master +slave");
    let (mixed, _) = subscribe(&mut driver, "jedis", "SUBSCRIBE +switch-master news");
    members.set(&["b", "c"], &["b"]);
    driver.change_leader_after(3, "PUBLISH news missed");
    let replica = "['message' '+slave' 'slave c:1 c 1 @ jobs a 1']";
    assert_eq!(show_all(&driver.pushes(client)), format!("{SWITCH} {replica}"));
    driver.ask(mixed, "PING");
    assert!(driver.is_closed(mixed));

    driver.ask(client, "PING");
    driver.change_leader_after(4, "PING");
    assert_eq!(show_all(&driver.pushes(client)), replica, "the leader has succeeded itself");
    driver.engine.run(client, b"", 0, driver.conditions).unwrap();
    let Some(Response::Answer(answer)) = driver.engine.responses().next().map(|it| it.response) else {
        panic!("no answer");
    };
    assert!(answer.is_tracking && !answer.is_subscribed, "the connection must outlive a lost leader");
}

#[test]
fn a_late_subscription_hears_of_the_switch_without_a_loop() {
    let (mut driver, _) = start();
    let line = "SUBSCRIBE +switch-master +slave";
    for expected in [SWITCH, ""] {
        driver.ask(AT_LEADER, "SENTINEL GET-MASTER-ADDR-BY-NAME jobs");
        assert_eq!(subscribe(&mut driver, "ioredis", line).1, expected);
    }
    assert_eq!(subscribe(&mut driver, "jedis", line).1, SWITCH);
    assert!(subscribe(&mut driver, "Lettuce(spring)", "PSUBSCRIBE *").1.contains("'*' '+switch-master'"));
    assert_eq!(subscribe(&mut driver, "redis-py", "PSUBSCRIBE * *-*").1, "");
    driver.advance(60_000);
    assert_eq!(subscribe(&mut driver, "jedis", line).1, "");
}

#[test]
fn changes_of_replicas_and_sentinels_are_published_once() {
    let (mut driver, members) = start();
    let (client, _) = subscribe(&mut driver, "node-redis", "PSUBSCRIBE [-+]sdown +slave +sentinel");
    let mut check = |replicas: &[&str], down: &[&str], expected: &[&str]| {
        members.set(replicas, down);
        driver.advance(driver.engine.wake_ms(driver.conditions).unwrap() - driver.conditions.monotonic_ms);
        let pushes = driver.pushes(client);
        let text = show_all(&pushes);
        assert!(pushes.len() == expected.len() && expected.iter().all(|it| text.contains(it)), "{text}");
        for query in ["SENTINEL REPLICAS jobs", "SENTINEL SENTINELS jobs"] {
            assert_eq!(driver.ask(OPERATOR, query).matches("s-down-time").count(), down.len());
        }
    };
    check(&["b", "c"], &["b"], &["'+sdown' 'slave b:1 b 1 @ jobs a 1'", "'+sdown' 'sentinel "]);
    check(&["b", "c"], &["b"], &[]);
    check(&["b", "c"], &[], &["'-sdown' 'slave b:1", "'-sdown' 'sentinel "]);
    check(&["b", "c", "d"], &[], &["'+slave' 'slave d:1", "'+sentinel' 'sentinel "]);
    check(&["b", "d"], &[], &["'+sdown' 'slave c:1", "'+sdown' 'sentinel "]);
    driver.disconnect(client);
    assert_eq!(driver.engine.wake_ms(driver.conditions), None);
}

#[test]
fn a_client_cannot_publish_an_event() {
    let (mut driver, _) = start();
    assert!(driver.ask(AT_LEADER, "PUBLISH +switch-master 'jobs a 1 z 1'").contains("is reserved"));
    assert_eq!(driver.ask(AT_LEADER, "PUBLISH +15550100 hello"), "0");
}

#[test]
fn the_subscription_of_lettuce_outlives_the_leader() {
    let (mut driver, _) = start();
    let line = "SUBSCRIBE +elected-leader +reset-master +switch-master +slave +sdown -sdown fix-slave-config \
                +convert-to-slave +role-change failover-end failover-end-for-timeout +sentinel -odown";
    let (lettuce, _) = subscribe(&mut driver, "Lettuce", line);
    let (ordinary, _) = subscribe(&mut driver, "Lettuce", "SUBSCRIBE failover-end");
    driver.change_leader_after(3, "PUBLISH failover-end missed");
    assert!(show_all(&driver.pushes(lettuce)).starts_with(SWITCH));
    driver.ask(ordinary, "PING");
    assert!(driver.is_closed(ordinary));
}

#[test]
fn a_sentinel_with_a_host_name_lists_only_the_others() {
    let (mut driver, _) = start();
    let at_follower = connect(&mut driver, "x:2", "jedis");
    driver.engine.set_link(at_follower, 1);
    let ids = [AT_LEADER, at_follower].map(|client| driver.ask(client, "SENTINEL MYID"));
    for (client, expected) in [(AT_LEADER, [false, true]), (at_follower, [true, false])] {
        let listed = driver.ask(client, "SENTINEL SENTINELS jobs");
        assert_eq!(ids.each_ref().map(|id| listed.contains(id)), expected, "{listed}");
    }
}
