//! Workers that are closed before they have got the jobs that they have popped.

use std::io::{ErrorKind, Write};
use std::net::Shutdown;
use std::thread::sleep;
use std::time::Duration;

use quorate_harness::{TIMEOUT, wait_until};
use rustix::process::Signal;

use super::client::{Redis, retry};
use super::{setup, start};

const MODES: [&str; 2] = ["--durability none", "--durability none --shards 2 --proxy"];

/// More than the sockets between a member and its client hold.
const LARGE_BYTES: usize = 16 << 20;

#[test]
fn a_half_closed_worker_that_goes_away_leaves_its_job() {
    for flags in MODES {
        let cluster = start(setup(1).at_highest_level(), flags);
        retry(&cluster, 0, &format!("SETRANGE {{q}}page {LARGE_BYTES} x"));
        retry(&cluster, 0, &format!("RPUSH {{q}}jobs {} next", "j".repeat(LARGE_BYTES)));
        let mut worker = Redis::at(&cluster, 0);
        worker.send("LPOP {q}jobs").expect("sent");
        worker.socket.shutdown(Shutdown::Write).expect("half closed");
        worker.socket.peek(&mut [0]).expect("the start of the reply");
        assert_eq!(retry(&cluster, 0, "LLEN {q}jobs"), "1");
        // The cache is full by the time that the job comes back.
        retry(&cluster, 0, "CONFIG SET maxmemory 10mb");
        drop(worker);
        wait_until!(retry(&cluster, 0, "LLEN {q}jobs") == "2", TIMEOUT, "the job is lost ({flags})");
        assert_eq!(retry(&cluster, 0, "LPOP {q}jobs").len(), LARGE_BYTES);
    }
}

#[test]
fn a_member_that_stops_puts_back_the_job_of_a_hung_worker() {
    // This job fills the sockets, but does not pause the connection. So a reply that is owed can follow it.
    let small_bytes = 900 << 10;
    for (members, bytes, later) in [(1, small_bytes, "GETDEL other"), (3, LARGE_BYTES, "PING")] {
        let mut cluster = start(setup(members).at_highest_level(), "");
        retry(&cluster, 0, &format!("RPUSH jobs {} next", "j".repeat(bytes)));
        retry(&cluster, 0, "SET other 1");
        let mut worker = Redis::at(&cluster, 0);
        worker.send("LPOP jobs").expect("sent");
        worker.socket.peek(&mut [0]).expect("the start of the reply");
        worker.send(later).expect("sent");
        wait_until!(later == "PING" || retry(&cluster, 0, "EXISTS other") == "0", TIMEOUT, "no {later}");
        cluster.stop(0);
        cluster.restart(0);
        assert_eq!(retry(&cluster, 0, "LLEN jobs"), "2", "of {members} members");
    }
}

#[test]
fn a_member_that_stops_delivers_what_a_slow_worker_has_taken_and_takes_no_more() {
    let job = "j".repeat(LARGE_BYTES);
    for flags in ["", "--shards 2 --proxy"] {
        let mut cluster = start(setup(1).at_highest_level(), flags);
        retry(&cluster, 0, &format!("SET job {job}"));
        let [mut worker, mut idle] = [0; 2].map(|at| Redis::at(&cluster, at));
        assert_eq!(idle.call("SET next small"), "OK");
        worker.send("GETDEL job").expect("sent");
        worker.socket.peek(&mut [0]).expect("the start of the reply");
        worker.send("GETDEL next").expect("sent");
        cluster.member(0).signal(Signal::TERM);
        assert!(idle.receive().is_err(), "the stop closes an idle client");
        // The worker reads only when it has written its whole pipeline.
        worker.send(&format!("ECHO {job}")).expect("sent");
        assert!(worker.receive().is_ok_and(|reply| reply == job), "the job is lost ({flags})");
        assert_eq!(worker.receive().map_err(|error| error.kind()), Err(ErrorKind::UnexpectedEof));
        cluster.member_mut(0).ends_with(0, &[]);
        cluster.bury(0);
        cluster.restart(0);
        assert_eq!(retry(&cluster, 0, "GET next"), "small");
    }
}

#[test]
fn late_input_does_not_reset_a_closing_connection_before_its_replies_have_left() {
    // The member's socket takes all of this, but that of the client does not.
    let job = "j".repeat(200 << 10);
    let cluster = start(setup(1).at_highest_level(), "");
    retry(&cluster, 0, &format!("SET job {job}"));
    let mut worker = Redis::at(&cluster, 0);
    worker.socket.write_all(b"GETDEL job\r\nQUIT\r\n").expect("sent");
    worker.socket.peek(&mut [0]).expect("the start of the reply");
    for _ in 0..10 {
        sleep(Duration::from_millis(50));
        _ = worker.send("PING");
    }
    assert!(worker.receive().is_ok_and(|reply| reply == job), "the job is lost");
}

#[test]
fn a_worker_that_is_closed_for_its_buffers_leaves_its_job() {
    for flags in MODES {
        let cluster = start(setup(1).at_highest_level(), flags);
        retry(&cluster, 0, &format!("RPUSH jobs {} next", "j".repeat(LARGE_BYTES)));
        let mut worker = Redis::at(&cluster, 0);
        worker.send("BLPOP jobs 0").expect("sent");
        worker.socket.peek(&mut [0]).expect("the start of the reply");
        // It sends without reading, until its buffers exceed every budget.
        let mebibyte = vec![b'x'; 1 << 20];
        worker.socket.write_all(b"*2\r\n$4\r\nECHO\r\n$500000000\r\n").expect("sent");
        let is_closed = (0..450).any(|_| worker.socket.write_all(&mebibyte).is_err());
        assert!(is_closed || worker.receive().is_err(), "the worker stays ({flags})");
        wait_until!(retry(&cluster, 0, "LLEN jobs") == "2", TIMEOUT, "the job is lost ({flags})");
        assert_eq!(retry(&cluster, 0, "LPOP jobs").len(), LARGE_BYTES);
    }
}

#[test]
fn a_worker_that_is_closed_for_its_buffers_gets_what_cannot_be_put_back() {
    let job = "j".repeat(LARGE_BYTES);
    let takings = [("SET", "GETDEL job"), ("RPUSH", "EVAL return(redis.call('lpop',KEYS[1])) 1 job")];
    for (flags, (store, take)) in MODES.into_iter().zip(takings) {
        let cluster = start(setup(1).at_highest_level(), flags);
        retry(&cluster, 0, &format!("{store} job {job}"));
        let mut worker = Redis::at(&cluster, 0);
        worker.send(take).expect("sent");
        worker.socket.peek(&mut [0]).expect("the start of the reply");
        let mebibyte = vec![b'x'; 1 << 20];
        worker.socket.write_all(b"*2\r\n$4\r\nECHO\r\n$500000000\r\n").expect("sent");
        _ = (0..450).try_for_each(|_| worker.socket.write_all(&mebibyte));
        assert!(worker.receive().is_ok_and(|reply| reply == job), "the job is lost ({flags})");
        assert_eq!(worker.receive().map_err(|error| error.kind()), Err(ErrorKind::UnexpectedEof));
    }
}
