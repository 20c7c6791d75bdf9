//! Tests sloppy and hostile HTTP/2 clients. A client that misbehaves may harm only its own streams.
//!
//! The connection must survive every scenario. If a genuine etcd is installed (see [`etcd::find`]), the
//! scenarios are also run against it, and its results are printed for comparison.

mod connection;

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use connection::{
    Connection, DATA, END_STREAM, PADDED, PING, RST_STREAM, SETTINGS, StreamEnd, WINDOW_UPDATE, frame,
    headers, message,
};
use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::etcd::{self, Etcd};
use quorate_harness::raw;

use crate::common::start;

const RANGE: &str = "/etcdserverpb.KV/Range";
const PUT: &str = "/etcdserverpb.KV/Put";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

const TIMEOUT: Duration = Duration::from_secs(20);

/// The name of an environment variable that holds a number of seconds. If it is set,
/// [`watches_survive_cancelled_calls_beside_them`] cancels 1,000 calls a second for that long. Otherwise that
/// test runs 20 iterations without pausing.
const CANCEL_SECONDS: &str = "QUORATE_CANCEL_SECONDS";

/// What a client does on its connection. An error means that the server has closed the connection, or has not
/// answered as expected.
type Scenario = fn(&mut Connection) -> io::Result<()>;

const SCENARIOS: &[(&str, Scenario)] = &[
    ("1,000 calls that are cancelled at once", cancelled_calls),
    ("300 empty DATA frames", empty_data),
    ("padded requests", padding),
    ("100 requests that are never finished", half_open),
    ("calls that are answered before their client has finished", not_half_closed),
    ("40,000 keep-alives at once", keep_alives),
    ("every kind of authority", authorities),
    ("60 kB of metadata", metadata),
    ("3 pings", few_pings),
    ("2,000 settings and window updates", settings),
    ("frames of an unknown type", unknown_frames),
];

fn range(key: &str) -> pb::RangeRequest {
    raw::range(key, "")
}

fn cancelled_calls(connection: &mut Connection) -> io::Result<()> {
    for _ in 0..10 {
        let mut calls = Vec::new();
        for _ in 0..100 {
            let stream = connection.new_stream();
            calls.extend(headers(stream, RANGE, "h", &[]));
            calls.extend(frame(DATA, END_STREAM, stream, &message(&range("k"))));
            calls.extend(frame(RST_STREAM, 0, stream, &8u32.to_be_bytes()));
        }
        connection.send(&calls)?;
    }
    Ok(())
}

fn empty_data(connection: &mut Connection) -> io::Result<()> {
    let stream = connection.new_stream();
    connection.send(&headers(stream, RANGE, "h", &[]))?;
    connection.send(&frame(DATA, 0, stream, &[]).repeat(300))?;
    connection.send(&frame(DATA, END_STREAM, stream, &message(&range("k"))))?;
    answered(connection, stream)
}

fn padding(connection: &mut Connection) -> io::Result<()> {
    for _ in 0..200 {
        let stream = connection.new_stream();
        let padded = [&[100][..], &message(&range("k")), &[0; 100]].concat();
        connection.send(&headers(stream, RANGE, "h", &[]))?;
        connection.send(&frame(DATA, PADDED | END_STREAM, stream, &padded))?;
        answered(connection, stream)?;
    }
    Ok(())
}

fn half_open(connection: &mut Connection) -> io::Result<()> {
    for _ in 0..100 {
        let stream = connection.new_stream();
        connection.send(&headers(stream, PUT, "h", &[]))?;
        connection.send(&frame(DATA, 0, stream, &[0, 0, 0]))?;
    }
    Ok(())
}

fn not_half_closed(connection: &mut Connection) -> io::Result<()> {
    for _ in 0..100 {
        let stream = connection.new_stream();
        connection.send(&headers(stream, RANGE, "h", &[]))?;
        connection.send(&frame(DATA, 0, stream, &message(&range("k"))))?;
        answered(connection, stream)?;
    }
    Ok(())
}

