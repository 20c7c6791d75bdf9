//! The settings of logs and of latency statistics.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::{Parameter, Settings, choose, parse_between, stored};
use crate::slow_log::{LARGE_REPLY, LARGE_REQUEST, SLOW};

/// Keeps each log within a few megabytes, because it does not count towards the cache's memory.
const MAX_LOG_ENTRIES: i64 = 1024;
const MAX_PERCENTILES: usize = 32;

/// A threshold that is turned off.
const NEVER: u64 = u64::MAX;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Diagnostics {
    /// In microseconds or bytes, and in the order of `LOG_NAMES`.
    pub log_thresholds: [u64; 3],
    pub log_entries: [usize; 3],
    pub acl_log_entries: usize,
    /// The threshold of the latency monitor.
    pub spike_us: u64,
    pub tracks_latency: bool,
    /// In parts per million of a percent.
    percentiles: Vec<u32>,
}

impl Default for Diagnostics {
    fn default() -> Self {
        Diagnostics {
            log_thresholds: [10_000, 1 << 20, 1 << 20],
            log_entries: [128; 3],
            acl_log_entries: 128,
            spike_us: NEVER,
            tracks_latency: true,
            percentiles: [50_000_000, 99_000_000, 99_900_000].into(),
        }
    }
}

impl Diagnostics {
    pub fn percentiles(&self) -> impl Iterator<Item = f64> {
        self.percentiles.iter().map(|parts| f64::from(*parts) / 1e6)
    }
}

pub(super) static PARAMETERS: &[Parameter] = &[
    stored("slowlog-log-slower-than", "10000", set_threshold::<SLOW>),
    stored("slowlog-max-len", "128", set_entries::<SLOW>),
    stored("commandlog-execution-slower-than", "10000", set_threshold::<SLOW>),
    stored("commandlog-slow-execution-max-len", "128", set_entries::<SLOW>),
    stored("commandlog-request-larger-than", "1048576", set_threshold::<LARGE_REQUEST>),
    stored("commandlog-large-request-max-len", "128", set_entries::<LARGE_REQUEST>),
    stored("commandlog-reply-larger-than", "1048576", set_threshold::<LARGE_REPLY>),
    stored("commandlog-large-reply-max-len", "128", set_entries::<LARGE_REPLY>),
    stored("acllog-max-len", "128", |settings, word| {
        settings.diagnostics.acl_log_entries = parse_between(word, 0, MAX_LOG_ENTRIES)? as usize;
        Ok(settings.diagnostics.acl_log_entries.to_string())
    }),
    stored("latency-monitor-threshold", "0", |settings, word| {
        let ms = parse_between(word, 0, i64::MAX)? as u64;
        settings.diagnostics.spike_us = if ms == 0 { NEVER } else { ms.saturating_mul(1000) };
        Ok(ms.to_string())
    }),
    stored("latency-tracking", "yes", |settings, word| {
        choose(&mut settings.diagnostics.tracks_latency, &[("yes", true), ("no", false)], word)
            .map_err(|_| "argument must be 'yes' or 'no'".into())
    }),
    stored("latency-tracking-info-percentiles", "50 99 99.9", set_percentiles),
];

fn set_threshold<const LOG: usize>(settings: &mut Settings, word: &[u8]) -> Result<String, String> {
    let threshold = parse_between(word, -1, i64::MAX)?;
    settings.diagnostics.log_thresholds[LOG] = threshold.try_into().unwrap_or(NEVER);
    Ok(threshold.to_string())
}

fn set_entries<const LOG: usize>(settings: &mut Settings, word: &[u8]) -> Result<String, String> {
    settings.diagnostics.log_entries[LOG] = parse_between(word, 0, MAX_LOG_ENTRIES)? as usize;
    Ok(settings.diagnostics.log_entries[LOG].to_string())
}

fn set_percentiles(settings: &mut Settings, word: &[u8]) -> Result<String, String> {
    let parse = |text: &str| {
        let percent: f64 = text.parse().ok()?;
        (0.0..=100.0).contains(&percent).then_some((percent * 1e6 + 0.5) as u32)
    };
    let all: Option<Vec<u32>> = str::from_utf8(word)
        .ok()
        .and_then(|text| text.split_whitespace().take(MAX_PERCENTILES + 1).map(parse).collect());
    settings.diagnostics.percentiles = all
        .filter(|all| all.len() <= MAX_PERCENTILES)
        .ok_or_else(|| format!("argument must be at most {MAX_PERCENTILES} numbers between 0 and 100"))?;
    Ok(Vec::from_iter(settings.diagnostics.percentiles().map(|percent| percent.to_string())).join(" "))
}
