//! The answer to a client, which the request's task writes and the connection reads.
//!
//! The head waits for the first bytes, so an early failure can still become a status. A later one cuts the
//! connection.

use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::SystemTime;

use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode};
use hyper::body::Frame;
use quorate_budget::Busy;
use quorate_mirror::PIECE_BYTES;
use tokio::sync::{mpsc, oneshot};

use super::suspects::Fault;
use super::trickle::Trickle;
use crate::counters::Counters;
use crate::crc::Crc;
use crate::net::{Task, Work};
use crate::pieces::{CHUNK_BYTES, Checked};
use crate::web::headers::set;
use crate::web::range::Selection;

pub struct Refusal {
    pub status: StatusCode,
    pub why: String,
    /// What is wrong with the bytes that were sent, if anything.
    pub fault: Option<Fault>,
    header: Option<(&'static str, String)>,
}

impl Refusal {
    pub fn new(status: StatusCode, why: &str) -> Refusal {
        Refusal { status, why: why.into(), fault: None, header: None }
    }

    pub fn with(self, name: &'static str, value: &str) -> Refusal {
        Refusal { header: Some((name, value.into())), ..self }
    }

    pub fn of_method(allowed: &str) -> Refusal {
        Refusal::new(StatusCode::METHOD_NOT_ALLOWED, &format!("only {allowed} are served"))
            .with("allow", allowed)
    }

    pub fn of_origin(error: io::Error) -> Refusal {
        let is_late = error.kind() == io::ErrorKind::TimedOut;
        let status = if is_late { StatusCode::GATEWAY_TIMEOUT } else { StatusCode::BAD_GATEWAY };
        Refusal::new(status, &format!("the request to the origin has failed: {error}"))
    }

    pub fn stopping() -> Refusal {
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the mirror is stopping")
    }
}

/// The length and the checksum of a body's beginning.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Prefix {
    pub bytes: u64,
    crc: Crc,
}

impl Prefix {
    pub fn extend(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        self.crc = self.crc.and(bytes);
    }
}

pub struct Reply {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub trickle: Trickle,
    /// The range of the file that the body holds.
    pub range: Range<u64>,
    /// The bytes of the body that have gone to the connection.
    pub pushed_bytes: u64,
    /// How the log names the request's path.
    pub path_hash: String,
    head: Option<oneshot::Sender<(StatusCode, HeaderMap)>>,
    /// Passes the body's chunks to the connection. `None` ends the body; if the channel closes without that,
    /// the connection is cut.
    chunks: mpsc::Sender<Option<Bytes>>,
    sent: Prefix,
    began: SystemTime,
    counters: Arc<Counters>,
}

pub struct Body {
    chunks: mpsc::Receiver<Option<Bytes>>,
    _task: Task,
    _busy: Busy,
}

/// Spawns `write` as a task that produces the response, and returns the response once its head is ready.
/// Dropping the response's body cancels the task.
pub async fn respond(
    counters: Arc<Counters>,
    busy: Busy,
    write: impl FnOnce(Reply) -> Work,
) -> io::Result<Response<Body>> {
    let (head_sender, head) = oneshot::channel();
    let (sender, chunks) = mpsc::channel(1);
    let task = Task::spawn(write(Reply {
        status: StatusCode::OK,
        headers: HeaderMap::new(),
        trickle: Trickle::default(),
        range: 0..0,
        pushed_bytes: 0,
        path_hash: String::new(),
        head: Some(head_sender),
        chunks: sender,
        sent: Prefix::default(),
        began: SystemTime::now(),
        counters,
    }));
    let mut response = Response::new(Body { chunks, _task: task, _busy: busy });
    (*response.status_mut(), *response.headers_mut()) = head.await.map_err(io::Error::other)?;
    Ok(response)
}

impl Reply {
    /// Sets the status and the length headers for `selection`, and returns the file's byte range to send.
    pub fn select(&mut self, selection: Selection, size: u64) -> Result<Range<u64>, Refusal> {
        let range = match selection {
            Selection::Whole => 0..size,
            Selection::Part(range) => {
                self.status = StatusCode::PARTIAL_CONTENT;
                set(
                    &mut self.headers,
                    "content-range",
                    &format!("bytes {}-{}/{size}", range.start, range.end - 1),
                );
                range
            }
            Selection::Unsatisfiable => {
                let refusal =
                    Refusal::new(StatusCode::RANGE_NOT_SATISFIABLE, "the range is outside the file");
                return Err(refusal.with("content-range", &format!("bytes */{size}")));
            }
        };
        set(&mut self.headers, "accept-ranges", "bytes");
        set(&mut self.headers, "content-length", &(range.end - range.start).to_string());
        self.range = range.clone();
        Ok(range)
    }

