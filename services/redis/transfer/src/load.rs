//! Loads an RDB file into a cache.

use std::io::{self, BufReader, Read};

use quorate_client::Client;
use quorate_rdb::{Item, Reader};

use crate::progress::Progress;
use crate::replies::{MAX_NAMED, Result, failure, quoted};
use crate::target::Target;

/// The import of an RDB file into a new cache.
pub struct Load(Target);

impl Load {
    /// Claims a cache, and discards what an earlier attempt has left in it.
    ///
    /// # Errors
    /// Fails if the cache has ever had a password.
    pub async fn begin(client: &Client, id: u32) -> Result<Load> {
        let target = Target::new(client, id).await?;
        target.begin("new").await?;
        Ok(Load(target))
    }

    /// Runs the command `configure`, loads the file, and sets the password as the import ends. Returns the
    /// number of keys. Reading blocks the thread.
    ///
    /// # Errors
    /// Fails if the file is damaged, or if the cache cannot take all of it.
    pub async fn run(self, rdb: &mut (dyn Read + Send), configure: &[&str], password: &str) -> Result<u64> {
        let Load(mut target) = self;
        let configure = Vec::from_iter(configure.iter().map(|word| word.as_bytes()));
        target.push(&configure).await?;
        target.push(&[b"FUNCTION", b"FLUSH"]).await?;
        target.flush().await?;
        copy_items(&mut target, &mut BufReader::new(rdb)).await?;
        target.push(&[b"CONFIG", b"SET", b"requirepass", password.as_bytes()]).await?;
        target.finish().await
    }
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

/// Copies all of a file. Nothing beyond its end is read.
pub(crate) async fn copy_items(target: &mut Target, rdb: &mut (dyn Read + Send)) -> Result {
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
            // Once a key is refused, the rest of the file is read only to find other unsupported keys.
            Some(_) if refused > 0 => {}
            Some(Item::Aux { .. }) => {}
            // This only warns, because Redis 8 writes such data even for modules that are unused.
            Some(Item::ModuleData(name)) => eprintln!(
                "quorate: the data that a module keeps outside keys is left out: {}",
                name.escape_ascii()
            ),
            Some(Item::Function(code)) => target.push(&[b"FUNCTION", b"LOAD", b"REPLACE", &code]).await?,
            Some(Item::Key { db, key, expires_ms, payload }) => {
                target.db = db.into();
                target.restore(&key, expires_ms, &payload).await?;
                keys += 1;
                progress.show(format_args!("{}Copied {keys} keys", target.label));
            }
        }
    }
}
