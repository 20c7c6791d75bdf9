//! A request on an origin's port: the probe, and the answers that need no cache.
//!
//! The probe carries the client's credentials and conditions, so the origin judges both. Only `Range` and
//! `If-Range` are judged here. If the origin does not give the ranges that the cache needs, it gets the
//! client's own request.

use std::io::ErrorKind;
use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{Method, StatusCode};
use quorate_mirror::{Digest, Failure};
use sha2::{Digest as _, Sha256};

use super::reading::{Reading, Stop};
use super::reply::{Prefix, Refusal, Reply};
use super::suspects::{Fault, Suspects};
use super::trickle::Trickle;
use crate::node::Node;
use crate::origin::{Answer, Origins, Question};
use crate::source::Source;
use crate::web::identity::{self, Probe};
use crate::web::url::Url;
use crate::web::{headers, range, target};

const PROBE_BYTES: u64 = 16 << 10;

pub struct Downloads {
    node: Arc<Node>,
    origins: Arc<Origins>,
    origin: Url,
    suspects: Suspects,
}

impl Downloads {
    pub fn new(node: Arc<Node>, origins: Arc<Origins>, origin: Url) -> Downloads {
        Downloads { node, origins, origin, suspects: Suspects::default() }
    }

    pub(super) async fn serve(&self, head: &Parts, host: &str, reply: &mut Reply) -> Result<(), Refusal> {
        let mut asked = Question { url: self.origin.clone(), headers: headers::for_origin(&head.headers) };
        asked.url.target += &target::for_origin(&head.uri.to_string());
        // Ask for no compression, so that ranges, sizes and digests all refer to the same bytes.
        headers::set(&mut asked.headers, "accept-encoding", "identity");
        let is_head = head.method == Method::HEAD;
        if is_head {
            let answer = self.ask(Method::HEAD, &asked, host).await?;
            // A redirect may lead to a URL that is signed for GET only.
            if answer.status != StatusCode::FORBIDDEN || answer.reached.url == asked.url {
                reply.status = answer.status;
                reply.headers = answer.headers;
                return Ok(());
            }
        }
        let mut probe = asked.clone();
        probe.headers.remove("if-range");
        headers::set(&mut probe.headers, "range", &format!("bytes=0-{}", PROBE_BYTES - 1));
        let answer = self.ask(Method::GET, &probe, host).await?;
        if is_moved_page(&asked.url, &answer) {
            headers::set(&mut reply.headers, "location", &answer.reached.url.to_string());
            headers::lead_back(&mut reply.headers, &asked.url, &self.origin, host);
            reply.set_empty(StatusCode::FOUND);
            return Ok(());
        }
        match answer.status {
            StatusCode::PARTIAL_CONTENT => {
                if self.serve_probed(&asked, probe, answer, is_head, reply).await? {
                    return Ok(());
                }
            }
            // The probe asks for a range, which an empty file cannot satisfy.
            StatusCode::RANGE_NOT_SATISFIABLE => drop(answer),
            // The client may have signed its `Range` header, which the probe has replaced.
            StatusCode::FORBIDDEN if asked.headers.contains_key("range") => drop(answer),
            _ => return self.relay(&asked, answer, reply).await,
        }
        self.relay(&asked, self.ask(Method::GET, &asked, host).await?, reply).await
    }

    async fn ask(&self, method: Method, question: &Question, host: &str) -> Result<Answer, Refusal> {
        let mut answer =
            self.origins.ask(&self.origin, method, question.clone()).await.map_err(Refusal::of_origin)?;
        headers::lead_back(&mut answer.headers, &answer.reached.url, &self.origin, host);
        Ok(answer)
    }

