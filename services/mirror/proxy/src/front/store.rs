//! A request on the store's port. A value's name is its decoded path.

use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use http::request::Parts;
use http::{Method, StatusCode};
use hyper::body::{Body, Incoming};
use percent_encoding::percent_decode_str;
use quorate_budget::{Client, Direction, Pace};
use quorate_mirror::{
    ALL_PIECES, Digest, Effect, Event, Failure, File, MAX_VALUE_BYTES, Name, Outcome, PIECE_BYTES, Record,
    value_cost,
};
use sha2::{Digest as _, Sha256};

use super::reply::{Refusal, Reply};
use crate::disk::write_failure;
use crate::node::{Node, Session};
use crate::pieces::{Arriving, Checked, is_damage};
use crate::web::headers::{self, CONDITIONS};
use crate::web::identity::{from_hex, to_hex};
use crate::web::range::{self, Selection};

/// For this time after the start, requests wait until the node has joined or founded a ring.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn serve(
    node: &Arc<Node>,
    is_read_only: bool,
    head: &Parts,
    body: Incoming,
    client: &Client,
    reply: &mut Reply,
) -> Result<(), Refusal> {
    if head.uri.query().is_some() {
        return Err(Refusal::new(StatusCode::BAD_REQUEST, "a name in the store has no query"));
    }
    let path: Vec<u8> = percent_decode_str(head.uri.path()).collect();
    let name = Name(Sha256::digest(&path).into());
    node.await_status(node.started + JOIN_TIMEOUT, |status| status.is_member).await;
    match head.method.as_str() {
        "GET" | "HEAD" => return get(node, name, head, reply).await,
        "PUT" | "MKCOL" if is_read_only => {
            return Err(Refusal::new(StatusCode::FORBIDDEN, "this port is read-only"));
        }
        "PUT" => {
            check_put(head)?;
            // Bazel names the values below `cas/` by their hashes, and does not say which function it uses.
            let promised =
                String::from_utf8_lossy(&path).rsplit_once("/cas/").and_then(|(_, hash)| from_hex(hash));
            put(node, name, promised.map(Digest), body, client).await?;
            reply.set_empty(StatusCode::CREATED);
        }
        // The store has no folders. Clients of WebDAV look for one, and make it, before they put a value.
        "PROPFIND" => reply.set_empty(StatusCode::NOT_FOUND),
        "MKCOL" => reply.set_empty(StatusCode::CREATED),
        _ => return Err(Refusal::of_method("GET, HEAD, PUT, PROPFIND, MKCOL")),
    }
    Ok(())
}

async fn get(node: &Arc<Node>, name: Name, head: &Parts, reply: &mut Reply) -> Result<(), Refusal> {
    // A HEAD, range or conditional request may not need all pieces, so the first pass gets only the record.
    let is_partial = CONDITIONS.into_iter().chain(["range"]).any(|name| head.headers.contains_key(name));
    let mut asked = if is_partial || head.method == Method::HEAD { 0..0 } else { ALL_PIECES };
    loop {
        let mut session = node.begin(None);
        let Some((record, mut first)) = find(node, &mut session, name, &asked).await? else {
            reply.set_empty(StatusCode::NOT_FOUND);
            return Ok(());
        };
        let range = prepare_head(record, head, reply)?;
        let needed = range::pieces(&range);
        if asked != needed && asked != ALL_PIECES {
            // Retry with the needed pieces. If the value is replaced meanwhile, a third pass may ask for all.
            asked = if asked.is_empty() { needed } else { ALL_PIECES };
            reply.status = StatusCode::OK;
            reply.headers.clear();
            continue;
        }
        node.counters.store_hits.add(1);
        for index in needed {
            let piece = match first.take().filter(|first| first.piece.index == index) {
                Some(first) => first,
                None => open(node, record.file(), index).await.map_err(unreadable)?,
            };
            reply.send_piece(&piece, &range).await?;
            node.step(Event::Delivered(session.id));
        }
        return Ok(());
    }
}

