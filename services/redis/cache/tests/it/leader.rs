//! What a leader does while its commits are slow.

use bytes::Bytes;
use quorate_cache::{Address, Cache, Call, Chunk, Clock, Event, Input, Limits, Mark, Output, Request};
use quorate_commands::{ClientId, LocalCall, Origin, Response, SessionUpdate, UnixTime, new_session};
use quorate_protocol::codec::Reader;
use quorate_resp::encode_request;
use quorate_table::{BatchWriter, Edit, Mutation, SYSTEM, Table};

struct Leader {
    cache: Cache,
    now_ms: u64,
    end: u64,
    proposed: Vec<Bytes>,
    responses: Vec<(ClientId, Response)>,
}

impl Leader {
    fn new(limits: Limits) -> Leader {
        let mut leader = Leader::elected(limits);
        leader.commit();
        leader
    }

    /// Returns a leader whose epoch begins with the next commit.
    fn elected(limits: Limits) -> Leader {
        let cache = Cache::new(limits, Box::new(()), [1, 2, 3, 4]);
        let mut leader = Leader { cache, now_ms: 1, end: 0, proposed: Vec::new(), responses: Vec::new() };
        leader.step(Input::Restored);
        leader.step(Input::Journal(Event::Role { round: Some(1), end: 0 }));
        leader
    }

    fn step(&mut self, input: Input) {
        let unix = Some(UnixTime { now_us: self.now_ms * 1000, expiry_ms: self.now_ms });
        let clock = Clock { monotonic_ms: self.now_ms, unix };
        let mut out = Vec::new();
        self.cache.step(input, clock, &mut out);
        self.cache.flush(clock, &mut out);
        for output in out {
            match output {
                Output::Respond(address, response) => self.responses.push((address.client, response)),
                Output::Propose(entries) => self.proposed.extend(entries),
                Output::ProposeAsLeader { entry, .. } => self.proposed.push(entry),
                Output::Confirm(id) => self.step(Input::Confirmed { id, is_confirmed: true }),
                Output::Read(_) => {
                    self.step(Input::Chunk(0, Chunk { offset: 0, bytes: Bytes::new(), end: 0 }))
                }
                _ => {}
            }
        }
    }

    fn commit(&mut self) {
        for encoded in std::mem::take(&mut self.proposed) {
            let offset = self.end;
            self.end += encoded.len() as u64;
            let entry = Reader::whole(encoded).expect("an entry");
            self.step(Input::Journal(Event::Appended { offset, end: self.end, entry }));
        }
    }

    fn request(&mut self, client: ClientId, request: Request) {
        self.step(Input::Request(Address { link: 0, client, attachment: 1 }, request));
    }

    /// Makes the first call of a client.
    fn call(&mut self, client: ClientId, line: &str) {
        self.call_after(0, client, line);
    }

    fn call_after(&mut self, waited_ms: u64, client: ClientId, line: &str) {
        let mut requests = Vec::new();
        encode_request(&Vec::from_iter(line.split(' ')), &mut requests);
        let session = Some(new_session(Origin { is_operator: true, ..Origin::default() }));
        self.request(client, Request::Call(Call { session, requests: requests.into(), waited_ms }));
    }
}

#[test]
fn keys_expire_while_writes_keep_the_window_full() {
    let mut leader = Leader::new(Limits { window_bytes: 1_000, ..Limits::default() });
    leader.call(1, "SET brief 1 PX 5");
    (2..20).for_each(|client| leader.call(client, &format!("SET a {client:01000}")));
    leader.now_ms += 60;
    (0..5).for_each(|_| leader.commit());
    assert!(leader.responses.len() < 10);
    assert_eq!(leader.cache.engine().counters().expired, 1);
}

#[test]
fn calls_wait_while_responses_fill_their_budget() {
    let mut leader = Leader::new(Limits { response_bytes: 15_000, ..Limits::default() });
    leader.call(1, &format!("SET a {}", "x".repeat(10_000)));
    (2..20).for_each(|client| leader.call(client, "GET a"));
    assert_eq!(leader.cache.engine().counters().hits, 2);
    leader.request(2, Request::Detach);
    assert_eq!(leader.cache.engine().counters().hits, 3);
    leader.commit();
    assert_eq!(leader.cache.engine().counters().hits, 5);
}

