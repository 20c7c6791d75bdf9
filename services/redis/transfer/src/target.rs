//! The cache that is being filled: routes a source's commands to the imports of its shards.
//!
//! Each primary of a source has its own copy of the `Target`. The streams of different primaries have no
//! order among each other, which is harmless only while each keeps to its own slots. So a command that
//! reaches beyond them ends the import.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;
use quorate_api::proto::quorate as pb;
use quorate_client::Client;
use quorate_table::{DATABASES, SlotSet, key_slot};
use tokio::sync::Mutex;

use crate::import::{Import, name};
use crate::replies::{Result, failure, quoted};
use crate::slots::Layout;

struct Shared {
    client: Client,
    cache: pb::Cache,
    layout: Layout,
    imports: Vec<Mutex<Import>>,
    is_cancelled: AtomicBool,
}

#[derive(Clone)]
pub(crate) struct Target {
    shared: Arc<Shared>,
    /// The database of the commands that follow.
    pub db: u64,
    /// The slots of the source's primary, if there are several.
    pub scope: Option<SlotSet>,
    /// Precedes the lines of progress.
    pub label: String,
}

/// Figures of all shards together.
#[derive(Default)]
pub(crate) struct Totals {
    pub keys: u64,
    pub limit_bytes: u64,
}

async fn find(client: &Client, id: u32) -> Result<pb::Cache> {
    let caches = client.read(&pb::CacheListRequest::default()).await?.caches;
    match caches.into_iter().find(|cache| cache.id == id) {
        None => Err(failure("the cache has been deleted")),
        Some(cache) if cache.resharding.is_some() => {
            Err(failure("the cache is being resharded: wait for the end"))
        }
        Some(cache) => Ok(cache),
    }
}

impl Target {
    pub async fn new(client: &Client, id: u32) -> Result<Target> {
        let client = client.without_end();
        let cache = find(&client, id).await?;
        let layout = Layout::of(&cache);
        let mut imports = Vec::new();
        for group in &layout.groups {
            let import = Import::new(&client, *group);
            if layout.is_sharded() {
                import.await_slots().await?;
            }
            imports.push(Mutex::new(import));
        }
        let shared = Arc::new(Shared { client, cache, layout, imports, is_cancelled: false.into() });
        Ok(Target { shared, db: 0, scope: None, label: String::new() })
    }

    /// Stops any other import and deletes all keys, if the cache meets `condition`: `new`, `empty` or `any`.
    pub async fn begin(&self, condition: &str) -> Result {
        let Shared { client, cache, imports, .. } = &*self.shared;
        for (index, import) in imports.iter().enumerate() {
            // Only the first shard decides whether the cache has had a password.
            let own = if index > 0 && condition == "new" { "any" } else { condition };
            let begun = import.lock().await.begin(own).await;
            if begun.is_err() && condition == "empty" {
                // The shards before it have lost nothing, so they can serve again.
                close(&imports[..index]).await?;
            }
            begun?;
        }
        // No migration begins during an import, but one may have begun just before.
        match find(client, cache.id).await?.migrations == cache.migrations {
            true => Ok(()),
            false => Err(failure("the cache has just been resharded: begin again")),
        }
    }

    /// Ends the import mode together with the last batches, and returns the number of keys before those.
    pub async fn finish(self) -> Result<u64> {
        let keys = self.totals().await?.keys;
        close(&self.shared.imports).await.and(Ok(keys))
    }

    /// Makes all copies of this target fail from now on.
    pub fn cancel(&self) {
        self.shared.is_cancelled.store(true, Ordering::Relaxed);
    }

    pub async fn totals(&self) -> Result<Totals> {
        let mut totals = Totals::default();
        for import in &self.shared.imports {
            let info = import.lock().await.info().await?;
            totals.keys = totals.keys.saturating_add(info.keys());
            totals.limit_bytes =
                totals.limit_bytes.saturating_add(info.number("maxmemory").unwrap_or(u64::MAX));
        }
        Ok(totals)
    }

