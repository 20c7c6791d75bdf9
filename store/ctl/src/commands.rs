//! The client commands. Names, flags and output are etcdctl's; `docs/etcd/command-line.md` lists what
//! differs.
//!
//! Results go to standard output ([`output`]), messages to standard error. The exit codes are listed in the
//! `error` module of [`quorate_client`].

use std::ffi::OsString;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use quorate_api::duration::parse_duration;
use quorate_client::{Client, ClientError, Options, progress};

use crate::restore::RestoreFn;

mod access;
mod answer;
mod backup;
mod cache;
mod cluster;
mod del;
mod elect;
mod endpoint;
mod fields;
mod files;
pub mod follow;
mod get;
mod json;
mod keyspace;
mod lease;
mod load;
mod lock;
mod maintenance;
mod member;
mod names;
mod node;
mod output;
mod put;
mod role;
mod session;
mod snapshot;
mod topic;
mod txn;
mod upgrade;
mod user;
mod watch;

pub use files::add_master_key;
pub use output::Output;
use output::print;

#[derive(Debug, Clone, clap::Subcommand)]
pub enum Command {
    Get(get::Get),
    Put(put::Put),
    Del(del::Del),
    Txn(txn::Txn),
    Watch(watch::Watch),
    #[command(visible_alias = "compaction")]
    Compact(maintenance::Compact),
    Lease(lease::Lease),
    Lock(lock::Lock),
    Elect(elect::Elect),
    Status(endpoint::Status),
    Endpoint(endpoint::Endpoints),
    Member(member::Members),
    MoveLeader(member::MoveLeader),
    Keyspace(keyspace::Keyspaces),
    Files(files::Files),
    Topic(topic::Topics),
    Cache(cache::Caches),
    Node(node::Nodes),
    Replicas(cluster::Replicas),
    Recover(cluster::Recover),
    Alarm(maintenance::Alarm),
    Defrag(maintenance::Defrag),
    Upgrade(upgrade::Upgrade),
    Downgrade(maintenance::Downgrade),
    Backup(backup::Backup),
    Restore(backup::Restore),
    Snapshot(snapshot::Snapshot),
    User(user::User),
    Role(role::Role),
    Auth(access::Auth),
}

/// What every command needs to run, such as the client and the output format.
#[derive(Clone)]
struct Context {
    client: Client,
    output: Output,
    /// True if endpoints were named, on the command line or in the environment.
    has_endpoints: bool,
    restore: RestoreFn,
}

/// How long a command waits for the members to move replicas, unless `--command-timeout` is given.
const MOVE_TIMEOUT: Duration = Duration::from_secs(3600);

impl Context {
    /// Awaits `done`, which tracks a move of replicas. The timeout is `--command-timeout`, or an hour by
    /// default. The members continue the move even after a timeout.
    async fn until_moved<T>(
        &self,
        done: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let time = self.client.whole_timeout().unwrap_or(MOVE_TIMEOUT);
        tokio::time::timeout(time, done).await.unwrap_or_else(|_| Err(not_done(time)))
    }

    /// Returns a context for a long-running command, in which each answer has its own timeout.
    fn without_end(&self) -> Context {
        Context { client: self.client.without_end(), ..*self }
    }
}

fn not_done(time: Duration) -> ClientError {
    ClientError::Input(format!(
        "this is not done after {time:?} (--command-timeout); the members go on with it, and the same command waits again"
    ))
}

/// Runs a command and returns the exit code. A closed pipe (`| head`) is not an error.
pub fn run(command: Command, options: &Options, output: Output, restore: RestoreFn) -> u8 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result =
        runtime.map_err(|error| ClientError::Io { what: "cannot start".into(), error }).and_then(|runtime| {
            let context = Context {
                client: options.client()?.for_one_command(),
                output,
                has_endpoints: options.has_endpoints(),
                restore,
            };
            runtime.block_on(command.run(&context))
        });
    exit_code(result)
}

