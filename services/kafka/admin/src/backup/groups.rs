//! Consumer groups in backups. Their settings are saved among the broker settings, as `SETTING@GROUP`.

use std::time::Duration;

use quorate_api::proto::quorate::{SavedOffset, SavedTopicSetting as Saved};
use quorate_streams::consumer::GroupSetting;
use quorate_streams::group::{GroupAnswer, GroupCall};
use quorate_streams::limits::MAX_GROUP_NAME_BYTES;
use quorate_streams::{Error, Streams};
use tonic::Status;

use super::{group_offset, invalid, status_of};

const TIMEOUT: Duration = Duration::from_secs(3);

/// A silent shard must not fail the plan of a backup. It yields one entry without a name, which is a warning.
pub async fn save(streams: &Streams) -> Vec<Saved> {
    let entry = |name, value| Saved { name, value, inherited: false };
    let mut saved = Vec::new();
    match tokio::time::timeout(TIMEOUT, streams.group_settings()).await.unwrap_or(Err(Error::Unavailable)) {
        Ok(groups) => {
            for (group, settings) in groups {
                saved.extend(
                    settings.iter().map(|(it, ms)| entry(format!("{}@{group}", it.name()), ms.to_string())),
                );
            }
        }
        Err(error) => saved
            .push(entry(String::new(), format!("the settings of consumer groups are not saved: {error}"))),
    }
    saved
}

/// Sets the settings of groups that are not set, and returns the other entries.
pub async fn restore(streams: &Streams, all: Vec<Saved>) -> Result<Vec<Saved>, Status> {
    let mut others = Vec::new();
    for saved in all {
        let Some((name, group)) = saved.name.split_once('@') else {
            others.push(saved);
            continue;
        };
        let parsed = GroupSetting::named(name).zip(saved.value.parse::<u32>().ok());
        let parsed = parsed.filter(|_| group.len() <= MAX_GROUP_NAME_BYTES);
        let (setting, ms) =
            parsed.ok_or_else(|| invalid("a saved setting of a consumer group is malformed"))?;
        if streams.has_consumer_protocol()
            && let GroupAnswer::Settings(present) =
                streams.coordinate(group, GroupCall::Settings).await.map_err(status_of)?
            && !present.contains_key(&setting)
        {
            streams
                .coordinate(group, GroupCall::Configure(vec![(setting, Some(ms))]))
                .await
                .map_err(status_of)?;
        }
    }
    Ok(others)
}

/// Sets the offsets that are not set in a topic that exists. Returns false, and changes nothing, unless that
/// is the saved topic `id` or a copy from a backup or another cluster: in any other, consumers would skip
/// records.
pub async fn restore_offsets(
    streams: &Streams,
    name: &str,
    id: &[u8],
    mut offsets: Vec<SavedOffset>,
) -> Result<bool, Status> {
    let catalog = streams.catalog().await.map_err(status_of)?;
    let topic =
        catalog.topic(name).filter(|it| it.uuid().to_be_bytes() == id || catalog.origin(name).is_some());
    let Some(topic) = topic else { return Ok(false) };
    // A copy from an earlier run may have fewer partitions.
    offsets.retain(|it| it.partition < topic.partitions);
    let offsets = offsets.into_iter().map(|it| group_offset(topic, it)).collect::<Result<_, _>>()?;
    streams.import_offsets(topic, offsets).await.map_err(status_of)?;
    Ok(true)
}
