//! Settings in backups. A topic is saved with the values that it inherits, so it keeps its records whatever
//! the defaults of the cluster are into which it is restored.

use quorate_api::proto::quorate::SavedTopicSetting as Saved;
use quorate_streams::limits::{Limit, Limits};
use quorate_streams::settings::{self, Edit, Settings};
use quorate_streams::{Catalog, Streams};
use tonic::Status;

use super::{invalid, status_of};

fn saved((name, value): (&str, &str)) -> Saved {
    Saved { name: name.into(), value: value.into(), inherited: false }
}

pub fn of_saved_topic(settings: &Settings) -> Vec<Saved> {
    let inherited = settings.inherited().map(|it| Saved { inherited: true, ..saved(it) });
    settings.iter().map(saved).chain(inherited).collect()
}

/// An inherited or built-in value becomes the topic's own unless `catalog` has the same default. But a
/// built-in limit of retention yields to a default that keeps more.
pub fn of_restored_topic(all: &[Saved], catalog: &Catalog) -> Result<Settings, String> {
    let mut former = Settings::default();
    let mut restored = catalog.topic_defaults();
    for Saved { name, value, inherited } in all {
        settings::check(name, value)?;
        let edit = Edit::Set(value.clone());
        former.edit(name, &edit);
        if !inherited {
            restored.edit(name, &edit);
        }
    }
    for name in settings::ALL.iter().map(|it| it.name) {
        let is_kept = former.is_set(name) || !Settings::RETENTION_LIMITS.contains(&name);
        if is_kept && restored.get(name) != former.get(name) {
            restored.edit(name, &Edit::Set(former.get(name).into()));
        }
    }
    restored.keep_as_much_as(&former);
    Ok(restored)
}

pub fn of_cluster(catalog: &Catalog, limits: &Limits) -> Vec<Saved> {
    let changed = Limit::ALL.into_iter().filter(|it| limits.get(*it) != it.default_value());
    let changed = changed.map(|it| saved((it.name(), &limits.get(it).to_string())));
    catalog.settings.iter().map(saved).chain(changed).collect()
}

/// Sets the broker settings that are not set. A cluster with topics is left alone, because other defaults
/// could remove their records or offsets.
pub async fn restore(streams: &Streams, all: Vec<Saved>) -> Result<(), Status> {
    let catalog = streams.catalog().await.map_err(status_of)?;
    if catalog.topics().next().is_some() {
        return Ok(());
    }
    let present = of_cluster(&catalog, &streams.limits().await.map_err(status_of)?);
    let mut limits: Vec<(Limit, u64)> = Vec::new();
    let mut edits = Vec::new();
    for Saved { name, value, .. } in all {
        match Limit::ALL.into_iter().find(|limit| limit.name() == name) {
            _ if present.iter().any(|it| it.name == name) => {}
            Some(limit) => limits.push((limit, limit.parse(&value).map_err(invalid)?)),
            None => edits.push((name, Edit::Set(value))),
        }
    }
    let edits = acceptable(streams, edits).await?;
    streams.edit_settings(&edits, false, false).await.map_err(status_of)?.map_err(invalid)?;
    if limits.is_empty() { Ok(()) } else { streams.set_limits(limits).await.map_err(status_of) }
}

/// Leaves out the edits that this cluster refuses, such as a `min.insync.replicas` above its majority. The
/// client warns of them. A refused edit is tried again after the others, which may move its bounds.
async fn acceptable(
    streams: &Streams,
    mut pending: Vec<(String, Edit)>,
) -> Result<Vec<(String, Edit)>, Status> {
    let mut accepted = Vec::new();
    loop {
        let before = accepted.len();
        for edit in std::mem::take(&mut pending) {
            accepted.push(edit);
            if streams.edit_settings(&accepted, false, true).await.map_err(status_of)?.is_err() {
                pending.extend(accepted.pop());
            }
        }
        if accepted.len() == before {
            return Ok(accepted);
        }
    }
}
