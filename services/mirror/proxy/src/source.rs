//! Reads ranges of the one version of a file that a probe has seen, with the credentials of that probe.
//!
//! An origin may ignore `If-Match` and `Range`, so the version and the range of every answer are checked.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use http::Method;
use parking_lot::Mutex;
use quorate_mirror::{Digest, Failure};

use crate::origin::{Answer, Origins, Question};
use crate::web::headers::{self, CONDITIONS, text};
use crate::web::url::Url;
use crate::web::{identity, range};

pub struct Source {
    origins: Arc<Origins>,
    origin: Url,
    asked: Question,
    /// Where the last redirects have led. Ranges are read there until that URL expires.
    reached: Mutex<Question>,
    etag: Option<String>,
    named_digest: Option<Digest>,
    size: u64,
}

/// The bytes of one range.
pub struct Part {
    answer: Answer,
    to_skip: u64,
    remaining: u64,
}

impl Source {
    pub fn new(origins: Arc<Origins>, origin: Url, asked: Question, probe: &Answer, size: u64) -> Source {
        let etag = headers::strong_etag(&probe.headers).map(String::from);
        let named_digest = identity::named_digest(&probe.headers);
        Source {
            origins,
            origin,
            asked,
            reached: Mutex::new(probe.reached.clone()),
            etag,
            named_digest,
            size,
        }
    }

    /// The range must not be empty.
    pub async fn read(&self, range: Range<u64>) -> Result<Part, Failure> {
        let reached = self.reached.lock().clone();
        let is_direct = reached.url == self.asked.url;
        let mut answer = self.ask(&reached, &range, true).await?;
        if matches!(answer.status.as_u16(), 400..=404 | 410) {
            // The ETag is that of the last server, so one that redirects must not compare it with its own.
            answer = self.ask(&self.asked, &range, is_direct).await?;
        }
        let start = self.check(&answer, &range)?;
        *self.reached.lock() = answer.reached.clone();
        Ok(Part { answer, to_skip: range.start - start, remaining: range.end - range.start })
    }

    async fn ask(&self, question: &Question, range: &Range<u64>, with_etag: bool) -> Result<Answer, Failure> {
        let mut headers = headers::filtered(&question.headers, &|name| !CONDITIONS.contains(&name));
        headers::set(&mut headers, "range", &format!("bytes={}-{}", range.start, range.end - 1));
        // An ETag without quotes is malformed, and may not even match itself.
        if let Some(etag) = self.etag.as_ref().filter(|etag| with_etag && etag.starts_with('"')) {
            headers::set(&mut headers, "if-match", etag);
        }
        let question = Question { url: question.url.clone(), headers };
        self.origins.ask(&self.origin, Method::GET, question).await.map_err(|_| Failure::Broken)
    }

    /// Returns the offset in the file at which the answer begins.
    fn check(&self, answer: &Answer, wanted: &Range<u64>) -> Result<u64, Failure> {
        let number = |name| text(&answer.headers, name).and_then(range::number);
        let (given, size) = match answer.status.as_u16() {
            206 => range::content_range(&answer.headers).ok_or(Failure::Broken)?,
            200 => number("content-length").map(|size| (0..size, size)).ok_or(Failure::Broken)?,
            404 | 410 | 412 | 416 => return Err(Failure::Changed),
            408 | 429 | 500.. => {
                let retry_after_ms = number("retry-after").map(|seconds| seconds.min(3600) * 1000);
                return Err(Failure::Throttled { retry_after_ms });
            }
            _ => return Err(Failure::Denied),
        };
        let digests = self.named_digest.zip(identity::named_digest(&answer.headers));
        if size != self.size
            || self.etag.as_deref().is_some_and(|etag| text(&answer.headers, "etag") != Some(etag))
            || digests.is_some_and(|(before, now)| before != now)
            || headers::is_encoded(&answer.headers)
        {
            return Err(Failure::Changed);
        }
        let is_consistent = number("content-length").is_none_or(|length| length == given.end - given.start);
        let covers = given.start <= wanted.start && wanted.end <= given.end;
        if is_consistent && covers { Ok(given.start) } else { Err(Failure::Broken) }
    }
}

impl Part {
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Failure> {
        while self.remaining > 0 {
            let mut chunk = self.answer.chunk().await.ok().flatten().ok_or(Failure::Broken)?;
            let skipped = self.to_skip.min(chunk.len() as u64);
            self.to_skip -= skipped;
            chunk.advance(skipped as usize);
            chunk.truncate(self.remaining.min(chunk.len() as u64) as usize);
            self.remaining -= chunk.len() as u64;
            if !chunk.is_empty() {
                return Ok(Some(chunk));
            }
        }
        Ok(None)
    }
}
