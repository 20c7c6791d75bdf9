//! Fuzzes a connection to the client port, from its first byte: HTTP/1 and HTTP/2, gRPC, the JSON gateway,
//! tokens.
//!
//! The member has no leader. So it answers the requests that need no leader, and lets the others wait until
//! the client has gone. Thus no input can change the state, so no input affects the next one.

use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::runtime::Runtime;
use tokio::time::{Instant, timeout};

use crate::start::running::Node;
use quorate_config::{Config, Url};
use quorate_etcd_host::edge::PortKind;
use quorate_etcd_host::edge::connection::Connection;
use quorate_etcd_host::edge::http1;
use quorate_etcd_host::edge::lenient::PREFACE;
use quorate_etcd_host::edge::routing::KeyspaceRouter;
use quorate_etcd_host::edge::worker::{Worker, Workers};
use quorate_node::ports::drain::{Drain, DrainGuard, open};
use quorate_node::ports::read_preface;

/// How long a client that has sent everything waits for more answers.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1);

/// How long a connection may outlive its client.
const END_TIMEOUT: Duration = Duration::from_secs(8);

struct Server {
    runtime: Runtime,
    router: KeyspaceRouter,
    workers: Arc<Workers>,
    open: DrainGuard,
    _closer: Drain,
    _node: Mutex<Node>,
    _directory: tempfile::TempDir,
}

static SERVER: LazyLock<Server> = LazyLock::new(start);

fn start() -> Server {
    let directory = tempfile::tempdir().expect("a directory");
    let own = vec![Url::http("127.0.0.1", 0)];
    let peer = |port| vec![Url::http("127.0.0.1", port)];
    let config = Config {
        name: "a".into(),
        data_dir: directory.path().join("data"),
        listen_client_urls: own.clone(),
        listen_peer_urls: own,
        initial_advertise_peer_urls: peer(1),
        // The other member never starts.
        initial_cluster: vec![("a".into(), peer(1)), ("b".into(), peer(2))],
        wal_segment_bytes: 4 << 20,
        ..Config::default()
    };
    let node = Node::start(config).expect("a node");
    let router = KeyspaceRouter::new(node.first());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let (closer, open) = open();
    let workers = runtime.block_on(async { Arc::new(Workers::new(router.clone())) });
    Server { runtime, router, workers, open, _closer: closer, _node: Mutex::new(node), _directory: directory }
}

pub fn run(data: &[u8]) {
    let server = &*SERVER;
    server.runtime.block_on(async {
        let (client, connection) = tokio::io::duplex(data.len().max(1 << 16));
        let talk = async { tokio::join!(server.serve(connection), server.send(client, data)) };
        // An I/O error only means that the connection has ended, so it is ignored.
        let _ = timeout(END_TIMEOUT, talk).await.expect("a connection ends with its client");
        server.worker().batch.lock().sweep(Instant::now());
    });
}

impl Server {
    fn worker(&self) -> Arc<Worker> {
        self.workers.of(&self.router.default)
    }

    async fn serve(&self, mut connection: DuplexStream) -> io::Result<()> {
        let begun = read_preface(&mut connection, PREFACE).await?;
        let (info, open) = (Arc::default(), self.open.clone());
        if begun == PREFACE {
            let (workers, router) = (Arc::clone(&self.workers), self.router.clone());
            let served = Connection { workers, info, router }.serve(connection, open).await;
            return served.map_err(io::Error::other);
        }
        http1::serve(self.router.clone(), PortKind::Clients, connection, info, begun, open).await;
        Ok(())
    }

    async fn send(&self, mut client: DuplexStream, data: &[u8]) -> io::Result<()> {
        client.write_all(data).await?;
        let mut answer = vec![0; 1 << 16];
        loop {
            let read = timeout(ANSWER_TIMEOUT, client.read(&mut answer)).await;
            self.worker().batch.lock().run();
            // The read has timed out, or the connection has ended.
            if read.map_or(0, |read| read.unwrap_or(0)) == 0 {
                return Ok(());
            }
        }
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let http1 = [
        "GET /health HTTP/1.1\r\nHost: a\r\n\r\nGET /version HTTP/1.0\r\n\r\n",
        "GET /health HTTP/1.1\r\nHost: a\r\nQuorate-Keyspace: b\r\n\r\n",
        "GET /metrics HTTP/1.1\r\nHost: a\r\nAccept: application/openmetrics-text\r\nConnection: close\r\n\r\n",
        "POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nAuthorization: abcdefghijklmnop.7\r\nGrpc-Timeout: 1m\r\n\
         Content-Length: 33\r\n\r\n{\"key\":\"AA==\",\"serializable\":true}",
        "POST /v3/watch HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n\
         1f\r\n{\"create_request\":{\"key\":\"AA\"}}\r\n0\r\n\r\n",
    ];
    let serializable = [0x0a, 1, b'a', 0x38, 1];
    let http2 = [
        call("/etcdserverpb.KV/Range", &serializable),
        call("/etcdserverpb.KV/Put", &[0x0a, 1, b'a', 0x12, 1, b'b']),
        call("/etcdserverpb.KV/Txn", &[0x12, 7, 0x0a, 5, 0x0a, 1, b'a', 0x38, 1]),
        call("/etcdserverpb.KV/DeleteRange", &[0x0a, 1, b'a']),
        call("/etcdserverpb.Watch/Watch", &[0x0a, 3, 0x0a, 1, b'a']),
        call("/etcdserverpb.Lease/LeaseKeepAlive", &[8, 7]),
        call("/etcdserverpb.Maintenance/Status", &[]),
        call("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", &[0x3a, 0]),
    ];
    http1.iter().map(|text| text.as_bytes().to_vec()).chain(http2).collect()
}

/// Returns the bytes that a client sends on a new HTTP/2 connection to make one gRPC call.
fn call(path: &str, message: &[u8]) -> Vec<u8> {
    let literal = |name: u8, value: &str| [&[name, value.len() as u8], value.as_bytes()].concat();
    let named = |name: &str, value: &str| [literal(0, name), literal(0, value)[1..].to_vec()].concat();
    let fields = [
        // `:method: POST` and `:scheme: http`, from HPACK's static table.
        vec![0x83, 0x86],
        literal(0x44, path),
        literal(0x41, "a"),
        literal(0x5f, "application/grpc"),
        named("te", "trailers"),
        named("token", "abcdefghijklmnop.7"),
    ];
    let prefix = [&[0], &(message.len() as u32).to_be_bytes()[..]].concat();
    let frames = [
        frame(SETTINGS, 0, 0, &[]),
        frame(HEADERS, END_HEADERS, 1, &fields.concat()),
        frame(DATA, END_STREAM, 1, &[&prefix, message].concat()),
    ];
    [PREFACE, &frames.concat()].concat()
}

/// Frame types and flags (RFC 9113 section 6).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let length = payload.len() as u32;
    [&length.to_be_bytes()[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
}