/// Sets the response's status and headers, and returns the value's byte range to send.
fn prepare_head(record: Record, head: &Parts, reply: &mut Reply) -> Result<Range<u64>, Refusal> {
    let etag = format!("\"{}\"", to_hex(&record.digest.0));
    headers::set(&mut reply.headers, "etag", &etag);
    headers::set(&mut reply.headers, "content-type", "application/octet-stream");
    let lists =
        |name, etag: &str| headers::items(&head.headers, name).iter().any(|tag| tag == "*" || tag == etag);
    if head.headers.contains_key("if-match") && !lists("if-match", &etag) {
        return Err(Refusal::new(StatusCode::PRECONDITION_FAILED, "the name has another value"));
    }
    if lists("if-none-match", &etag) || lists("if-none-match", &format!("w/{etag}")) {
        reply.status = StatusCode::NOT_MODIFIED;
    } else if head.method == Method::HEAD {
        reply.select(Selection::Whole, record.size)?;
    } else {
        return reply.select(range::select(&head.headers, &reply.headers, record.size), record.size);
    }
    Ok(0..0)
}

/// Gets and checks these pieces of a value. Only the first stays open, since there may be hundreds.
async fn find(
    node: &Arc<Node>,
    session: &mut Session,
    name: Name,
    pieces: &Range<u32>,
) -> Result<Option<(Record, Option<Checked>)>, Refusal> {
    node.step(Event::Get { request: session.id, name, pieces: pieces.clone() });
    'answers: loop {
        let record = match session.effects.recv().await.ok_or_else(Refusal::stopping)? {
            Effect::Found { record, .. } => record,
            // Answer 404, as for a miss, because build tools stop using a cache that answers with errors.
            Effect::End { outcome: Outcome::NoRoom, .. } => {
                if node.counters.store_no_room.add(1).is_power_of_two() {
                    tracing::warn!("a value exists, but the cache has no room to read it: see --max-bytes");
                }
                return Ok(None);
            }
            _ => {
                node.counters.store_misses.add(1);
                return Ok(None);
            }
        };
        let file = record.file();
        let mut first = None;
        for piece in file.pieces_in(pieces) {
            let report = |error: &io::Error| node.report_damage(piece, Some(session.id), error);
            match open(node, file, piece.index).await.inspect_err(report) {
                Ok(checked) => first = first.or(Some(checked)),
                Err(error) if is_damage(&error) => continue 'answers,
                Err(error) => return Err(unreadable(error)),
            }
        }
        return Ok(Some((record, first)));
    }
}

async fn open(node: &Node, file: File, index: u32) -> io::Result<Checked> {
    Checked::open(&node.disk, file.piece(index), file.piece_bytes(index), &mut None).await
}

fn check_put(head: &Parts) -> Result<(), Refusal> {
    let unserved =
        CONDITIONS.into_iter().chain(["content-range"]).find(|name| head.headers.contains_key(*name));
    match unserved.or(headers::is_encoded(&head.headers).then_some("content-encoding")) {
        Some(name) => Err(Refusal::new(StatusCode::BAD_REQUEST, &format!("a PUT with {name} is not served"))),
        None => Ok(()),
    }
}