    /// Answers from the probe or from pieces. Returns false if the request must be relayed instead.
    async fn serve_probed(
        &self,
        asked: &Question,
        probe: Question,
        mut answer: Answer,
        is_head: bool,
        reply: &mut Reply,
    ) -> Result<bool, Refusal> {
        let given = range::content_range(&answer.headers);
        let Some((given, size)) = given.filter(|(given, size)| *given == (0..PROBE_BYTES.min(*size))) else {
            return Ok(false);
        };
        let first_bytes = answer.collect(given.end).await.map_err(Refusal::of_origin)?;
        if first_bytes.len() as u64 != given.end {
            return Err(Refusal::of_origin(ErrorKind::UnexpectedEof.into()));
        }
        check_if_match(asked, &answer)?;
        reply.headers = headers::filtered(&answer.headers, &|name| {
            !["content-range", "content-md5", "content-digest"].contains(&name)
        });
        let range = reply.select(range::select(&asked.headers, &answer.headers, size), size)?;
        if is_head {
            return Ok(true);
        }
        let is_whole = range == (0..size);
        if !is_whole {
            self.suspects.allow_part(&asked.url, &asked.headers, size)?;
        }
        let digest = identity::digest(asked.url.path(), &answer.headers);
        if range.end <= given.end {
            if size == given.end && digest.is_some_and(|digest| Sha256::digest(&first_bytes)[..] != digest.0)
            {
                return Err(self.suspect(asked, Fault::WrongDigest));
            }
            reply.send(Bytes::from(first_bytes).slice(range.start as usize..range.end as usize)).await;
            return Ok(true);
        }
        let file = identity::identify(Probe {
            origin: &self.origin,
            asked: &asked.url,
            reached: &answer.reached.url,
            request: &probe.headers,
            answer: &answer.headers,
            first_bytes: &first_bytes,
            size,
        });
        // If a download of this URL was recently cut off because the file changed, relay range requests: the
        // ETag may differ among the origin's servers, and this answer would be cut off too.
        let is_unsteady = reply.status != StatusCode::OK && self.suspects.has(&asked.url, Fault::Changed);
        let Some(file) = file.filter(|_| !is_unsteady) else { return Ok(false) };
        let source = Source::new(self.origins.clone(), self.origin.clone(), probe, &answer, size);
        reply.trickle =
            Trickle::expecting(Bytes::from(first_bytes).slice(range.start.min(given.end) as usize..));
        let reading = Reading::new(&self.node, source, file, range, digest.filter(|_| is_whole));
        self.serve_pieces(asked, reading, size, digest, reply).await
    }

    /// Sends the body to the client piece by piece. Returns false if the request must be relayed instead.
    async fn serve_pieces(
        &self,
        asked: &Question,
        reading: Reading<'_>,
        size: u64,
        digest: Option<Digest>,
        reply: &mut Reply,
    ) -> Result<bool, Refusal> {
        let result = match reading.run(reply).await {
            Ok(()) => Ok(true),
            Err(Stop::Failed(failure)) => self.recover(asked, failure, size, digest, reply).await,
            Err(Stop::WrongDigest) => Err(self.suspect(asked, Fault::WrongDigest)),
            Err(Stop::Refused(refusal)) => Err(refusal),
        };
        if reply.trickle.is_contradicted {
            return Err(
                self.suspect(asked, if digest.is_some() { Fault::WrongDigest } else { Fault::Changed })
            );
        }
        result
    }

    /// Completes an answer from a GET of the whole file, after the origin has stopped serving ranges. Returns
    /// false if nothing has been sent yet, so that the request can simply be relayed.
    async fn recover(
        &self,
        asked: &Question,
        failure: Failure,
        size: u64,
        digest: Option<Digest>,
        reply: &mut Reply,
    ) -> Result<bool, Refusal> {
        if let Failure::Throttled { retry_after_ms: Some(ms) } = failure {
            let refusal = Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the origin answers with 429 or 5xx");
            return Err(refusal.with("retry-after", &(ms / 1000).to_string()));
        }
        if reply.sent().is_none() {
            return Ok(false);
        }
        // Mark the path now: the client may give up and resume while `pass_on` is still comparing the bytes
        // that were already sent.
        if failure == Failure::Changed {
            self.suspect(asked, Fault::Changed);
        }
        // Continue only a download of the whole file. A range might be completed from a different version
        // than the client's other ranges.
        if reply.status == StatusCode::OK
            && let Ok(answer) = self.origins.ask(&self.origin, Method::GET, asked.clone()).await
            && answer.status == StatusCode::OK
            && range::content_length(&answer.headers) == Some(size)
            && identity::digest(asked.url.path(), &answer.headers) == digest
            && check_if_match(asked, &answer).is_ok()
        {
            return self.pass_on(asked, answer, digest, reply).await.map(|()| true);
        }
        Err(match failure {
            Failure::Changed => Fault::Changed.refusal(),
            Failure::Denied => {
                Refusal::new(StatusCode::BAD_GATEWAY, "the origin no longer accepts the credentials")
            }
            _ => Refusal::new(StatusCode::BAD_GATEWAY, "the origin does not send the rest of the file"),
        })
    }

