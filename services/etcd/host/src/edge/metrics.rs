//! `/metrics`: the member's counters, and values that are read from the state at each scrape.
//!
//! Prometheus has two text formats, and a scraper's request says which it accepts. The formats differ in the
//! names of counters: a sample's name ends in `_total` in both, but the name in the `HELP` and `TYPE` lines
//! has that suffix only in the older format.

mod calls;

mod readings;
pub mod replicas;

use std::fmt::Write;

use http::{HeaderMap, header};
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;

use crate::keyspace::KeyspaceReplica;
use readings::Readings;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Version 0.0.4 of Prometheus's text format, which every scraper reads.
    Text,
    OpenMetrics,
}

impl Format {
    /// Returns the format that a request's `Accept` prefers.
    pub fn accepted(headers: &HeaderMap) -> Format {
        let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let open_metrics = quality(accepted, "application/openmetrics-text");
        match open_metrics > 0.0 && open_metrics >= quality(accepted, "text/plain") {
            true => Format::OpenMetrics,
            false => Format::Text,
        }
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Format::Text => "text/plain; version=0.0.4; charset=utf-8",
            Format::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// Returns the weight (`q=`) that an `Accept` header gives a media type; 0 if it does not name the type.
fn quality(accepted: &str, media_type: &str) -> f32 {
    let qualities = accepted.split(',').filter_map(|range| {
        let mut parts = range.split(';').map(str::trim);
        let is_named = parts.next().is_some_and(|name| name.eq_ignore_ascii_case(media_type));
        let quality = parts.find_map(|part| part.strip_prefix("q="));
        is_named.then(|| quality.map_or(1.0, |quality| quality.parse().unwrap_or(0.0)))
    });
    qualities.fold(0.0, f32::max)
}

/// Renders all metrics. The metrics of the key-value store are taken from the keyspace `group`.
pub fn text(group: &KeyspaceReplica, format: Format) -> String {
    let mut now = Registry::default();
    now.register_collector(Box::new(Readings::new(group)));
    let mut metrics = String::new();
    // Writing to a string does not fail.
    let _ = text::encode_registry(&mut metrics, &group.node.metrics.registry);
    let _ = text::encode_registry(&mut metrics, &group.shared.metrics.registry);
    let _ = text::encode(&mut metrics, &now);
    let metrics = with_bounds_last(&metrics);
    match format {
        Format::Text => to_text(&metrics),
        Format::OpenMetrics => metrics,
    }
}

/// Leaves out the series whose labels have names that users have chosen.
pub fn without_names(metrics: &str) -> String {
    const LABELS: [&str; 8] =
        ["application", "bucket", "cache", "group", "keyspace", "queue", "topic", "vhost"];
    let is_name = |pair: &str| pair.split_once("=\"").is_some_and(|(label, _)| LABELS.contains(&label));
    metrics.split_inclusive('\n').filter(|line| !line.split(['{', ',']).any(is_name)).collect()
}

/// Moves the label `le` (a histogram bucket's upper bound) after the other labels, as Go's Prometheus library
/// does.
fn with_bounds_last(metrics: &str) -> String {
    let mut text = String::with_capacity(metrics.len());
    for line in metrics.lines() {
        let parts = line.split_once("{le=").filter(|(name, _)| !name.contains(['{', ' ']));
        let parts = parts.and_then(|(name, rest)| {
            let (bound, rest) = rest.split_once(',')?;
            let (labels, value) = rest.rsplit_once('}')?;
            Some((name, labels, bound, value))
        });
        // Writing to a string does not fail.
        let _ = match parts {
            Some((name, labels, bound, value)) => writeln!(text, "{name}{{{labels},le={bound}}}{value}"),
            None => writeln!(text, "{line}"),
        };
    }
    text
}

/// Converts OpenMetrics to the older text format.
fn to_text(open_metrics: &str) -> String {
    let mut text = String::with_capacity(open_metrics.len() + 1024);
    let mut help = "";
    for line in open_metrics.lines() {
        if let Some(described) = line.strip_prefix("# HELP ") {
            help = described.split_once(' ').map_or("", |(_, help)| help);
        } else if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|line| line.split_once(' '))
        {
            let (suffix, kind) = match kind {
                "counter" => ("_total", "counter"),
                // OpenMetrics does not allow a counter without the suffix `_total`, so such counters are
                // registered as `unknown`.
                "unknown" => ("", "counter"),
                kind => ("", kind),
            };
            let _ = writeln!(text, "# HELP {name}{suffix} {help}\n# TYPE {name}{suffix} {kind}");
        } else if !line.starts_with('#') {
            text.push_str(line);
            text.push('\n');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_chooses_the_format() {
        let accepted = |accept: &str| {
            let headers = [(header::ACCEPT, accept.parse().expect("a value"))];
            Format::accepted(&headers.into_iter().collect())
        };
        assert_eq!(Format::accepted(&HeaderMap::new()), Format::Text);
        assert_eq!(accepted("*/*"), Format::Text);
        assert_eq!(accepted("application/openmetrics-text; version=1.0.0"), Format::OpenMetrics);
        assert_eq!(
            accepted("application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5,*/*;q=0.1"),
            Format::OpenMetrics
        );
        assert_eq!(
            accepted("text/plain;version=0.0.4;q=0.6, application/openmetrics-text;q=0.5"),
            Format::Text
        );
        assert_eq!(accepted("application/openmetrics-text;q=0"), Format::Text);
    }

    #[test]
    fn bounds_are_the_last_labels() {
        let encoded = "# HELP a {le=\"1\",x} y\na_bucket{le=\"0.5\",b=\"c,}\",d=\"e\"} 5\na_bucket{le=\"+Inf\"} 6\n\
            f{b=\"{le=\",c=\"\"} 7\n";
        let expected = encoded.replace("{le=\"0.5\",b=\"c,}\",d=\"e\"}", "{b=\"c,}\",d=\"e\",le=\"0.5\"}");
        assert_eq!(with_bounds_last(encoded), expected);
    }

    #[test]
    fn the_older_format_describes_counters_by_their_full_name() {
        let open_metrics = "# HELP a_puts Puts.\n# TYPE a_puts counter\na_puts_total 5\n# HELP b Size.\n# TYPE b gauge\nb 1\n\
            # HELP c Checks.\n# TYPE c unknown\nc{x=\"# TYPE\"} 2\n# EOF\n";
        let text = "# HELP a_puts_total Puts.\n# TYPE a_puts_total counter\na_puts_total 5\n# HELP b Size.\n\
            # TYPE b gauge\nb 1\n# HELP c Checks.\n# TYPE c counter\nc{x=\"# TYPE\"} 2\n";
        assert_eq!(to_text(open_metrics), text);
    }
}
