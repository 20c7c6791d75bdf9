//! What a new connection can do while a script runs.

use std::cell::Cell;
use std::sync::{Arc, Mutex};

use quorate_commands::{
    Engine, Environment, Interpreter, Origin, Response, SessionUpdate, WaitingCall, WaitingCalls, new_session,
};
use quorate_protocol::Random;
use quorate_resp::encode_request;
use quorate_scripts::Lua;
use quorate_table::Table;

use crate::common::{Driver, OPERATOR, parse_all, show, words};

const ENDLESS: &str = "EVAL 'redis.call([[set]], 1, 1) while true do pcall(error) end' 0";

/// The connection's unanswered requests, the first word of each reply, and the changes of its session.
#[derive(Clone)]
struct Newcomer(Arc<Mutex<(Vec<u8>, Vec<String>)>>, Arc<Mutex<Vec<u8>>>);

impl Newcomer {
    fn save(&self, update: &SessionUpdate) {
        if let SessionUpdate::Append(bytes) | SessionUpdate::Replace(bytes) = update {
            self.1.lock().unwrap().extend_from_slice(bytes);
        }
    }

    /// Attaches in `epoch`. Returns true if the connection is still logged in.
    fn survives_in(&self, driver: &mut Driver, epoch: u64) -> bool {
        driver.change_leader_after(epoch, "PING");
        let session = self.1.lock().unwrap().clone();
        driver.engine.attach(99, session.into(), 0).unwrap();
        self.is_logged_in(driver)
    }

    /// Makes an empty call under a lease.
    fn is_logged_in(&self, driver: &mut Driver) -> bool {
        driver.engine.run(99, b"", 0, driver.conditions).unwrap();
        let response = driver.engine.responses().next().unwrap().response;
        let Response::Answer(answer) = response else { panic!("the call has no answer") };
        self.save(&answer.session);
        assert_ne!(answer.closes, answer.is_authenticated);
        answer.is_authenticated
    }
}

impl WaitingCalls for Newcomer {
    fn offer(&self, _: bool, answer: &mut dyn FnMut(WaitingCall) -> Option<Response>) {
        let (requests, replies) = &mut *self.0.lock().unwrap();
        let session = replies.is_empty().then(|| new_session(Origin::default()));
        let call = WaitingCall { client: 99, link: 0, attachment: 1, session: session.as_ref(), requests };
        if let Some(Response::Answer(answer)) = answer(call) {
            self.save(&answer.session);
            requests.drain(..answer.consumed as usize);
            replies.extend(parse_all(&answer.replies).iter().map(|it| words(&show(it))[0].to_owned()));
        }
    }
}

struct Host(Cell<u64>, Newcomer);

impl Environment for Host {
    fn stopwatch_us(&self) -> u64 {
        self.0.replace(self.0.get() + 2_000)
    }

    fn interpreter(&self) -> Option<Box<dyn Interpreter>> {
        Some(Box::new(Lua::default()))
    }

    fn waiting_calls(&self) -> Option<Box<dyn WaitingCalls>> {
        Some(Box::new(self.1.clone()))
    }
}

/// Runs `lines`, of which the last is endless. Returns the replies to `waiting`, and true if it was killed.
fn run(lines: &str, waiting: &str) -> (String, bool) {
    let (_, newcomer, is_killed) = run_with_newcomer(lines, waiting);
    let replies = newcomer.0.lock().unwrap().1.join(" ");
    (replies, is_killed)
}

fn run_with_newcomer(lines: &str, waiting: &str) -> (Driver, Newcomer, bool) {
    let mut requests = Vec::new();
    waiting.split(';').for_each(|line| encode_request(&words(line), &mut requests));
    let newcomer = Newcomer(Arc::new(Mutex::new((requests, Vec::new()))), Arc::default());
    let mut driver = Driver::locked();
    driver.engine =
        Engine::new(Table::new([3, 4]), Box::new(Host(Cell::new(0), newcomer.clone())), Random::new(1));
    let mut reply = String::new();
    for line in format!("CONFIG SET requirepass p; ACL SETUSER reader on >q +@read; {lines}").split(';') {
        // A new epoch begins with all mutations committed.
        driver.change_leader();
        reply = driver.ask(OPERATOR, line);
    }
    assert!(reply.contains("rolled back"), "{reply}");
    assert_eq!(driver.ask(OPERATOR, "DBSIZE"), "0");
    (driver, newcomer, reply.contains("killed"))
}

#[test]
fn a_client_logs_in_and_kills_a_script_or_function() {
    let kills = "AUTH p; SELECT 1; PING; FUNCTION KILL; SCRIPT KILL";
    assert_eq!(run(ENDLESS, kills), ("OK OK PONG -BUSY OK".into(), true));
    assert!(run(&format!("MULTI; SET a b; {ENDLESS}; EXEC"), kills).1);
    let library = "'#!lua name=l\nserver.register_function([[f]], function() while true do end end)'";
    assert_eq!(run(&format!("FUNCTION LOAD {library}; FCALL f 0"), kills), ("OK OK PONG OK".into(), true));
}

#[test]
fn a_kill_needs_its_right() {
    let kills = "SCRIPT KILL; AUTH x; AUTH reader q; SCRIPT KILL";
    assert_eq!(run(ENDLESS, kills), ("-NOAUTH -WRONGPASS OK -NOPERM".into(), false));
    let uncommitted = format!("MULTI; CONFIG SET requirepass x; {ENDLESS}; EXEC");
    assert_eq!(run(&uncommitted, "AUTH x; SCRIPT KILL"), (String::new(), false));
}

#[test]
fn other_commands_wait_or_get_busy() {
    let waiting = "AUTH p; GET 1; MULTI; SCRIPT KILL";
    assert_eq!(run(ENDLESS, waiting), ("OK".into(), false));
    assert_eq!(
        run(&format!("CONFIG SET lua-time-limit 200; {ENDLESS}"), waiting),
        ("OK -BUSY".into(), false)
    );
}

#[test]
fn a_login_during_a_script_outlives_the_epoch_only_after_a_lease() {
    for (password, waiting) in [("p", "AUTH p; SCRIPT KILL"), ("''", "SCRIPT KILL")] {
        let lines = format!("CONFIG SET requirepass {password}; {ENDLESS}");
        let (mut driver, newcomer, _) = run_with_newcomer(&lines, waiting);
        assert!(!newcomer.survives_in(&mut driver, 2));
        let (mut driver, newcomer, _) = run_with_newcomer(&lines, waiting);
        assert!(newcomer.is_logged_in(&mut driver));
        assert!(newcomer.survives_in(&mut driver, 2));
    }
}

#[test]
fn the_calls_of_a_sentinel_client_never_get_busy() {
    let lines = format!("CONFIG SET lua-time-limit 50; {ENDLESS}");
    let waiting = "AUTH p; SENTINEL get-master-addr-by-name other; SUBSCRIBE +switch-master";
    assert_eq!(run(&lines, waiting), ("OK *nil".into(), false));
}

#[test]
fn a_kill_keeps_the_counts_of_other_clients() {
    for lines in [ENDLESS.to_owned(), format!("MULTI; {ENDLESS}; EXEC")] {
        let [fewer, more] = ["AUTH p; SCRIPT KILL", "AUTH wrong; AUTH p; SCRIPT KILL"]
            .map(|waiting| run_with_newcomer(&lines, waiting).0.engine.counters());
        assert_eq!(more.errors, fewer.errors + 1);
        assert!(more.input_bytes > fewer.input_bytes && more.output_bytes > fewer.output_bytes);
    }
}
