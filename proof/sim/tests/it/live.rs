//! Tests of interactive worlds, which are advanced in steps.

use quorate_sim::{Act, Live, Options, Plan, Plant, Protocol, run};

fn options(protocol: Protocol, seed: u64) -> Options {
    Options { protocol, seed, ..Options::default() }
}

/// Simulates one virtual second, in steps of `step_us`. Returns the number and hash of the events, and the
/// trace.
fn in_steps(options: &Options, step_us: usize) -> ((u64, u64), Vec<u8>) {
    let mut live = Live::new(options);
    for time in (0..1_000_000).step_by(step_us) {
        live.advance(time);
    }
    live.advance(1_000_000);
    (live.digest(), live.take())
}

#[test]
fn the_steps_do_not_matter() {
    for protocol in Protocol::ALL.into_iter().filter(|protocol| !protocol.is_service()) {
        let options = options(protocol, 7);
        let (digest, lines) = in_steps(&options, 1_000_000);
        assert!(digest.0 > 100, "{}: {digest:?}", protocol.name());
        let (again, others) = in_steps(&options, 16_667);
        assert_eq!(again, digest, "{}", protocol.name());
        assert!(others == lines, "{}: other lines", protocol.name());
        let text = String::from_utf8(lines).expect("text");
        assert!(text.contains("\"kind\":\"state\""), "{}", protocol.name());
    }
}

/// Returns options without faults, clients or watchers, so that only the test's own acts affect the world.
fn quiet(protocol: Protocol) -> Options {
    let mut plan = Plan::default();
    plan.allow("none").expect("known");
    plan.set("load.clients=0,load.watchers=0,tick_us=10000,election_ticks=10,heartbeat_ticks=2")
        .expect("known");
    Options { nodes: Some(3), plan, ..options(protocol, 3) }
}

fn said(live: &mut Live) -> String {
    String::from_utf8(live.take()).expect("text")
}

#[test]
fn a_visitor_acts_on_replicas() {
    let mut live = Live::new(&quiet(Protocol::Raft));
    live.advance(2_000_000);
    let before = said(&mut live);
    let leader = (1..=3)
        .find(|node| before.contains(&format!("\"node\":{node},\"kind\":\"role\",\"role\":\"leader\"")));
    let leader = leader.expect("one leads");
    assert!(live.act(&Act::parse(&format!("put {leader} x 7")).expect("an act")));
    live.advance(2_500_000);
    assert!(said(&mut live).contains("\"name\":\"Done\""));
    assert!(live.act(&Act::Crash { node: leader, power: false }));
    live.advance(5_000_000);
    let after = said(&mut live);
    assert!(after.contains("\"role\":\"leader\""), "another one follows: {after}");
    for impossible in ["crash 4", "transfer 1 2 3", "leave 1"] {
        assert!(!live.act(&Act::parse(impossible).expect("an act")), "{impossible}");
    }
    live.judge();
    assert!(!said(&mut live).contains("violation"));
}

#[test]
fn a_visitor_acts_on_sites_and_rings() {
    let mut live = Live::new(&quiet(Protocol::TwoPhase));
    live.advance(2_000_000);
    assert!(live.act(&Act::Transfer { from: 1, to: 2, amount: 30 }));
    live.advance(6_000_000);
    let text = said(&mut live);
    assert!(text.contains("\"name\":\"Committed\"") && text.contains("\"balance\":130"), "{text}");
    let mut live = Live::new(&Options { nodes: Some(6), ..quiet(Protocol::Chord) });
    live.advance(2_000_000);
    assert!(live.act(&Act::LookUp { node: 1, key: 9 }));
    assert!(live.act(&Act::Crash { node: 2, power: false }));
    live.advance(4_000_000);
    assert!(said(&mut live).contains("\"successors\":["));
}

#[test]
fn a_violation_is_reported_once_and_the_world_goes_on() {
    let mut plan = Plan::default();
    plan.set("roll=61").expect("known");
    let plant = Some(Plant::ForgetVoteOnRestart);
    let options = Options { plant, plan, ..options(Protocol::Raft, 5) };
    let mut live = Live::new(&options);
    live.advance(5_000_000);
    let text = said(&mut live);
    let failure = run(&options, None).failure.expect("the same run to its end");
    let line =
        format!("{{\"t\":{},\"kind\":\"violation\",\"property\":\"{}\"", failure.at_us, failure.property);
    assert!(text.contains(&line), "not {line}");
    assert_eq!(text.matches("\"kind\":\"violation\"").count(), 1, "{}", options.command());
    let end = text.lines().last().expect("lines");
    assert!(end.contains("\"t\":49"), "it goes on: {end}");
}
