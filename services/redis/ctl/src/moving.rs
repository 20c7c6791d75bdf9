//! `quorate cache follow` and `quorate cache create --rdb`, which move data in from another server.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_api::proto::quorate as pb;
use quorate_cli::incomplete;
use quorate_client::{Client, ClientError};
use quorate_resp::Frame;
use quorate_transfer::{Load, Source};
use serde_json::json;

use super::{Context, Settings, find, reply, request, unfinished};

#[derive(Debug, Clone, clap::Args)]
pub(super) struct Follow {
    name: String,
    /// The source, as `redis[s]://[user:password@]host:port`. Of a Redis Cluster, name any node
    #[arg(long, value_name = "URL", env = "QUORATE_CACHE_FROM", hide_env_values = true)]
    from: String,
    /// Verify the source's certificate with these authorities instead of the system's
    #[arg(long, value_name = "FILE")]
    from_cacert: Option<PathBuf>,
    /// Delete all keys and functions of the cache first
    #[arg(long)]
    replace: bool,
    /// Once the source is quiet and all is copied, open the cache to clients, and exit. A command that
    /// follows the source already does so, and ends too
    #[arg(long)]
    switch: bool,
    /// For --switch: how long nobody must have written to the source
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    quiet_seconds: u64,
    /// Copy from a source that needs a password into a cache that admits clients without one
    #[arg(long)]
    accept_open_target: bool,
}

impl Follow {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let source = Source::new(&self.from, self.from_cacert)?;
        let cache = find(context, &self.name).await?;
        if !cache.settings.unwrap_or_default().complete {
            return Err(ClientError::Input(unfinished(&self.name)));
        }
        if source.has_login() && !self.accept_open_target && is_open(&context.client, cache.id).await? {
            return Err(ClientError::Input(format!(
                "the source is reached with a password, and the cache has a user without one, so every \
                 client could read the copy: run `quorate cache set {} --new-password`, or add \
                 --accept-open-target; nothing was copied",
                self.name
            )));
        }
        let switch = self.switch.then(|| Duration::from_secs(self.quiet_seconds));
        let keys = quorate_transfer::follow(&context.client, cache.id, &source, self.replace, switch).await?;
        let text =
            format!("Cache {} has {keys} keys; later writes to the source are not copied\n", self.name);
        context.output.show(&json!({ "name": self.name, "keys": keys }), text)
    }
}

/// Returns true if the cache has an enabled user without a password.
async fn is_open(client: &Client, id: u32) -> Result<bool, ClientError> {
    let Frame::Array(users) = reply(&client.read(&request(id, &["ACL", "LIST"])).await?)? else {
        return Err(incomplete("list of users"));
    };
    // A line begins with `user`, the name, and the flags.
    let has_no_password =
        |line: &[u8]| line.split(|byte| *byte == b' ').skip(2).take(2).eq([&b"on"[..], b"nopass"]);
    Ok(users.iter().any(|user| matches!(user, Frame::Bulk(line) if has_no_password(line))))
}

pub(super) fn open(path: &Path) -> Result<File, ClientError> {
    File::open(path).map_err(|error| ClientError::Io { what: path.display().to_string(), error })
}

pub(super) async fn load(
    client: &Client,
    id: u32,
    settings: &Settings,
    password: &str,
    mut rdb: File,
) -> Result<(), ClientError> {
    let load = Load::begin(client, id).await?;
    if settings.options.shards.is_some() {
        // Only an empty shard can take the durability none. The next call waits until all have it.
        settings.configure(client, id, "requirepass", None).await?;
    }
    // Apply the settings before loading: an earlier attempt may have created the cache with less memory.
    client
        .write(&pb::CacheSetRequest { id, settings: Some(settings.over(pb::CacheSettings::default())) })
        .await?;
    eprintln!("Loaded {} keys", load.run(&mut rdb, &settings.command(), password).await?);
    Ok(())
}
