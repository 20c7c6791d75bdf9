//! Parses the values of `--initial-cluster`, `--auto-compaction-mode` and `--auto-compaction-retention`.
//!
//! Source: etcd's flag descriptions.

use std::time::Duration;

use quorate_duration::parse_duration;

use super::{AutoCompaction, ConfigError, Url};

/// Parses `name=url,name=url,...`. A name may repeat to give a member more URLs; members keep the order of
/// their first mention.
pub fn parse_cluster(text: &str) -> Result<Vec<(String, Vec<Url>)>, ConfigError> {
    let mut members: Vec<(String, Vec<Url>)> = Vec::new();
    for item in text.split(',').map(str::trim) {
        let refuse = |why: String| ConfigError::ClusterItem { item: item.into(), why };
        let (name, url) = item.split_once('=').ok_or_else(|| refuse("there is no = in it".into()))?;
        if name.is_empty() {
            return Err(refuse("the name is missing".into()));
        }
        let url: Url = url.parse().map_err(|error: super::UrlError| refuse(error.to_string()))?;
        match members.iter_mut().find(|(known, _)| known == name) {
            Some((_, urls)) => urls.push(url),
            None => members.push((name.to_owned(), vec![url])),
        }
    }
    Ok(members)
}

/// Reads `--auto-compaction-mode` and `--auto-compaction-retention` together. A bare number is hours in
/// periodic mode and revisions in revision mode; 0 turns compaction off in both.
pub fn parse_compaction(mode: &str, retention: &str) -> Result<AutoCompaction, ConfigError> {
    let refuse = || ConfigError::Retention { mode: mode.into(), text: retention.into() };
    match mode {
        "periodic" => {
            let age = match retention.parse::<u64>() {
                Ok(hours) => Duration::from_secs(hours.checked_mul(3600).ok_or_else(refuse)?),
                Err(_) => parse_duration(retention).ok_or_else(refuse)?,
            };
            Ok(if age.is_zero() { AutoCompaction::Off } else { AutoCompaction::Periodic(age) })
        }
        "revision" => match retention.parse::<i64>() {
            Ok(0) => Ok(AutoCompaction::Off),
            Ok(kept) if kept > 0 => Ok(AutoCompaction::Revision(kept)),
            _ => Err(refuse()),
        },
        _ => Err(ConfigError::CompactionMode(mode.into())),
    }
}
