//! Counts the calls to the gRPC services, with their messages and outcomes.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::{Buf, Bytes};
use http_body::Frame;
use quorate_budget::Charge;
use quorate_egress::Rope;
use tonic::{Code, Status};

use crate::keyspace::KeyspaceReplica;
use crate::metrics::rpcs::Rpc;
use quorate_etcd_memory::ClientMemory;
use quorate_etcd_memory::reply::Reply;

/// Middleware for the gRPC routes: records each call in the metrics of its method.
pub async fn count(State(group): State<Arc<KeyspaceReplica>>, request: Request, next: Next) -> Response {
    let Some(rpc) = group.shared.metrics.rpcs.get(request.uri().path()).map(Arc::clone) else {
        return next.run(request).await;
    };
    rpc.started.fetch_add(1, Ordering::Relaxed);
    let mut ending = Ending::new(&rpc);
    let response = next.run(request.map(|body| Counted::body(body, rpc, None))).await;
    match Status::from_header_map(response.headers()) {
        // A response with the status in its headers has no body.
        Some(status) => {
            ending.code = status.code();
            response
        }
        None => response.map(|body| Counted::body(body, Arc::clone(&ending.rpc), Some(ending))),
    }
}

/// Records the outcome of a call when dropped. The code stays `Cancelled` if the client leaves early.
struct Ending {
    rpc: Arc<Rpc>,
    code: Code,
    /// When the call began, if durations are measured.
    begun: Option<Instant>,
}

impl Ending {
    fn new(rpc: &Arc<Rpc>) -> Self {
        let begun = rpc.handling.is_some().then(Instant::now);
        Ending { rpc: Arc::clone(rpc), code: Code::Cancelled, begun }
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        if let (Some(handling), Some(begun)) = (&self.rpc.handling, self.begun) {
            handling.observe(begun.elapsed().as_secs_f64());
        }
        self.rpc.count_handled(self.code);
    }
}

/// Wraps the reply to a unary call that is handled in a batch with others, and updates the call's metrics.
pub struct CountedReply<R> {
    reply: R,
    ending: Ending,
}

impl<R> CountedReply<R> {
    /// Counts the start of a call whose request message has `bytes` bytes.
    pub fn new(reply: R, rpc: &Arc<Rpc>, bytes: usize) -> Self {
        rpc.started.fetch_add(1, Ordering::Relaxed);
        rpc.received.add(1, bytes);
        CountedReply { reply, ending: Ending::new(rpc) }
    }
}

impl<R: Reply> Reply for CountedReply<R> {
    fn is_cancelled(&mut self) -> bool {
        self.reply.is_cancelled()
    }

    fn is_congested(&self) -> bool {
        self.reply.is_congested()
    }

    fn memory(&self) -> Arc<ClientMemory> {
        self.reply.memory()
    }

    fn reserve(&mut self, charge: Charge) {
        self.reply.reserve(charge);
    }

    fn send(self, answer: Result<Rope, Status>) {
        let CountedReply { reply, mut ending } = self;
        match &answer {
            Ok(message) => {
                ending.code = Code::Ok;
                ending.rpc.sent.add(1, message.remaining());
            }
            Err(status) => ending.code = status.code(),
        }
        reply.send(answer);
    }
}

/// Wraps the body of a request or response, and counts the messages that pass through it.
struct Counted {
    body: Body,
    rpc: Arc<Rpc>,
    prefixes: Prefixes,
    /// Records the call's outcome when the body is dropped. `None` in the body of a request.
    ending: Option<Ending>,
}

impl Counted {
    fn body(body: Body, rpc: Arc<Rpc>, ending: Option<Ending>) -> Body {
        Body::new(Counted { body, rpc, prefixes: Prefixes::default(), ending })
    }
}

impl http_body::Body for Counted {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let Some(Ok(found)) = &frame else { return Poll::Ready(frame) };
        if let Some(data) = found.data_ref() {
            let messages = self.prefixes.count(data);
            let direction = if self.ending.is_some() { &self.rpc.sent } else { &self.rpc.received };
            direction.add(messages, data.len());
        } else if let Some(ending) = &mut self.ending
            && let Some(status) = found.trailers_ref().and_then(Status::from_header_map)
        {
            ending.code = status.code();
        }
        Poll::Ready(frame)
    }
}

/// Finds the messages in a body that arrives in pieces. Each has a prefix: a byte of flags, and four bytes of
/// length.
#[derive(Default)]
struct Prefixes {
    /// The bytes received so far of the next gRPC message's five-byte prefix.
    prefix: Vec<u8>,
    /// The number of bytes of the current message that have yet to arrive.
    missing: usize,
}

impl Prefixes {
    /// Scans `data`, the next piece of the body. Returns the number of messages that begin in it.
    fn count(&mut self, mut data: &[u8]) -> u64 {
        let mut begun = 0;
        loop {
            let skipped = self.missing.min(data.len());
            (self.missing, data) = (self.missing - skipped, &data[skipped..]);
            let (prefix, rest) = data.split_at(data.len().min(5 - self.prefix.len()));
            self.prefix.extend_from_slice(prefix);
            data = rest;
            let &[_, a, b, c, d] = &*self.prefix else { return begun };
            self.prefix.clear();
            self.missing = u32::from_be_bytes([a, b, c, d]) as usize;
            begun += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_counted_however_they_arrive() {
        let body = [0, 0, 0, 0, 3, 7, 7, 7, 0, 0, 0, 0, 0, 1, 0, 0, 1, 0];
        let body = [&body[..], &[9; 256], &[0, 0, 0]].concat();
        for piece in 1..=body.len() {
            let mut prefixes = Prefixes::default();
            let counted: u64 = body.chunks(piece).map(|piece| prefixes.count(piece)).sum();
            assert_eq!(counted, 3, "in pieces of {piece} bytes");
        }
    }
}