fn keep_alives(connection: &mut Connection) -> io::Result<()> {
    const COUNT: usize = 40_000;
    let stream = connection.new_stream();
    // A keep-alive is the smallest request. One read from the socket gives the server thousands of them, more
    // than it can answer before the next read.
    let request = message(&pb::LeaseKeepAliveRequest { id: 1 });
    connection.send(&headers(stream, KEEP_ALIVE, "h", &[]))?;
    connection.pour(stream, &request, 1)?;
    connection.read_until(TIMEOUT, |this| this.received.contains_key(&stream));
    // All answers have the same size, so the number of received bytes tells how many have arrived.
    let size = connection.received.get(&stream).copied().unwrap_or(0);
    connection.pour(stream, &request, COUNT - 1)?;
    connection.send(&frame(DATA, END_STREAM, stream, &[]))?;
    answered(connection, stream)?;
    match connection.received[&stream] == size * COUNT {
        true => Ok(()),
        false => Err(io::Error::other(format!("{} answers", connection.received[&stream] / size))),
    }
}

fn authorities(connection: &mut Connection) -> io::Result<()> {
    for authority in
        ["#initially=[127.0.0.1:2379]", "http://127.0.0.1:2379", "/tmp/etcd.sock", "a b", "@:@", ""]
    {
        let stream = connection.new_stream();
        connection.send(&headers(stream, RANGE, authority, &[]))?;
        connection.send(&frame(DATA, END_STREAM, stream, &message(&range("k"))))?;
        answered(connection, stream)?;
    }
    Ok(())
}

fn metadata(connection: &mut Connection) -> io::Result<()> {
    let stream = connection.new_stream();
    connection.send(&headers(stream, RANGE, "h", &[("trace", &"x".repeat(60 << 10))]))?;
    connection.send(&frame(DATA, END_STREAM, stream, &message(&range("k"))))?;
    answered(connection, stream)
}

fn few_pings(connection: &mut Connection) -> io::Result<()> {
    connection.send(&frame(PING, 0, 0, &[7; 8]).repeat(3))
}

fn settings(connection: &mut Connection) -> io::Result<()> {
    let both = [frame(SETTINGS, 0, 0, &[]), frame(WINDOW_UPDATE, 0, 0, &1u32.to_be_bytes())].concat();
    connection.send(&both.repeat(1000))
}

fn unknown_frames(connection: &mut Connection) -> io::Result<()> {
    connection.send(&frame(0x77, 0xff, 0, b"what is this?").repeat(1000))
}

/// Waits for the HTTP/2 stream `stream` to end. Fails unless the server sent a response message on it.
fn answered(connection: &mut Connection, stream: u32) -> io::Result<()> {
    match connection.outcome(stream) {
        StreamEnd::Answered => Ok(()),
        outcome => Err(io::Error::other(format!("{outcome:?}"))),
    }
}

/// Runs a scenario and then an ordinary call on the same connection. Returns a description if either fails.
fn damage(endpoint: &str, scenario: Scenario) -> Option<String> {
    let mut connection = Connection::open(endpoint);
    let result = scenario(&mut connection);
    let after = connection.call(RANGE, &range("k"));
    match (result, after) {
        (Ok(()), StreamEnd::Answered) => None,
        (result, after) => Some(format!("{result:?}, then {after:?}")),
    }
}

/// Measures how much `act` delays other clients of `endpoint`. While `act` is repeated, one thread makes
/// calls to `endpoint`, and another makes the same calls to `idle`, the endpoint of a member that has no
/// other load. Returns how many calls `idle` answered during the slowest call to `endpoint`.
///
/// Unlike a duration, that number does not grow when the whole machine is slow or pauses.
fn slowest_beside(endpoint: &str, idle: &str, mut act: impl FnMut() + Send) -> usize {
    let idle_calls = AtomicUsize::new(0);
    let pause = Duration::from_millis(5);
    let mut control = Connection::open(idle);
    std::thread::scope(|scope| {
        let caller = scope.spawn(|| {
            let mut other = Connection::open(endpoint);
            let mut slowest = 0;
            for _ in 0..200 {
                let before = idle_calls.load(Ordering::Relaxed);
                assert_eq!(other.call(RANGE, &range("k")), StreamEnd::Answered);
                slowest = slowest.max(idle_calls.load(Ordering::Relaxed) - before);
                std::thread::sleep(pause);
            }
            slowest
        });
        std::thread::scope(|beside| {
            beside.spawn(|| {
                while !caller.is_finished() {
                    act();
                }
            });
            while !caller.is_finished() {
                assert_eq!(control.call(RANGE, &range("k")), StreamEnd::Answered);
                idle_calls.fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(pause);
            }
        });
        caller.join().expect("every call is answered")
    })
}

