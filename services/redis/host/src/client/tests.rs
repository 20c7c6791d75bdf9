//! When a connection whose session makes no progress is closed, or may be evicted.

use std::collections::VecDeque;
use std::task::Waker;

use bytes::{Bytes, BytesMut};
use quorate_budget::{Connections, Timeouts};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::*;
use crate::time::Alarm;

const SHORT: Duration = Duration::from_millis(10);
const LONG: Duration = Duration::from_secs(60);

/// An open session whose requests are never answered, and whose output, if it has any, never ends.
#[derive(Default)]
struct Stuck {
    input: BytesMut,
    has_input_ended: bool,
    is_paused: bool,
    is_idle: bool,
    is_presumed_gone: bool,
    output: VecDeque<Bytes>,
    awaits_only_reads: bool,
    /// Makes the next step report progress.
    has_sent: bool,
    alarm: Alarm,
}

impl Endpoint for Stuck {
    const HAS_WRITE_TIMEOUT: bool = true;

    fn input(&mut self) -> &mut BytesMut {
        &mut self.input
    }

    fn wants_input(&self) -> bool {
        !self.has_input_ended && !self.is_paused
    }

    fn end_input(&mut self) {
        self.has_input_ended = true;
    }

    fn has_input_ended(&self) -> bool {
        self.has_input_ended
    }

    fn advance(&mut self) -> Progress {
        if std::mem::take(&mut self.has_sent) { Progress::Sent } else { Progress::Waiting(None) }
    }

    fn output(&self) -> &VecDeque<Bytes> {
        &self.output
    }

    fn on_written(&mut self, _: usize) {}

    fn charge(&mut self, _: bool, is_presumed_gone: bool) {
        self.is_presumed_gone = is_presumed_gone;
    }

    fn park(&mut self, until_ms: Option<u64>, context: &mut Context<'_>) -> bool {
        !self.alarm.poll(until_ms, context)
    }

    fn is_authenticated(&self) -> bool {
        true
    }

    fn is_idle(&self) -> bool {
        self.is_idle
    }

    fn awaits_only_reads(&self) -> bool {
        self.awaits_only_reads
    }
}

fn timeouts() -> Timeouts {
    Timeouts { stall: SHORT, contended_known: SHORT, grace: Duration::ZERO, ..Timeouts::default() }
}

/// Returns the error with which the connection ends by itself.
async fn await_error(served: impl Future<Output = io::Result<()>>) -> ErrorKind {
    // The timeout is polled first, so that it cannot wake a connection that has set no alarm.
    tokio::select! {
        biased;
        () = tokio::time::sleep(LONG) => panic!("the connection stays open"),
        ended = served => ended.unwrap_err().kind(),
    }
}

#[tokio::test]
async fn a_client_that_does_not_read_times_out() {
    let (socket, _peer) = UnixStream::pair().unwrap();
    let session = Stuck { output: [Bytes::from_static(&[0; 4096])].into(), ..Stuck::default() };
    let served = serve(Socket::Unix(socket), session, Client::new(timeouts()));
    assert_eq!(await_error(served).await, ErrorKind::TimedOut);
}

#[tokio::test]
async fn a_waiting_read_is_dropped_only_after_its_client_has_left() {
    let (socket, peer) = UnixStream::pair().unwrap();
    let session = Stuck { awaits_only_reads: true, ..Stuck::default() };
    let mut served = pin!(serve(Socket::Unix(socket), session, Client::new(timeouts())));
    assert!(timeout(10 * SHORT, &mut served).await.is_err());
    drop(peer);
    assert_eq!(await_error(served).await, ErrorKind::TimedOut);
}

#[tokio::test]
async fn a_departure_is_noticed_behind_unread_input() {
    let (socket, mut peer) = UnixStream::pair().unwrap();
    let session = Stuck { is_paused: true, awaits_only_reads: true, ..Stuck::default() };
    let mut served = Served::new(Socket::Unix(socket), session, Client::new(timeouts())).unwrap();
    let input = [b'x'; 2 * BUFFER_BYTES];
    peer.write_all(&input).await.unwrap();
    assert!(timeout(10 * SHORT, poll_fn(|context| served.poll(context))).await.is_err());
    assert!(served.session.input.is_empty(), "the pause is lifted for a client that stays");
    assert!(!served.session.is_presumed_gone);
    drop(peer);
    assert_eq!(await_error(poll_fn(|context| served.poll(context))).await, ErrorKind::TimedOut);
    assert_eq!(served.session.input, &input[..]);
    assert!(served.session.is_presumed_gone);
}

#[tokio::test]
async fn a_half_close_does_not_lift_the_pause_of_an_idle_session() {
    let (socket, mut peer) = UnixStream::pair().unwrap();
    let session = Stuck { is_paused: true, is_idle: true, ..Stuck::default() };
    let mut served = Served::new(Socket::Unix(socket), session, Client::new(timeouts())).unwrap();
    peer.write_all(b"PING\r\n").await.unwrap();
    peer.shutdown().await.unwrap();
    assert!(timeout(10 * SHORT, poll_fn(|context| served.poll(context))).await.is_err());
    assert!(served.session.input.is_empty());
}

#[tokio::test]
async fn a_waiting_write_outlasts_its_client_but_can_then_be_evicted() {
    let connections = Connections::new("clients", 1, 1, timeouts());
    let slot = connections.try_admit().unwrap();
    let (socket, peer) = UnixStream::pair().unwrap();
    let mut served = pin!(serve(Socket::Unix(socket), Stuck::default(), slot.client().clone()));
    let mut is_evicted_after_a_while = async || {
        assert!(timeout(10 * SHORT, &mut served).await.is_err(), "the write is dropped");
        connections.end_inactive();
        timeout(Duration::ZERO, slot.client().ended()).await.is_ok()
    };
    assert!(!is_evicted_after_a_while().await);
    drop(peer);
    timeout(LONG, async { while !is_evicted_after_a_while().await {} }).await.expect("an eviction");
}

#[tokio::test]
async fn progress_protects_a_half_closed_client_from_eviction_again() {
    let connections = Connections::new("clients", 1, 1, Timeouts { contended_known: LONG, ..timeouts() });
    let slot = connections.try_admit().unwrap();
    let (socket, _peer) = UnixStream::pair().unwrap();
    let mut served = Served::new(Socket::Unix(socket), Stuck::default(), slot.client().clone()).unwrap();
    served.session.end_input();
    served.departure_ms = Some(0);
    let context = &mut Context::from_waker(Waker::noop());
    assert!(served.poll(context).is_pending() && served.login.is_none());
    served.session.has_sent = true;
    assert!(served.poll(context).is_pending());
    connections.end_inactive();
    assert!(timeout(Duration::ZERO, slot.client().ended()).await.is_err());
}
