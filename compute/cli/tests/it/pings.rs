//! How the processes of a cluster notice that a store is gone, without more pings than etcd allows.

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
    frames: AtomicUsize,
    /// Whether the proxy behaves like a machine without power: connections stay, and nothing comes back.
    is_gone: AtomicBool,
}

impl Proxy {
    fn start(store: &str) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (proxy, store) = (Arc::new(Proxy { url, ..Proxy::default() }), store.replace("http://", ""));
        let serving = proxy.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().filter(|_| !serving.is_gone.load(Ordering::Relaxed)) {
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
        loop {
            // HTTP/2: three bytes for the length, one for the kind, one for the flags, four for the stream.
            let mut frame = vec![0; 9];
            client.read_exact(&mut frame)?;
            let (is_ping, is_answer) = (frame[3] == 6, frame[4] & 1 == 1);
            if is_ping && !is_answer {
                self.pings.lock().unwrap().push(Instant::now());
            }
            self.frames.fetch_add(1, Ordering::Relaxed);
            let length = u32::from_be_bytes([0, frame[0], frame[1], frame[2]]);
            frame.resize(9 + length as usize, 0);
            client.read_exact(&mut frame[9..])?;
            if !self.is_gone.load(Ordering::Relaxed) {
                store.write_all(&frame)?;
            }
        }
    }
}

/// Etcd closes connections that ping more often than every 5 seconds.
#[test]
fn a_client_that_waits_pings_seldom() {
    let cluster = Cluster::start(env!("CARGO_BIN_EXE_quorate-compute").into(), 0);
    let (folder, proxy) = (folder(&[("in", b"x\n" as &[u8])]), Proxy::start(cluster.url()));
    let mut command = cluster.command(&["run", "word-count", &below(&folder, "in"), "--cluster"]);
    // There is no executor, so pings are all that happens.
    let mut client = command.env("ETCDCTL_ENDPOINTS", &proxy.url).stderr(Stdio::null()).spawn().unwrap();
    wait_until("the client notices when the store is gone", || proxy.pings.lock().unwrap().len() >= 3);
    client.kill().unwrap();
    client.wait().unwrap();
    let pings = proxy.pings.lock().unwrap();
    let gaps: Vec<Duration> = pings.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(gaps.iter().all(|gap| *gap > Duration::from_secs(5)), "{gaps:?}");
}

#[test]
fn an_executor_outlives_one_of_the_stores_machines() {
    let mut cluster = Cluster::start(env!("CARGO_BIN_EXE_quorate-compute").into(), 0);
    let proxies = [0, 1].map(|_| Proxy::start(cluster.url()));
    cluster.add_executor(&["--endpoints", &format!("{},{}", proxies[0].url, proxies[1].url)]);
    // The lease is renewed through the proxy that has the traffic.
    let frames = || proxies.each_ref().map(|proxy| proxy.frames.load(Ordering::Relaxed));
    let before = frames();
    std::thread::sleep(Duration::from_secs(4));
    let now = frames();
    let busy = usize::from(now[1] - before[1] > now[0] - before[0]);
    proxies[busy].is_gone.store(true, Ordering::Relaxed);
    std::thread::sleep(Duration::from_secs(8));
    assert!(!cluster.says("executor-0", "lost the connection"));
    assert!(!cluster.says("scheduler-0", "is gone"));
    // Without any reachable store there is no lease.
    proxies[1 - busy].is_gone.store(true, Ordering::Relaxed);
    let begun = Instant::now();
    wait_until("the executor has noticed", || cluster.says("executor-0", "lost the connection"));
    assert!(begun.elapsed() < Duration::from_secs(7));
}