#[test]
fn watches_survive_cancelled_calls_beside_them() {
    let ours = start(1);
    let mut connection = Connection::open(&ours.endpoint(0));
    let create = pb::WatchCreateRequest { key: "k".into(), ..Default::default() };
    let request = message(&raw::create(create));
    let watches: Vec<u32> = (0..100).map(|_| connection.new_stream()).collect();
    for &watch in &watches {
        connection.send(&headers(watch, WATCH, "h", &[])).expect("connected");
        connection.send(&frame(DATA, 0, watch, &request)).expect("connected");
    }
    let received =
        |this: &Connection| watches.iter().map(|watch| this.received.get(watch).copied()).collect::<Vec<_>>();
    connection.read_until(TIMEOUT, |this| received(this).iter().all(Option::is_some));
    let put = raw::put("k", "v");
    let seconds: Option<u64> = std::env::var(CANCEL_SECONDS).ok().and_then(|seconds| seconds.parse().ok());
    let begun = Instant::now();
    for round in 0..seconds.unwrap_or(20) {
        if seconds.is_some() {
            std::thread::sleep(Duration::from_secs(round).saturating_sub(begun.elapsed()));
        }
        let before = received(&connection);
        cancelled_calls(&mut connection).expect("connected");
        assert_eq!(connection.call(PUT, &put), StreamEnd::Answered);
        let have_all =
            |this: &Connection| received(this).iter().zip(&before).all(|(now, before)| now > before);
        connection.read_until(TIMEOUT, have_all);
        assert!(have_all(&connection), "every watch has the event of round {round}");
    }
}

#[test]
fn floods_and_slow_readers_cost_only_themselves() {
    let ours = start(1);
    let endpoint = ours.endpoint(0);
    let idle = start(1);
    let value = vec![7; 1 << 20];
    let put = raw::put("large", value);
    quorate_harness::run_async(async {
        raw::at(&endpoint).call(put).await.expect("a put");
    });

    let mut flood = Connection::open(&endpoint);
    let pings = slowest_beside(&endpoint, &idle.endpoint(0), || {
        let _ = flood.send(&frame(PING, 0, 0, &[7; 8]).repeat(1000));
        flood.read_until(Duration::from_millis(1), |_| false);
    });
    let mut tiny = Connection::open_with_window(&endpoint, 1);
    let tiny_windows = slowest_beside(&endpoint, &idle.endpoint(0), || {
        let stream = tiny.new_stream();
        let _ = tiny.send(&headers(stream, RANGE, "h", &[]));
        let _ = tiny.send(&frame(DATA, END_STREAM, stream, &message(&range("large"))));
        let _ = tiny.send(&frame(WINDOW_UPDATE, 0, stream, &1u32.to_be_bytes()).repeat(100));
        tiny.read_until(Duration::from_millis(1), |_| false);
    });
    let mut deaf = Connection::open_with_window(&endpoint, 0);
    let before = ours.member(0).memory_bytes();
    let mut asked = 0;
    let slow_reader = slowest_beside(&endpoint, &idle.endpoint(0), || {
        if asked < 1000 {
            let stream = deaf.new_stream();
            let _ = deaf.send(&headers(stream, RANGE, "h", &[]));
            let _ = deaf.send(&frame(DATA, END_STREAM, stream, &message(&range("large"))));
            asked += 1;
        }
    });
    println!("overtaken beside pings {pings}, tiny windows {tiny_windows}, a slow reader {slow_reader}");
    // The slow reader has requested a gigabyte and read none of it. The member must not buffer all that.
    let grown = ours.member(0).memory_bytes().saturating_sub(before) >> 20;
    assert!(grown < 400, "{grown} MiB for a client that does not read");
    for slowest in [pings, tiny_windows, slow_reader] {
        assert!(slowest < 300, "an idle member answered {slowest} calls during one call");
    }
}

mod long {
    use super::*;

    #[test]
    fn misbehaviour_costs_no_more_than_on_genuine_etcd() {
        let ours = start(1);
        let endpoint = ours.endpoint(0);
        let damages =
            SCENARIOS.iter().filter_map(|(name, scenario)| Some((*name, damage(&endpoint, *scenario)?)));
        assert_eq!(damages.collect::<Vec<_>>(), [], "scenarios, and what was left of the connection");
        for binary in etcd::find() {
            let etcd = Etcd::start(&binary);
            for (name, scenario) in SCENARIOS {
                // Only print etcd's results. Quorate has survived every scenario, so it
                // cannot be worse than etcd.
                println!("etcd {}, {name}: {:?}", etcd.version, damage(&etcd.endpoint(), *scenario));
            }
        }
    }
}
