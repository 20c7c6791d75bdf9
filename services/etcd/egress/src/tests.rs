//! Compares the bytes with `prost`'s, and counts copies and writes.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Buf, Bytes, BytesMut};
use prost::Message;
use quorate_api::convert::Answering;
use quorate_api::proto::etcdserverpb::{RangeResponse, WatchResponse};
use quorate_api::proto::mvccpb::{Event, KeyValue};
use quorate_kv::{Command, Hub, HubOptions, KeyRange, MemoryStorage, Put, State, StreamId, WatchCreate};
use tokio::io::{AsyncWrite, AsyncWriteExt, BufWriter};

use crate::encode::{self, SharedResponse};
use crate::{Corked, Pump, Rope, feed};

const ANSWERING: Answering = Answering { cluster_id: u64::MAX, member_id: 7, raft_term: 300 };

fn by_prost(message: &impl Message) -> Vec<u8> {
    let body = message.encode_to_vec();
    [&[0][..], &(body.len() as u32).to_be_bytes(), &body].concat()
}

fn record(number: i64) -> KeyValue {
    KeyValue {
        key: format!("key{number}").into(),
        create_revision: number,
        mod_revision: number << 20,
        version: number % 2,
        value: vec![number as u8; [20_000, 0, 511, 512, 2048][number as usize % 5]].into(),
        lease: number % 3 - 1,
    }
}

fn list(count: i64) -> RangeResponse {
    let kvs = (0..count).map(record).collect();
    RangeResponse { header: Some(ANSWERING.header(count)), kvs, more: count % 2 == 0, count: count % 4 }
}

#[test]
fn ranges_are_encoded_as_by_prost() {
    for response in (0..60).map(list) {
        let expected = by_prost(&response);
        for skipped in [0, expected.len() / 2, expected.len()] {
            let mut rope = encode::range(response.clone());
            rope.advance(skipped);
            assert_eq!(Bytes::from(rope), expected[skipped..]);
        }
    }
}

#[test]
fn large_values_are_not_copied() {
    let response = list(3);
    let mut rope = encode::range(response.clone());
    rope.advance(rope.chunk().len());
    assert_eq!(rope.chunk().as_ptr(), response.kvs[0].value.as_ptr());
}

#[test]
fn shared_responses_are_encoded_as_by_prost() {
    let event = |number| Event { r#type: 1, kv: Some(record(number)), prev_kv: Some(record(number + 1)) };
    let empty = WatchResponse { header: Some(ANSWERING.header(9)), ..WatchResponse::default() };
    let events = WatchResponse { fragment: true, events: (0..5).map(event).collect(), ..empty.clone() };
    let refusal = WatchResponse { created: true, cancel_reason: "no".into(), ..empty.clone() };
    let ids = [0, 1, 128, -1, i64::MAX];
    let mut heads = BytesMut::new();
    for response in [empty, events, refusal] {
        let with = |watch_id| WatchResponse { watch_id, ..response.clone() };
        for shared in ids.map(|id| SharedResponse::new(&with(id))) {
            for id in ids {
                let (head, tail) = shared.pieces(id, &mut heads);
                assert_eq!([head, tail.unwrap_or_default()].concat(), by_prost(&with(id)));
                assert_eq!(shared.decode(id), with(id));
            }
        }
    }
}

#[test]
fn an_event_is_encoded_once_for_all_streams() {
    let mut state = State::restore(MemoryStorage::new());
    let mut hub = Hub::new(1, HubOptions::default());
    let mut streams = BTreeMap::new();
    let receivers = [1, 2].map(|watch_id| {
        let stream = StreamId(watch_id as u64);
        let range = KeyRange { key: "a".into(), end: "z".repeat(watch_id as usize).into() };
        hub.open(stream, 10);
        hub.create(stream, WatchCreate { range, watch_id, ..WatchCreate::default() }, 0);
        let (sender, receiver) = feed::queue();
        streams.insert(stream, sender);
        receiver
    });
    let applied = state.apply(1, (1, 1), &Command::Put(Put { key: "k".into(), ..Put::default() }));
    hub.publish(applied.revision, &applied.events, &state);
    feed::distribute(&mut hub, &streams, ANSWERING);
    drop(streams);
    let [first, second] = receivers.map(|receiver| {
        let next = || match receiver.poll_next(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(next) => next,
            Poll::Pending => panic!("the queue is closed"),
        };
        std::iter::from_fn(next).last().expect("an event")
    });
    assert_eq!((first.0, second.0, first.1.decode(1).events.len()), (1, 2, 1));
    assert!(Arc::ptr_eq(&first.1, &second.1));
}

/// A fake socket that records the size of each write.
struct Sizes(Vec<usize>);

impl AsyncWrite for Sizes {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.0.push(data.len());
        Poll::Ready(Ok(data.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[tokio::test]
async fn the_writes_of_a_turn_are_joined() -> io::Result<()> {
    let mut sizes = Sizes(Vec::new());
    let corked = Corked::new(&mut sizes);
    let work = async {
        for frames in [3, 130] {
            for _ in 0..frames {
                (&corked).write_all(&[0; 1024]).await?;
                (&corked).flush().await?;
            }
            tokio::task::yield_now().await;
        }
        io::Result::Ok(())
    };
    corked.drive(work).await??;
    assert_eq!(sizes.0, [3 << 10, 120 << 10, 10 << 10]);
    Ok(())
}

/// The server's socket buffers its output until it is flushed, as a TLS socket may.
#[tokio::test]
async fn a_large_answer_arrives_before_the_connection_ends() -> Result<(), h2::Error> {
    for (socket_bytes, window_bytes) in [(1000, 8 << 20), (8 << 20, 8 << 20), (8 << 20, 65_535)] {
        let (near, far) = tokio::io::duplex(socket_bytes);
        tokio::spawn(async {
            let corked = Corked::new(BufWriter::new(far));
            let serve = async {
                let mut connection = h2::server::Builder::new().handshake::<_, Rope>(&corked).await?;
                while let Some(call) = connection.accept().await {
                    let mut stream = call?.1.send_response(http::Response::new(()), false)?;
                    let send = async move { stream.send_data(encode::range(list(500)), true).expect("open") };
                    Pump::start().add(Box::pin(send));
                    connection.graceful_shutdown();
                }
                Ok::<_, h2::Error>(())
            };
            corked.drive(serve).await
        });
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(window_bytes).initial_connection_window_size(window_bytes);
        let (mut client, connection) = builder.handshake::<_, Bytes>(near).await?;
        tokio::spawn(connection);
        let request = http::Request::get("http://localhost/").body(()).expect("a request");
        let mut body = client.send_request(request, true)?.0.await?.into_body();
        let mut received = Vec::new();
        while let Some(data) = body.data().await.transpose()? {
            body.flow_control().release_capacity(data.len())?;
            received.extend_from_slice(&data);
        }
        assert!(received == by_prost(&list(500)), "{socket_bytes} {window_bytes}");
    }
    Ok(())
}
