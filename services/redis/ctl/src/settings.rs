//! The flags of `quorate cache create` and `quorate cache set`.

use std::io::Read;

use quorate_api::proto::quorate as pb;
use quorate_cli::parse_size;
use quorate_client::{Client, ClientError};

use super::shards::ShardFlags;
use super::{reply, request};

pub(super) const EVICTIONS: [&str; 8] = [
    "noeviction",
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
];

#[derive(Debug, Clone, Default, PartialEq, clap::Args)]
pub(super) struct Settings {
    /// Memory of the whole cache without its replicas, such as 256MB or 1GB; at least 8MB for each shard. As
    /// in Redis, 1GB is 1024MB
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    memory: Option<u64>,
    /// Port on which every member serves this cache
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub port: Option<u16>,
    /// What is lost when the leader fails: nothing (sync, the default), the last moment (async), or all
    /// (none). Only `create` can choose none
    #[arg(long, value_parser = ["sync", "async", "none"])]
    pub durability: Option<String>,
    /// How fresh a read must be: linearizable (the default), bounded=MS (at most MS milliseconds old), or any
    /// (works even without a majority, and then checks passwords that may be outdated). With bounded or any,
    /// every replica answers reads
    #[arg(long, value_name = "LEVEL", value_parser = parse_reads)]
    pub reads: Option<String>,
    /// Which clients are told that a follower is a replica: those that have asked Sentinel for the replicas
    /// (auto, the default), all (actual), or none (master)
    #[arg(long, value_parser = ["auto", "actual", "master"])]
    roles: Option<String>,
    /// Which keys a full cache removes. By default it removes none, and refuses writes
    #[arg(long, value_name = "POLICY", value_parser = EVICTIONS)]
    pub eviction: Option<String>,
    /// Number of replicas; 0 uses the number that `quorate replicas` shows
    #[arg(long, value_name = "NUMBER")]
    replicas: Option<u32>,
    /// How many replicas keep the data in memory; the others keep it only on disk. 0, the default, means all
    #[arg(long, value_name = "NUMBER")]
    copies: Option<u32>,
    /// Let every client in that can reach the port
    #[arg(long, conflicts_with = "password_stdin")]
    pub no_password: bool,
    /// Take the first line of standard input as the password
    #[arg(long)]
    password_stdin: bool,
    #[command(flatten)]
    pub options: ShardFlags,
}

fn parse_reads(text: &str) -> Result<String, &'static str> {
    match text.strip_prefix("bounded=").map(str::parse::<u32>) {
        Some(Ok(ms)) => Ok(format!("bounded={ms}")),
        None if matches!(text, "linearizable" | "any") => Ok(text.into()),
        _ => Err("write linearizable, bounded=MS or any"),
    }
}

/// A new password. An empty text means that none is required.
pub(super) struct Password {
    pub text: String,
    pub is_random: bool,
}

impl Settings {
    /// Returns `before` with the given settings applied. A setting that is not given stays as it is.
    pub fn over(&self, before: pb::CacheSettings) -> pb::CacheSettings {
        pb::CacheSettings {
            port: self.port.map_or(before.port, u32::from),
            memory_bytes: self.memory.unwrap_or(before.memory_bytes),
            replicas: self.replicas.unwrap_or(before.replicas),
            copies: self.copies.unwrap_or(before.copies),
            volatile: self.durability.as_ref().map_or(before.volatile, |durability| durability == "none"),
            options: self.options.over(before.options),
            ..before
        }
    }

    pub fn check_reads(&self, cache: pb::CacheSettings) -> Result<(), ClientError> {
        if cache.volatile && self.reads.as_ref().is_some_and(|reads| reads != "linearizable") {
            return Err(ClientError::Input(
                "under the durability none only the leader has data, so reads are always linearizable".into(),
            ));
        }
        Ok(())
    }

    /// Returns the password that the flags ask for; without a flag, a random one if `is_needed`.
    pub fn password(&self, is_needed: bool) -> Result<Option<Password>, ClientError> {
        let failed = |what: &str, error| ClientError::Io { what: what.into(), error };
        let mut text = String::new();
        if self.password_stdin {
            std::io::stdin().read_line(&mut text).map_err(|error| failed("reading the password", error))?;
            text.truncate(text.trim_end_matches(['\r', '\n']).len());
            if text.is_empty() {
                return Err(ClientError::Input(
                    "standard input has no password; for none, write --no-password".into(),
                ));
            }
        }
        if self.password_stdin || self.no_password {
            return Ok(Some(Password { text, is_random: false }));
        }
        let mut random = [0; 16];
        let read = std::fs::File::open("/dev/urandom").and_then(|mut file| file.read_exact(&mut random));
        read.map_err(|error| failed("/dev/urandom", error))?;
        Ok(is_needed
            .then(|| Password { text: format!("{:032x}", u128::from_le_bytes(random)), is_random: true }))
    }

    /// Sets the password and the other settings that the cache itself stores, in one `CONFIG SET`.
    pub async fn configure(
        &self,
        client: &Client,
        id: u32,
        password_parameter: &str,
        password: Option<&Password>,
    ) -> Result<(), ClientError> {
        let mut command = self.command();
        command.extend(password.iter().flat_map(|password| [password_parameter, &password.text]));
        if command.len() > 2 {
            reply(&client.write(&request(id, &command)).await?)?;
        }
        Ok(())
    }

    /// Returns the `CONFIG SET` command for these settings, without the password.
    pub fn command(&self) -> Vec<&str> {
        let values = [
            ("durability", self.durability.as_deref()),
            ("reads", self.reads.as_deref()),
            ("roles", self.roles.as_deref()),
            ("maxmemory-policy", self.eviction.as_deref()),
            // Reset `maxmemory`: a lower limit that a client has set would override the new `--memory`.
            ("maxmemory", self.memory.map(|_| "0")),
        ];
        let given = values.into_iter().filter_map(|(name, value)| Some([name, value?])).flatten();
        ["CONFIG", "SET"].into_iter().chain(given).collect()
    }
}
