//! Tests a backup during which records are compacted and offsets are committed.

use std::io::{self, Read};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, RwLock};
use std::thread;

use quorate_harness::{Process, TIMEOUT, wait_until};
use quorate_kafka::Code;
use quorate_kafka::records::{self, Record};

use super::client::{Client, base_time_ms, batch};
use super::{blocks, client, start};

/// A value of this size is offloaded into a segment of its own.
const LARGE_BYTES: usize = 1_000_000;

/// A proxy that pauses a backup midway. It forwards the first `LARGE_BYTES / 2` bytes that the member sends
/// on a connection, and sets `is_reached`. Then it waits until the test releases its write lock on `lock`.
#[derive(Default)]
struct Gate {
    is_reached: AtomicBool,
    lock: RwLock<()>,
}

impl Gate {
    fn open(self: Arc<Self>, port: u16) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let own_port = listener.local_addr().expect("an address").port();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let gate = Arc::clone(&self);
                thread::spawn(move || gate.forward(client, TcpStream::connect(("127.0.0.1", port))?));
            }
        });
        own_port
    }

    fn forward(&self, mut client: TcpStream, mut member: TcpStream) -> io::Result<u64> {
        let mut halves = (client.try_clone()?, member.try_clone()?);
        thread::spawn(move || io::copy(&mut halves.0, &mut halves.1));
        io::copy(&mut (&member).take(LARGE_BYTES as u64 / 2), &mut client)?;
        self.is_reached.store(true, Ordering::Relaxed);
        drop(self.lock.read());
        io::copy(&mut member, &mut client)
    }
}

fn put(kafka: &mut Client, key: &str, value: &str) {
    let [key, value] = [key, value].map(|text| Some(text.as_bytes()));
    let record = Record { timestamp: base_time_ms(), key, value, ..Record::default() };
    kafka.produce("output", 0, records::build(&[record], None)).expect("an offset");
}

#[test]
fn a_backup_has_every_key_and_no_offset_that_is_newer_than_its_records() {
    let cluster = &start(1);
    let kafka = &mut client(cluster, &[0]);
    // A backup saves topics in the order of their names, so it saves `output` before `z-input`.
    kafka.create_topic("output", 1, &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]);
    kafka.create_topic("z-input", 1, &[]);
    kafka.produce("z-input", 0, batch(&["a", "b"], 0, None)).expect("an offset");
    assert_eq!(kafka.commit("g", "z-input", 0, 1), Code::NONE);
    let large = "x".repeat(LARGE_BYTES);
    ["a", "b", "c", "d"].into_iter().for_each(|key| put(kafka, key, &large));
    wait_until!(blocks(cluster, 0) >= 3, TIMEOUT, "nothing is offloaded");

    let gate = Arc::new(Gate::default());
    let closed = gate.lock.write().expect("a lock");
    let endpoint = format!("--endpoints=http://127.0.0.1:{}", Arc::clone(&gate).open(cluster.client_port(0)));
    let folder = cluster.home().join("backups");
    let mut command = crate::common::quorate();
    let mut backup =
        Process::start(command.arg("backup").arg(&folder).args([&endpoint, "--command-timeout=5m"]));
    wait_until!(gate.is_reached.load(Ordering::Relaxed), TIMEOUT, "{}", backup.everything());
    assert_eq!(kafka.commit("g", "z-input", 0, 2), Code::NONE);
    [("e", &*large), ("b", "new"), ("f", &large), ("g", &large)]
        .into_iter()
        .for_each(|(key, value)| put(kafka, key, value));
    let is_compacted =
        |kafka: &mut Client| kafka.fetch("output", 0, 1).expect("records").0.iter().all(|it| it.offset > 1);
    wait_until!(is_compacted(kafka), TIMEOUT, "the old value of b stays");
    drop(closed);
    assert!(backup.ends().success(), "{}", backup.everything());

    let folder = folder.to_str().expect("a path");
    for topic in ["output", "z-input"] {
        cluster.ok(0, &["restore", folder, "--only", topic, "--as", &format!("{topic}-copy")]);
    }
    assert!(cluster.ok(0, &["topic", "read", "output-copy"]).lines().any(|value| value == "new"));
    assert_eq!(kafka.committed("g", "z-input-copy", 0), 1);
}
