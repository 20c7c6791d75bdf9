//! A cache whose leader is killed, paused, restarted or drained, or has a wrong clock.

use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_harness::{Cluster, TIMEOUT, wait_until};

use super::client::{Redis, retry};
use super::{leader, placement, setup, start};
use crate::common::program_a_year_ahead;

quorate_harness::under_each_protocol!(no_acknowledged_write_is_lost, maintenance_causes_no_error);

/// A client that appends 0, 1, 2 and so on to a key, through one member. It sends each number only once.
struct Writer {
    at: usize,
    /// Reports whether each write was acknowledged. Dropping this receiver stops the writer.
    progress: Receiver<bool>,
    /// The writer's thread. Joining it yields the outcome of each write.
    thread: JoinHandle<Vec<Result<(), String>>>,
}

impl Writer {
    fn start(cluster: &Cluster, at: usize) -> Writer {
        retry(cluster, at, &format!("DEL log{at}"));
        let port = cluster.cache_port(at);
        let (acknowledged, progress) = channel();
        let thread = std::thread::spawn(move || {
            let mut outcomes = Vec::new();
            let mut connection = None;
            let mut append = |number: usize| {
                let mut redis = connection.take().map_or_else(|| Redis::connect(port), Ok)?;
                let reply = redis.try_call(&format!("APPEND log{at} {number},"))?;
                connection = Some(redis);
                if reply.starts_with('-') { Err(std::io::Error::other(reply)) } else { Ok(()) }
            };
            loop {
                let outcome = append(outcomes.len()).map_err(|error| error.to_string());
                let is_wanted = acknowledged.send(outcome.is_ok()).is_ok();
                outcomes.push(outcome);
                if !is_wanted {
                    return outcomes;
                }
                std::thread::sleep(Duration::from_millis(5));
            }
        });
        let writer = Writer { at, progress, thread };
        writer.await_progress();
        writer
    }

    #[track_caller]
    fn await_progress(&self) {
        self.progress.try_iter().for_each(drop);
        let mut count = 0;
        let mut has_written = || {
            count += self.progress.try_iter().filter(|is_acknowledged| *is_acknowledged).count();
            count >= 10
        };
        wait_until!(has_written(), TIMEOUT, "m{} takes no writes", self.at);
    }

    /// Stops the writer, and checks that its key holds every acknowledged number, and no number twice.
    /// Returns the errors of the writes that failed.
    fn finish(self, cluster: &Cluster) -> Vec<String> {
        self.await_progress();
        drop(self.progress);
        let outcomes = self.thread.join().expect("the writer ends");
        let log = retry(cluster, self.at, &format!("GET log{}", self.at));
        let mut stored = BTreeSet::new();
        for number in log.split_terminator(',') {
            assert!(stored.insert(number.parse::<usize>().expect("a number")), "{number} is there twice");
        }
        for (number, outcome) in outcomes.iter().enumerate() {
            assert!(outcome.is_err() || stored.contains(&number), "{number} is lost");
        }
        outcomes.into_iter().filter_map(Result::err).collect()
    }
}

fn no_acknowledged_write_is_lost(protocol: &str) {
    let mut cluster = start(setup(3).protocol(protocol), "");
    let writers = [0, 1, 2].map(|at| Writer::start(&cluster, at));
    let killed = leader(&cluster);
    cluster.kill(killed);
    writers[(killed + 1) % 3].await_progress();
    cluster.restart(killed);
    writers[killed].await_progress();

    let paused = leader(&cluster);
    cluster.hang(paused, true);
    writers[(paused + 1) % 3].await_progress();
    cluster.hang(paused, false);
    writers[paused].await_progress();

    (0..3).for_each(|at| cluster.kill(at));
    cluster.start_all();
    writers.into_iter().for_each(|writer| _ = writer.finish(&cluster));
}

