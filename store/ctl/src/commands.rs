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
use quorate_cli::{
    Context, Force, MOVE_TIMEOUT, answer, bytes_of, fields, id, incomplete, interrupted, json, names,
    not_done, output,
};
use quorate_client::{ClientError, Options, progress};

use crate::restore::RestoreFn;

mod access;
mod app;
mod authority;
mod backup;
mod balance;
mod certificate;
mod cluster;
mod del;
mod elect;
mod endpoint;
mod events;
pub mod follow;
mod get;
mod keyspace;
mod lease;
mod load;
mod lock;
mod maintenance;
mod member;
mod node;
mod put;
mod role;
mod session;
mod snapshot;
mod token;
mod trash;
mod txn;
mod upgrade;
mod user;
mod voters;
mod watch;

pub use backup::backup_kinds;
pub use lock::guard as lock_guard;
pub use output::Output;
use output::print;
pub use quorate_s3_ctl::add_master_key;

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
    Files(quorate_s3_ctl::Files),
    Topic(quorate_kafka_ctl::Topics),
    Cache(quorate_redis_ctl::Caches),
    Vhost(quorate_amqp_ctl::VirtualHosts),
    Queue(quorate_amqp_ctl::Queues),
    App(app::Applications),
    Trash(trash::Trash),
    Events(events::Events),
    Token(token::Token),
    Certificate(certificate::Certificate),
    Authority(authority::Authority),
    Voters(voters::Voters),
    Node(node::Nodes),
    Balance(balance::Balance),
    Replicas(cluster::Replicas),
    Recover(cluster::Recover),
    Alarm(maintenance::Alarm),
    Defrag(maintenance::Defrag),
    Upgrade(upgrade::Upgrade),
    Downgrade(maintenance::Downgrade),
    Backup(quorate_backup::Backup),
    Restore(backup::Restore),
    Snapshot(snapshot::Snapshot),
    User(user::User),
    Role(role::Role),
    Auth(access::Auth),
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
            };
            runtime.block_on(command.run(&context, restore))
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
    async fn run(self, context: &Context, restore: RestoreFn) -> Result<(), ClientError> {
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
            Command::Files(files) => files.run(context, quorate_kafka_ctl::lost_records).await,
            Command::Topic(topic) => topic.run(context).await,
            Command::Cache(cache) => cache.run(context).await,
            Command::Vhost(virtual_host) => virtual_host.run(context).await,
            Command::Queue(queue) => queue.run(context).await,
            Command::App(app) => app.run(context).await,
            Command::Balance(balance) => balance.run(context).await,
            Command::Trash(trash) => trash.run(context).await,
            Command::Events(events) => events.run(context).await,
            Command::Token(token) => token.run(context).await,
            Command::Certificate(certificate) => certificate.run(context).await,
            Command::Authority(authority) => authority.run(context).await,
            Command::Voters(voters) => voters.run(context).await,
            Command::Node(node) => node.run(context).await,
            Command::Replicas(replicas) => replicas.run(context).await,
            Command::Recover(recover) => recover.run(context).await,
            Command::Alarm(alarm) => alarm.run(context).await,
            Command::Defrag(defrag) => defrag.run(context).await,
            Command::Upgrade(upgrade) => upgrade.run(context).await,
            Command::Downgrade(downgrade) => downgrade.run(context).await,
            Command::Backup(backup) => backup.run(context, backup_kinds()).await,
            Command::Restore(restore) => restore.run(context).await,
            Command::Snapshot(snapshot) => snapshot.run(context, restore).await,
            Command::User(user) => user.run(context).await,
            Command::Role(role) => role.run(context).await,
            Command::Auth(auth) => auth.run(context).await,
        }
    }
}

/// The longest wait for a call that changes several groups, unless `--command-timeout` is given.
const REPEATABLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a command that can be completed by repeating it, and says so if its outcome is unknown.
async fn run_repeatable(
    context: &Context,
    command: impl AsyncFnOnce(&Context) -> Result<(), ClientError>,
) -> Result<(), ClientError> {
    command(&context.with_default_timeout(REPEATABLE_TIMEOUT)).await.map_err(|error| match &error {
        ClientError::Unknown(cause) => {
            eprintln!("quorate: {cause}\n  the outcome is unknown; repeating the command completes it");
            ClientError::Command(error.exit_code())
        }
        _ => explain_release(error),
    })
}

/// Adds the remedy if the server lacks a call of release 0.5.
fn explain_release(error: ClientError) -> ClientError {
    let remedy = "this needs members of release 0.5 or later (see `quorate upgrade`)";
    if error.is_unimplemented() { ClientError::Explained(Box::new(error), remedy.into()) } else { error }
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