    /// Returns true if the cache's leader runs release 0.4. No field has a TTL then.
    pub async fn lacks_hsetex(&mut self) -> Result<bool> {
        self.shared.imports[0].lock().await.lacks_hsetex().await
    }

    pub fn check_database(&self, db: u64) -> Result {
        let why = match db {
            1.. if self.shared.layout.is_sharded() => "a sharded cache has only database 0".to_owned(),
            _ if db >= u64::from(DATABASES) => format!("a cache has only {DATABASES}"),
            _ => return Ok(()),
        };
        Err(failure(format!("the source uses database {db}, but {why}")))
    }

    /// Takes a command whose name is in upper case.
    pub async fn push(&mut self, args: &[&[u8]]) -> Result {
        self.check_database(self.db)?;
        let layout = &self.shared.layout;
        if !layout.is_sharded() && self.scope.is_none() {
            return self.push_to(0, args).await;
        }
        let keys = quorate_commands::keys_of(args);
        if let Some(key) = keys.iter().find(|key| self.scope.as_ref().is_some_and(|it| !it.has_key(key))) {
            return Err(failure(format!(
                "the key {} is outside the slots of this primary: the source is migrating slots",
                quoted(key)
            )));
        }
        let Some(first) = keys.first() else { return self.push_keyless(args).await };
        if !layout.is_sharded() || keys[1..].iter().all(|key| key_slot(key) == key_slot(first)) {
            return self.push_to(layout.index_of(first), args).await;
        }
        let width = match args[0] {
            b"DEL" | b"UNLINK" => 1,
            b"MSET" => 2,
            _ => {
                return Err(failure(format!(
                    "a sharded cache cannot take {}, whose keys are in different slots: give them a common hash tag",
                    name(args)
                )));
            }
        };
        for words in args[1..].chunks(width) {
            self.push_to(layout.index_of(words[0]), &[&args[..1], words].concat()).await?;
        }
        Ok(())
    }

    async fn push_keyless(&self, args: &[&[u8]]) -> Result {
        match *args {
            // Every primary loads the same libraries.
            [b"FUNCTION", action, .., code] if action.eq_ignore_ascii_case(b"LOAD") => {
                self.push_to(0, &[b"FUNCTION", b"LOAD", b"REPLACE", code]).await
            }
            [b"FLUSHALL" | b"FLUSHDB" | b"SWAPDB" | b"FUNCTION", ..] if self.scope.is_some() => Err(failure(
                format!("{} at one primary would also affect the data of the others", name(args)),
            )),
            [b"FLUSHALL" | b"FLUSHDB", ..] => {
                for index in 0..self.shared.imports.len() {
                    self.push_to(index, args).await?;
                }
                Ok(())
            }
            _ => self.push_to(0, args).await,
        }
    }

    async fn push_to(&self, index: usize, args: &[&[u8]]) -> Result {
        let mut import = self.shared.imports[index].lock().await;
        self.check_cancelled()?;
        import.push(self.db, args).await
    }

    /// Replaces a key by a payload of `DUMP`.
    pub async fn restore(&mut self, key: &[u8], expires_ms: Option<u64>, payload: &[u8]) -> Result {
        let time = expires_ms.unwrap_or(0).to_string();
        self.push(&[b"RESTORE", key, time.as_bytes(), payload, b"ABSTTL", b"REPLACE"]).await
    }

    pub async fn flush(&mut self) -> Result {
        self.check_cancelled()?;
        let flushes = Vec::from_iter(self.shared.imports.iter().map(flush));
        join_all(flushes).await.into_iter().collect()
    }

    fn check_cancelled(&self) -> Result {
        match self.shared.is_cancelled.load(Ordering::Relaxed) {
            true => Err(failure("the import was cancelled")),
            false => Ok(()),
        }
    }
}

async fn flush(import: &Mutex<Import>) -> Result {
    import.lock().await.flush().await
}

/// The first shard is closed last, so it shows whether an import is unfinished.
async fn close(imports: &[Mutex<Import>]) -> Result {
    for import in imports.iter().rev() {
        import.lock().await.close().await?;
    }
    Ok(())
}
