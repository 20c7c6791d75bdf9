//! The cache that is being filled. It applies each batch of commands exactly once.
//!
//! A batch is one transaction, which also advances a marker: a key with the random name of the last
//! batch. A batch is aborted unless the marker names its predecessor, so it can be repeated when its answer
//! is lost. The marker also records whether a command has failed or a key was evicted, which that answer
//! would have told. Only a transfer that succeeds removes the marker.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use quorate_api::proto::quorate as pb;
use quorate_client::{Client, ClientError};
use quorate_resp::{Frame, encode_request, split_request};
use quorate_table::DATABASES;
use tonic::Code;

use crate::replies::{Info, MAX_NAMED, Result, elements, failure, quoted, text};

const MARKER: &str = "quorate:unfinished-transfer";
const MARKER_DB: &str = "15";
const STAGED: &[u8] = b"quorate:staged-command";

/// The largest command, and the largest transaction, that is certain to go in one batch. Two of these and
/// `BATCH_BYTES` stay below the default limit of a request.
pub(crate) const PIECE_BYTES: usize = 512 << 10;
const BATCH_BYTES: usize = 256 << 10;

/// This outlasts a failover, and ends before a source gives up on a silent replica.
const RETRY_TIMEOUT: Duration = Duration::from_secs(45);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

const FULL: &str = "the data does not fit into the cache: give it more with --memory";

/// Returns true if a transfer into a cache is running, has failed, or was interrupted.
///
/// # Errors
/// Fails if the cache does not answer.
pub async fn is_unfinished(client: &Client, id: u32) -> Result<bool> {
    let requests = encoded(&[&["SELECT", MARKER_DB], &["EXISTS", MARKER]]).into();
    Ok(client.read(&pb::CacheExecuteRequest { id, requests }).await?.replies.ends_with(b":1\r\n"))
}

pub(crate) struct Target {
    client: Client,
    id: u32,
    /// The marker's text after the last batch.
    position: String,
    batch: Vec<u8>,
    /// The database that is selected at the end of `batch`.
    selected: Option<u64>,
    /// The database of the commands that follow.
    pub db: u64,
    pub is_in_transaction: bool,
}

impl Target {
    /// Checks that a cache may be filled, and changes nothing.
    pub async fn open(client: &Client, id: u32, replaces: bool) -> Result<Target> {
        let target = Target {
            client: client.without_end(),
            id,
            position: String::new(),
            batch: Vec::new(),
            selected: None,
            db: 0,
            is_in_transaction: false,
        };
        if !replaces && target.info().await?.keys() > 0 {
            return Err(failure(
                "the cache is not empty; `quorate cache follow --replace` deletes its keys first",
            ));
        }
        Ok(target)
    }

    /// Sets the marker, which stops any other transfer, and deletes all other keys if `replaces`.
    pub async fn begin(&mut self, replaces: bool) -> Result {
        // A full cache takes no batch, so this goes first. It has no fence, and is therefore never repeated.
        if replaces {
            let requests = encoded(&[&["FLUSHALL"], &["SELECT", MARKER_DB], &["SET", MARKER, ""]]).into();
            self.client.write(&pb::CacheExecuteRequest { id: self.id, requests }).await?;
        }
        self.commit().await?;
        match self.info().await?.keys() {
            1 => Ok(()),
            _ => Err(failure("another client writes to the cache: stop it first")),
        }
    }

    /// Removes the marker, and returns the number of keys.
    pub async fn finish(mut self) -> Result<u64> {
        self.commit().await?;
        self.ask(MARKER_DB, &["DEL", MARKER]).await?;
        Ok(self.info().await?.keys())
    }

    pub async fn info(&self) -> Result<Info> {
        self.ask("0", &["INFO", "keyspace"]).await.map(Info)
    }

    /// Executes a command that is safe to repeat.
    pub async fn ask(&self, db: &str, words: &[&str]) -> Result<String> {
        match self.execute(&encoded(&[&["SELECT", db], words])).await?.last() {
            Some(error @ Frame::Error(_)) => Err(failure(text(error))),
            reply => reply.map(text).ok_or_else(|| failure("the cache has not replied")),
        }
    }

    /// Adds a command. One that is too large for a batch is assembled in the cache.
    pub async fn push(&mut self, args: &[&[u8]]) -> Result {
        if size(args) <= PIECE_BYTES {
            return self.push_piece(args).await;
        }
        let staged = async {
            for piece in args.concat().chunks(PIECE_BYTES) {
                self.push_piece(&[b"APPEND", STAGED, piece]).await?;
            }
            let lengths = Vec::from_iter(args.iter().map(|arg| arg.len().to_string()));
            let mut call: Vec<&[u8]> = vec![b"EVAL", include_bytes!("lua/staged.lua"), b"1", STAGED];
            call.extend(lengths.iter().map(String::as_bytes));
            self.push_piece(&call).await?;
            self.flush().await
        };
        staged.await.map_err(|error| failure(format!("{} of {} bytes: {error}", name(args), size(args))))
    }

    /// Adds a command that would delete or move the marker.
    pub async fn push_for_databases(&mut self, args: &[&[u8]]) -> Result {
        if !self.is_in_transaction {
            self.flush().await?;
        }
        self.batch.extend(encoded(&[&["SELECT", MARKER_DB], &["DEL", MARKER]]));
        self.selected = None;
        self.append(args)?;
        self.batch.extend(encoded(&[&["SELECT", MARKER_DB], &step("open", "")]));
        self.selected = None;
        self.flush_if_large().await
    }

    async fn push_piece(&mut self, args: &[&[u8]]) -> Result {
        self.append(args)?;
        self.flush_if_large().await
    }

