//! Messages as JSON, as etcd's gateway writes and reads them (`docs/etcd/reference.md`, JSON over HTTP).
//!
//! Both directions convert between JSON and protobuf's wire format, guided by the [schema](crate::schema):
//! there is no code for individual message types. [`to_protobuf`] accepts all forms of JSON that clients send
//! to the gateway, whereas [`from_protobuf`] always writes the same form:
//!
//! | type | read | written |
//! |---|---|---|
//! | 64-bit numbers | numbers and strings | strings |
//! | `bytes` | base64, standard or URL-safe, padded or not | standard, padded |
//! | enums | names and numbers | names |
//! | field names | `snake_case` and `lowerCamelCase` | as in the proto file |
//! | zero, empty, `false`, `null` | treated as an absent field | left out |
//! | unknown fields | ignored | |
//!
//! Nothing here panics or recurses deeper than the parser's limit, whatever the input.

mod from_protobuf;
mod to_protobuf;

pub use from_protobuf::{Malformed, from_protobuf, quote};
pub use serde_json::Error;
pub use to_protobuf::to_protobuf;

#[cfg(test)]
mod tests;