#[test]
fn a_cancelled_client_pops_nothing_more_but_gets_what_it_has_popped() {
    let mut leader = Leader::new(Limits::default());
    leader.call(1, "BLPOP jobs 0");
    leader.call(2, "BLPOP jobs 0");
    leader.request(1, Request::Cancel);
    leader.call(3, "RPUSH jobs first");
    leader.request(2, Request::Cancel);
    (0..2).for_each(|_| leader.commit());
    leader.responses.retain(|(client, _)| *client != 3);
    let [(1, Response::Closed), (2, Response::Answer(answer)), (2, Response::Closed)] = &leader.responses[..]
    else {
        panic!("{:?}", leader.responses);
    };
    assert!(answer.replies.ends_with(b"first\r\n"));
}

#[test]
fn a_new_leader_begins_with_the_calls_that_have_waited_longest() {
    let mut leader = Leader::elected(Limits::default());
    leader.call(1, "RPUSH jobs first second third");
    leader.call_after(100, 3, "BLPOP jobs 0");
    leader.now_ms += 10;
    leader.call_after(105, 4, "BLPOP jobs 0");
    leader.call_after(200, 5, "BLPOP jobs 0");
    (0..3).for_each(|_| leader.commit());
    for (client, end) in [(5, "first\r\n"), (3, "second\r\n"), (4, "third\r\n")] {
        let response = leader.responses.iter().find(|(id, _)| *id == client);
        let Some((_, Response::Answer(answer))) = response else { panic!("{client}: {response:?}") };
        assert!(answer.replies.ends_with(end.as_bytes()), "{client}: {answer:?}");
    }
}

#[test]
fn a_wait_ends_with_the_commit_or_with_its_timeout() {
    let mut leader = Leader::new(Limits::default());
    leader.call(1, "CONFIG SET durability async");
    leader.commit();
    for (client, timeout) in [(2, "0"), (3, "50")] {
        leader.call(client, "SET a 1");
        let mut requests = Vec::new();
        encode_request(&["WAITAOF", "1", "0", timeout], &mut requests);
        let call = Call { session: None, requests: requests.into(), waited_ms: 0 };
        leader.request(client, Request::Call(call));
    }
    assert_eq!(leader.responses.drain(..).count(), 3);
    leader.now_ms += 50;
    leader.commit();
    let [(2, Response::Answer(done)), (3, Response::Answer(late))] = &leader.responses[..] else {
        panic!("{:?}", leader.responses);
    };
    assert_eq!([&done.replies, &late.replies], ["*2\r\n:1\r\n:0\r\n", "*2\r\n:0\r\n:0\r\n"]);
}

#[test]
fn a_deposed_leader_answers_bounded_reads_once_its_table_has_reached_a_recent_mark() {
    let mut replica = Leader::new(Limits::default());
    replica.call(1, "CONFIG SET reads bounded=100 requirepass ");
    replica.commit();
    // Only a leader logs a client in.
    let first = Call { session: Some(new_session(Origin::default())), requests: Bytes::new(), waited_ms: 0 };
    replica.request(3, Request::Call(first));
    let Some((3, Response::Answer(answer))) = replica.responses.pop() else { panic!("no answer") };
    let (SessionUpdate::Append(session) | SessionUpdate::Replace(session)) = answer.session else {
        panic!("no login");
    };
    replica.call(2, "SET a 1");
    replica.step(Input::Journal(Event::Role { round: None, end: replica.end }));
    let requests = b"*1\r\n$6\r\nDBSIZE\r\n";
    let call = LocalCall { client: 3, session: &session, requests, has_leader: true };
    // Tries a local read. Returns its replies, if any, and how many confirmations the replica requested.
    let read = |replica: &mut Leader, monotonic_ms| {
        let mut out = Vec::new();
        let clock = Clock { monotonic_ms, unix: Some(UnixTime::default()) };
        (replica.cache.read_locally(call, clock, &mut out).map(|answer| answer.replies), out.len())
    };
    assert_eq!(read(&mut replica, 10), (None, 1));
    replica.step(Input::Marked(Some(Mark { requested_ms: 10, end: replica.end + 1 })));
    assert_eq!(read(&mut replica, 20), (None, 0));
    replica.commit();
    assert_eq!(read(&mut replica, 109), (Some(":1\r\n".into()), 1));
    assert_eq!(read(&mut replica, 110), (None, 0));
}

#[test]
fn only_changes_of_the_hidden_database_make_a_follower_read_it_again() {
    let mut follower = Table::new([0, 0]);
    assert!(follower.take_system_change());
    for db in [0, SYSTEM, 0] {
        let mut batch = BatchWriter::default();
        batch.push(Mutation::Edit { db, key: b"users", edit: Edit::RemoveField(b"old") });
        follower.replay(&batch.take()).expect("a batch");
        assert_eq!(follower.take_system_change(), db == SYSTEM);
    }
}

