//! What the status says of topics whose settings or names mislead.

use std::collections::BTreeMap;

use quorate_streams::Catalog;
use quorate_streams::settings::is_internal_topic;

/// The maximum number of topics that one warning names.
const MAX_NAMED: usize = 5;

/// Returns one warning for each setting that does not hold, and for each topic with an internal name.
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
    warnings
}
