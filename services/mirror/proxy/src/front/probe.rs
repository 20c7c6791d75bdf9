//! The request for a file's first bytes, with the client's credentials and conditions.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, StatusCode};
use quorate_mirror::{File, FileId, PIECE_BYTES};

use crate::origin::{Answer, Origins, Question};
use crate::web::bypass::Bypass;
use crate::web::headers;
use crate::web::identity::{self, PROBE_BYTES, Probe};
use crate::web::url::Url;

/// The limit for [`current_file`].
pub const TIMEOUT: Duration = Duration::from_secs(10);

pub struct Probed {
    pub answer: Answer,
    pub first_bytes: Bytes,
    pub size: u64,
    /// How long a full piece would take, at the probe's latency and speed.
    pub piece_ms: u64,
}

pub fn question(asked: &Question) -> Question {
    let mut probe = asked.clone();
    probe.headers.remove("if-range");
    headers::set(&mut probe.headers, "range", &format!("bytes=0-{}", PROBE_BYTES - 1));
    probe
}

/// Returns the size of the file, if the answer has the range that a probe asks for.
pub fn size(answer: &Answer) -> Option<u64> {
    let (given, size) = answer.extent().filter(|_| answer.status == StatusCode::PARTIAL_CONTENT)?;
    (given == (0..PROBE_BYTES.min(size))).then_some(size)
}

pub fn identify(
    origin: &Url,
    asked: &Question,
    answer: &Answer,
    first_bytes: &[u8],
    size: u64,
) -> Result<File, Bypass> {
    let request = &question(asked).headers;
    let reached = &answer.reached.url;
    identity::identify(Probe {
        origin,
        asked: &asked.url,
        reached,
        request,
        answer: &answer.headers,
        first_bytes,
        size,
    })
}

impl Probed {
    /// Reads the body of the answer to a probe that was sent at `began`.
    pub async fn read(mut answer: Answer, began: Instant) -> Option<Probed> {
        let latency = began.elapsed();
        let size = size(&answer)?;
        let first_bytes = Bytes::from(answer.collect(PROBE_BYTES).await.ok()?);
        // So short a body may wait for one more round trip, which says nothing about the speed.
        let transfer = began.elapsed().saturating_sub(2 * latency);
        let piece_ms = (latency + transfer * (PIECE_BYTES / PROBE_BYTES) as u32).as_millis() as u64;
        (first_bytes.len() as u64 == PROBE_BYTES.min(size)).then_some(Probed {
            answer,
            first_bytes,
            size,
            piece_ms,
        })
    }
}

/// Probes a URL outside a download.
pub async fn current_file(origins: &Arc<Origins>, origin: &Url, asked: &Question) -> io::Result<FileId> {
    let answer = origins.ask(origin, Method::GET, question(asked)).await?;
    let refused = io::Error::other(format!("the origin answers its probe with {}", answer.status));
    let probed = Probed::read(answer, Instant::now()).await.ok_or(refused)?;
    let file = identify(origin, asked, &probed.answer, &probed.first_bytes, probed.size);
    file.map(|file| file.id).map_err(|_| io::Error::other("it cannot be cached"))
}
