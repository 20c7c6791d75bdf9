//! Passes on the origin's answer to the client's own request.

use std::time::Instant;

use bytes::Bytes;
use http::{Method, StatusCode};
use hyper::body::Incoming;
use quorate_mirror::{Digest, Failure};
use sha2::{Digest as _, Sha256};

use super::{Attempt, Download};
use crate::front::port::read_body;
use crate::front::reply::{Prefix, Refusal};
use crate::front::suspects::Fault;
use crate::origin::Answer;
use crate::web::bypass::Bypass;
use crate::web::{headers, identity};

impl Download<'_> {
    pub(super) async fn post(&mut self, body: Incoming) -> Result<(), Refusal> {
        self.asked.body = read_body(body).await?;
        headers::set(&mut self.asked.headers, "content-length", &self.asked.body.len().to_string());
        let mut answer = self.ask(Method::POST, self.asked.clone()).await?;
        self.reply.status = answer.status;
        self.reply.headers = std::mem::take(&mut answer.headers);
        self.pass_on(answer, None, None).await
    }

    pub(super) async fn relay(&mut self, reason: Option<Bypass>) -> Result<(), Refusal> {
        let mut answer = match self.own.take() {
            Some(own) => own,
            None => self.ask(Method::GET, self.asked.clone()).await?,
        };
        if self.is_moved_page(&answer) {
            self.reply.headers = headers::filtered(&answer.headers, &|name| name == "set-cookie");
            headers::set(&mut self.reply.headers, "location", &answer.reached.url.to_string());
            headers::lead_back(&mut self.reply.headers, &self.asked.url, &self.port.origin, self.host);
            self.reply.set_empty(StatusCode::FOUND);
            return Ok(());
        }
        if answer.status.is_success() {
            if headers::fails_if_match(&self.asked.headers, &answer.headers) {
                return Err(Refusal::new(StatusCode::PRECONDITION_FAILED, "the file has another ETag"));
            }
            if let Some(reason) = reason {
                self.port.node.counters.count_relay(reason, &self.reply.path_hash);
            }
        }
        let extent = answer.extent();
        let is_whole = answer.status == StatusCode::OK
            || extent.as_ref().is_some_and(|(given, size)| *given == (0..*size));
        let digest = identity::digest(self.asked.url.path(), &answer.headers).filter(|_| is_whole);
        self.reply.range = extent.map_or(0..0, |(given, _)| given);
        self.reply.status = answer.status;
        self.reply.headers = std::mem::take(&mut answer.headers);
        self.pass_on(answer, digest, None).await
    }

    /// Returns whether redirects have led to an HTML page. The client must learn the page's URL to resolve
    /// its relative links.
    pub(super) fn is_moved_page(&self, answer: &Answer) -> bool {
        let asked = &self.asked.url;
        let reached = &answer.reached.url;
        answer.status.is_success()
            && (reached.server != asked.server || reached.path() != asked.path())
            && headers::text(&answer.headers, "content-type").is_some_and(|kind| kind.contains("html"))
            && identity::file_digest(asked.path(), &answer.headers).is_none()
    }

    /// Completes an answer from the client's own request, after the origin has stopped serving ranges.
    pub(super) async fn recover(
        &mut self,
        failure: Failure,
        size: u64,
        digest: Option<Digest>,
    ) -> Result<Attempt, Refusal> {
        if let (Failure::Throttled { retry_after_ms: Some(ms) }, None) = (failure, &self.own) {
            let refusal = Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the origin answers with 429 or 5xx");
            return Err(refusal.with("retry-after", &(ms / 1000).to_string()));
        }
        if self.reply.sent().is_none() {
            return Ok(Attempt::Relay(None));
        }
        // Note the cut now: the client may give up and resume while `pass_on` is still comparing the bytes
        // that were already sent.
        let mark = (failure == Failure::Changed)
            .then(|| self.port.suspects.add(self.key, Fault::Changed, self.reply));
        if let Some(own) = self.own.take() {
            match self.pass_on(own, digest.filter(|_| self.reply.range == (0..size)), mark).await {
                // The origin may have closed a connection that was not read for so long.
                Err(refusal) if refusal.fault.is_none() => {}
                result => return result.map(|()| Attempt::Answered),
            }
        }
        // Ask again only for the whole file. A range might be completed from a different version than the
        // client's other ranges.
        if self.reply.status == StatusCode::OK
            && let Ok(answer) = self.ask(Method::GET, self.asked.clone()).await
            && answer.extent() == Some((0..size, size))
            && let named = identity::digest(self.asked.url.path(), &answer.headers)
            && (digest.is_none() || named == digest)
            && !headers::fails_if_match(&self.asked.headers, &answer.headers)
        {
            return self.pass_on(answer, named, mark).await.map(|()| Attempt::Answered);
        }
        Err(match failure {
            Failure::Changed => Fault::Changed.refusal(),
            Failure::Denied => {
                Refusal::new(StatusCode::BAD_GATEWAY, "the origin no longer accepts the credentials")
            }
            _ => Refusal::new(StatusCode::BAD_GATEWAY, "the origin does not send the rest of the file"),
        })
    }

    /// Passes a body on, which must begin with what the client already has. So the client ends with exactly
    /// this body, whatever the ETags say. If there is a digest, the last chunk waits for the check. `mark` is
    /// a suspicion that the whole body refutes.
    async fn pass_on(
        &mut self,
        mut answer: Answer,
        digest: Option<Digest>,
        mark: Option<Instant>,
    ) -> Result<(), Refusal> {
        let sent = self.reply.sent().unwrap_or_default();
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
                    return Err(Fault::Changed.refusal());
                }
            }
            if (digest.is_some() || mark.is_some()) && !chunk.is_empty() {
                std::mem::swap(&mut chunk, &mut held);
            }
            if !chunk.is_empty() {
                self.reply.send(chunk).await;
                self.reply.check_prefix()?;
            }
        }
        if digest.is_some_and(|digest| hash.finalize()[..] != digest.0) {
            return Err(Fault::WrongDigest.refusal());
        }
        if let Some(mark) = mark {
            self.port.suspects.withdraw(self.key, mark);
        }
        self.reply.send(held).await;
        Ok(())
    }
}
