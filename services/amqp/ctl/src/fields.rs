//! Shows the fields of AMQP's tables.

use quorate_api::proto::quorate as pb;
use quorate_cli::escaped;
use serde_json::Value;

pub fn as_text(fields: &[pb::QueueField]) -> impl Iterator<Item = String> {
    fields.iter().map(|field| escaped(&format!("{}={}", field.name, field.value)))
}

pub fn as_json(fields: &[pb::QueueField]) -> Value {
    fields.iter().map(|field| (field.name.clone(), Value::from(field.value.clone()))).collect()
}
