//! `quorate files master-key`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_api::proto::quorate as pb;
use quorate_cli::output::with_commas;
use quorate_cli::{Context, Force};
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::{buckets, counted};

const KEY_BYTES: usize = 32;

#[derive(Debug, Clone, clap::Subcommand)]
pub(super) enum Action {
    /// Add a new key as the first line of a local file; keep its other keys
    Generate {
        /// The file for --s3-master-key-file; it is created if it is missing
        file: PathBuf,
    },
    /// Show which keys are needed, and which members have them
    ///
    /// This covers the cluster's buckets. While the trash has a bucket, no key counts as unused. Backups from
    /// before a rotation also need the older keys.
    Status,
    /// Switch all buckets to the first key in the members' files
    ///
    /// No object is rewritten. If the command fails or is interrupted, repeat it.
    Rotate {
        /// Proceed even if a member does not answer
        #[arg(long)]
        force: bool,
    },
}

impl Action {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        match self {
            Action::Generate { file } => {
                let name = file.display().to_string();
                add_master_key(&file).map_err(|error| ClientError::Io {
                    what: format!("cannot add a key to {name}"),
                    error,
                })?;
                let text = format!(
                    "A new key is in {name}. Give all members this file, and keep a copy: no backup has it.\n"
                );
                context.output.show(&json!({ "file": name }), text)
            }
            Action::Status => show(&context.without_end()).await,
            Action::Rotate { force } => rotate(&context.without_end(), Force { force }).await,
        }
    }
}

/// Adds a random master key as the first line of a file, which is replaced atomically. An existing file keeps
/// its owner and permissions, and a new one is private.
///
/// # Errors
/// Fails if the file cannot be replaced, or is not a file of master keys.
pub fn add_master_key(path: &Path) -> io::Result<()> {
    let path = if path.is_symlink() { path.canonicalize()? } else { std::path::absolute(path)? };
    let folder = path.parent().unwrap_or(&path);
    let mut key = [0; KEY_BYTES];
    File::open("/dev/urandom")?.read_exact(&mut key)?;
    let mut new = tempfile::NamedTempFile::new_in(folder)?;
    writeln!(new, "{}", STANDARD.encode(key))?;
    if path.try_exists()? {
        let metadata = path.metadata()?;
        let old = metadata.is_file().then(|| fs::read_to_string(&path)).transpose()?;
        let old = old.filter(|text| text.lines().all(is_key_or_comment));
        new.write_all(old.ok_or_else(|| io::Error::other("it is not a file of master keys"))?.as_bytes())?;
        fchown(&new, Some(metadata.uid()), Some(metadata.gid()))?;
        new.as_file().set_permissions(metadata.permissions())?;
    }
    new.as_file().sync_all()?;
    new.persist(&path)?;
    File::open(folder)?.sync_all()
}

fn is_key_or_comment(line: &str) -> bool {
    let text = line.split('#').next().unwrap_or_default().trim();
    STANDARD.decode(text).is_ok_and(|key| matches!(key.len(), 0 | KEY_BYTES))
}

/// Returns the ids of the current master key and of the master keys that buckets use, each with the buckets
/// that need it.
fn needed(listed: &pb::BucketListResponse) -> BTreeMap<&str, Vec<&str>> {
    let mut needed = BTreeMap::from([(listed.master_key.as_str(), Vec::new())]);
    for bucket in &listed.buckets {
        let id = bucket.settings.as_ref().map_or("", |settings| &settings.master_key);
        needed.entry(id).or_default().push(bucket.name.as_str());
    }
    needed.remove("");
    needed
}

/// A member's name, and the id of a key that it needs and lacks.
pub(super) struct Lack(String, String);

pub(super) fn lacking(status: &pb::FilesStatusResponse, listed: &pb::BucketListResponse) -> Vec<Lack> {
    let mut found = Vec::new();
    for id in needed(listed).into_keys().map(str::to_owned) {
        let lacks =
            |report: &pb::BucketsReport| report.needs_master_keys && !report.master_keys.contains(&id);
        let members = status.members.iter().filter(|member| member.buckets.as_ref().is_some_and(lacks));
        found.extend(members.map(|member| Lack(member.name.clone(), id.clone())));
    }
    found
}

pub(super) fn in_words(lacking: &[Lack]) -> String {
    let sentence = |Lack(name, id): &Lack| {
        format!("{name} lacks the master key {id}: add it to its --s3-master-key-file.\n")
    };
    lacking.iter().map(sentence).collect()
}

/// Names the members that lack a master key, if the cluster tells.
pub async fn warn_of_missing_master_keys(context: &Context) {
    if let Ok(listed) = buckets::list(context).await
        && !needed(&listed).is_empty()
        && let Ok(status) = context.client.read(&pb::FilesStatusRequest {}).await
    {
        eprint!("{}", in_words(&lacking(&status, &listed)));
    }
}

pub(super) fn in_json(lacking: &[Lack]) -> Value {
    lacking.iter().map(|Lack(member, id)| json!({ "member": member, "id": id })).collect()
}

