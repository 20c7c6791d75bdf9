//! The store's keys as input and output of jobs.

use std::borrow::Cow;
use std::collections::HashSet;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::sync::Arc;

use etcd_client::{Client, Compare, CompareOp, GetOptions, Txn, TxnOp};
use quorate_dataset::cluster::unescape;
use quorate_dataset::{Context, Dataset, Text};
use quorate_filesystem::File;
use tokio::runtime::Builder;

use crate::error::Error;
use crate::store::Access;

/// For parallel reading, the keys with a prefix are split into ranges of at most this many keys. A task reads
/// its range page by page.
const RANGE_KEYS: i64 = 10_000;

/// The number of keys in one response.
const PAGE_KEYS: i64 = 500;

/// Limits for one transaction that writes a job's output as keys. They stay below the key-value store's own
/// limits of 128 operations and 1.5 MiB.
const TRANSACTION_KEYS: usize = 100;
const TRANSACTION_BYTES: usize = 1 << 20;

/// Configures the store from which a job reads keys.
pub fn connect(cx: &Context, access: &Access) {
    cx.session().state_ref().write().config_mut().set_extension(Arc::new(access.clone()));
}

/// Returns the keys that begin with `prefix`, and their values, as they were at `revision`. Keys
/// and values must be UTF-8.
///
/// The job fails if the store compacts the revision before all keys have been read.
#[track_caller]
pub fn keys(cx: &Context, prefix: &str, revision: i64) -> Dataset<(Text, Text)> {
    let config = cx.session().copied_config();
    let access = config.get_extension::<Access>().map(|access| (*access).clone());
    let (prefix, reader) = (prefix.to_owned(), Reader { access, revision });
    let divider = reader.clone();
    // Repartition the key ranges, so that all executors share the reading.
    cx.parallelize([prefix])
        .try_emit(move |prefix: String, out| divider.divide(&prefix, out))
        .repartition(config.target_partitions())
        .try_emit(move |(from, to), out| reader.read(from, &to, out))
}

#[derive(Clone)]
struct Reader {
    access: Option<Access>,
    revision: i64,
}

impl Reader {
    async fn store(&self) -> Result<Client, Error> {
        match &self.access {
            Some(access) => access.connect().await,
            None => Err(Error::new("a program that reads keys must say where the store is")),
        }
    }

    /// Splits the keys under `prefix` into ranges of at most `RANGE_KEYS` keys, and passes each range to
    /// `out`.
    fn divide(&self, prefix: &str, out: &mut dyn FnMut((Vec<u8>, Vec<u8>))) -> Result<(), Error> {
        wait(async {
            let mut store = self.store().await?;
            let end = end_of(prefix);
            // The store has no empty key, so `\0` is the smallest.
            let mut from = if prefix.is_empty() { vec![0] } else { prefix.as_bytes().to_vec() };
            loop {
                let options =
                    GetOptions::new().with_range(&*end).with_revision(self.revision).with_keys_only();
                let answer = store.get(&*from, Some(options.with_limit(RANGE_KEYS + 1))).await?;
                let next = answer.kvs().get(RANGE_KEYS as usize).map(|kv| kv.key().to_vec());
                let to = next.clone().unwrap_or_else(|| end.clone());
                out((from, to));
                match next {
                    Some(next) => from = next,
                    None => return Ok(()),
                }
            }
        })
    }

    fn read(&self, mut from: Vec<u8>, to: &[u8], out: &mut dyn FnMut((Text, Text))) -> Result<(), Error> {
        wait(async {
            let mut store = self.store().await?;
            loop {
                let options =
                    GetOptions::new().with_range(to).with_revision(self.revision).with_limit(PAGE_KEYS);
                let answer = store.get(&*from, Some(options)).await?;
                for kv in answer.kvs() {
                    let Some((key, value)) = kv.key_str().ok().zip(kv.value_str().ok()) else {
                        let key = kv.key().escape_ascii();
                        return Err(Error::new(format!("the key {key} or its value is not valid UTF-8")));
                    };
                    out((Text::new(key), Text::new(value)));
                }
                match answer.kvs().last() {
                    Some(last) if answer.more() => from = [last.key(), &[0]].concat(),
                    _ => return Ok(()),
                }
            }
        })
    }
}