/// Prints the error, if there is one. Returns the exit code.
fn exit_code(result: Result<(), ClientError>) -> u8 {
    match result {
        Ok(()) => 0,
        Err(ClientError::Io { error, .. }) if error.kind() == io::ErrorKind::BrokenPipe => 0,
        Err(error) => {
            eprintln!("quorate: {error}");
            error.exit_code()
        }
    }
}

impl Command {
    async fn run(self, context: &Context) -> Result<(), ClientError> {
        match self {
            Command::Get(get) => get.run(context).await,
            Command::Put(put) => put.run(context).await,
            Command::Del(del) => del.run(context).await,
            Command::Txn(txn) => txn.run(context).await,
            Command::Watch(watch) => watch.run(context).await,
            Command::Compact(compact) => compact.run(context).await,
            Command::Lease(lease) => lease.run(context).await,
            Command::Lock(lock) => lock.run(context).await,
            Command::Elect(elect) => elect.run(context).await,
            Command::Status(status) => status.run(context).await,
            Command::Endpoint(endpoints) => endpoints.run(context).await,
            Command::Member(member) => member.run(context).await,
            Command::MoveLeader(leader) => leader.run(context).await,
            Command::Keyspace(keyspace) => keyspace.run(context).await,
            Command::Files(files) => files.run(context).await,
            Command::Topic(topic) => topic.run(context).await,
            Command::Cache(cache) => cache.run(context).await,
            Command::Node(node) => node.run(context).await,
            Command::Replicas(replicas) => replicas.run(context).await,
            Command::Recover(recover) => recover.run(context).await,
            Command::Alarm(alarm) => alarm.run(context).await,
            Command::Defrag(defrag) => defrag.run(context).await,
            Command::Upgrade(upgrade) => upgrade.run(context).await,
            Command::Downgrade(downgrade) => downgrade.run(context).await,
            Command::Backup(backup) => backup.run(context).await,
            Command::Restore(restore) => restore.run(context).await,
            Command::Snapshot(snapshot) => snapshot.run(context).await,
            Command::User(user) => user.run(context).await,
            Command::Role(role) => role.run(context).await,
            Command::Auth(auth) => auth.run(context).await,
        }
    }
}

/// The flag of the commands that can take replicas away.
#[derive(Debug, Clone, Copy, clap::Args)]
struct Force {
    /// Proceed even if data would become unavailable or have too few replicas
    #[arg(long)]
    force: bool,
}

impl Force {
    fn client(self, context: &Context) -> Client {
        if self.force { context.client.forced() } else { context.client.clone() }
    }
}

/// A key, or a range of keys.
#[derive(Debug, Clone, clap::Args)]
struct Keys {
    /// The key, or the first key of a range
    key: OsString,
    /// End of the range (exclusive)
    #[arg(conflicts_with_all = ["prefix", "from_key"])]
    range_end: Option<OsString>,
    /// All keys that begin with KEY (with an empty KEY: all keys)
    #[arg(long, conflicts_with = "from_key")]
    prefix: bool,
    /// All keys greater than or equal to KEY, in byte order
    #[arg(long)]
    from_key: bool,
}

/// The smallest key. As the end of a range, it means that the range is unbounded.
const ZERO: Bytes = Bytes::from_static(&[0]);

impl Keys {
    /// Returns the key and the end of the range, which is empty for a single key.
    fn interval(&self) -> (Bytes, Bytes) {
        let key = bytes_of(&self.key);
        match (self.prefix || self.from_key, key.is_empty()) {
            (true, true) => (ZERO, ZERO),
            (true, false) if self.from_key => (key, ZERO),
            (true, false) => {
                let end = end_of_prefix(&key);
                (key, end)
            }
            (false, _) => (key, self.range_end.as_ref().map_or_else(Bytes::new, bytes_of)),
        }
    }
}

