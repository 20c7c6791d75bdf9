//! `quorate trash`: lists, restores and purges what has been deleted.

use quorate_api::duration::parse_duration;
use quorate_api::proto::quorate as pb;
use quorate_cli::{counted, duration, timestamp};
use quorate_client::{Client, ClientError};
use serde_json::{Value, json};

use super::output::with_commas;
use super::{Context, Force, run_repeatable};

/// List, restore and purge deleted keyspaces, topics, caches, virtual hosts and applications
#[derive(Debug, Clone, clap::Args)]
pub struct Trash {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// List what can be restored, and until when
    List,
    /// Undo a deletion
    Restore {
        /// Such as topic/orders or app/shop; the name alone is enough if no other kind has it
        #[arg(value_name = "KIND/NAME")]
        item: String,
        /// The id that `quorate trash list` shows; needed if several items have the name
        #[arg(long, value_name = "NUMBER")]
        id: Option<u64>,
        /// Move what has the name now to the trash; not for applications
        #[arg(long)]
        replace: bool,
        /// Accept a change of owner: the item returns to another application than it had, or to none; or the
        /// application owns what has been created under its prefixes since its deletion
        #[arg(long)]
        adopt: bool,
        /// Give the keyspace or cache another port than it had
        #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
        port: Option<u16>,
    },
    /// Permanently delete one item, or all
    Empty {
        /// Such as topic/orders or app/shop
        #[arg(value_name = "KIND/NAME", required_unless_present = "all")]
        item: Option<String>,
        /// The id that `quorate trash list` shows; needed if several items have the name
        #[arg(long, value_name = "NUMBER")]
        id: Option<u64>,
        /// Delete everything in the trash
        #[arg(long, conflicts_with_all = ["item", "id"])]
        all: bool,
        /// Delete a keyspace even if that aborts its transactions with other keyspaces or topics, which may
        /// have been acknowledged
        #[arg(long)]
        force: bool,
    },
    /// Show or set how long future deletions can be undone
    Retention {
        /// A duration such as 24h, or `off`
        #[arg(value_name = "TIME", value_parser = parse_retention)]
        retention_ms: Option<u64>,
    },
}

fn parse_retention(text: &str) -> Result<u64, &'static str> {
    let ms = parse_duration(text).and_then(|time| time.as_nanos().div_ceil(1_000_000).try_into().ok());
    if text == "off" { Ok(0) } else { ms.ok_or("write a duration such as 24h, or off") }
}

impl Trash {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        run_repeatable(context, async |context| self.action.run(context).await).await
    }
}

impl Action {
    async fn run(self, context: &Context) -> Result<(), ClientError> {
        let trash = context.client.read(&pb::TrashListRequest {}).await?;
        match self {
            Action::List => show(context, &trash),
            Action::Restore { item, id, replace, adopt, port } => {
                let item = find(&trash.items, &item, id)?;
                let pb::TrashItem { kind, name, id, .. } = item.clone();
                let port = port.unwrap_or(0).into();
                let restored = context
                    .client
                    .write(&pb::TrashRestoreRequest { kind, name, id, replace, adopt, port })
                    .await;
                if let Err(error @ ClientError::Unknown(cause)) = &restored {
                    // Without the id, a repeated `--replace` would restore what the first attempt has
                    // replaced.
                    eprintln!(
                        "quorate: {cause}\n  the outcome is unknown: repeat the command with --id {id}"
                    );
                    eprintln!(
                        "  if the trash no longer has that, the cluster finishes the restore by itself"
                    );
                    return Err(ClientError::Command(error.exit_code()));
                }
                restored?;
                if replace {
                    eprintln!("Anything that had the name is in the trash now.");
                }
                if item.kind == "app" {
                    eprintln!("Any of its ports that was in use again has been replaced by a free one.");
                    eprintln!("Print its variables again with `quorate app env {}`.", item.name);
                }
                context.output.show(&in_json(item), format!("Restored {}\n", label(item)))
            }
            Action::Empty { item, id, force, .. } => {
                let items = match item {
                    Some(item) => vec![find(&trash.items, &item, id)?.clone()],
                    None => trash.items.into_iter().filter(|item| item.state != "restoring").collect(),
                };
                purge(&Force { force }.client(context), &items).await?;
                let text = format!("Permanently deleted {}\n", counted(items.len() as u64, "item"));
                context.output.show(&json!({ "items": Vec::from_iter(items.iter().map(in_json)) }), text)
            }
            Action::Retention { retention_ms } => {
                if let Some(retention_ms) = retention_ms {
                    context.client.write(&pb::TrashSetRequest { retention_ms }).await?;
                }
                let ms = retention_ms.unwrap_or(trash.retention_ms);
                let text = if ms == 0 { "off".into() } else { duration(ms) };
                context.output.show(&json!({ "retention_ms": ms }), text + "\n")
            }
        }
    }
}