    async fn relay(&self, asked: &Question, mut answer: Answer, reply: &mut Reply) -> Result<(), Refusal> {
        let part =
            range::content_range(&answer.headers).filter(|_| answer.status == StatusCode::PARTIAL_CONTENT);
        let is_whole = answer.status == StatusCode::OK
            || part.as_ref().is_some_and(|(given, size)| *given == (0..*size));
        if answer.status.is_success() {
            check_if_match(asked, &answer)?;
            // Check even an answer with the whole file: a client that asked for a range may skip the bytes
            // that it already has.
            if headers::text(&asked.headers, "range").is_some_and(|range| range != "bytes=0-") {
                let size = part.map(|(_, size)| size).or(range::content_length(&answer.headers));
                self.suspects.allow_part(&asked.url, &asked.headers, size.unwrap_or(u64::MAX))?;
            }
            self.node.counters.relayed.add(1);
        }
        let digest = identity::digest(asked.url.path(), &answer.headers).filter(|_| is_whole);
        reply.status = answer.status;
        reply.headers = std::mem::take(&mut answer.headers);
        self.pass_on(asked, answer, digest, reply).await
    }

    /// Passes a body on, which must begin with what the client already has. So the client ends with exactly
    /// this body, whatever the ETags say. If there is a digest, the last chunk waits for the check.
    async fn pass_on(
        &self,
        asked: &Question,
        mut answer: Answer,
        digest: Option<Digest>,
        reply: &mut Reply,
    ) -> Result<(), Refusal> {
        let sent = reply.sent().unwrap_or_default();
        let mut skipped = Prefix::default();
        let mut hash = Sha256::new();
        let mut held = Bytes::new();
        while let Some(mut chunk) = answer.chunk().await.map_err(Refusal::of_origin)? {
            if digest.is_some() {
                hash.update(&chunk);
            }
            if skipped.bytes < sent.bytes {
                skipped
                    .extend(&chunk.split_to((sent.bytes - skipped.bytes).min(chunk.len() as u64) as usize));
                if skipped.bytes == sent.bytes && skipped != sent {
                    return Err(self.suspect(asked, Fault::Changed));
                }
            }
            if digest.is_some() && !chunk.is_empty() {
                std::mem::swap(&mut chunk, &mut held);
            }
            if !chunk.is_empty() {
                reply.send(chunk).await;
                reply.check_prefix()?;
            }
        }
        if digest.is_some_and(|digest| hash.finalize()[..] != digest.0) {
            return Err(self.suspect(asked, Fault::WrongDigest));
        }
        reply.send(held).await;
        Ok(())
    }

    fn suspect(&self, asked: &Question, fault: Fault) -> Refusal {
        self.node.counters.wrong_digests.add((fault == Fault::WrongDigest).into());
        self.suspects.add(&asked.url, fault)
    }
}

/// Returns whether redirects have led to an HTML page. The client must learn the page's URL to resolve its
/// relative links.
fn is_moved_page(asked: &Url, answer: &Answer) -> bool {
    let reached = &answer.reached.url;
    answer.status.is_success()
        && (reached.server != asked.server || reached.path() != asked.path())
        && headers::text(&answer.headers, "content-type").is_some_and(|kind| kind.contains("html"))
        && identity::digest(asked.path(), &answer.headers).is_none()
}

fn check_if_match(asked: &Question, answer: &Answer) -> Result<(), Refusal> {
    if headers::fails_if_match(&asked.headers, &answer.headers) {
        return Err(Refusal::new(StatusCode::PRECONDITION_FAILED, "the file has another ETag"));
    }
    Ok(())
}
