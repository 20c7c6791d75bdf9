//! Plays scripts of three clients, `a`, `b` and `c`, whose expectations are the answers of Redis 7.2.

use quorate_commands::{ClientId, Outgoing};
use quorate_resp::encode_request;

use crate::common::{Driver, show_all, words};

const NAMES: [&str; 3] = ["a", "b", "c"];

pub fn three_clients() -> (Driver, [ClientId; 3]) {
    let mut driver = Driver::new();
    let clients = NAMES.map(|_| driver.connect());
    (driver, clients)
}

/// Each line has a client, its requests, and after `=>` all that anybody receives. `$a` is the id of `a`.
/// The script is played twice, the second time with a new leader for each line.
#[track_caller]
pub fn play(script: &str) {
    for changes_leader in [false, true] {
        let (mut driver, clients) = three_clients();
        for line in script.replace("$a", &clients[0].to_string()).lines() {
            let (action, expected) = line.split_once("=>").unwrap();
            let (name, requests) = action.trim().split_once(' ').unwrap();
            match NAMES.iter().position(|known| *known == name) {
                Some(at) if requests == "HELLO 3" => drop(driver.ask(clients[at], requests)),
                Some(at) => requests.split(';').for_each(|it| driver.send(clients[at], &words(it))),
                None => driver.advance(requests.parse().unwrap()),
            }
            let received = NAMES.iter().zip(clients).filter_map(|(name, client)| {
                let mut frames = driver.replies(client);
                frames.extend(driver.pushes(client));
                (!frames.is_empty()).then(|| format!("{name}: {}", show_all(&frames)))
            });
            assert_eq!(received.collect::<Vec<_>>().join(" | "), expected.trim(), "{action}");
            if changes_leader {
                driver.change_leader();
            }
        }
        driver.assert_replicated();
    }
}

/// Runs requests as one call, and returns the responses without a commit.
pub fn run(driver: &mut Driver, client: ClientId, line: &str, waited_ms: u64) -> Vec<Outgoing> {
    let mut requests = Vec::new();
    line.split(';').for_each(|request| encode_request(&words(request), &mut requests));
    driver.engine.run(client, &requests, waited_ms, driver.conditions).unwrap();
    driver.engine.responses().collect()
}
