//! AMQP's tables as text for people to read, and to and from JSON.

use quorate_amqp_wire::{Array, ShortString, Table, Value};
use quorate_api::proto::quorate as pb;
use serde_json::{Map, Value as Json};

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

/// Converts fields as RabbitMQ's management does.
pub fn to_json<'a>(fields: impl Iterator<Item = (&'a [u8], Value<'a>)>) -> Json {
    Json::Object(fields.map(|(name, value)| (String::from_utf8_lossy(name).into(), json(value))).collect())
}

fn json(value: Value) -> Json {
    match value {
        Value::Void => Json::Null,
        Value::Bool(flag) => flag.into(),
        Value::F32(number) => number.into(),
        Value::F64(number) => number.into(),
        Value::Timestamp(seconds) => seconds.into(),
        Value::Array(items) => items.map(json).collect(),
        Value::Table(fields) => to_json(fields),
        _ => value.as_integer().map_or_else(|| text(value).into(), Json::from),
    }
}

/// Converts the text of a JSON object, as RabbitMQ's management does. An empty text has no fields.
///
/// # Errors
/// Returns why the text is not a table.
pub fn parse(text: &str) -> Result<Table, String> {
    if text.is_empty() {
        return Ok(Table::default());
    }
    let fields = serde_json::from_str(text).map_err(|error| error.to_string())?;
    // Decoding checks the depth, as every replica will.
    Table::decode(table_of(&fields)?.as_bytes()).map_err(|error| error.0.into())
}

/// What a [`Value`] borrows.
enum Owned<'a> {
    Plain(Value<'a>),
    Array(Array),
    Table(Table),
}

impl Owned<'_> {
    fn of(json: &Json) -> Result<Owned<'_>, String> {
        Ok(match json {
            Json::Null => Owned::Plain(Value::Void),
            Json::Bool(flag) => Owned::Plain(Value::Bool(*flag)),
            Json::String(text) => Owned::Plain(text.as_str().into()),
            Json::Number(number) => Owned::Plain(match (number.as_i64(), number.as_f64()) {
                (Some(integer), _) => Value::I64(integer),
                (_, Some(float)) if number.is_f64() => Value::F64(float),
                _ => return Err(format!("the number {number} is too large")),
            }),
            Json::Array(items) => {
                let items = items.iter().map(Owned::of).collect::<Result<Vec<_>, _>>()?;
                Owned::Array(items.iter().map(Owned::value).collect())
            }
            Json::Object(fields) => Owned::Table(table_of(fields)?),
        })
    }

    fn value(&self) -> Value<'_> {
        match self {
            Owned::Plain(value) => *value,
            Owned::Array(array) => Value::Array(array.items()),
            Owned::Table(table) => Value::Table(table.fields()),
        }
    }
}

fn table_of(fields: &Map<String, Json>) -> Result<Table, String> {
    if fields.keys().any(|name| ShortString::new(name).is_none()) {
        return Err("a name has more than 255 bytes".into());
    }
    let values = fields.values().map(Owned::of).collect::<Result<Vec<_>, _>>()?;
    Ok(fields.keys().zip(values.iter().map(Owned::value)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keeps_its_types() {
        let items = Array::from_iter([Value::F64(0.5), Value::Void, "7".into()]);
        let inner = Table::from_iter([("flag", Value::Bool(true))]);
        let expected =
            [("a", Value::I64(-7)), ("b", Value::Array(items.items())), ("c", Value::Table(inner.fields()))];
        let table = Table::from_iter(expected);
        let text = r#"{"a":-7,"b":[0.5,null,"7"],"c":{"flag":true}}"#;
        assert_eq!(to_json(table.fields()).to_string(), text);
        assert_eq!(parse(text), Ok(table));
    }

    #[test]
    fn json_that_no_table_can_hold_is_refused() {
        for (text, why) in [
            ("[]".to_owned(), "expected a map"),
            (format!(r#"{{"a": [{{"{}": 1}}]}}"#, "n".repeat(256)), "255 bytes"),
            (format!(r#"{{"a": {}}}"#, u64::MAX), "too large"),
            (format!(r#"{{"a": {}{}}}"#, "[".repeat(32), "]".repeat(32)), "32 levels"),
        ] {
            assert!(parse(&text).is_err_and(|error| error.contains(why)), "{text}");
        }
    }

    #[test]
    fn nested_values_become_text() {
        let inner = Table::from_iter([("count", Value::I64(-2)), ("reason", Value::String(b"expired\xff"))]);
        let table = Table::from_iter([("death", Value::Table(inner.fields())), ("none", Value::Void)]);
        let described =
            Vec::from_iter(describe(&table).into_iter().map(|it| format!("{}={}", it.name, it.value)));
        assert_eq!(described, ["death={count: -2, reason: expired\u{fffd}}", "none="]);
    }
}