    fn append(&mut self, args: &[&[u8]]) -> Result {
        if self.db >= u64::from(DATABASES) {
            return Err(failure(format!(
                "{} is in database {}, but a cache has only {DATABASES}",
                name(args),
                self.db
            )));
        }
        if self.selected.replace(self.db) != Some(self.db) {
            encode_request(&["SELECT", &self.db.to_string()], &mut self.batch);
        }
        encode_request(args, &mut self.batch);
        Ok(())
    }

    pub async fn flush_if_large(&mut self) -> Result {
        let limit = BATCH_BYTES + if self.is_in_transaction { PIECE_BYTES } else { 0 };
        if self.batch.len() > limit { self.commit().await } else { Ok(()) }
    }

    pub async fn flush(&mut self) -> Result {
        if self.batch.is_empty() { Ok(()) } else { self.commit().await }
    }

    async fn commit(&mut self) -> Result {
        let next = format!("{:016x}", RandomState::new().hash_one(&self.position));
        let select = ["SELECT", MARKER_DB];
        let head = encoded(&[&select, &["WATCH", MARKER], &step("fence", &self.position), &["MULTI"]]);
        // Where the fence cannot write for lack of room, `SET` is refused, which aborts the transaction.
        let mut body = encoded(&[&["SET", MARKER, ""], &step("open", "")]);
        body.append(&mut self.batch);
        body.extend(encoded(&[&select, &step("close", &next)]));
        self.selected = None;
        let requests = [&head[..], &body, &encoded(&[&["EXEC"]])].concat();
        loop {
            let replies = self.execute(&requests).await?;
            let [_, _, before, _, queued @ .., executed] = &replies[..] else {
                return Err(failure("the cache has not replied"));
            };
            check(&head, &replies[..4])?;
            check(&body, queued)?;
            check(&body, elements(executed))?;
            let why = match text(elements(executed).last().unwrap_or(before)).as_str() {
                marker if marker == next => break,
                _ if matches!(executed, Frame::Error(_)) => &text(executed),
                // A late copy of a batch has touched the marker.
                marker if marker == self.position => continue,
                "full" => FULL,
                "refused" => "the cache has refused a command, and the answer that names it was lost",
                _ => {
                    "another client has changed the cache, or it has lost writes in a failover (see --durability)"
                }
            };
            return Err(failure(why));
        }
        self.position = next;
        Ok(())
    }

    /// Repeats requests until the cache has answered them.
    async fn execute(&self, requests: &[u8]) -> Result<Vec<Frame>> {
        let request = pb::CacheExecuteRequest { id: self.id, requests: requests.to_vec().into() };
        let begun = Instant::now();
        loop {
            match self.client.read(&request).await.map(|answer| frames(&answer.replies)) {
                outcome if begun.elapsed() > RETRY_TIMEOUT => return outcome,
                Ok(replies) if has_lost_leader(&replies) => {}
                Err(error) if is_transient(&error) => {}
                outcome => return outcome,
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Returns an upper bound of the encoded size of arguments.
pub(crate) fn size(args: &[&[u8]]) -> usize {
    args.iter().map(|arg| arg.len() + 16).sum()
}

/// Returns a command's name and key, without its values.
pub(crate) fn name(args: &[&[u8]]) -> String {
    match args {
        [b"EVAL", ..] | [] => "a script".into(),
        [command] => command.escape_ascii().to_string(),
        [command, key, ..] => format!("{} {}", command.escape_ascii(), quoted(key)),
    }
}

fn step<'a>(name: &'a str, position: &'a str) -> [&'a str; 6] {
    ["EVAL", include_str!("lua/marker.lua"), "1", MARKER, name, position]
}

fn encoded(requests: &[&[&str]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    requests.iter().for_each(|words| encode_request(words, &mut bytes));
    bytes
}

fn frames(mut replies: &[u8]) -> Vec<Frame> {
    let mut frames = Vec::new();
    while let Ok(Some((frame, len))) = Frame::parse(replies) {
        frames.push(frame);
        replies = &replies[len..];
    }
    frames
}

/// A transaction that is aborted without an earlier error was queued at a leader that has gone.
fn has_lost_leader(replies: &[Frame]) -> bool {
    let error = replies.iter().find(|reply| matches!(reply, Frame::Error(_))).map(text).unwrap_or_default();
    ["MASTERDOWN", "LOADING", "EXECABORT"].iter().any(|code| error.starts_with(code))
        && !error.contains("because of: ")
}

fn is_transient(error: &ClientError) -> bool {
    use Code::{Cancelled, DeadlineExceeded, Unavailable, Unknown};
    matches!(
        error,
        ClientError::Unreachable(_)
            | ClientError::Refused { code: Cancelled | DeadlineExceeded | Unavailable | Unknown, .. }
    )
}

/// Fails with the names of the requests whose replies are errors.
fn check(mut requests: &[u8], replies: &[Frame]) -> Result {
    let mut args = Vec::new();
    let mut refused = Vec::new();
    for reply in replies {
        requests = split_request(requests, &mut args).unwrap_or_default();
        match reply {
            Frame::Error(why) if why.starts_with(b"OOM") => return Err(failure(FULL)),
            Frame::Error(_) if refused.len() < MAX_NAMED => {
                let why = text(reply);
                refused.push(format!(
                    "\n  {}: {}",
                    name(&args),
                    why.split(", with args").next().unwrap_or_default()
                ));
            }
            _ => {}
        }
    }
    if refused.is_empty() {
        Ok(())
    } else {
        Err(failure(format!("the cache cannot take:{}", refused.concat())))
    }
}