fn maintenance_causes_no_error(protocol: &str) {
    let mut cluster = start(setup(4).protocol(protocol).with_stable_leader(), "");
    for at in placement(&cluster).1 {
        let writers = [1, 2, 3].map(|step| Writer::start(&cluster, (at + step) % 4));
        cluster.stop(at);
        cluster.restart(at);
        writers.into_iter().for_each(|writer| assert_eq!(writer.finish(&cluster), [""; 0], "m{at} restarts"));
    }
    let drained = leader(&cluster);
    let writers = [0, 1, 2, 3].map(|at| Writer::start(&cluster, at));
    cluster.ok(0, &["node", "drain", &format!("m{drained}")]);
    assert!(!placement(&cluster).1.contains(&drained));
    writers
        .into_iter()
        .for_each(|writer| assert_eq!(writer.finish(&cluster), [""; 0], "m{drained} is drained"));
}

#[test]
fn a_resumed_leader_answers_nothing_stale() {
    for durability in ["sync", "async", "none"] {
        let cluster = start(setup(3), &format!("--durability {durability}"));
        let paused = leader(&cluster);
        let mut redis = Redis::at(&cluster, paused);
        assert_eq!([redis.call("SET a old"), redis.call("GET a")], ["OK", "old"]);
        cluster.hang(paused, true);
        retry(&cluster, (paused + 1) % 3, "SET a new");
        redis.send("GET a").expect("sent");
        cluster.hang(paused, false);
        assert_ne!(redis.receive().unwrap_or_default(), "old", "{durability}");
        assert_eq!(retry(&cluster, paused, "GET a"), "new", "{durability}");
    }
}

#[test]
fn a_leader_that_is_stopped_during_a_read_does_not_answer_it() {
    let cluster = start(setup(3), "");
    retry(&cluster, 0, "SET a old");
    let paused = leader(&cluster);
    let mut redis = Redis::at(&cluster, paused);
    let read =
        |turns: u64| format!("EVAL_RO for\ti=1,ARGV[1]+0\tdo\tend\treturn(redis.call('get','a')) 0 {turns}");
    // The first call stores the script, and so waits for a commit in any case.
    assert_eq!(redis.call(&read(1)), "old");
    // The script grows until it is far from its end when its member is stopped.
    let mut takes_long = |turns: u64| {
        let begun = std::time::Instant::now();
        assert_eq!(redis.call(&read(turns)), "old");
        begun.elapsed() > Duration::from_millis(300)
    };
    let mut sizes = (20..34).map(|exponent| 1 << exponent);
    let turns = sizes.find(|turns| takes_long(*turns) && takes_long(*turns)).expect("a long script");
    redis.send(&read(3 * turns)).expect("sent");
    std::thread::sleep(Duration::from_millis(150));
    cluster.hang(paused, true);
    retry(&cluster, (paused + 1) % 3, "SET a new");
    cluster.hang(paused, false);
    assert_ne!(redis.receive().unwrap_or_default(), "old");
    assert_eq!(retry(&cluster, paused, "GET a"), "new");
}

#[test]
fn a_leader_whose_clock_is_a_year_ahead_expires_nothing() {
    let mut cluster = Cluster::prepare(setup(3));
    let Some(wrapper) = program_a_year_ahead(cluster.home()) else { return };
    cluster.start_all();
    // The choice of leaders depends on the level.
    cluster.await_level();
    super::create(&cluster, "--no-password");
    retry(&cluster, 0, "SET before 1 EX 3600");
    let ahead = leader(&cluster);
    cluster.stop(ahead);
    cluster.set_binary(ahead, &wrapper);
    cluster.restart(ahead);
    wait_until!(leader(&cluster) == ahead, TIMEOUT, "the leadership does not return");
    assert_eq!(retry(&cluster, ahead, "GET before"), "1");
    retry(&cluster, ahead, "SET after 1 EX 3600");
    cluster.stop(ahead);
    for key in ["before", "after"] {
        let left: u64 = retry(&cluster, (ahead + 1) % 3, &format!("TTL {key}")).parse().expect("seconds");
        assert!((3_000..3_700).contains(&left), "{key}: {left}");
    }
}
