//! Loads an RDB file into a cache.

use std::io::{self, BufReader, Read};

use quorate_client::Client;
use quorate_rdb::{Item, Reader};

use crate::pieces::restore;
use crate::progress::Progress;
use crate::replies::{MAX_NAMED, Result, failure, quoted};
use crate::target::{Target, is_unfinished};

/// Loads an RDB file into an empty cache, or over an unfinished transfer, and returns the number of keys.
/// Reading blocks the thread.
///
/// # Errors
/// Fails if the file is damaged, or if the cache cannot take all of it. The cache then [`is_unfinished`].
pub async fn load(client: &Client, id: u32, rdb: &mut (dyn Read + Send)) -> Result<u64> {
    let replaces = is_unfinished(client, id).await?;
    let mut target = Target::open(client, id, replaces).await?;
    target.begin(replaces).await?;
    copy_items(&mut target, &mut BufReader::new(rdb), |ms| ms).await?;
    target.finish().await
}

struct Input<'a> {
    rdb: &'a mut (dyn Read + Send),
    error: Option<io::Error>,
}

impl quorate_rdb::Source for Input<'_> {
    fn fill(&mut self, buffer: &mut [u8]) -> bool {
        self.rdb.read_exact(buffer).map_err(|error| self.error = Some(error)).is_ok()
    }
}

/// Copies all of a file, with `expiry` applied to each time of expiry. Nothing beyond its end is read.
pub(crate) async fn copy_items(
    target: &mut Target,
    rdb: &mut (dyn Read + Send),
    expiry: fn(u64) -> u64,
) -> Result {
    let mut input = Input { rdb, error: None };
    let mut reader = Reader::default();
    let mut progress = Progress::start();
    let mut keys = 0_u64;
    let mut refused = 0;
    let mut names = String::new();
    loop {
        let item = reader.read(&mut input).map_err(|error| {
            let cause = input.error.take().filter(|cause| cause.kind() != io::ErrorKind::UnexpectedEof);
            let why = cause.map_or(error.to_string(), |cause| cause.to_string());
            failure(format!("the RDB data cannot be read after {keys} keys: {why}{names}"))
        })?;
        match item {
            None if refused == 0 => return target.flush().await,
            None => return Err(failure(format!("the cache cannot take {refused} of the keys:{names}"))),
            Some(Item::Unsupported { db, key, reason }) => {
                refused += 1;
                if refused <= MAX_NAMED {
                    names += &format!("\n  {} in database {db}: {reason}", quoted(&key));
                }
            }
            // After a refusal, the rest is read only to find the others.
            Some(_) if refused > 0 => {}
            Some(Item::Aux { .. }) => {}
            Some(Item::Function(code)) => target.push(&[b"FUNCTION", b"LOAD", b"REPLACE", &code]).await?,
            Some(Item::Key { db, key, expires_ms, payload }) => {
                target.db = db.into();
                restore(target, &key, expires_ms.map(expiry), &payload).await?;
                keys += 1;
                progress.show(format_args!("Copied {keys} keys"));
            }
        }
    }
}
