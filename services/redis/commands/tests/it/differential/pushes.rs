//! Compares all that three clients receive in the scenarios of `pushes.txt`. `$1` is the id of client 1.

use super::request::Request;
use super::servers::{Process, Quorate, Server};
use crate::common::show;

/// Returns what each client has received after each line.
fn play(server: &mut dyn Server, scenario: &str) -> Vec<String> {
    server.reset(1);
    let id = show(&server.call(1, &Request::new("CLIENT ID")));
    server.call(0, &Request::new("HELLO 3"));
    let mut received = Vec::new();
    for line in scenario.lines() {
        let (actor, requests) = line.split_once(' ').unwrap();
        let actor = actor.parse().unwrap();
        requests.replace("$1", &id).split("; ").for_each(|it| server.send(actor, &Request::new(it)));
        let mut frames = [vec![], vec![], vec![]];
        for client in [actor, 0, 1, 2] {
            frames[client].extend(server.receive(client).iter().map(show));
            // Sort pushed messages last, because the driver keeps them apart from replies.
            frames[client].sort_by_key(|frame| frame.starts_with('>'));
        }
        let text = format!("{frames:?}");
        received
            .push(format!("{line} => {}", if line.contains("$1") { text.replace(&id, "$1") } else { text }));
    }
    received
}

#[test]
fn invalidations_and_events_are_those_of_redis() {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    for scenario in include_str!("pushes.txt").split("\n\n") {
        let ours = play(&mut Quorate::new(), scenario);
        ours.iter().zip(play(&mut oracle, scenario)).for_each(|(ours, theirs)| assert_eq!(*ours, theirs));
    }
}