/// Blocks on a future, using a new runtime. The steps of a job are synchronous, and some of them run on
/// threads outside any runtime.
fn wait(work: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
    Builder::new_current_thread().enable_all().build()?.block_on(work)
}

/// Returns the exclusive end of the range of keys that begin with `prefix`. For an empty prefix this is `\0`,
/// which in etcd's API means that the range has no end.
fn end_of(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    // This cannot overflow: UTF-8 has no byte 0xFF.
    match end.last_mut() {
        Some(last) => *last += 1,
        None => end.push(0),
    }
    end
}

/// Fails if a key begins with `prefix`. A result would replace such keys, or be mixed with them.
pub async fn check_no_keys(store: &Client, prefix: &str) -> Result<(), Error> {
    match store.clone().get(prefix, Some(GetOptions::new().with_prefix().with_count_only())).await?.count() {
        0 => Ok(()),
        _ => Err(has_keys(prefix)),
    }
}

fn has_keys(prefix: &str) -> Error {
    Error::new(format!("{prefix} has keys already: delete them, or add to them with --merge-keys"))
}

/// Fails if two lines have the same key, since only one of their values would be kept.
fn check_unique(files: &[PathBuf]) -> Result<(), Error> {
    let mut keys = HashSet::new();
    for path in files {
        for line in BufReader::new(File::open(path)?).lines() {
            let line = line?;
            if let Some(key) = keys.replace(line.split('\t').next().unwrap_or_default().to_owned()) {
                return Err(Error::new(format!(
                    "the result has the key {key:?} twice, so no key was written"
                )));
            }
        }
    }
    Ok(())
}

/// Writes each line of `files` to the store. A line is a key, a tab and a value, and `prefix` is put before
/// the key. With `is_escaped`, key and value are unescaped first. Every transaction is conditional on
/// `guard`. With a `claim`, the first one also requires that no key begins with `prefix`, and includes the
/// claim's operations.
pub async fn put_lines(
    store: &Client,
    files: &[PathBuf],
    prefix: &str,
    guard: &[Compare],
    mut claim: Option<Vec<TxnOp>>,
    is_escaped: bool,
) -> Result<(), Error> {
    check_unique(files)?;
    let plain: fn(&str) -> Cow<'_, str> = if is_escaped { unescape } else { |text| text.into() };
    let (mut operations, mut bytes) = (vec![], 0);
    for path in files {
        for line in BufReader::new(File::open(path)?).lines() {
            let line = line?;
            let (key, value) = line.split_once('\t').unwrap_or((&line, ""));
            let more = prefix.len() + line.len();
            if operations.len() == TRANSACTION_KEYS || bytes > 0 && bytes + more > TRANSACTION_BYTES {
                put(store, prefix, guard, claim.take(), std::mem::take(&mut operations)).await?;
                bytes = 0;
            }
            bytes += more;
            operations.push(TxnOp::put(format!("{prefix}{}", plain(key)), &*plain(value), None));
        }
    }
    put(store, prefix, guard, claim, operations).await
}

async fn put(
    store: &Client,
    prefix: &str,
    guard: &[Compare],
    claim: Option<Vec<TxnOp>>,
    mut operations: Vec<TxnOp>,
) -> Result<(), Error> {
    let mut conditions = guard.to_vec();
    let is_first = claim.is_some();
    if let Some(claim) = claim {
        let from = if prefix.is_empty() { "\0" } else { prefix };
        conditions.push(Compare::version(from, CompareOp::Equal, 0).with_range(end_of(prefix)));
        operations.extend(claim);
    }
    match store.clone().txn(Txn::new().when(conditions).and_then(operations)).await?.succeeded() {
        true => Ok(()),
        false if is_first => Err(has_keys(prefix)),
        false => Err(Error::new("another scheduler leads")),
    }
}
