//! An origin on loopback. A test decides its answers, and sees its requests.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use quorate_tls::rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::client::{Answer, Download, Head};
use super::node::Node;

pub struct Reply {
    status: u16,
    headers: String,
    body: Vec<u8>,
    is_cut: bool,
}

impl Reply {
    pub fn new(status: u16, body: &[u8]) -> Reply {
        Reply { status, headers: String::new(), body: body.to_vec(), is_cut: false }
    }

    pub fn with(mut self, name: &str, value: &str) -> Reply {
        self.headers.extend([name, ": ", value, "\r\n"]);
        self
    }

    /// Closes the connection in the middle of the body.
    pub fn cut(self) -> Reply {
        Reply { is_cut: true, ..self }
    }

    pub fn redirect(location: &str) -> Reply {
        Reply::new(307, b"").with("Location", location)
    }

    /// Answers `request` as a file server would for a file with `bytes` and `etag`, honouring `Range` and
    /// conditional headers.
    pub fn file(request: &Head, bytes: &[u8], etag: &str) -> Reply {
        let differs = |name| request.header(name).is_some_and(|value| value != etag);
        let size = bytes.len();
        let reply = match range(request, size).filter(|_| !differs("if-range")) {
            _ if differs("if-match") => Reply::new(412, b""),
            _ if request.header("if-none-match") == Some(etag) => Reply::new(304, b""),
            None => Reply::new(200, bytes),
            Some(range) if range.is_empty() => {
                Reply::new(416, b"").with("Content-Range", &format!("bytes */{size}"))
            }
            Some(Range { start, end }) => Reply::new(206, &bytes[start..end])
                .with("Content-Range", &format!("bytes {start}-{}/{size}", end - 1)),
        };
        reply.with("ETag", etag).with("Accept-Ranges", "bytes").with("Content-Type", "application/x-test")
    }
}

pub const ETAG: &str = "\"first\"";
pub const NEW_ETAG: &str = "\"second\"";
pub const CHALLENGE: &str = "Bearer realm=\"tests\"";

/// Returns the single range that a request asks for.
pub fn range(request: &Head, size: usize) -> Option<Range<usize>> {
    Some(match request.header("range")?.strip_prefix("bytes=")?.split_once('-')? {
        ("", length) => size.saturating_sub(length.parse().ok()?)..size,
        (first, "") => first.parse().ok()?..size,
        (first, last) => first.parse().ok()?..size.min(last.parse::<usize>().ok()? + 1),
    })
}

#[derive(Default)]
pub struct Log {
    pub connections: usize,
    pub requests: Vec<Head>,
    pub sent_bytes: usize,
}

type Handler = dyn Fn(&Head) -> Reply + Send + Sync;

pub struct Origin {
    pub url: String,
    pub address: SocketAddr,
    log: Arc<Mutex<Log>>,
    /// Once this handler is dropped, the listener's thread exits at the next incoming connection.
    handler: Option<Arc<Handler>>,
}

impl Origin {
    pub fn start(handler: impl Fn(&Head) -> Reply + Send + Sync + 'static) -> Origin {
        Origin::start_on("127.0.0.1", None, Arc::new(handler))
    }

    /// Starts an origin that serves `bytes` at every path.
    pub fn of(bytes: &[u8]) -> Origin {
        Origin::start_on("127.0.0.1", None, serving(bytes))
    }

    /// Like `of`, but the origin answers 401 unless a request's `Authorization` header contains `token`.
    pub fn private(bytes: &[u8], token: &'static str) -> Origin {
        let serve = serving(bytes);
        Origin::start(move |request| match request.header("authorization") {
            Some(value) if value.contains(token) => serve(request),
            _ => Reply::new(401, b"").with("WWW-Authenticate", CHALLENGE),
        })
    }

    pub fn start_on(host: &str, tls: Option<Arc<ServerConfig>>, handler: Arc<Handler>) -> Origin {
        let listener = TcpListener::bind(format!("{host}:0")).expect("a port");
        let address = listener.local_addr().expect("an address");
        let url = format!("{}://{address}", if tls.is_some() { "https" } else { "http" });
        let log = Arc::new(Mutex::new(Log::default()));
        let weak_handler = Arc::downgrade(&handler);
        let origin = Origin { url, address, log: log.clone(), handler: Some(handler) };
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let Some(handler) = weak_handler.upgrade() else { break };
                log.lock().expect("a log").connections += 1;
                let log = log.clone();
                let tls = tls.clone().map(|config| ServerConnection::new(config).expect("settings"));
                let _ = socket.set_nodelay(true);
                thread::spawn(move || match tls {
                    Some(tls) => converse(StreamOwned::new(tls, socket), &*handler, &log),
                    None => converse(socket, &*handler, &log),
                });
            }
        });
        origin
    }

    pub fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().expect("a log")
    }

    /// Sends a request to this origin and to its mirror, and compares status, headers and body.
    #[track_caller]
    pub fn assert_same_at(&self, mirror: &Node, request: &str, headers: &[&str]) -> Answer {
        let direct = Download::begin(&self.address.to_string(), request, headers, b"").finish();
        let answer = mirror.ask(request, headers);
        assert_eq!(answer.status, direct.status, "{request} {headers:?}");
        for (name, value) in direct.head.0.lines().filter_map(|line| line.split_once(": ")) {
            assert_eq!(answer.head.header(name), Some(value), "{name} of {request} {headers:?}");
        }
        assert!(answer.body == direct.body, "other bytes for {request} {headers:?}");
        answer
    }

    pub fn flag(&self) -> String {
        format!("--origin=0={}", self.url)
    }
}

impl Drop for Origin {
    fn drop(&mut self) {
        self.handler.take();
        let _ = TcpStream::connect(self.address);
    }
}

pub fn serving(bytes: &[u8]) -> Arc<Handler> {
    let bytes = bytes.to_vec();
    Arc::new(move |request| Reply::file(request, &bytes, ETAG))
}

fn converse(stream: impl Read + Write, handler: &Handler, log: &Mutex<Log>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    while let Some(mut request) = Head::read(&mut stream) {
        let length = request.header("content-length").map_or(0, |it| it.parse().expect("a length"));
        stream.by_ref().take(length).read_to_string(&mut request.0)?;
        let Reply { status, headers, body, is_cut } = handler(&request);
        let head = format!("HTTP/1.1 {status} Test\r\nContent-Length: {}\r\n{headers}\r\n", body.len());
        let body = if request.0.starts_with("HEAD") { &[] } else { body.as_slice() };
        let is_last = request.header("connection") == Some("close");
        let mut log = log.lock().expect("a log");
        log.requests.push(request);
        log.sent_bytes += body.len();
        drop(log);
        stream.get_mut().write_all(head.as_bytes())?;
        if is_cut {
            return stream.get_mut().write_all(&body[..body.len() / 2]);
        }
        stream.get_mut().write_all(body)?;
        stream.get_mut().flush()?;
        if is_last {
            break;
        }
    }
    Ok(())
}
