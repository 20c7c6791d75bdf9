//! A snapshot of one metric's values, and its encoding.

use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType::{self, Counter};
use prometheus_client::metrics::histogram;

/// A metric, with one sample for each combination of label values.
#[derive(Debug)]
pub struct Family {
    /// The metric's name, without `_total` for a counter.
    pub name: &'static str,
    pub help: &'static str,
    /// The metric's type. OpenMetrics appends `_total` to the name of every `Counter`. So a counter that must
    /// be exported without that suffix, as some of etcd's are, has the type `Unknown`.
    pub kind: MetricType,
    pub samples: Vec<(Labels, Value)>,
}

pub type Labels = Vec<(&'static str, String)>;

#[derive(Clone, Debug)]
pub enum Value {
    Number(i64),
    Seconds(f64),
    Histogram(histogram::Histogram),
}

impl Family {
    /// Sorts labels by name, and samples by their labels. Go's Prometheus client uses this order, and scripts
    /// that match whole lines depend on it.
    pub fn sort(&mut self) {
        self.samples.iter_mut().for_each(|(labels, _)| labels.sort_unstable());
        self.samples.sort_by(|(one, _), (other, _)| one.cmp(other));
    }
}

impl Value {
    pub fn encode(&self, kind: MetricType, mut metric: MetricEncoder<'_>) -> Result<(), std::fmt::Error> {
        match (kind, self) {
            (Counter, Value::Number(value)) => {
                metric.encode_counter::<NoLabelSet, _, u64>(&(*value as u64), None)
            }
            (Counter, Value::Seconds(value)) => metric.encode_counter::<NoLabelSet, _, u64>(value, None),
            (_, Value::Number(value)) => metric.encode_gauge(value),
            (_, Value::Seconds(value)) => metric.encode_gauge(value),
            (_, Value::Histogram(histogram)) => histogram.encode(metric),
        }
    }
}

pub fn one(kind: MetricType, name: &'static str, help: &'static str, value: i64) -> Family {
    Family { name, help, kind, samples: vec![(Labels::new(), Value::Number(value))] }
}

/// Returns a label's value for a name that a client chooses freely. Any character that could end the label or
/// the line is percent-encoded.
pub fn label(name: &str) -> String {
    let encode = |character: char| match character {
        '"' | '\\' | '%' | '\0'..='\x1f' => format!("%{:02X}", u32::from(character)),
        _ => character.to_string(),
    };
    name.chars().map(encode).collect()
}
