//! `quorate cache`: creates, lists, changes and deletes caches, each an independent Redis.
//!
//! Port, memory and replicas are in the cluster's directory. All else is in the cache itself, and is set with
//! Redis's commands. So a creation takes several calls; if it is interrupted, the same command completes it.
#![forbid(unsafe_code)]

mod backup;
mod list;
mod moving;
mod settings;
mod shards;

use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_cli::{Context, Force, incomplete};
use quorate_client::{Client, ClientError};
use quorate_resp::{Frame, encode_request};
use serde_json::json;

pub use backup::CacheBackup;
use backup::save_cache;
use settings::{EVICTIONS, Password, Settings};
pub use shards::{format_slots, lost_slots};

/// The `CONFIG SET` parameter that sets a password only if the cache has never had one.
const FIRST_PASSWORD: &str = "first-requirepass";

/// Create, list and delete caches: independent Redis servers within one cluster
#[derive(Debug, Clone, clap::Args)]
pub struct Caches {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Create a cache with a random password, or complete one whose creation was interrupted
    #[command(mut_arg("memory", |arg| arg.required(true)), mut_arg("port", |arg| arg.required(true)))]
    Create {
        /// Lower-case letters, digits and hyphens; must not begin or end with a hyphen
        name: String,
        #[command(flatten)]
        settings: Settings,
        /// Fill the cache from an RDB file of Redis, Valkey or `quorate cache save`
        #[arg(long, value_name = "FILE")]
        rdb: Option<std::path::PathBuf>,
    },
    /// Copy a running Redis or Valkey into an empty cache, and follow its writes until --switch
    Follow(moving::Follow),
    /// List all caches
    List,
    /// List the shards of a cache, with their slots and leaders
    Shards { name: String },
    /// Replace the shards that have no replica left after `quorate recover` by empty ones
    ResetLost { name: String },
    /// Change settings of a cache
    Set {
        name: String,
        #[command(flatten)]
        settings: Settings,
        /// Replace the password by a random one, and print that
        #[arg(long, conflicts_with_all = ["no_password", "password_stdin"])]
        new_password: bool,
        /// Along with a password: enable the user `default`, and give it all rights
        #[arg(long)]
        unlock: bool,
        /// Return once the resharding has begun
        #[arg(long, requires = "shards")]
        no_wait: bool,
        #[command(flatten)]
        force: Force,
    },
    /// Write the keys and functions of a cache to an RDB file, from which Redis and Valkey can start
    ///
    /// The command needs about as much memory as the cache, or its largest shard, uses.
    Save {
        name: String,
        file: std::path::PathBuf,
        /// If fields of hashes expire, write the file for Redis 7.4 or later instead of Valkey 9
        #[arg(long)]
        for_redis: bool,
    },
    /// Delete a cache and all its data; the trash keeps it for a while
    Delete { name: String },
}

impl Caches {
    pub async fn run(self, context: &Context) -> Result<(), ClientError> {
        let whole = context;
        let context = &context.without_end();
        match self.action {
            Action::Create { name, settings, rdb } => {
                create(context, name, settings, rdb.as_deref().map(moving::open).transpose()?).await
            }
            Action::Follow(follow) => follow.run(context).await,
            Action::List => list::show(context, &all(context, true).await?).await,
            Action::Set { name, settings, new_password, unlock, no_wait, force } => {
                set(context, &name, &settings, new_password, unlock, force).await?;
                match settings.options.shards.filter(|_| !no_wait) {
                    Some(count) => whole.until_moved(shards::await_resharding(context, &name, count)).await,
                    None => Ok(()),
                }
            }
            Action::Shards { name } => {
                list::show_shards(context, &named(all(context, true).await?, &name)?).await
            }
            Action::ResetLost { name } => shards::reset_lost(context, &name).await,
            Action::Save { name, file, for_redis } => {
                save_cache(context, find(context, &name).await?, file, for_redis).await
            }
            Action::Delete { name } => {
                context.client.write(&pb::CacheDeleteRequest { id: find(context, &name).await?.id }).await?;
                context.explain_undo("cache", &name).await;
                context.output.show(&json!({}), format!("Cache {name} deleted\n"))
            }
        }
    }
}

