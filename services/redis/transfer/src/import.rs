//! A plain cache or one shard, in its import mode.
//!
//! Commands go in batches, as numbered steps of `TRANSFER`, which are repeated when an answer is lost.
//! Only an import that succeeds ends the mode.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use quorate_api::proto::quorate as pb;
use quorate_client::{Client, ClientError};
use quorate_resp::{Frame, encode_request, split_request};
use tonic::Code;

use crate::replies::{Info, NOT_READY, Result, failure, quoted, text};

/// A batch is sent once it has this size. It exceeds `PIECE_BYTES` only if it contains a large command.
const BATCH_BYTES: usize = 256 << 10;
const PIECE_BYTES: usize = 512 << 10;

/// How long a request to the cache is retried: longer than a failover, but shorter than a source waits for a
/// silent replica.
const RETRY_TIMEOUT: Duration = Duration::from_secs(45);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) struct Import {
    client: Client,
    id: u32,
    attempt: String,
    steps: u64,
    batch: Vec<u8>,
    /// The database that is selected at the end of `batch`.
    selected: Option<u64>,
    /// The result of [`Import::lacks_hsetex`], while it is valid.
    lacks_hsetex: Option<bool>,
    /// Why a step has failed. Several sources may share the import, and all are told the same cause.
    failed: Option<String>,
}

impl Import {
    pub fn new(client: &Client, id: u32) -> Import {
        // By the suffix, a member knows that this client routes keys to their shards.
        let attempt = format!("{:016x}-routed", RandomState::new().hash_one(id));
        Import {
            client: client.without_end(),
            id,
            attempt,
            steps: 0,
            batch: Vec::new(),
            selected: None,
            lacks_hsetex: None,
            failed: None,
        }
    }

    /// Stops any other import and deletes all keys, if the cache meets `condition`: `new`, `empty` or `any`.
    pub async fn begin(&self, condition: &str) -> Result {
        self.execute(&["TRANSFER", "OPEN", &self.attempt, condition].map(str::as_bytes)).await.map(drop)
    }

    /// Waits until a new shard has been given its slots.
    pub async fn await_slots(&self) -> Result {
        let begun = Instant::now();
        while self.execute(&[b"SHARD", b"READY"]).await? != "1" {
            if begun.elapsed() > RETRY_TIMEOUT {
                return Err(failure(NOT_READY));
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        Ok(())
    }

    /// Ends the import mode together with the last batch.
    pub async fn close(&mut self) -> Result {
        self.send("CLOSE").await
    }

    pub async fn info(&self) -> Result<Info> {
        self.execute(&[b"INFO"]).await.map(Info)
    }

    /// Returns true if the cache's leader runs release 0.4. No field has a TTL then.
    pub async fn lacks_hsetex(&mut self) -> Result<bool> {
        if let Some(known) = self.lacks_hsetex {
            return Ok(known);
        }
        self.flush().await?;
        // A cache that has the command refuses the number of arguments.
        let is_unknown = match self.execute(&[b"HSETEX"]).await {
            Err(ClientError::Input(why)) => why.starts_with("unknown command"),
            outcome => outcome.map(|_| false)?,
        };
        self.lacks_hsetex = Some(is_unknown);
        Ok(is_unknown)
    }

    pub async fn push(&mut self, db: u64, args: &[&[u8]]) -> Result {
        if self.lacks_hsetex == Some(true) && may_expire_fields(args) {
            // The cluster may have been upgraded meanwhile.
            self.lacks_hsetex = None;
        }
        if self.selected.replace(db) != Some(db) {
            encode_request(&["SELECT", &db.to_string()], &mut self.batch);
        }
        encode_request(args, &mut self.batch);
        if self.batch.len() > BATCH_BYTES { self.flush().await } else { Ok(()) }
    }

    pub async fn flush(&mut self) -> Result {
        if self.batch.is_empty() { Ok(()) } else { self.send("RUN").await }
    }

    async fn send(&mut self, action: &str) -> Result {
        if let Some(why) = &self.failed {
            return Err(failure(why));
        }
        let sent = self.send_steps(action).await;
        self.failed = sent.as_ref().err().map(ToString::to_string);
        sent
    }

    async fn send_steps(&mut self, action: &str) -> Result {
        let mut pieces = self.batch.chunks(PIECE_BYTES);
        let last = pieces.next_back().unwrap_or_default();
        let mut steps = Vec::from_iter(pieces.map(|piece| ("HOLD", piece)));
        steps.push((action, last));
        for (action, piece) in steps {
            self.steps += 1;
            let number = self.steps.to_string();
            self.execute(&[
                b"TRANSFER",
                action.as_bytes(),
                self.attempt.as_bytes(),
                number.as_bytes(),
                piece,
            ])
            .await?;
        }
        self.batch.clear();
        self.selected = None;
        Ok(())
    }

    /// Repeats a request until the cache has answered it.
    pub async fn execute(&self, args: &[&[u8]]) -> Result<String> {
        let mut requests = Vec::new();
        encode_request(args, &mut requests);
        let request = pb::CacheExecuteRequest { id: self.id, routed: false, requests: requests.into() };
        let begun = Instant::now();
        let replies = loop {
            match self.client.read(&request).await.map(|answer| answer.replies) {
                outcome if begun.elapsed() > RETRY_TIMEOUT => break outcome?,
                Ok(replies) if replies.starts_with(b"-MASTERDOWN") || replies.starts_with(b"-LOADING") => {}
                Err(error) if is_transient(&error) => {}
                outcome => break outcome?,
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        };
        match Frame::parse(&replies) {
            Ok(Some((error @ Frame::Error(_), _))) => Err(failure(self.explain(&text(&error)))),
            Ok(Some((Frame::Integer(number), _))) => Ok(number.to_string()),
            Ok(Some((reply, _))) => Ok(text(&reply)),
            _ => Err(failure("the cache has not replied")),
        }
    }

    fn explain(&self, error: &str) -> String {
        match Vec::from_iter(error.split(' '))[..] {
            ["OOM", ..] | ["REFUSED", _, "OOM", ..] => {
                "the data does not fit into the cache: give it more with --memory".into()
            }
            ["REFUSED", offset, ref why @ ..] => {
                let request = offset.parse().ok().and_then(|offset: usize| self.batch.get(offset..));
                let mut args = Vec::new();
                split_request(request.unwrap_or_default(), &mut args);
                let why = why.join(" ");
                format!(
                    "the cache cannot take {}: {}",
                    name(&args),
                    why.split(", with args").next().unwrap_or(&why)
                )
            }
            _ => error.trim_start_matches("ERR ").into(),
        }
    }
}

fn may_expire_fields(args: &[&[u8]]) -> bool {
    let prefixes = ["RESTORE", "HSETEX", "HGETEX", "HEXPIRE", "HPEXPIRE"];
    args.first().is_some_and(|command| prefixes.iter().any(|it| command.starts_with(it.as_bytes())))
}

/// Returns a command's name and key, without its values.
pub(crate) fn name(args: &[&[u8]]) -> String {
    match args {
        [b"EVAL", ..] | [] => "a script".into(),
        [command] => command.escape_ascii().to_string(),
        [command, key, ..] => format!("{} {}", command.escape_ascii(), quoted(key)),
    }
}

fn is_transient(error: &ClientError) -> bool {
    use Code::{Cancelled, DeadlineExceeded, Unavailable, Unknown};
    matches!(
        error,
        ClientError::Unreachable(_)
            | ClientError::Refused { code: Cancelled | DeadlineExceeded | Unavailable | Unknown, .. }
    )
}