/// Describes each bucket in the trash, whose master key no call shows or changes. A bucket can enter or leave
/// the trash while the others are examined, so callers ask before and after that.
async fn trashed_buckets(context: &Context) -> Result<BTreeSet<String>, ClientError> {
    let items = match context.client.read(&pb::TrashListRequest {}).await {
        Err(error) if error.is_unimplemented() => Vec::new(),
        answer => answer?.items,
    };
    let mut found = BTreeSet::new();
    for item in items {
        let own = format!("{}/{}", item.kind, item.name);
        let buckets = item.parts.iter().chain([&own]).filter_map(|part| part.strip_prefix("bucket/"));
        found.extend(buckets.map(|name| format!("{name} (of {own})")));
    }
    Ok(found)
}

fn in_the_trash(buckets: BTreeSet<String>) -> String {
    format!(
        "the trash has buckets that may need an older key: {}; keep all keys until those are gone, or \
         restore them and rotate again",
        Vec::from_iter(buckets).join(", ")
    )
}

async fn show(context: &Context) -> Result<(), ClientError> {
    let mut status = context.client.read(&pb::FilesStatusRequest {}).await?;
    status.members.sort_by(|a, b| a.name.cmp(&b.name));
    let mut trashed = trashed_buckets(context).await?;
    let listed = buckets::list(context).await?;
    trashed.extend(trashed_buckets(context).await?);
    // A cluster without a current key has never encrypted.
    let is_trash_in_doubt = !trashed.is_empty() && !listed.master_key.is_empty();
    let is_known = !listed.master_key_unknown && listed.buckets.iter().all(|it| it.settings.is_some());
    let needed = needed(&listed);
    let files =
        || status.members.iter().filter_map(|it| Some((&*it.name, &it.buckets.as_ref()?.master_keys)));
    // List the master keys in the order of the key file. That file shows no ids, so the user can match a row
    // to a line of the file only by its position.
    let ids = files().flat_map(|(_, ids)| ids).map(String::as_str).chain(needed.keys().copied());
    let mut seen = BTreeSet::new();
    let describe = |id: &str| {
        let buckets = needed.get(id).map_or(&[][..], Vec::as_slice);
        let members = Vec::from_iter(files().filter(|(_, ids)| ids.iter().any(|it| it == id)).map(|it| it.0));
        let state = match buckets {
            _ if id == listed.master_key => "current",
            [] if is_known && !is_trash_in_doubt => "unused",
            [] => "unknown",
            _ => "needed",
        };
        let row = vec![id.into(), state.into(), buckets.len().to_string(), members.join(",")];
        (row, json!({ "id": id, "state": state, "buckets": buckets, "members": members }))
    };
    let (rows, keys): (Vec<_>, Vec<_>) = ids.filter(|id| seen.insert(*id)).map(describe).unzip();
    let lacking = lacking(&status, &listed);
    let has_unknown_key = keys.iter().any(|key| key["state"] == "unknown");
    let json = json!({ "keys": keys, "missing_master_keys": in_json(&lacking) });
    context.output.show_rows(&json, &["KEY", "STATE", "BUCKETS", "MEMBERS"], &rows, with_commas)?;
    eprint!("{}", in_words(&lacking));
    Err(ClientError::Input(match status.members.iter().find(|member| member.buckets.is_none()) {
        _ if !lacking.is_empty() => "not every member can read the encrypted objects".into(),
        _ if !is_known => "a bucket does not answer, and may need any of these keys".into(),
        _ if has_unknown_key => in_the_trash(trashed),
        Some(member) => {
            format!("{} does not report its keys: see `quorate status` and `quorate upgrade`", member.name)
        }
        None => return Ok(()),
    }))
}

async fn rotate(context: &Context, force: Force) -> Result<(), ClientError> {
    let id = force.client(context).write(&pb::MasterKeyRotateRequest {}).await?.id;
    let mut trashed = trashed_buckets(context).await?;
    let mut changed = 0;
    let mut failed = 0;
    for bucket in buckets::list(context).await?.buckets {
        if bucket.settings.is_some_and(|it| it.master_key.is_empty() || it.master_key == id) {
            continue;
        }
        match context.client.write(&pb::BucketRewrapRequest { name: bucket.name.clone() }).await {
            Ok(answer) => changed += u64::from(answer.changed),
            Err(error) => {
                eprintln!("{}: {error}", bucket.name);
                failed += 1;
            }
        }
    }
    if failed > 0 {
        let buckets = counted(failed, "bucket");
        return Err(ClientError::Input(format!(
            "{buckets} may still need an older key: keep all keys, and repeat this"
        )));
    }
    let buckets = counted(changed, "bucket");
    trashed.extend(trashed_buckets(context).await?);
    if !trashed.is_empty() {
        return Err(ClientError::Input(format!("{buckets} switched, but {}", in_the_trash(trashed))));
    }
    let text =
        format!("The master key is {id}; {buckets} switched. Earlier backups still need the older keys.\n");
    context.output.show(&json!({ "id": id, "changed": changed }), text)
}