async fn create(
    context: &Context,
    name: String,
    mut settings: Settings,
    rdb: Option<std::fs::File>,
) -> Result<(), ClientError> {
    let client = &context.client;
    let password = settings.password(true)?;
    // Set the defaults explicitly, because an earlier, interrupted creation may have set other values.
    settings.durability.get_or_insert_with(|| "sync".into());
    settings.reads.get_or_insert_with(|| "linearizable".into());
    settings.eviction.get_or_insert_with(|| EVICTIONS[0].into());
    let wanted = settings.over(pb::CacheSettings { options: Some(Default::default()), ..Default::default() });
    settings.check_reads(wanted)?;
    shards::check(context, wanted, !settings.no_password).await?;
    let is_begun = |cache: &pb::Cache| cache.name == name && !cache.settings.unwrap_or_default().complete;
    let begun = match all(context, false).await?.into_iter().find(is_begun) {
        None => {
            client.write(&pb::CacheCreateRequest { name: name.clone(), settings: Some(wanted) }).await?.cache
        }
        Some(begun) if begun.shards.len() != settings.options.shards.unwrap_or(0) as usize => {
            let why = format!("the cache {name} was begun with another number of shards: delete it first");
            return Err(ClientError::Input(why));
        }
        begun => begun,
    };
    let id = begun.ok_or_else(|| incomplete("cache"))?.id;
    let completed = async {
        match rdb.zip(password.as_ref()) {
            Some((rdb, password)) => moving::load(client, id, &settings, &password.text, rdb).await?,
            None => settings.configure(client, id, FIRST_PASSWORD, password.as_ref()).await?,
        }
        client
            .write(&pb::CacheSetRequest {
                id,
                settings: Some(pb::CacheSettings { complete: true, ..wanted }),
            })
            .await
    };
    let answer = match completed.await {
        Err(ClientError::Input(why)) if why.ends_with("the cache is in use") => {
            complete_for_other(context, &name).await?;
            return Err(ClientError::Input(format!(
                "the cache {name} already exists, with the settings and the password of another `quorate cache \
                 create`; if that was interrupted, run `quorate cache set {name} --new-password`"
            )));
        }
        answer => answer.map_err(|error| ClientError::Explained(Box::new(error), unfinished(&name)))?,
    };
    done(context, "created", answer.cache, password)?;
    list::await_port(client, id, &name).await;
    Ok(())
}

/// Marks the cache as complete on behalf of another `quorate cache create`. That command has set the
/// password, and may have been interrupted before this last step.
async fn complete_for_other(context: &Context, name: &str) -> Result<(), ClientError> {
    let id = find(context, name).await?.id;
    let info = list::Info::ask(&context.client, id).await?;
    if info.is_importing() {
        return Err(ClientError::Input(unfinished(name)));
    }
    let volatile = info.field("durability") == Some("none");
    if let Some(begun) = find(context, name).await?.settings.filter(|settings| !settings.complete) {
        let settings = Some(pb::CacheSettings { complete: true, volatile, ..begun });
        context.client.write(&pb::CacheSetRequest { id, settings }).await?;
    }
    Ok(())
}

async fn set(
    context: &Context,
    name: &str,
    settings: &Settings,
    new_password: bool,
    unlock: bool,
    force: Force,
) -> Result<(), ClientError> {
    if *settings == Settings::default() && !new_password && !unlock {
        return Err(ClientError::Input("name a setting to change (see `quorate cache set --help`)".into()));
    }
    let password = settings.password(new_password)?;
    let sets_password = password.is_some();
    if unlock && !sets_password {
        return Err(ClientError::Input(
            "--unlock needs --new-password, --password-stdin or --no-password".into(),
        ));
    }
    let cache = find(context, name).await?;
    let id = cache.id;
    let groups = cache.shards.clone();
    let before = cache.settings.unwrap_or_default();
    let wanted = settings.over(before);
    check_change(name, before, wanted)?;
    settings.check_reads(wanted)?;
    shards::check(context, wanted, sets_password && !settings.no_password).await?;
    // Unchanged options are left out, so that this cannot reverse a concurrent resharding.
    let sent =
        pb::CacheSettings { options: wanted.options.filter(|it| Some(*it) != before.options), ..wanted };
    // The password is set last, so that no later failure can keep a new password from being printed.
    let cache = match wanted == before {
        true => Some(cache),
        false => change_directory(&force.client(context), id, sent, settings.no_password).await?,
    };
    settings.configure(&context.client, id, "requirepass", password.as_ref()).await.map_err(|error| {
        match wanted == before {
            true => error,
            false => ClientError::Explained(
                Box::new(error),
                "memory, port, replicas and copies are already as you asked".into(),
            ),
        }
    })?;
    done(context, "changed", cache, password)?;
    if unlock {
        let words = ["ACL", "SETUSER", "default", "on", "allkeys", "allchannels", "allcommands"];
        reply(&context.client.write(&request(id, &words)).await?)?;
    } else if sets_password && is_default_user_off(&context.client, id).await == Some(true) {
        eprintln!("quorate: the user `default` stays disabled; --unlock enables it, with all rights");
    }
    if settings.port.is_some() {
        list::await_port(&context.client, id, name).await;
    }
    shards::confirm_change(context, &groups, &settings.command(), sets_password).await
}