async fn put(
    node: &Arc<Node>,
    name: Name,
    promised: Option<Digest>,
    mut body: Incoming,
    client: &Client,
) -> Result<(), Refusal> {
    // Check the size first: reading the body tells a client with `Expect: 100-continue` to send it.
    check_size(node, body.size_hint().lower())?;
    if value_cost(body.size_hint().lower()) > node.status().limit_bytes {
        return Err(Refusal::new(StatusCode::INSUFFICIENT_STORAGE, "the disk has no room for the value"));
    }
    let unwritable = |error| report_unwritable(node, &error);
    let mut session = node.begin(None);
    let request = session.id;
    let mut pace = Pace::new(client, Direction::FromClient);
    let mut pieces = Vec::new();
    let mut hash = Sha256::new();
    let mut blake3 = promised.map(|_| blake3::Hasher::new());
    let mut size = 0;
    while let Some(chunk) = next_chunk(&mut body, &mut pace).await? {
        size += chunk.len() as u64;
        check_size(node, size)?;
        // Reserve room as the bytes arrive, so that a length that is merely claimed evicts nothing.
        node.step(Event::Reserve { request, bytes: chunk.len() as u64 });
        granted(&mut session).await?;
        hash.update(&chunk);
        if let Some(blake3) = &mut blake3 {
            blake3.update(&chunk);
        }
        append(node, &mut pieces, chunk).await.map_err(unwritable)?;
    }
    let digest = Digest(hash.finalize().into());
    if promised
        .zip(blake3)
        .is_some_and(|(promised, blake3)| promised != digest && blake3.finalize() != promised.0)
    {
        return Err(Refusal::new(
            StatusCode::BAD_REQUEST,
            "a value below cas/ must be named by its SHA-256 or BLAKE3",
        ));
    }
    let file = File::of_value(digest, size);
    let mut sealed = Vec::new();
    for (piece, index) in pieces.into_iter().zip(0..) {
        sealed.push(piece.seal(file.piece(index)).await.map_err(unwritable)?);
    }
    session.stage(sealed);
    let time_us = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
    node.step(Event::Put { request, name, digest, size, time_us });
    granted(&mut session).await?;
    node.counters.store_puts.add(1);
    Ok(())
}

async fn append(node: &Node, pieces: &mut Vec<Arriving>, mut chunk: Bytes) -> io::Result<()> {
    let room = |piece: &Arriving| PIECE_BYTES as usize - piece.received as usize;
    while !chunk.is_empty() {
        match pieces.last_mut().filter(|piece| room(piece) > 0) {
            None => pieces.push(Arriving::create(&node.disk).await?),
            Some(piece) => {
                piece.append(chunk.split_to(chunk.len().min(room(piece)))).await?;
                if room(piece) == 0 {
                    piece.flush().await?;
                }
            }
        }
    }
    Ok(())
}

async fn next_chunk(body: &mut Incoming, pace: &mut Pace) -> Result<Option<Bytes>, Refusal> {
    let frame = std::future::poll_fn(|context| match Pin::new(&mut *body).poll_frame(context) {
        Poll::Ready(frame) => Poll::Ready(frame.transpose().map_err(|_| StatusCode::BAD_REQUEST)),
        Poll::Pending => pace.poll_wait(context).map(|_| Err(StatusCode::REQUEST_TIMEOUT)),
    });
    let frame = frame.await.map_err(|status| Refusal::new(status, "the value is incomplete"))?;
    let chunk = frame.and_then(|frame| frame.into_data().ok());
    pace.advance(chunk.as_ref().map_or(0, Bytes::len));
    Ok(chunk)
}

async fn granted(session: &mut Session) -> Result<(), Refusal> {
    match session.effects.recv().await.ok_or_else(Refusal::stopping)? {
        Effect::Reserved(_) | Effect::End { outcome: Outcome::Complete, .. } => Ok(()),
        _ => Err(Refusal::new(
            StatusCode::INSUFFICIENT_STORAGE,
            "no room here, or at any keeper: see --max-bytes",
        )),
    }
}

fn check_size(node: &Node, size: u64) -> Result<(), Refusal> {
    if size > MAX_VALUE_BYTES || value_cost(size) > node.config.max_bytes {
        return Err(Refusal::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "a value must not exceed 1 GiB, and must fit into --max-bytes with its record",
        ));
    }
    Ok(())
}

fn unreadable(error: io::Error) -> Refusal {
    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, &format!("cannot read the cache: {error}"))
}

fn report_unwritable(node: &Arc<Node>, error: &io::Error) -> Refusal {
    if write_failure(error) == Failure::DiskFull {
        node.step(Event::DiskFull);
    }
    Refusal::new(StatusCode::INSUFFICIENT_STORAGE, &format!("cannot write to the cache: {error}"))
}
