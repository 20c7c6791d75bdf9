//! AMQP's tables as text, for people to read.

use quorate_amqp_wire::{Table, Value};
use quorate_api::proto::quorate as pb;

pub fn describe(table: &Table) -> Vec<pb::QueueField> {
    let field =
        |(name, value)| pb::QueueField { name: String::from_utf8_lossy(name).into(), value: text(value) };
    table.fields().map(field).collect()
}

fn text(value: Value) -> String {
    match value {
        Value::Bool(value) => value.to_string(),
        Value::F32(number) => number.to_string(),
        Value::F64(number) => number.to_string(),
        Value::Decimal { scale, digits } => format!("{digits}e-{scale}"),
        Value::String(bytes) | Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into(),
        Value::Timestamp(seconds) => seconds.to_string(),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.map(text)).join(", ")),
        Value::Table(fields) => {
            let fields =
                fields.map(|(name, value)| format!("{}: {}", String::from_utf8_lossy(name), text(value)));
            format!("{{{}}}", Vec::from_iter(fields).join(", "))
        }
        _ => value.as_integer().map(|number| number.to_string()).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_values_become_text() {
        let inner = Table::from_iter([("count", Value::I64(-2)), ("reason", Value::String(b"expired\xff"))]);
        let table = Table::from_iter([("death", Value::Table(inner.fields())), ("none", Value::Void)]);
        let described =
            Vec::from_iter(describe(&table).into_iter().map(|it| format!("{}={}", it.name, it.value)));
        assert_eq!(described, ["death={count: -2, reason: expired\u{fffd}}", "none="]);
    }
}
