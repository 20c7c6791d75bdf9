//! Wraps the body of a request on its way from the connection to `s3s`, the library that implements S3's HTTP
//! protocol.
//!
//! `s3s` reports most failures of a body as an internal error, so the real reason is recorded here, and the
//! client gets that reason instead. If a request is answered before its body has been read, the rest of the
//! body is drained: a client that is still sending would otherwise see a broken connection instead of the
//! answer.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use http_body::{Body as _, Frame, SizeHint};
use hyper::body::Incoming;
use parking_lot::Mutex;
use quorate_budget::{Direction, Pace};
use s3s::crypto::{Checksum as _, Sha256};
use s3s::{Body, S3Error, S3Result, s3_error};

use super::chunks::Chunks;
use super::form::{MAX_FORM_BYTES, file_too_large};
use super::target::{Kind, Target};
use crate::admission::{Demand, Ticket, USUAL_CHUNK_BYTES};
use crate::checksum::Verifier;
use crate::error::{Detailed, custom};
use crate::exchange::Exchange;
use crate::text::{from_hex, header, hex};

/// The maximum size of an XML or JSON body. It is enough to list 10,000 parts with their checksums, or 1,000
/// keys of the maximum length in which every character is escaped.
pub const MAX_DOCUMENT_BYTES: usize = 8 << 20;

const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_DRAINED_BYTES: u64 = 1 << 30;

/// The state of a request's body. It is shared between the code that receives the request and the operation
/// that reads the body.
#[derive(Clone)]
pub struct Intake(Arc<Mutex<State>>);

struct State {
    incoming: Incoming,
    exchange: Arc<Exchange>,
    /// True while the client holds back the body, because it waits for `100 Continue`. The first read of the
    /// body sends that response.
    is_held_back: bool,
    has_ended: bool,
    pace: Pace,
    has_stalled: bool,
    /// The request's memory reservations, held until the request is answered.
    ticket: Option<Ticket>,
    /// How many more bytes the body may have.
    room: u64,
    document: Option<Box<Document>>,
    chunks: Option<Chunks>,
    input: Bytes,
    output: VecDeque<Bytes>,
    failure: Option<S3Error>,
}

/// Buffers and verifies a request body that is not an object's data, such as XML. An object's data is
/// verified by the code that stores it.
struct Document {
    /// The body so far. It is copied here because `s3s` would keep each piece as it arrived, and each piece
    /// would keep one of the connection's read buffers alive.
    bytes: Vec<u8>,
    verifier: Verifier,
    /// The running hash of the body, with the signed value that it must match.
    sha256: Option<(Sha256, Vec<u8>)>,
}

pub fn sha256_mismatch() -> S3Error {
    let message = "x-amz-content-sha256 is not that of the bytes that have arrived";
    custom("XAmzContentSHA256Mismatch", StatusCode::BAD_REQUEST, message)
}

impl Intake {
    pub fn new(exchange: &Arc<Exchange>, incoming: Incoming, ticket: &Ticket) -> Intake {
        Intake(Arc::new(Mutex::new(State {
            exchange: exchange.clone(),
            is_held_back: exchange.headers.contains_key(http::header::EXPECT),
            has_ended: incoming.is_end_stream(),
            incoming,
            pace: Pace::new(ticket.client(), Direction::FromClient),
            has_stalled: false,
            ticket: Some(ticket.clone()),
            room: u64::MAX,
            document: None,
            chunks: None,
            input: Bytes::new(),
            output: VecDeque::new(),
            failure: None,
        })))
    }

    /// Returns the body, with the bounds and checks of this kind of request.
    pub fn body(&self, request: &Parts, kind: Kind) -> S3Result<Body> {
        let mut state = self.0.lock();
        let sha256 = header(&request.headers, "x-amz-content-sha256").unwrap_or_default();
        let is_chunked = sha256.starts_with("STREAMING-");
        match kind {
            Kind::Put | Kind::PutPart => {
                state.chunks = is_chunked.then(|| Chunks::new(!sha256.contains("UNSIGNED")))
            }
            _ if state.has_ended => {}
            _ if is_chunked => {
                return Err(s3_error!(NotImplemented, "only objects and parts are sent in chunks"));
            }
            Kind::Form => state.room = MAX_FORM_BYTES,
            _ => {
                // In a `CompleteMultipartUpload`, the checksum headers describe the whole object, not this
                // request's body. So the verifier checks only `Content-MD5`.
                let is_completion = request.method == Method::POST
                    && request.uri.query().is_some_and(|query| query.contains("uploadId"));
                let verifier =
                    if is_completion { Verifier::of_md5 } else { Verifier::new }(&request.headers)?;
                let sha256 = from_hex(sha256).filter(|sum| sum.len() == 32).map(|sum| (Sha256::new(), sum));
                state.document = Some(Box::new(Document { bytes: Vec::new(), verifier, sha256 }));
                state.room = MAX_DOCUMENT_BYTES as u64;
            }
        }
        if state.incoming.size_hint().lower() > state.room {
            return Err(state.too_large());
        }
        Ok(if state.has_ended { Body::empty() } else { Body::http_body(self.clone()) })
    }

    /// Returns the information that admission needs to reserve memory for the request. Call this after
    /// [`body`](Self::body), and before the body is read.
    pub fn demand(&self, kind: Kind, target: &Target) -> Demand {
        let state = self.0.lock();
        let most = if state.has_ended { 0 } else { state.incoming.size_hint().upper().unwrap_or(state.room) };
        Demand {
            kind,
            bucket: target.bucket.clone(),
            body_bytes: usize::try_from(most).unwrap_or(usize::MAX),
            has_signed_chunks: state.chunks.as_ref().is_some_and(Chunks::is_signed),
        }
    }