/// The cluster refuses a Memcached port while the cache has a password. That is removed only if it is the
/// obstacle, so that a mistyped port does not leave the cache open.
async fn change_directory(
    client: &Client,
    id: u32,
    wanted: pb::CacheSettings,
    removes_password: bool,
) -> Result<Option<pb::Cache>, ClientError> {
    let change = pb::CacheSetRequest { id, settings: Some(wanted) };
    match client.write(&change).await {
        Err(error) if removes_password && error.says("--no-password") => {
            reply(&client.write(&request(id, &["CONFIG", "SET", "requirepass", ""])).await?)?;
            let explain =
                |error| ClientError::Explained(Box::new(error), "the password has been removed".into());
            Ok(client.write(&change).await.map_err(explain)?.cache)
        }
        answer => Ok(answer?.cache),
    }
}

fn check_change(name: &str, before: pb::CacheSettings, wanted: pb::CacheSettings) -> Result<(), ClientError> {
    if !before.complete {
        return Err(ClientError::Input(unfinished(name)));
    }
    if wanted.volatile != before.volatile {
        return Err(ClientError::Input(
            "the durability cannot change to or from none: create another cache".into(),
        ));
    }
    Ok(())
}

async fn is_default_user_off(client: &Client, id: u32) -> Option<bool> {
    let answer = client.read(&request(id, &["ACL", "GETUSER", "default"])).await.ok()?;
    let Frame::Array(fields) = reply(&answer).ok()? else { return None };
    let Frame::Array(flags) = fields.get(1)? else { return None };
    Some(flags.contains(&Frame::Bulk(b"off".into())))
}

fn unfinished(name: &str) -> String {
    format!("the cache {name} is incomplete: repeat its `quorate cache create`, or delete it")
}

async fn all(context: &Context, leaders: bool) -> Result<Vec<pb::Cache>, ClientError> {
    match context.client.read(&pb::CacheListRequest { leaders }).await {
        Err(error) if error.is_unimplemented() => {
            Err(ClientError::Input(ApiError::NeedsLevel6.text().replace("quorate:", "caches are")))
        }
        answer => Ok(answer?.caches),
    }
}

async fn find(context: &Context, name: &str) -> Result<pb::Cache, ClientError> {
    named(all(context, false).await?, name)
}

fn named(caches: Vec<pb::Cache>, name: &str) -> Result<pb::Cache, ClientError> {
    let found = caches.into_iter().find(|cache| cache.name == name);
    found.ok_or_else(|| ClientError::Input(format!("there is no cache {name} (see `quorate cache list`)")))
}

fn request(id: u32, words: &[&str]) -> pb::CacheExecuteRequest {
    let mut requests = Vec::new();
    encode_request(words, &mut requests);
    pb::CacheExecuteRequest { id, routed: false, requests: requests.into() }
}

fn reply(answer: &pb::CacheExecuteResponse) -> Result<Frame, ClientError> {
    match Frame::parse(&answer.replies) {
        Ok(Some((Frame::Error(text), _))) => {
            Err(ClientError::Input(String::from_utf8_lossy(&text).into_owned()))
        }
        Ok(Some((frame, _))) => Ok(frame),
        _ => Err(incomplete("reply of the cache")),
    }
}

/// Prints the outcome of a change. Only a random password is shown, since the user knows any other.
fn done(
    context: &Context,
    what: &str,
    cache: Option<pb::Cache>,
    password: Option<Password>,
) -> Result<(), ClientError> {
    let cache = cache.ok_or_else(|| incomplete("cache"))?;
    let mut json = list::in_json(&cache);
    let mut text = format!("Cache {} {what}\n", cache.name);
    let mut url = cache.urls.first().cloned();
    if let Some(Password { text: password, is_random: true }) = password {
        text += &format!("Password: {password}\n");
        url = url.map(|url| url.replacen("://", &format!("://default:{password}@"), 1));
        json["password"] = password.into();
        quorate_cli::output::make_private();
    }
    text.extend(url.as_ref().map(|url| format!("URL: {url}\n")));
    json["url"] = url.into();
    context.output.show(&json, text)
}
