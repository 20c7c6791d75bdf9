//! Merges the `INFO` of several shards. What describes a process or a role is that of the first of them.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Write;

/// The values that the shards report for each field of a section.
type Fields<'a> = BTreeMap<&'a str, Vec<&'a str>>;

#[derive(Default)]
struct Section<'a> {
    title: &'a str,
    /// The fields in the order of their first appearance.
    names: Vec<&'a str>,
    fields: Fields<'a>,
}

/// `missing` is the number of shards whose figures are left out, because they have not answered.
pub fn merge(texts: &[&str], is_cluster: bool, missing: usize) -> String {
    let mut sections: Vec<Section> = Vec::new();
    let mut at = 0;
    for line in texts.iter().flat_map(|text| text.lines()) {
        if let Some(title) = line.strip_prefix("# ") {
            at = sections.iter().position(|it| it.title == title).unwrap_or(sections.len());
            if at == sections.len() {
                sections.push(Section { title, ..Section::default() });
            }
        } else if let Some(((name, value), section)) = line.split_once(':').zip(sections.get_mut(at)) {
            let values = section.fields.entry(name).or_default();
            section.names.extend(values.is_empty().then_some(name));
            values.push(value);
        }
    }
    let mut out = String::new();
    for Section { title, names, fields } in sections {
        _ = write!(out, "{}# {title}\r\n", if out.is_empty() { "" } else { "\r\n" });
        for name in names {
            let value = match name {
                "redis_mode" if is_cluster => String::from("cluster"),
                "cluster_enabled" => u8::from(is_cluster).to_string(),
                _ => merge_field(title, name, &fields),
            };
            _ = write!(out, "{name}:{value}\r\n");
        }
        if title == "Cluster" {
            _ = write!(out, "quorate_shards_counted:{}\r\nquorate_shards_missing:{missing}\r\n", texts.len());
        }
    }
    out
}

fn numbers(fields: &Fields, name: &str) -> Vec<f64> {
    fields.get(name).into_iter().flatten().filter_map(|value| value.parse().ok()).collect()
}

fn sum(fields: &Fields, name: &str) -> f64 {
    numbers(fields, name).into_iter().fold(0.0, |sum, it| sum + it)
}

/// Returns true for what every shard counts anew, and for flags, durations and peaks.
fn is_maximum(title: &str, name: &str) -> bool {
    match title {
        "Latencystats" => true,
        "Persistence" => {
            !matches!(name, "aof_current_size" | "aof_base_size" | "aof_buffer_length" | "aof_rewrites")
        }
        "Clients" => {
            !name.starts_with("total_")
                && !matches!(name, "blocked_clients" | "watching_clients" | "clients_in_timeout_table")
        }
        _ => {
            name.starts_with("number_of_")
                || name.starts_with("pubsub_")
                || matches!(
                    name,
                    "rejected_connections" | "total_connections_received" | "tracking_total_prefixes"
                )
        }
    }
}

fn merge_field(title: &str, name: &str, fields: &Fields) -> String {
    let Some(values @ [first, ..]) = fields.get(name).map(Vec::as_slice) else { return String::new() };
    let ratio = |part: &str, whole: &str| sum(fields, part) / sum(fields, whole).max(1.0);
    let is_own = name.starts_with("quorate_") || name.starts_with("used_memory_rss");
    match name {
        // The names of further shards have a suffix.
        "cache_name" => first.split('.').next().unwrap_or_default().to_string(),
        "master_repl_offset" => format!("{:.0}", sum(fields, name)),
        _ if values.len() == 1 || is_own || matches!(title, "Server" | "Replication" | "CPU") => {
            first.to_string()
        }
        "used_memory_peak_perc" => format!("{:.2}%", 100.0 * ratio("used_memory", "used_memory_peak")),
        "used_memory_dataset_perc" => format!("{:.2}%", 100.0 * ratio("used_memory_dataset", "used_memory")),
        "usec_per_call" => format!("{:.2}", ratio("usec", "calls")),
        "avg_ttl" => {
            let weighted = numbers(fields, name).into_iter().zip(numbers(fields, "expires"));
            let total = weighted.fold(0.0, |total, (ttl, keys)| total + ttl * keys);
            format!("{:.0}", total / sum(fields, "expires").max(1.0))
        }
        _ if name.ends_with("_human") => with_unit(sum(fields, name.trim_end_matches("_human")) as u64),
        _ if first.contains('=') => merge_pairs(title, values),
        _ if values.contains(&"err") => String::from("err"),
        _ if first.parse::<f64>().is_err() => first.to_string(),
        _ => {
            let places = first.split_once('.').map_or(0, |(_, fraction)| fraction.len().min(6));
            let largest = numbers(fields, name).into_iter().fold(f64::MIN, f64::max);
            format!("{:.places$}", if is_maximum(title, name) { largest } else { sum(fields, name) })
        }
    }
}

/// Merges values such as `keys=1,expires=0`.
fn merge_pairs(title: &str, values: &[&str]) -> String {
    let mut names = Vec::new();
    let mut fields = Fields::new();
    for (name, value) in values.iter().flat_map(|it| it.split(',')).filter_map(|it| it.rsplit_once('=')) {
        names.extend((!fields.contains_key(name)).then_some(name));
        fields.entry(name).or_default().push(value);
    }
    Vec::from_iter(names.iter().map(|name| format!("{name}={}", merge_field(title, name, &fields)))).join(",")
}

fn with_unit(bytes: u64) -> String {
    let power = bytes.max(1).ilog(1024) as usize;
    let places = if power == 0 { 0 } else { 2 };
    format!("{:.places$}{}", bytes as f64 / (1u64 << (10 * power)) as f64, char::from(b"BKMGTPE"[power]))
}
