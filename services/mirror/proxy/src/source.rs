//! Reads ranges of the one version of a file that a probe has seen, with the credentials of that probe.
//!
//! An origin may ignore `If-Match` and `Range`, so the version and the range of every answer are checked.

use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::{Buf, Bytes};
use http::Method;
use parking_lot::Mutex;
use quorate_mirror::{Digest, Failure};

use crate::origin::{Answer, Origins, Question};
use crate::web::headers::{self, CONDITIONS, text};
use crate::web::url::Url;
use crate::web::{identity, range};

pub struct Source {
    /// The unread answer to the client's own request. It serves a read of the same range.
    pub own: Mutex<Option<Answer>>,
    origins: Arc<Origins>,
    origin: Url,
    asked: Question,
    /// Where the last redirects have led. Ranges are read there until that URL expires.
    reached: Mutex<Question>,
    etag: Option<String>,
    named_digest: Option<Digest>,
    size: u64,
}

/// The bytes of one range. They take several answers if the origin limits the length of ranges.
pub struct Part {
    source: Arc<Source>,
    wanted: Range<u64>,
    answer: Answer,
    /// The range of the file that `answer` has yet to deliver. It may begin before `wanted`.
    given: Range<u64>,
}

impl Source {
    pub fn new(origins: Arc<Origins>, origin: Url, asked: Question, probe: &Answer, size: u64) -> Source {
        let etag = headers::strong_etag(&probe.headers).map(String::from);
        let named_digest = identity::named_digest(&probe.headers);
        Source {
            own: Mutex::default(),
            origins,
            origin,
            asked,
            reached: Mutex::new(probe.reached.clone()),
            etag,
            named_digest,
            size,
        }
    }

    /// Reads a piece. Fails if the origin ignores the range, because each piece would then cost a download of
    /// all the bytes before it.
    pub async fn read(self: &Arc<Self>, range: Range<u64>) -> Result<Part, Failure> {
        let part = self.read_skipping(range).await?;
        if part.given.start == part.wanted.start { Ok(part) } else { Err(Failure::Denied) }
    }

    /// Returns whether the origin itself, not only the host that it has redirected to, serves this byte.
    pub async fn is_served(&self, offset: u64) -> bool {
        let Ok(mut answer) = self.ask(&self.asked, &(offset..offset + 1), false).await else { return false };
        self.check(&answer, offset).is_ok() && answer.collect(1).await.is_ok()
    }

    /// Reads a few bytes into memory.
    pub async fn read_all(self: &Arc<Self>, range: Range<u64>) -> Option<Bytes> {
        let mut part = self.read(range).await.ok()?;
        let mut bytes = Vec::new();
        while let Some(chunk) = part.chunk().await.ok()? {
            bytes.extend_from_slice(&chunk);
        }
        Some(bytes.into())
    }

    /// Reads a range, which must not be empty, and skips whatever the origin sends before it.
    pub async fn read_skipping(self: &Arc<Self>, wanted: Range<u64>) -> Result<Part, Failure> {
        if let Some(answer) =
            self.own.lock().take_if(|own| own.extent().is_some_and(|(given, _)| given == wanted))
        {
            return Ok(Part { source: self.clone(), given: wanted.clone(), wanted, answer });
        }
        let reached = self.reached.lock().clone();
        let mut answer = self.ask(&reached, &wanted, true).await?;
        if matches!(answer.status.as_u16(), 400..=404 | 410 | 412) {
            // Start again at the original URL, without the ETag, which came from the last server in the chain
            // of redirects. A server that redirects, or that names a digest, may have another ETag for the
            // same bytes.
            answer = self.ask(&self.asked, &wanted, false).await?;
        }
        let given = self.check(&answer, wanted.start)?;
        *self.reached.lock() = answer.reached.clone();
        Ok(Part { source: self.clone(), wanted, answer, given })
    }

    async fn ask(&self, question: &Question, range: &Range<u64>, with_etag: bool) -> Result<Answer, Failure> {
        let mut headers = headers::filtered(&question.headers, &|name| !CONDITIONS.contains(&name));
        headers::set(&mut headers, "range", &format!("bytes={}-{}", range.start, range.end - 1));
        // An ETag without quotes is malformed, and may not even match itself.
        if let Some(etag) = self.etag.as_ref().filter(|etag| with_etag && etag.starts_with('"')) {
            headers::set(&mut headers, "if-match", etag);
        }
        let question = Question::new(question.url.clone(), headers);
        self.origins.ask(&self.origin, Method::GET, question).await.map_err(|_| Failure::Broken)
    }

    /// Returns the range of the file that the answer holds, which must include the byte at `first`.
    pub fn check(&self, answer: &Answer, first: u64) -> Result<Range<u64>, Failure> {
        let length = range::content_length(&answer.headers);
        let (given, size) = match answer.status.as_u16() {
            200 | 206 => answer.extent().ok_or(Failure::Broken)?,
            404 | 410 | 412 | 416 => return Err(Failure::Changed),
            408 | 429 | 500.. => {
                let retry_after_ms = headers::retry_after_ms(&answer.headers, SystemTime::now());
                return Err(Failure::Throttled { retry_after_ms });
            }
            _ => return Err(Failure::Denied),
        };
        let is_same = match self.named_digest.zip(identity::named_digest(&answer.headers)) {
            Some((before, now)) => before == now,
            None => self.etag.as_deref().is_none_or(|etag| text(&answer.headers, "etag") == Some(etag)),
        };
        if !is_same || size != self.size || headers::is_encoded(&answer.headers) {
            return Err(Failure::Changed);
        }
        let is_consistent = length.is_none_or(|length| length == given.end - given.start);
        if is_consistent && given.contains(&first) { Ok(given) } else { Err(Failure::Broken) }
    }
}

impl Part {
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Failure> {
        while !self.wanted.is_empty() {
            if self.given.is_empty() {
                *self = self.source.read_skipping(self.wanted.clone()).await?;
            }
            let mut chunk = self.answer.chunk().await.ok().flatten().ok_or(Failure::Broken)?;
            let length = (self.given.end.min(self.wanted.end) - self.given.start).min(chunk.len() as u64);
            chunk.truncate(length as usize);
            chunk.advance((self.wanted.start - self.given.start).min(length) as usize);
            self.given.start += length;
            self.wanted.start += chunk.len() as u64;
            if !chunk.is_empty() {
                return Ok(Some(chunk));
            }
        }
        Ok(None)
    }
}