impl Keys {
    /// Adds a hint if a request for a prefix was denied: the user may have permission for the same prefix
    /// with a final slash.
    fn explain(&self, error: ClientError) -> ClientError {
        let key = self.key.to_string_lossy();
        if !self.prefix || key.is_empty() || key.ends_with('/') || !error.says("permission denied") {
            return error;
        }
        let why = format!(
            "`{key} --prefix` is every key that begins with {key}, also {key}2: if your right is on {key}/, write {key}/"
        );
        ClientError::Explained(Box::new(error), why)
    }
}

fn bytes_of(text: &OsString) -> Bytes {
    Bytes::copy_from_slice(text.as_encoded_bytes())
}

/// Returns the first key after all keys with this prefix.
fn end_of_prefix(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return end.into();
        }
    }
    ZERO
}

/// Parses the id of a member or a lease: hexadecimal, as all commands show them.
fn id(text: &str) -> Result<u64, String> {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    match u64::from_str_radix(digits, 16) {
        Ok(id) if id > 0 => Ok(id),
        _ => Err("not an id: write it in hexadecimal, as `list` shows it".into()),
    }
}

/// Parses a time to live. For 0 and less, the server grants the minimum.
fn seconds(text: &str) -> Result<i64, String> {
    text.parse().map_err(|_| match parse_duration(text) {
        Some(time) if time.as_secs() > 0 => format!("write the seconds without a unit: {}", time.as_secs()),
        _ => "write a number of seconds".into(),
    })
}

fn seconds_from_1(text: &str) -> Result<i64, String> {
    seconds(text).and_then(|time| if time > 0 { Ok(time) } else { Err("write at least 1".into()) })
}

fn lease_id(text: &str) -> Result<i64, String> {
    id(text).map(|id| id as i64)
}

fn incomplete(what: &str) -> ClientError {
    ClientError::Input(format!("the server's answer has no {what}; is this etcd?"))
}

/// Waits for SIGINT or SIGTERM.
async fn interrupted() {
    use tokio::signal::unix::{SignalKind, signal};
    let Ok(mut terminate) = signal(SignalKind::terminate()) else {
        let _ = tokio::signal::ctrl_c().await;
        return;
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interval(key: &str, flag: &str) -> (Bytes, Bytes) {
        let (prefix, from_key) = (flag == "prefix", flag == "from-key");
        Keys { key: key.into(), range_end: None, prefix, from_key }.interval()
    }

    #[test]
    fn intervals_of_keys_and_prefixes() {
        assert_eq!(interval("a", ""), ("a".into(), Bytes::new()));
        assert_eq!(interval("a", "prefix"), ("a".into(), "b".into()));
        assert_eq!(interval("a/", "prefix"), ("a/".into(), "a0".into()));
        assert_eq!(interval("a", "from-key"), ("a".into(), ZERO));
        assert_eq!(interval("", ""), (Bytes::new(), Bytes::new()));
        assert_eq!(interval("", "prefix"), (ZERO, ZERO));
        assert_eq!(interval("", "from-key"), (ZERO, ZERO));
        assert_eq!(end_of_prefix(&[1, 0xff, 0xff]), Bytes::from_static(&[2]));
        assert_eq!(end_of_prefix(&[0xff, 0xff]), ZERO);
    }

    #[test]
    fn times_to_live_are_seconds() {
        assert_eq!((seconds("10"), seconds("0"), seconds_from_1("1")), (Ok(10), Ok(0), Ok(1)));
        for (text, due) in
            [("10s", "without a unit: 10"), ("2m", "unit: 120"), ("0", "at least 1"), ("x", "number")]
        {
            assert!(seconds_from_1(text).is_err_and(|why| why.contains(due)), "{text}");
        }
    }

    #[test]
    fn ids_are_hexadecimal() {
        assert_eq!((id("8ddab73534be950c"), id("0x1F")), (Ok(0x8dda_b735_34be_950c), Ok(31)));
        for text in ["", "0", "-1", "xyz", "18ddab73534be950c"] {
            assert!(id(text).is_err(), "{text}");
        }
    }
}
