//! The limits of a connection, and what it does when leaders fail.

use bytes::Bytes;
use quorate_cache::{Call, Connection, Request, Step};
use quorate_commands::{Answer, Origin, Reason, Response, SessionUpdate, new_session};

fn with_input(input: &[u8]) -> Connection {
    let mut connection = Connection::new(new_session(Origin::default()));
    connection.input().extend_from_slice(input);
    connection
}

#[track_caller]
fn call(connection: &mut Connection, leader: u64, now_ms: u64) -> Call {
    match connection.poll(Some(leader), now_ms) {
        Step::Send { member, request: Request::Call(call), .. } if member == leader => call,
        other => panic!("{other:?} instead of a call"),
    }
}

fn answer_first_call(connection: &mut Connection, answer: Answer) {
    let consumed = call(connection, 1, 0).requests.len() as u32;
    connection.on_response(1, Response::Answer(Answer { consumed, ..answer }), 0);
}

#[track_caller]
fn assert_detaches_and_closes(connection: &mut Connection) {
    assert_eq!(
        connection.poll(Some(1), 0),
        Step::Send { member: 1, attachment: 1, request: Request::Detach }
    );
    assert_eq!(connection.poll(Some(1), 0), Step::Close);
}

#[test]
fn a_request_without_a_leader_gets_masterdown() {
    let mut connection = with_input(b"GET a\r\n");
    assert_eq!(connection.poll(None, 100), Step::Wait(Some(7_100)));
    assert_eq!(connection.poll(None, 7_100), Step::Close);
    assert!(connection.output()[0].starts_with(b"-MASTERDOWN"));
}

#[test]
fn a_write_is_repeated_only_if_it_had_no_effect() {
    let mut connection = with_input(b"SET a b\r\n");
    let first = call(&mut connection, 1, 0);
    connection.on_response(1, Response::Detached(Reason::SteppedDown), 0);
    assert_eq!(call(&mut connection, 2, 0), first);
    connection.on_lost(0);
    assert_eq!(connection.poll(Some(3), 0), Step::Close);
    assert!(connection.output().is_empty());
}

#[test]
fn a_read_that_was_long_with_a_lost_leader_goes_to_the_next() {
    let mut connection = with_input(b"GET a\r\n");
    call(&mut connection, 1, 0);
    connection.on_lost(60_000);
    assert_eq!(call(&mut connection, 2, 60_000).waited_ms, 60_000);
}

#[test]
fn a_read_at_a_silent_leader_without_a_successor_gets_masterdown() {
    let mut connection = with_input(b"GET a\r\n");
    call(&mut connection, 1, 0);
    assert_eq!(connection.poll(None, 1_000), Step::Wait(Some(8_000)));
    assert!(matches!(connection.poll(None, 8_000), Step::Send { request: Request::Detach, .. }));
    assert_eq!(connection.poll(None, 8_000), Step::Close);
    assert!(connection.output()[0].starts_with(b"-MASTERDOWN"));
}

#[test]
fn a_large_request_needs_a_login() {
    for is_authenticated in [false, true] {
        let mut connection = with_input(&[&b"*2\r\n$3\r\nGET\r\n$90000\r\n"[..], &[b'k'; 20_000]].concat());
        assert!(!connection.wants_input());
        answer_first_call(&mut connection, Answer { is_authenticated, ..Answer::default() });
        assert_eq!(connection.wants_input(), is_authenticated);
        if !is_authenticated {
            assert_detaches_and_closes(&mut connection);
            assert!(connection.output()[0].starts_with(b"-NOAUTH"));
        }
    }
}

#[test]
fn no_call_starts_while_much_output_is_unread() {
    let mut connection = with_input(b"GET a\r\n");
    let replies = vec![0; 2 << 20].into();
    answer_first_call(&mut connection, Answer { is_authenticated: true, replies, ..Answer::default() });
    connection.input().extend_from_slice(b"GET b\r\n");
    assert_eq!(connection.poll(Some(1), 0), Step::Wait(None));
    connection.on_written(2 << 20);
    assert_eq!(call(&mut connection, 1, 60_000).session, None);
}

