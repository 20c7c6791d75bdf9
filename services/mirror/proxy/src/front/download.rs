//! A request on an origin's port: the probe, and the answers that need no cache.
//!
//! The probe carries the client's credentials and conditions, so the origin judges both. Only `Range` and
//! `If-Range` are judged here.

use std::io::ErrorKind;
use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{Method, StatusCode};
use sha2::{Digest as _, Sha256};

use super::reading::{Reading, Stop};
use super::reply::{Refusal, Reply};
use super::suspects::{Fault, Suspects};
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
        // Ranges, sizes and digests must all mean the same bytes.
        headers::set(&mut asked.headers, "accept-encoding", "identity");
        if head.method == Method::HEAD {
            let answer = self.ask(Method::HEAD, &asked, host).await?;
            reply.status = answer.status;
            reply.headers = answer.headers;
            return Ok(());
        }
        let mut probe = asked.clone();
        probe.headers.remove("if-range");
        headers::set(&mut probe.headers, "range", &format!("bytes=0-{}", PROBE_BYTES - 1));
        let answer = self.ask(Method::GET, &probe, host).await?;
        match answer.status {
            StatusCode::PARTIAL_CONTENT => {
                if self.serve_probed(&asked, probe, answer, reply).await? {
                    return Ok(());
                }
            }
            // An empty file has no range.
            StatusCode::RANGE_NOT_SATISFIABLE => drop(answer),
            // A signature may cover the client's own range.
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
        if headers::fails_if_match(&asked.headers, &answer.headers) {
            return Err(Refusal::new(StatusCode::PRECONDITION_FAILED, "the file has another ETag"));
        }
        let path = asked.url.path();
        reply.headers = headers::filtered(&answer.headers, &|name| {
            !["content-range", "content-md5", "content-digest"].contains(&name)
        });
        let range = reply.select(range::select(&asked.headers, &answer.headers, size), size)?;
        let is_whole = range == (0..size);
        if !is_whole {
            self.suspects.allow_part(path, &asked.headers)?;
        }
        let digest = identity::digest(path, &answer.headers);
        if range.end <= given.end {
            if size == given.end && digest.is_some_and(|digest| Sha256::digest(&first_bytes)[..] != digest.0)
            {
                return Err(self.suspect(path, Fault::WrongDigest));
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
        let Some(file) = file else { return Ok(false) };
        let source = Source::new(self.origins.clone(), self.origin.clone(), probe, &answer, size);
        match Reading::new(&self.node, source, file, range, digest.filter(|_| is_whole)).run(reply).await {
            Ok(()) => Ok(true),
            Err(Stop::Faulty(fault)) => Err(self.suspect(path, fault)),
            Err(Stop::Refused(refusal)) => Err(refusal),
        }
    }

    /// Passes an answer on. If it has a digest, its last chunk waits for the check.
    async fn relay(&self, asked: &Question, mut answer: Answer, reply: &mut Reply) -> Result<(), Refusal> {
        let path = asked.url.path();
        let is_partial = answer.status == StatusCode::PARTIAL_CONTENT;
        let is_whole = answer.status == StatusCode::OK
            || is_partial
                && range::content_range(&answer.headers).is_some_and(|(given, size)| given == (0..size));
        // A client that gets more than it has asked for may skip what it has.
        let skips = headers::text(&asked.headers, "range").is_some_and(|range| range != "bytes=0-");
        if skips && answer.status.is_success() {
            self.suspects.allow_part(path, &asked.headers)?;
        }
        self.node.counters.relayed.add(answer.status.is_success().into());
        let digest = identity::digest(path, &answer.headers).filter(|_| is_whole);
        reply.status = answer.status;
        reply.headers = std::mem::take(&mut answer.headers);
        let mut hash = Sha256::new();
        let mut held = Bytes::new();
        while let Some(mut chunk) = answer.chunk().await.map_err(Refusal::of_origin)? {
            if digest.is_some() && !chunk.is_empty() {
                hash.update(&chunk);
                std::mem::swap(&mut chunk, &mut held);
            }
            if !chunk.is_empty() {
                reply.send(chunk).await;
            }
        }
        if digest.is_some_and(|digest| hash.finalize()[..] != digest.0) {
            return Err(self.suspect(path, Fault::WrongDigest));
        }
        reply.send(held).await;
        Ok(())
    }

    fn suspect(&self, path: &str, fault: Fault) -> Refusal {
        self.node.counters.wrong_digests.add((fault == Fault::WrongDigest).into());
        self.suspects.add(path, fault)
    }
}