    /// Returns what was sent of the body, or `None` while the head can still be changed.
    pub fn sent(&self) -> Option<Prefix> {
        self.head.is_none().then_some(self.sent)
    }

    fn send_head(&mut self) {
        if let Some(head) = self.head.take() {
            _ = head.send((self.status, std::mem::take(&mut self.headers)));
        }
    }

    /// Sends the head and one more byte, to show a waiting client that its download goes on.
    pub async fn keep_alive(&mut self) {
        self.send_head();
        if let Some(byte) = self.trickle.next_byte() {
            self.push(Some(byte)).await;
        }
    }

    pub async fn send(&mut self, bytes: Bytes) {
        self.send_part(bytes, false).await;
    }

    /// Fails if the body does not begin with the probe's bytes that `keep_alive` has sent in advance.
    pub fn check_prefix(&self) -> Result<(), Refusal> {
        match self.trickle.is_contradicted {
            true => Err(Refusal::new(StatusCode::BAD_GATEWAY, "the file does not begin as its probe did")),
            false => Ok(()),
        }
    }

    async fn send_part(&mut self, bytes: Bytes, precedes_wait: bool) {
        self.counters.to_clients.add(bytes.len());
        self.sent.extend(&bytes);
        self.send_head();
        for bytes in self.trickle.pass(bytes, precedes_wait) {
            if !bytes.is_empty() {
                self.push(Some(bytes)).await;
            }
        }
    }

    /// Sends the bytes of a piece that lie within `range`, which is a range of the whole file.
    pub async fn send_piece(&mut self, checked: &Checked, range: &Range<u64>) -> Result<(), Refusal> {
        let base = u64::from(checked.piece.index) * PIECE_BYTES;
        let within = |offset: u64| offset.saturating_sub(base).min(checked.stored.bytes.into()) as u32;
        let mut at = within(range.start);
        while at < within(range.end) {
            let chunk = checked.chunk(at / CHUNK_BYTES).await.map_err(|error| {
                Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, &format!("cannot read the cache: {error}"))
            })?;
            let mut chunk = chunk.slice((at % CHUNK_BYTES) as usize..);
            chunk.truncate((within(range.end) - at) as usize);
            at += chunk.len() as u32;
            if checked.stored.arrived < self.began {
                self.counters.from_disk.add(chunk.len());
            }
            self.send_part(chunk, u64::from(at) == PIECE_BYTES && base + PIECE_BYTES < range.end).await;
        }
        self.check_prefix()
    }

    /// Sends `text` as the whole body, for a response that the mirror generates itself.
    pub async fn send_text(&mut self, content_type: &str, text: String) {
        set(&mut self.headers, "content-type", content_type);
        set(&mut self.headers, "content-length", &text.len().to_string());
        self.push(Some(text.into())).await;
    }

    pub fn set_empty(&mut self, status: StatusCode) {
        self.status = status;
        set(&mut self.headers, "content-length", "0");
    }

    pub async fn finish(mut self, result: Result<(), Refusal>) {
        if let Err(Refusal { status, why, header, .. }) = result {
            if self.head.is_none() {
                return;
            }
            self.status = status;
            self.headers.clear();
            if let Some((name, value)) = header {
                set(&mut self.headers, name, &value);
            }
            self.send_text("text/plain; charset=utf-8", format!("quorate mirror: {why}\n")).await;
        }
        self.push(None).await;
    }

    async fn push(&mut self, chunk: Option<Bytes>) {
        self.send_head();
        self.pushed_bytes += chunk.as_ref().map_or(0, Bytes::len) as u64;
        // This fails only if the body was dropped, which also ends this task.
        _ = self.chunks.send(chunk).await;
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.chunks.poll_recv(context).map(|next| match next {
            Some(chunk) => chunk.map(|bytes| Ok(Frame::data(bytes))),
            None => Some(Err(io::ErrorKind::ConnectionAborted.into())),
        })
    }
}