#[test]
fn a_subscriber_that_does_not_read_is_closed() {
    let mut connection = with_input(b"SUBSCRIBE a\r\n");
    answer_first_call(
        &mut connection,
        Answer { is_authenticated: true, is_subscribed: true, ..Answer::default() },
    );
    let message = Bytes::from(vec![0; 1 << 20]);
    (0..40).for_each(|_| connection.on_response(1, Response::Push(message.clone()), 0));
    assert!(connection.output().is_empty());
    assert_detaches_and_closes(&mut connection);
}

#[test]
fn an_idle_client_attaches_to_each_leader_and_outlasts_any_outage() {
    let mut connection = with_input(b"GET a\r\n");
    answer_first_call(&mut connection, Answer { is_authenticated: true, ..Answer::default() });
    for now_ms in [60_000, 120_000] {
        connection.on_lost(now_ms - 50_000);
        assert_eq!(connection.poll(None, now_ms), Step::Wait(None));
        assert!(call(&mut connection, 2, now_ms).session.is_some());
    }
    assert_eq!(connection.poll(None, 120_000), Step::Wait(Some(127_000)));
    assert!(matches!(connection.poll(None, 127_000), Step::Send { request: Request::Detach, .. }));
    assert_eq!(connection.poll(None, 127_000), Step::Wait(None));
    connection.input().extend_from_slice(b"GET a\r\n");
    assert_eq!(call(&mut connection, 3, 200_000).waited_ms, 0);
}

#[test]
fn a_cancelled_call_delivers_its_answer_and_is_never_repeated() {
    let popped = Answer { replies: "job".into(), ..Answer::default() };
    for (response, replies) in [(Response::Answer(popped), 1), (Response::Detached(Reason::SteppedDown), 0)] {
        let mut connection = with_input(b"BLPOP a 0\r\nBLPOP a 0\r\n");
        call(&mut connection, 1, 0);
        assert!(matches!(connection.cancel_blocking(), Some(Step::Send { request: Request::Cancel, .. })));
        assert_eq!(connection.cancel_blocking(), None);
        assert_eq!(connection.poll(Some(1), 0), Step::Wait(None));
        connection.on_response(1, response, 0);
        connection.poll(Some(2), 0);
        assert_eq!(connection.poll(Some(2), 0), Step::Close);
        assert_eq!(connection.output().len(), replies);
    }
}

#[test]
fn input_is_read_on_only_behind_a_call_that_may_block() {
    for (request, reads_on) in [("BLPOP a 0\r\n", true), ("LPOP a\r\n", false)] {
        let mut connection = with_input(b"PING\r\n");
        answer_first_call(&mut connection, Answer { is_authenticated: true, ..Answer::default() });
        connection.input().extend_from_slice(request.as_bytes());
        call(&mut connection, 1, 0);
        connection.input().extend_from_slice(&vec![b'\n'; 2 << 20]);
        assert_eq!(connection.wants_input(), reads_on);
    }
}

#[test]
fn a_session_that_a_follower_has_changed_is_presented_again() {
    let mut connection = with_input(b"PING\r\n");
    let answer = Answer { is_authenticated: true, ..Answer::default() };
    answer_first_call(&mut connection, answer.clone());
    connection.input().extend_from_slice(b"READONLY\r\n");
    assert!(connection.local_call(1, true).is_none());
    let consumed = connection.local_call(1, false).expect("a call").requests.len() as u32;
    connection.on_local_answer(Answer { consumed, session: SessionUpdate::Replace("new".into()), ..answer });
    assert!(matches!(connection.poll(Some(1), 0), Step::Send { request: Request::Detach, .. }));
    assert_eq!(call(&mut connection, 1, 0).session, Some("new".into()));
}

