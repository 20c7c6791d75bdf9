//! Prints results in the formats `json`, `fields` and `protobuf` of `--write-out`. Each command writes its
//! own text for the format `simple`.

use prost::Message;
use quorate_api::proto::etcdserverpb as pb;
use serde_json::Value;

use super::{fields, json};

pub trait Printable {
    fn json(&self) -> Value;

    fn fields(&self) -> String {
        fields::of(&self.json())
    }

    /// Returns the result as an encoded API message, or `None` if it does not correspond to
    /// exactly one message.
    fn protobuf(&self) -> Option<Vec<u8>> {
        None
    }
}

impl Printable for Value {
    fn json(&self) -> Value {
        self.clone()
    }
}

/// A JSON value, with a separate text that is printed in the output format `fields`.
impl Printable for (Value, String) {
    fn json(&self) -> Value {
        self.0.clone()
    }

    fn fields(&self) -> String {
        self.1.clone()
    }
}

/// An API message with its JSON form.
impl<M: Message> Printable for (&M, Value) {
    fn json(&self) -> Value {
        self.1.clone()
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.0.encode_to_vec())
    }
}

/// An API message with its JSON form, and a separate text that is printed in the output format `fields`.
impl<M: Message> Printable for (M, Value, String) {
    fn json(&self) -> Value {
        self.1.clone()
    }

    fn fields(&self) -> String {
        self.2.clone()
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(self.0.encode_to_vec())
    }
}

/// An answer that consists only of a response header.
pub struct Plain(pub Option<pb::ResponseHeader>);

impl Printable for Plain {
    fn json(&self) -> Value {
        json::with(self.0.as_ref(), [])
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        // All messages that have only a header are encoded alike, so any of their types will do.
        Some(pb::AuthEnableResponse { header: self.0 }.encode_to_vec())
    }
}

macro_rules! answers {
    ($($message:ident $name:ident)*) => {
        $(impl Printable for pb::$message {
            fn json(&self) -> Value {
                json::$name(self)
            }

            fn fields(&self) -> String {
                fields::$name(self)
            }

            fn protobuf(&self) -> Option<Vec<u8>> {
                Some(self.encode_to_vec())
            }
        })*
    };
}

answers! {
    RangeResponse range
    PutResponse put
    DeleteRangeResponse delete
    TxnResponse txn
    WatchResponse watch
}