#[test]
fn a_slow_call_puts_no_acknowledged_write_at_risk() {
    let mut leader = Leader::new(Limits::default());
    leader.call(1, "CONFIG SET durability async");
    leader.commit();
    leader.call(2, "SET a 1");
    assert_eq!((leader.responses.len(), leader.proposed.len()), (2, 0));
    leader.call(3, &format!("DEL{}", " a".repeat(20_000)));
    assert!(leader.cache.has_slow_call());
    assert_eq!(leader.proposed.len(), 1);

    let mut out = Vec::new();
    leader
        .cache
        .run_slow_call(Clock { monotonic_ms: leader.now_ms, unix: Some(UnixTime::default()) }, &mut out);
    assert!(out.is_empty(), "{out:?}");
    (0..2).for_each(|_| leader.commit());
    assert_eq!(leader.responses.len(), 3);
}

#[test]
fn blocked_readers_are_served_only_while_there_is_room_for_responses() {
    let mut leader = Leader::new(Limits { response_bytes: 1 << 20, ..Limits::default() });
    (2..22).for_each(|client| leader.call(client, "XREAD BLOCK 0 STREAMS s 0"));
    leader.call(1, &format!("XADD s 1 f {}", "x".repeat(1 << 20)));
    (0..10).for_each(|_| leader.step(Input::LinkClosed(9)));
    assert!(leader.cache.engine().counters().output_bytes < 6 << 20);
    leader.commit();
    (0..10).for_each(|_| leader.step(Input::LinkClosed(9)));
    assert_eq!(leader.responses.len(), 21);
}

#[test]
fn slow_calls_leave_room_for_the_responses_of_quick_ones_but_do_not_starve() {
    let mut leader =
        Leader::new(Limits { response_bytes: 1 << 20, quick_response_bytes: 2 << 20, ..Limits::default() });
    (1..=2).for_each(|client| leader.call(client, &format!("EXISTS{}", " a".repeat(20_000))));
    let clock = Clock { monotonic_ms: leader.now_ms, unix: Some(UnixTime::default()) };
    leader.cache.run_slow_call(clock, &mut Vec::new());
    leader.call(3, "GET a");
    assert_eq!((leader.responses.len(), leader.cache.has_slow_call()), (1, false));
    let is_ready = [4_000, 2_000].map(|ms| {
        leader.now_ms += ms;
        leader.step(Input::LinkClosed(9));
        leader.cache.has_slow_call()
    });
    assert_eq!(is_ready, [false, true]);
}

#[test]
fn a_slow_call_is_followed_by_a_pause_only_while_others_make_quick_ones() {
    let mut leader = Leader::new(Limits::default());
    (1..=2).for_each(|client| leader.call(client, &format!("EXISTS{}", " a".repeat(20_000))));
    let clock = Clock { monotonic_ms: leader.now_ms, unix: Some(UnixTime::default()) };
    leader.cache.run_slow_call(clock, &mut Vec::new());
    // The call has outlasted the lease, so the next one cannot begin yet.
    leader.now_ms += 300;
    leader.cache.run_slow_call(Clock { monotonic_ms: leader.now_ms, ..clock }, &mut Vec::new());
    let requests = "*1\r\n$4\r\nPING\r\n".into();
    leader.request(1, Request::Call(Call { session: None, requests, waited_ms: 0 }));
    assert_eq!((leader.responses.len(), leader.cache.has_slow_call()), (1, true));
    leader.now_ms += 249;
    leader.call(3, "GET a");
    assert_eq!((leader.cache.has_slow_call(), leader.cache.wake_ms()), (false, Some(leader.now_ms + 1)));
    leader.now_ms += 1;
    leader.step(Input::LinkClosed(9));
    assert!(leader.cache.has_slow_call());
}

#[test]
fn a_rewrite_leaves_most_of_the_window_to_clients() {
    let mut leader = Leader::new(Limits { min_rewrite_bytes: 8 << 20, ..Limits::default() });
    for client in 0..9 {
        leader.call(client, &format!("SET {} {}", client % 4, "x".repeat(1_000_000)));
        leader.commit();
    }
    for _ in 0..1_000 {
        leader.now_ms += 2;
        leader.step(Input::LinkClosed(9));
    }
    assert_eq!(leader.cache.uncommitted_bytes() / (512 << 10), 1);
}