#[test]
fn a_reply_counts_until_its_last_byte_is_written_and_a_popped_one_is_marked() {
    for (line, has_removals) in
        [("GET a", false), ("SET a 1", false), ("SET a 1 GET", true), ("LPOP a", true)]
    {
        let mut connection = Connection::default();
        connection.input().extend_from_slice(format!("{line}\r\n").as_bytes());
        connection.poll(Some(1), 0);
        let answer = Answer { consumed: u32::MAX, replies: vec![0; 1 << 20].into(), ..Answer::default() };
        connection.on_response(1, Response::Answer(answer), 0);
        connection.on_written((1 << 20) - 1);
        assert_eq!((connection.output_memory(), connection.has_removals()), (1 << 20, has_removals));
        // A pop also has a record by which it can be undone.
        assert_eq!(connection.memory().cmp(&(1 << 20)), (line == "LPOP a").cmp(&false));
        connection.on_written(1);
        assert_eq!((connection.memory(), connection.has_removals()), (0, false));
    }
}

#[test]
fn a_reply_is_not_marked_for_a_removal_that_has_not_been_executed() {
    let mut connection = with_input(b"GET a\r\nDEL b\r\n");
    let consumed = call(&mut connection, 1, 0).requests.len() as u32 / 2;
    let answer = Answer { consumed, replies: vec![0; 1 << 20].into(), ..Answer::default() };
    connection.on_response(1, Response::Answer(answer), 0);
    assert!(!connection.has_removals());
}

#[test]
fn a_notice_of_idleness_closes_only_a_connection_that_is_idle() {
    let notify = |connection: &mut Connection, now_ms| {
        connection.on_response(1, Response::Idle { timeout_ms: 1_000 }, now_ms)
    };
    let mut connection = with_input(b"PING\r\n");
    call(&mut connection, 1, 0);
    notify(&mut connection, 2_000);
    connection.on_response(1, Response::Answer(Answer { consumed: 14, ..Answer::default() }), 2_000);
    assert_eq!(connection.poll(Some(1), 2_000), Step::Wait(None));
    connection.on_local_answer(Answer { consumed: 14, ..Answer::default() });
    connection.poll(Some(1), 2_900);
    notify(&mut connection, 3_500);
    assert_eq!(connection.poll(Some(1), 3_500), Step::Wait(None));
    notify(&mut connection, 4_000);
    assert_detaches_and_closes(&mut connection);
}

#[test]
fn an_evicted_client_gives_back_the_job_that_was_on_its_way() {
    let mut connection = with_input(b"LPOP jobs\r\n");
    let consumed = call(&mut connection, 1, 0).requests.len() as u32;
    connection.abandon();
    assert_eq!(
        connection.poll(Some(1), 0),
        Step::Send { member: 1, attachment: 1, request: Request::Cancel }
    );
    assert_eq!(connection.poll(Some(1), 0), Step::Wait(None));
    let answer = Answer { consumed, replies: "$3\r\njob\r\n".into(), ..Answer::default() };
    connection.on_response(1, Response::Answer(answer), 0);
    assert_detaches_and_closes(&mut connection);
    assert!(connection.output().is_empty());
    let returns = Vec::from_iter(connection.take_pops().into_returns().iter().map(|it| it.encode(7, 1)));
    assert!(matches!(&returns[..], [request] if request.ends_with(b"LPUSH\r\n$4\r\njobs\r\n$3\r\njob\r\n")));
}

#[test]
fn in_a_congestion_nothing_joins_an_unwritten_reply() {
    let mut connection = with_input(b"GETDEL job\r\nGET page\r\n");
    connection.set_congested(true);
    answer_first_call(&mut connection, Answer { replies: "$1\r\nj\r\n".into(), ..Answer::default() });
    assert!(connection.owes_reply());
    assert_eq!(connection.poll(Some(1), 0), Step::Wait(None));
    connection.on_written(7);
    assert!(!connection.owes_reply() && call(&mut connection, 1, 0).requests.ends_with(b"page\r\n"));
}
