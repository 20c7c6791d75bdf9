//! A request on the store's port. A value's name is its decoded path.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use http::request::Parts;
use http::{Method, StatusCode};
use hyper::body::{Body, Incoming};
use percent_encoding::percent_decode_str;
use quorate_budget::{Client, Direction, Pace};
use quorate_mirror::{Digest, Effect, Event, File, MAX_VALUE_BYTES, Name, Outcome, PIECE_BYTES, Record};
use sha2::{Digest as _, Sha256};

use super::reply::{Refusal, Reply};
use crate::node::{Node, Session};
use crate::pieces::{Arriving, Checked};
use crate::web::headers::{self, CONDITIONS};
use crate::web::identity::{from_hex, to_hex};
use crate::web::range::{self, Selection};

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
    match head.method.as_str() {
        "GET" | "HEAD" => return get(node, name, head, reply).await,
        "PUT" | "MKCOL" if is_read_only => {
            return Err(Refusal::new(StatusCode::FORBIDDEN, "this port is read-only"));
        }
        "PUT" => {
            check_put(head)?;
            // Bazel names the values below `cas/` by their hashes.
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
    let mut session = node.begin(None);
    let Some((record, pieces)) = find(node, &mut session, name).await else {
        node.counters.store_misses.add(1);
        reply.set_empty(StatusCode::NOT_FOUND);
        return Ok(());
    };
    node.counters.store_hits.add(1);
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
        let range = reply.select(range::select(&head.headers, &reply.headers, record.size), record.size)?;
        for piece in &pieces {
            reply.send_piece(piece, &range).await?;
        }
    }
    Ok(())
}

async fn find(node: &Arc<Node>, session: &mut Session, name: Name) -> Option<(Record, Vec<Checked>)> {
    node.step(Event::Get { request: session.id, name });
    'answers: while let Some(Effect::Found { record, .. }) = session.effects.recv().await {
        let file = File::of_value(record.digest, record.size);
        let mut pieces = Vec::new();
        for index in 0..file.piece_count() {
            match Checked::open(&node.disk, file.piece(index), file.piece_bytes(index), &mut None).await {
                Ok(piece) => pieces.push(piece),
                Err(error) => {
                    node.report_damage(file.piece(index), Some(session.id), &error);
                    continue 'answers;
                }
            }
        }
        return Some((record, pieces));
    }
    None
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
    // This comes before the first read, which tells a client with `Expect` to send.
    check_size(node, body.size_hint().lower())?;
    let mut session = node.begin(None);
    let request = session.id;
    let mut pace = Pace::new(client, Direction::FromClient);
    let mut pieces = Vec::new();
    let mut hash = Sha256::new();
    let mut size = 0;
    while let Some(chunk) = next_chunk(&mut body, &mut pace).await? {
        size += chunk.len() as u64;
        check_size(node, size)?;
        // Only bytes that have arrived evict others, not a length that is merely claimed.
        node.step(Event::Reserve { request, bytes: chunk.len() as u64 });
        granted(&mut session).await?;
        hash.update(&chunk);
        append(node, &mut pieces, chunk).await.map_err(unwritable)?;
    }
    let digest = Digest(hash.finalize().into());
    if promised.is_some_and(|promised| promised != digest) {
        return Err(Refusal::new(StatusCode::BAD_REQUEST, "a value below cas/ must be named by its SHA-256"));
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
        _ => Err(Refusal::new(StatusCode::INSUFFICIENT_STORAGE, "the cache has no room: see --max-bytes")),
    }
}

fn check_size(node: &Node, size: u64) -> Result<(), Refusal> {
    if size > MAX_VALUE_BYTES.min(node.config.max_bytes) {
        return Err(Refusal::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "a value must not exceed 1 GiB or --max-bytes",
        ));
    }
    Ok(())
}

fn unwritable(error: io::Error) -> Refusal {
    Refusal::new(StatusCode::INSUFFICIENT_STORAGE, &format!("cannot write to the cache: {error}"))
}
