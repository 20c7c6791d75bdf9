//! Tests of sending snapshots to a receiver that is healthy, slow, or gone.

use std::io::Read;
use std::net::{TcpListener, TcpStream};

use quorate_kv::{KeyValue, Record, Revision, Storage};
use quorate_storage::{Options, Store};
use quorate_wire::Hello;

use super::*;
use crate::node::descriptors::Slots;
use crate::node::groups::FIRST_GROUP;
use crate::node::peers::socket::read_hello;
use crate::node::peers::stream::PeerTls;

const SENDER: NodeId = NodeId(1);
const RECEIVER: NodeId = NodeId(2);

/// The total size of the values in the snapshot that these tests send.
const BYTES: usize = 4 << 20;

fn image(directory: &std::path::Path) -> ImageReader {
    let mut store = Store::open(directory, &Options::default()).expect("a store");
    for n in 0..64 {
        // Random values, so that they cannot be compressed.
        let mut random = quorate_protocol::Random::new(n);
        let value: Vec<u8> = (0..BYTES / 64 / 8).flat_map(|_| random.next_u64().to_le_bytes()).collect();
        let main = n as i64 + 2;
        let (key, value) = (format!("k{n}").into(), value.into());
        let kv = KeyValue { key, value, create_revision: main, mod_revision: main, version: 1, lease: 0 };
        store.insert(Revision { main, sub: 0 }, Record::Put(kv));
    }
    store.checkpoint(false).expect("a checkpoint");
    store.image().expect("an image")
}

/// Sends a snapshot, limited to `rate` bytes per second, to a thread that runs `receive`. Returns the
/// sender's result, how long sending took, and what `receive` returned.
fn send(
    rate: u64,
    receive: impl FnOnce(TcpStream) -> io::Result<u64> + Send + 'static,
) -> (io::Result<()>, Duration, u64) {
    let directory = tempfile::tempdir().expect("directory");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("address").to_string();
    let receiver = std::thread::spawn(move || {
        let (socket, _) = listener.accept().expect("a connection");
        let mut socket = PeerTls::default().accept(socket, Duration::ZERO).expect("no TLS");
        let theirs = read_hello(&mut socket).expect("a hello");
        socket.set_read_timeout(None).expect("no limit");
        let hello = Hello { from: RECEIVER, to: theirs.from, ..theirs };
        write_all(&mut socket, &hello.to_frame()).expect("a hello is sent");
        receive(Arc::into_inner(socket.into_parts().0).expect("its only owner")).unwrap_or(0)
    });
    let local = crate::node::peers::any_group::local(directory.path(), 7, SENDER);
    let peers = Peers::new(
        local,
        Arc::default(),
        Default::default(),
        PeerTls::default(),
        rate,
        Slots::new("peers", 8),
    );
    let image = image(directory.path());
    let begun = Instant::now();
    let sent = peers.stream_image(
        FIRST_GROUP,
        RECEIVER,
        &[address],
        image,
        &vec![bytes::Bytes::from_static(b"end")],
    );
    (sent, begun.elapsed(), receiver.join().expect("the receiver does not panic"))
}

/// Reads everything, `at_once` bytes at a time with a pause after each read, and acknowledges it.
fn take_all(mut socket: TcpStream, at_once: usize, pause: Duration) -> io::Result<u64> {
    let (mut taken, mut chunk) = (0, vec![0; at_once]);
    loop {
        match socket.read(&mut chunk)? {
            0 => break,
            n => taken += n as u64,
        }
        std::thread::sleep(pause);
    }
    std::io::Write::write_all(&mut socket, &[1])?;
    Ok(taken)
}

#[test]
fn an_image_keeps_to_the_rate() {
    let (sent, took, taken) = send(0, |socket| take_all(socket, 1 << 16, Duration::ZERO));
    sent.expect("it arrives");
    assert!(taken > BYTES as u64, "{taken}");
    let quick = took;
    let (sent, took, taken) = send(4 * BYTES as u64, |socket| take_all(socket, 1 << 16, Duration::ZERO));
    sent.expect("it arrives");
    assert!(taken > BYTES as u64, "{taken}");
    assert!(took > Duration::from_millis(180), "{took:?}; without a bound {quick:?}");
}

#[test]
fn a_slow_receiver_is_waited_for() {
    let (sent, took, taken) = send(0, |socket| take_all(socket, 1 << 14, Duration::from_millis(2)));
    sent.expect("it arrives");
    assert!(taken > BYTES as u64 && took > Duration::from_millis(300), "{taken} {took:?}");
}

#[test]
fn a_connection_that_breaks_and_a_receiver_that_refuses_are_told() {
    let (sent, ..) = send(0, |mut socket| {
        socket.read_exact(&mut vec![0; 1 << 16])?;
        Ok(0)
    });
    sent.expect_err("it hung up in the middle");
    let (sent, ..) = send(0, |mut socket| {
        io::copy(&mut socket, &mut io::sink())?;
        Ok(0)
    });
    assert!(sent.expect_err("it said nothing at the end").to_string().contains("not confirmed"));
}