/// Purges items. One that is refused does not keep the others.
async fn purge(client: &Client, items: &[pb::TrashItem]) -> Result<(), ClientError> {
    let mut refusals = Vec::new();
    for item in items {
        let pb::TrashItem { kind, name, id, .. } = item.clone();
        match client.write(&pb::TrashPurgeRequest { kind, name, id }).await {
            Err(error @ ClientError::Refused { .. }) => refusals.push(format!("{}: {error}", label(item))),
            result => _ = result?,
        }
    }
    if refusals.is_empty() { Ok(()) } else { Err(ClientError::Input(refusals.join("\n  "))) }
}

fn label(item: &pb::TrashItem) -> String {
    format!("{}/{}", item.kind, item.name)
}

fn find<'a>(
    items: &'a [pb::TrashItem],
    text: &str,
    id: Option<u64>,
) -> Result<&'a pb::TrashItem, ClientError> {
    let named = items.iter().filter(|item| item.name == text || label(item) == text);
    let refusal = match &Vec::from_iter(named.filter(|item| id.is_none_or(|id| id == item.id)))[..] {
        [only] => return Ok(only),
        [] => format!("the trash has no {text}{}", id.map_or(String::new(), |id| format!(" with id {id}"))),
        several => {
            let choices = several.iter().map(|item| format!("`{} --id {}`", label(item), item.id));
            format!("the trash has several of this name: write {}", Vec::from_iter(choices).join(" or "))
        }
    };
    Err(ClientError::Input(format!("{refusal} (see `quorate trash list`)")))
}

fn show(context: &Context, trash: &pb::TrashListResponse) -> Result<(), ClientError> {
    if trash.retention_ms == 0 {
        eprintln!("The trash is off; `quorate trash retention 24h` turns it on.");
    }
    let row = |item: &pb::TrashItem| {
        let expires = match (&*item.state, item.expires_ms) {
            ("", 0) => "(purging)".into(),
            ("", expires_ms) => timestamp(expires_ms),
            (state, _) => format!("({state})"),
        };
        let deleted = if item.deleted_ms == 0 { "-".into() } else { timestamp(item.deleted_ms) };
        vec![label(item), item.id.to_string(), deleted, expires, item.parts.join(",")]
    };
    let rows = Vec::from_iter(trash.items.iter().map(row));
    let items = Vec::from_iter(trash.items.iter().map(in_json));
    let json = json!({ "items": items, "retention_ms": trash.retention_ms });
    context.output.show_rows(
        &(trash, json),
        &["ITEM", "ID", "DELETED", "EXPIRES", "PARTS"],
        &rows,
        with_commas,
    )
}

fn in_json(item: &pb::TrashItem) -> Value {
    json!({
        "kind": item.kind,
        "name": item.name,
        "id": item.id,
        "deleted_ms": item.deleted_ms,
        "expires_ms": item.expires_ms,
        "parts": item.parts,
        "state": item.state,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ambiguous_name_is_refused() {
        let items = [("topic", "a", 1), ("topic", "a", 2), ("cache", "a", 1), ("app", "b", 3)].map(
            |(kind, name, id)| pb::TrashItem {
                kind: kind.into(),
                name: name.into(),
                id,
                ..Default::default()
            },
        );
        for (text, id, expected) in [
            ("b", None, Some(3)),
            ("cache/a", None, Some(2)),
            ("topic/a", Some(2), Some(1)),
            ("topic/a", None, None),
            ("a", Some(1), None),
            ("b", Some(1), None),
        ] {
            assert_eq!(find(&items, text, id).ok(), expected.map(|at| &items[at]), "{text} {id:?}");
        }
    }
}
