//! Tests the schedule, alone and against a server that stalls.

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::*;
use crate::hpack::RequestHeaders;
use crate::http2::Http2;
use crate::load::{KeyOrder, KeySpace, Load};
use crate::schedule::Length;

const STALL: Duration = Duration::from_millis(200);

/// Acts as a fake server that sleeps for `STALL` at first, and then answers each request with success.
async fn serve(mut socket: DuplexStream) -> io::Result<()> {
    socket.read_exact(&mut [0; 24]).await?;
    tokio::time::sleep(STALL).await;
    loop {
        let mut header = [0; 9];
        socket.read_exact(&mut header).await?;
        socket.read_exact(&mut vec![0; header[2].into()]).await?;
        if header[3] == 0 {
            socket.write_all(&[&[0, 0, 15, 1, 5], &header[5..], b"\0\x0bgrpc-status\x010"].concat()).await?;
        }
    }
}

#[tokio::test]
async fn a_stall_shows_in_the_latency_of_all_that_was_due() {
    let (socket, server) = tokio::io::duplex(4096);
    tokio::spawn(serve(server));
    let load = Load::range(KeySpace::new("/p", 1, 8).expect("keys"), KeyOrder::Random, false, 1);
    let mut link =
        Link::new(Box::new(socket), Http2::new(RequestHeaders::new(load.path(), "a:1", false, &[])));
    let schedule = Schedule::new(Instant::now(), Length::Time(STALL / 2), Some(1000));
    let phase = Phase::new(Rc::new(RefCell::new(load)), schedule, Duration::ZERO);
    phase.exchange(&mut link, 0..1).await.expect("all answers");
    // Only one call was in flight during the stall. But all calls were due in the first half of the stall, so
    // every latency must include the second half.
    let latency = &phase.tally.borrow().latency;
    assert_eq!((latency.len(), latency.count_between(0, 99_000)), (100, 0));
}

#[test]
fn nothing_begins_early_or_after_the_end() {
    let begun = Instant::now();
    let at = |millis| begun + Duration::from_millis(millis);
    let paced = Schedule::new(begun, Length::Operations(2), Some(100));
    assert_eq!(
        [9, 15, 15, 90, 90].map(|now| paced.take(at(now))),
        [None, Some(at(10)), None, Some(at(20)), None]
    );
    let timed = Schedule::new(begun, Length::Time(Duration::from_millis(50)), None);
    assert_eq!([0, 49, 50].map(|now| timed.take(at(now))), [Some(at(0)), Some(at(49)), None]);
}
