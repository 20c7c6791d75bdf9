//! No setting is accepted and ignored.

use quorate_commands::{Engine, Environment, Facts};
use quorate_protocol::Random;
use quorate_table::Table;

use crate::common::{Driver, OPERATOR};

#[test]
fn the_timeout_spares_active_blocked_and_subscribed_clients() {
    let mut driver = Driver::new();
    let clients = [(); 4].map(|()| driver.connect());
    assert_eq!(driver.ask(clients[0], "CONFIG SET timeout 70"), "OK");
    driver.ask(clients[1], "BLPOP list 0");
    driver.ask(clients[2], "SUBSCRIBE news");
    driver.advance(69_000);
    assert!(!driver.is_closed(clients[0]));
    driver.ask(clients[3], "PING");
    driver.advance(2_000);
    assert_eq!(clients.map(|client| driver.is_closed(client)), [true, false, false, false]);
}

#[test]
fn a_fixed_threshold_reports_its_true_value() {
    let mut driver = Driver::new();
    assert_eq!(driver.ask(OPERATOR, "CONFIG SET list-compress-depth 2"), "OK");
    assert_eq!(driver.ask(OPERATOR, "CONFIG GET list-compress-depth"), "['list-compress-depth' '0']");
    assert_eq!(driver.engine.settings().unmet, "list-compress-depth is 0, not 2");
    driver.ask(OPERATOR, "CONFIG SET list-compress-depth 0");
    assert_eq!(driver.engine.settings().unmet, "");
}

#[test]
fn what_an_old_leader_would_ignore_waits_for_the_upgrade() {
    struct Upgrading;

    impl Environment for Upgrading {
        fn facts(&self) -> Facts {
            Facts { has_old_members: true, ..Facts::default() }
        }
    }

    let mut driver = Driver::locked();
    driver.engine = Engine::new(Table::new([3, 4]), Box::new(Upgrading), Random::new(1));
    driver.change_leader();
    assert!(driver.ask(OPERATOR, "CONFIG SET timeout 70").contains("level 7"));
    assert!(driver.ask(OPERATOR, "CONFIG SET roles actual").contains("level 7"));
    assert_eq!(driver.ask(OPERATOR, "CONFIG SET timeout 0 latency-tracking no slowlog-max-len 5"), "OK");
}