    /// Returns the reason why reading the body failed, if it did. Call this once the request is answered.
    pub fn take_failure(&self) -> Option<S3Error> {
        self.0.lock().failure.take()
    }

    /// Drains the unread rest of the body. If the client is not sending the body, or if the rest is too
    /// large, makes the response close the connection instead.
    pub fn finish(self, response: &mut http::Response<Body>) {
        let mut state = self.0.lock();
        (state.ticket, state.document, state.chunks) = (None, None, None);
        if state.has_ended {
            return;
        }
        if state.is_held_back || state.has_stalled || state.incoming.size_hint().lower() > MAX_DRAINED_BYTES {
            response.headers_mut().insert(http::header::CONNECTION, HeaderValue::from_static("close"));
            return;
        }
        drop(state);
        tokio::spawn(tokio::time::timeout(DRAIN_TIMEOUT, async move {
            let next = |context: &mut Context| Pin::new(&mut self.0.lock().incoming).poll_frame(context);
            while let Some(Ok(_)) = poll_fn(next).await {}
        }));
    }
}

impl State {
    fn too_large(&self) -> S3Error {
        match self.document {
            Some(_) => {
                s3_error!(MaxMessageLengthExceeded, "this body has {MAX_DOCUMENT_BYTES} bytes at most")
                    .with("MaxMessageLengthBytes", MAX_DOCUMENT_BYTES)
            }
            None => file_too_large(crate::MAX_PUT_BYTES)
                .with_some("ProposedSize", self.incoming.size_hint().exact()),
        }
    }

    fn poll_piece(&mut self, context: &mut Context) -> Poll<S3Result<Option<Bytes>>> {
        loop {
            if let Some(piece) = self.output.pop_front() {
                return Poll::Ready(Ok(Some(piece)));
            }
            match &mut self.chunks {
                Some(chunks) if !self.input.is_empty() => {
                    chunks.step(&mut self.input, &mut self.output)?;
                    if let Some(ticket) = &self.ticket {
                        ticket.cover_body(chunks.signed_bytes_left().saturating_sub(USUAL_CHUNK_BYTES))?;
                    }
                }
                None if !self.input.is_empty() => {
                    return Poll::Ready(Ok(Some(std::mem::take(&mut self.input))));
                }
                Some(chunks) if self.has_ended && !chunks.is_complete() => {
                    return Poll::Ready(Err(s3_error!(
                        IncompleteBody,
                        "the body ends before its last chunk"
                    )));
                }
                _ if self.has_ended => return Poll::Ready(Ok(None)),
                _ => ready!(self.poll_input(context))?,
            }
        }
    }

    fn poll_input(&mut self, context: &mut Context) -> Poll<S3Result<()>> {
        self.is_held_back = false;
        let Poll::Ready(frame) = Pin::new(&mut self.incoming).poll_frame(context) else {
            let too_slow = ready!(self.pace.poll_wait(context));
            self.has_stalled = true;
            return Poll::Ready(Err(s3_error!(RequestTimeout, "{too_slow}")));
        };
        self.has_ended = !matches!(frame, Some(Ok(_))) || self.incoming.is_end_stream();
        let frame = frame.transpose().map_err(|_| s3_error!(IncompleteBody, "the body has broken off"))?;
        self.input = frame.and_then(|frame| frame.into_data().ok()).unwrap_or_default();
        self.exchange.served().bytes_in += self.input.len() as u64;
        self.pace.advance(self.input.len());
        self.room = self.room.checked_sub(self.input.len() as u64).ok_or_else(|| self.too_large())?;
        if let Some(document) = &mut self.document {
            document.verifier.update(&self.input);
            document.sha256.iter_mut().for_each(|(hasher, _)| hasher.update(&self.input));
            // Extend the request's memory reservation to cover the buffered body. Usually enough was reserved
            // at admission. But the body is read before admission if it is needed to verify the signature.
            let most = (document.bytes.len() + self.input.len()).next_power_of_two();
            self.ticket.iter().try_for_each(|ticket| ticket.cover_body(most))?;
            document.bytes.extend_from_slice(&std::mem::take(&mut self.input));
        }
        if let Some(document) = self.document.take_if(|_| self.has_ended) {
            if let Some((found, signed)) = document.sha256.map(|(hasher, signed)| (hasher.finalize(), signed))
                && signed != found
            {
                return Poll::Ready(Err(sha256_mismatch().with("S3ComputedContentSHA256", hex(&found))));
            }
            document.verifier.finish(None)?;
            self.input = document.bytes.into();
        }
        Poll::Ready(Ok(()))
    }
}

impl http_body::Body for Intake {
    type Data = Bytes;
    type Error = &'static str;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let mut state = self.0.lock();
        if state.failure.is_none() {
            match ready!(state.poll_piece(context)) {
                Ok(piece) => return Poll::Ready(piece.map(|piece| Ok(Frame::data(piece)))),
                Err(failure) => state.failure = Some(failure),
            }
        }
        Poll::Ready(Some(Err("the body has failed")))
    }

    /// The size hint is accurate only before the first read, which is when `s3s` asks for it.
    fn size_hint(&self) -> SizeHint {
        self.0.lock().incoming.size_hint()
    }
}
