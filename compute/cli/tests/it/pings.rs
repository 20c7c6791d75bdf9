//! Tests that the processes of a compute cluster notice when the store (Quorate or etcd) becomes unreachable.
//! To notice this, they must not send more HTTP/2 keepalive pings than etcd allows.

use std::collections::HashSet;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, wait_until};
use crate::data::{below, folder};

/// A proxy between a client and its store.
#[derive(Default)]
struct Proxy {
    url: String,
    pings: Mutex<Vec<Instant>>,
    /// The number of lease renewals. All renewals travel on one HTTP/2 stream, whereas every other request
    /// has a stream of its own. So the proxy counts every message that is not the first of its stream.
    renewals: AtomicUsize,
    connections: AtomicUsize,
    /// Whether the proxy acts like a machine that has lost power: connections stay open, but get no answers.
    is_gone: AtomicBool,
    /// Whether pings are still forwarded while `is_gone` is set.
    passes_pings: AtomicBool,
}

impl Proxy {
    fn start(store: &str) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (proxy, store) = (Arc::new(Proxy { url, ..Proxy::default() }), store.replace("http://", ""));
        let serving = proxy.clone();
        std::thread::spawn(move || {
            for client in listener.incoming() {
                serving.connections.fetch_add(1, Ordering::Relaxed);
                if serving.is_gone.load(Ordering::Relaxed) {
                    continue;
                }
                let (client, store) = (client.unwrap(), TcpStream::connect(&store).unwrap());
                let (mut answers, mut receiver) = (store.try_clone().unwrap(), client.try_clone().unwrap());
                std::thread::spawn(move || io::copy(&mut answers, &mut receiver));
                let proxy = serving.clone();
                std::thread::spawn(move || proxy.forward(client, store));
            }
        });
        proxy
    }

    fn forward(&self, mut client: TcpStream, mut store: TcpStream) -> io::Result<()> {
        let mut preface = [0; 24];
        client.read_exact(&mut preface)?;
        store.write_all(&preface)?;
        let mut streams = HashSet::new();
        loop {
            // An HTTP/2 frame header: 3 bytes of length, 1 of type, 1 of flags, and 4 of stream id.
            let mut frame = vec![0; 9];
            client.read_exact(&mut frame)?;
            let (is_ping, is_answer) = (frame[3] == 6, frame[4] & 1 == 1);
            if is_ping && !is_answer {
                self.pings.lock().unwrap().push(Instant::now());
            }
            let length = u32::from_be_bytes([0, frame[0], frame[1], frame[2]]);
            let is_message = frame[3] == 0 && length > 0;
            if is_message && !streams.insert(frame[5..9].to_vec()) {
                self.renewals.fetch_add(1, Ordering::Relaxed);
            }
            frame.resize(9 + length as usize, 0);
            client.read_exact(&mut frame[9..])?;
            if !self.is_gone.load(Ordering::Relaxed) || is_ping && self.passes_pings.load(Ordering::Relaxed) {
                store.write_all(&frame)?;
            }
        }
    }
}

/// A waiting client must not ping more often than every 5 seconds, or etcd would close its connection.
#[test]
fn a_client_that_waits_pings_seldom() {
    let cluster = Cluster::start(env!("CARGO_BIN_EXE_quorate-compute").into(), 0);
    let (folder, proxy) = (folder(&[("in", b"x\n" as &[u8])]), Proxy::start(cluster.url()));
    let mut command = cluster.command(&["run", "word-count", &below(&folder, "in"), "--cluster"]);
    let begun = Instant::now();
    // There is no executor, so the job never starts, and the waiting client sends only pings.
    let mut client = command.env("ETCDCTL_ENDPOINTS", &proxy.url).stderr(Stdio::null()).spawn().unwrap();
    wait_until("the client notices when the store is gone", || proxy.pings.lock().unwrap().len() >= 3);
    client.kill().unwrap();
    client.wait().unwrap();
    // Measure each ping from the start of the client, not from the previous ping: if the proxy sees one ping
    // late, the gap to the next one looks too short.
    let times: Vec<Duration> = proxy.pings.lock().unwrap().iter().map(|ping| *ping - begun).collect();
    assert!(times.iter().zip(1..).all(|(time, nth)| *time > Duration::from_secs(5 * nth)), "{times:?}");
}

#[test]
fn an_executor_outlives_one_of_the_stores_machines() {
    let mut cluster = Cluster::start(env!("CARGO_BIN_EXE_quorate-compute").into(), 0);
    let proxies = [0, 1].map(|_| Proxy::start(cluster.url()));
    cluster.add_executor(&["--endpoints", &format!("{},{}", proxies[0].url, proxies[1].url)]);
    let renewals = |at: usize| proxies[at].renewals.load(Ordering::Relaxed);
    wait_until("the lease is renewed", || renewals(0) + renewals(1) >= 3);
    let busy = usize::from(renewals(1) > renewals(0));
    let before = renewals(1 - busy);
    proxies[busy].is_gone.store(true, Ordering::Relaxed);
    // Wait for six renewals. That takes long enough for an unrenewed lease to expire, and for the old
    // connection to be closed because its pings go unanswered.
    wait_until("the lease is renewed through the other proxy", || renewals(1 - busy) >= before + 6);
    assert!(!cluster.says("executor-0", "lost the connection"));
    assert!(!cluster.says("scheduler-0", "is gone"));
    // Block the second proxy, too, so that the lease cannot be renewed. Pings still pass, so the connection
    // looks healthy, and the executor must notice by itself that its lease has run out.
    let last = &proxies[1 - busy];
    let before = last.connections.load(Ordering::Relaxed);
    last.passes_pings.store(true, Ordering::Relaxed);
    last.is_gone.store(true, Ordering::Relaxed);
    wait_until("the executor has noticed", || cluster.says("executor-0", "lost the connection"));
    // The executor reconnects at most once every 1.75 s, and its lease lasts 5 s, so it makes at most four
    // attempts. A slow machine only lowers the number.
    let attempts = last.connections.load(Ordering::Relaxed) - before;
    assert!(attempts <= 4, "it dialled {attempts} times before it gave up its lease");
}
