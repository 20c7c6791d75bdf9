//! What the status says of topics whose settings or names mislead, and of followed topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_streams::is_internal_topic;
use quorate_streams::{Catalog, Topic};

/// The maximum number of topics that one warning names.
const MAX_NAMED: usize = 5;

/// Returns one warning for each setting that does not hold, and for each topic with an internal name. One
/// more names the followed topics.
pub fn of_topics(catalog: &Catalog, replicas: u32) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut unmet: BTreeMap<&str, (usize, Vec<String>)> = BTreeMap::new();
    for topic in catalog.topics() {
        for (name, value) in topic.settings.iter().chain(topic.settings.inherited()) {
            let holds = topic.settings.reported(name, replicas);
            if holds != value {
                let (count, named) = unmet.entry(name).or_default();
                *count += 1;
                named.extend(
                    (*count <= MAX_NAMED).then(|| format!("{} has {holds}, not {value}", topic.name)),
                );
            }
        }
        if is_internal_topic(&topic.name) {
            warnings.push(format!(
                "{} is an ordinary topic, but Kafka's tools take it for their own.",
                topic.name
            ));
        }
    }
    warnings.extend(unmet.into_iter().map(|(name, (count, mut named))| {
        named.extend((count > MAX_NAMED).then(|| format!("and {} more", count - MAX_NAMED)));
        format!("The topic setting {name} cannot hold: {}. See `quorate topic set`.", named.join("; "))
    }));
    warnings.extend(of_closed(catalog, replicas));
    warnings.extend(of_followed(catalog));
    warnings
}

/// Lists the first topics by name. Returns `None` if there is none.
fn names<'a>(mut topics: impl Iterator<Item = &'a Arc<Topic>>) -> Option<String> {
    let mut named = Vec::from_iter(topics.by_ref().take(MAX_NAMED).map(|it| it.name.clone()));
    let more = topics.count();
    named.extend((more > 0).then(|| format!("and {more} more")));
    (!named.is_empty()).then(|| named.join(", "))
}

fn of_closed(catalog: &Catalog, replicas: u32) -> Option<String> {
    let names = names(catalog.topics().filter(|it| it.settings.check_in_sync(replicas).is_err()))?;
    let remedy = "Lower it with `quorate topic set`.";
    Some(format!(
        "These topics take no records, because min.insync.replicas exceeds a majority: {names}. {remedy}"
    ))
}

fn of_followed(catalog: &Catalog) -> Option<String> {
    let names = names(catalog.topics().filter(|it| catalog.is_followed(it.id)))?;
    let effect = "They take no producers and have no retention until `quorate topic follow --switch`.";
    Some(format!("These topics follow another cluster: {names}. {effect}"))
}
