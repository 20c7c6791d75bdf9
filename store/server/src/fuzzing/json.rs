//! Fuzzes the JSON gateway: the parsing of request bodies, and the conversion of protobuf messages to JSON.
//!
//! The first byte of an input selects a message type. The rest is protobuf if that byte's high bit is set,
//! and JSON otherwise.

use quorate_api::json::{from_protobuf, to_protobuf};
use quorate_api::schema::{Schema, TypeId};

pub fn run(data: &[u8]) {
    let Some((&selected, content)) = data.split_first() else { return };
    let messages = messages();
    let message = messages[usize::from(selected & 0x7f) % messages.len()];
    if selected & 0x80 != 0 {
        let _ = from_protobuf(message, content, &mut String::new());
        return;
    }
    let mut encoded = Vec::new();
    if to_protobuf(message, content, &mut encoded).is_err() {
        return;
    }
    let text = written(message, &encoded);
    let mut again = Vec::new();
    to_protobuf(message, text.as_bytes(), &mut again).expect("what is written can be read");
    assert_eq!(written(message, &again), text, "and means the same");
}

fn written(message: TypeId, encoded: &[u8]) -> String {
    let mut text = String::new();
    from_protobuf(message, encoded, &mut text).expect("what is read can be written");
    text
}

/// Returns the request types of all methods.
fn messages() -> Vec<TypeId> {
    Schema::get().methods().iter().map(|method| method.input).collect()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        ("Range", r#"{"key":"Zm9v","range_end":"AA==","limit":"10","sort_order":"DESCEND","sortTarget":2}"#),
        ("Put", r#"{"key":"Zm9v","value":"YmFy","lease":7587822882194199000,"prev_kv":true}"#),
        (
            "Txn",
            r#"{"compare":[{"result":"EQUAL","target":"VALUE","key":"Zm9v","value":"YmFy"}],
                "success":[{"requestPut":{"key":"Zm9v","value":"YmFy"}},{"requestTxn":{"failure":[]}}]}"#,
        ),
        ("Watch", r#"{"create_request":{"key":"Zm9v","filters":["NOPUT"],"start_revision":"1"}} {}"#),
        ("MemberAdd", r#"{"peerURLs":["http://\u00e4:1"],"isLearner":true}"#),
        (
            "RoleGrantPermission",
            r#"{"name":"r","perm":{"permType":"READWRITE","key":"AA","range_end":"AA"}}"#,
        ),
    ];
    let place = |name: &str| Schema::get().methods().iter().position(|method| method.name == name);
    let seed = |(name, text): (&str, &str)| {
        let selected = place(name).expect("a method of this name") as u8;
        [&[selected], text.as_bytes()].concat()
    };
    texts.into_iter().map(seed).collect()
}
