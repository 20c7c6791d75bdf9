//! Reads JSON strictly: no field is unknown, and no name is there twice.

use std::collections::HashSet;
use std::fmt;

use serde_core::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

pub fn fields<'a>(value: &'a Value, what: &str, known: &[&str]) -> Result<&'a Map<String, Value>, String> {
    let fields = value.as_object().ok_or_else(|| format!("{what} is a JSON object"))?;
    match fields.keys().find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(format!("{name} cannot be enforced: {what} has only {}", known.join(", "))),
        None => Ok(fields),
    }
}

pub fn one_or_more<'a>(fields: &'a Map<String, Value>, name: &str) -> Result<&'a [Value], String> {
    match fields.get(name) {
        Some(Value::Array(values)) if values.is_empty() => Err(format!("{name} is empty")),
        Some(Value::Array(values)) => Ok(values),
        Some(value) => Ok(std::slice::from_ref(value)),
        None => Err(format!("{name} is missing")),
    }
}

pub fn strings<'a>(fields: &'a Map<String, Value>, name: &str) -> Result<Vec<&'a str>, String> {
    let strings: Option<_> = one_or_more(fields, name)?.iter().map(Value::as_str).collect();
    strings.ok_or_else(|| format!("{name} is a string or a list of strings"))
}

/// Looks for duplicate keys, of which `serde_json` would keep only the last. No document is built in memory.
///
/// # Errors
/// Fails if the text is not JSON, or if an object has duplicate keys.
pub fn check_unique_names(text: &[u8]) -> Result<(), serde_json::Error> {
    serde_json::from_slice(text).map(|Unique| ())
}

struct Unique;

impl<'de> Deserialize<'de> for Unique {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Unique)
    }
}

macro_rules! accept {
    ($($method:ident($($value:ty)?))*) => {
        $(fn $method<E>(self $(, _: $value)?) -> Result<Unique, E> {
            Ok(Unique)
        })*
    };
}

impl<'de> Visitor<'de> for Unique {
    type Value = Unique;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("JSON")
    }

    accept! { visit_unit() visit_bool(bool) visit_i64(i64) visit_u64(u64) visit_f64(f64) visit_str(&str) }

    fn visit_seq<A: SeqAccess<'de>>(self, mut values: A) -> Result<Unique, A::Error> {
        while let Some(Unique) = values.next_element()? {}
        Ok(Unique)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Unique, A::Error> {
        let mut names = HashSet::<String>::new();
        while let Some((name, Unique)) = fields.next_entry()? {
            if let Some(name) = names.replace(name) {
                return Err(A::Error::custom(format!("the name \"{name:.64}\" is there twice")));
            }
        }
        Ok(Unique)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_there_once_in_each_object() {
        assert!(check_unique_names(br#"[{"a": {"a": [null, true, -1, 1, 0.5, "a"]}}, {"a": 1}]"#).is_ok());
        for text in [r#"{"a": 1, "b": 2, "a": 1}"#, r#"[{"b": {"a": 1, "\u0061": 2}}]"#] {
            assert!(
                check_unique_names(text.as_bytes()).unwrap_err().to_string().contains("\"a\" is there twice")
            );
        }
    }
}
