//! Tests of the JSON mapping on messages of the API.

use proptest::prelude::*;
use prost::Message;

use super::{from_protobuf, to_protobuf};
use crate::proto::etcdserverpb as pb;
use crate::schema::{Schema, TypeId};

/// Returns the input and output types of an RPC.
fn messages(service: &str, method: &str) -> (TypeId, TypeId) {
    let mut methods = Schema::get().methods().iter();
    let found = methods.find(|found| found.service == service && found.name == method).expect("a method");
    (found.input, found.output)
}

fn read<M: Message + Default>(id: TypeId, json: &str) -> Result<M, String> {
    let mut bytes = Vec::new();
    to_protobuf(id, json.as_bytes(), &mut bytes).map_err(|error| error.to_string())?;
    Ok(M::decode(&*bytes).expect("valid protobuf"))
}

fn write(id: TypeId, message: &impl Message) -> String {
    let mut json = String::new();
    from_protobuf(id, &message.encode_to_vec(), &mut json).expect("a message");
    json
}

fn range(json: &str) -> Result<pb::RangeRequest, String> {
    read(messages("etcdserverpb.KV", "Range").0, json)
}

#[test]
fn numbers_names_and_base64_are_read_in_every_form() {
    let wanted = pb::RangeRequest {
        key: "foo?>".into(),
        range_end: "fop".into(),
        limit: 7,
        sort_order: 2,
        serializable: true,
        ..Default::default()
    };
    for json in [
        r#"{"key":"Zm9vPz4=","range_end":"Zm9w","limit":7,"sort_order":"DESCEND","serializable":true}"#,
        r#"{"key":"Zm9vPz4","rangeEnd":"Zm9w","limit":"7","sortOrder":2,"serializable":true,"revision":null}"#,
        r#" {"serializable":true,"sort_order":2.0,"limit":7.0,"key":"Zm9v\nPz4=","range_end":"Zm\u0039w"} rest"#,
        r#"{"nosuch":[{"a":[1,{}]}],"key":"Zm9vPz4=","rangeEnd":"Zm9w","limit":" 7 ","sortOrder":2,"serializable":true}"#,
    ] {
        assert_eq!(range(json).as_ref(), Ok(&wanted), "{json}");
    }
    let url_safe = range(r#"{"key":"_-8"}"#).map(|request| request.key);
    assert_eq!(url_safe, Ok(vec![0xff, 0xef].into()));
    for empty in ["", " \n", "{}", "null"] {
        assert_eq!(range(empty), Ok(pb::RangeRequest::default()), "{empty:?}");
    }
}

#[test]
fn a_transaction_is_read_with_its_alternatives() {
    let json = r#"{"compare":[{"key":"Zm9v","result":"EQUAL","target":"CREATE","createRevision":0}],
        "success":[{"request_put":{"key":"Zm9v","value":"eA==","lease":"-9"}}],"failure":[{"requestRange":{"key":"Zm9v"}},null]}"#;
    let txn: pb::TxnRequest = read(messages("etcdserverpb.KV", "Txn").0, json).expect("a transaction");
    assert_eq!(txn.compare[0].target_union, Some(pb::compare::TargetUnion::CreateRevision(0)));
    let put = pb::PutRequest { key: "foo".into(), value: "x".into(), lease: -9, ..Default::default() };
    assert_eq!(txn.success[0].request, Some(pb::request_op::Request::RequestPut(put)));
    assert_eq!((txn.failure.len(), &txn.failure[1].request), (2, &None));
}

#[test]
fn what_is_no_message_is_refused_with_a_clear_text() {
    for (json, text) in [
        ("{bad", "key must be a string"),
        (r#"{"key":"Zm9v""#, "EOF"),
        ("[]", "expected an object (etcdserverpb.RangeRequest)"),
        (r#"{"key":1}"#, "expected a string in base64 for `key`"),
        (r#"{"key":"!!"}"#, "expected a string in base64 for `key`"),
        (r#"{"limit":99999999999999999999}"#, "expected a number or a string with a number for `limit`"),
        (r#"{"limit":"x"}"#, "for `limit`"),
        (r#"{"limit":1.5}"#, "for `limit`"),
        (r#"{"limit":true}"#, "for `limit`"),
        (r#"{"limit":9223372036854775808}"#, "out of range"),
        (r#"{"serializable":"true"}"#, "expected true or false for `serializable`"),
        (r#"{"serializable":1}"#, "expected true or false for `serializable`"),
        (r#"{"sort_order":"descend"}"#, "unknown value \"descend\""),
        (r#"{"sort_order":4294967296}"#, "out of range"),
    ] {
        let error = range(json).expect_err(json);
        assert!(error.contains(text), "{json}: {error}");
    }
    let deep = r#"{"success":[{"request_txn":"#.repeat(10_000);
    let error = read::<pb::TxnRequest>(messages("etcdserverpb.KV", "Txn").0, &deep).expect_err("deep");
    assert!(error.contains("recursion limit"), "{error}");
    // The value of an unknown field is ignored, however deeply it is nested.
    let ignored = format!(r#"{{"nosuch":{}{}}}"#, "[".repeat(100_000), "]".repeat(100_000));
    assert_eq!(range(&ignored), Ok(pb::RangeRequest::default()));
}

#[test]
fn a_response_is_written_as_etcd_writes_it() {
    let header = pb::ResponseHeader { cluster_id: u64::MAX, member_id: 1, revision: -1, raft_term: 0 };
    let event = |kind, key: &str| crate::proto::mvccpb::Event {
        r#type: kind,
        kv: Some(crate::proto::mvccpb::KeyValue { key: key.to_owned().into(), ..Default::default() }),
        prev_kv: None,
    };
    let response = pb::WatchResponse {
        header: Some(header),
        events: vec![event(0, "foo"), event(1, ""), event(9, "x")],
        cancel_reason: "<a&b>\u{2028}\"\\\u{1}\n".to_owned(),
        ..Default::default()
    };
    let wanted = concat!(
        r#"{"header":{"cluster_id":"18446744073709551615","member_id":"1","revision":"-1"},"#,
        r#""cancel_reason":"\u003ca\u0026b\u003e\u2028\"\\\u0001\n","#,
        r#""events":[{"kv":{"key":"Zm9v"}},{"type":"DELETE","kv":{}},{"type":9,"kv":{"key":"eA=="}}]}"#,
    );
    assert_eq!(write(messages("etcdserverpb.Watch", "Watch").1, &response), wanted);
}

#[test]
fn packed_numbers_are_a_list() {
    let create = pb::WatchCreateRequest { filters: vec![0, 1, 7], fragment: true, ..Default::default() };
    let request =
        pb::WatchRequest { request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)) };
    let id = messages("etcdserverpb.Watch", "Watch").0;
    let json = write(id, &request);
    assert_eq!(json, r#"{"create_request":{"filters":["NOPUT","NODELETE",7],"fragment":true}}"#);
    assert_eq!(read(id, &json), Ok(request));
}

/// Generates random JSON with the field names of real requests, so that much of it is a valid message.
fn json() -> impl Strategy<Value = String> {
    let names = Schema::get().methods().iter().flat_map(|method| &Schema::get().message(method.input).fields);
    let names: Vec<String> = names.map(|field| field.name.clone()).chain(["nosuch".to_owned()]).collect();
    let leaf = prop_oneof![
        Just("null".to_owned()),
        any::<bool>().prop_map(|value| value.to_string()),
        any::<i64>().prop_map(|value| value.to_string()),
        any::<u64>().prop_map(|value| format!("\"{value}\"")),
        any::<f64>().prop_map(|value| value.to_string()),
        "\"[A-Za-z0-9+/=_-]{0,9}\"",
        "\"PC{0,3}.{0,3}\"",
        "[0-9eE.+-]{1,30}",
    ];
    leaf.prop_recursive(6, 40, 5, move |inner| {
        let object = prop::collection::vec((prop::sample::select(names.clone()), inner.clone()), 0..5);
        let object = object.prop_map(|fields| {
            let fields: Vec<String> =
                fields.iter().map(|(name, value)| format!("\"{name}\":{value}")).collect();
            format!("{{{}}}", fields.join(","))
        });
        let list = prop::collection::vec(inner, 0..5).prop_map(|values| format!("[{}]", values.join(",")));
        prop_oneof![3 => object, 1 => list]
    })
}

proptest! {
    /// Any JSON that `to_protobuf` accepts yields a valid message, which converts to JSON and back again.
    #[test]
    fn accepted_json_survives_a_round_trip(json in json(), damage in any::<Option<(u16, u8)>>()) {
        let mut json = json.into_bytes();
        if let Some((at, byte)) = damage
            && !json.is_empty()
        {
            let at = usize::from(at) % json.len();
            json[at] = byte;
        }
        for method in Schema::get().methods() {
            let mut first = Vec::new();
            if to_protobuf(method.input, &json, &mut first).is_err() {
                continue;
            }
            let mut written = String::new();
            from_protobuf(method.input, &first, &mut written).expect("a valid message");
            let mut second = Vec::new();
            to_protobuf(method.input, written.as_bytes(), &mut second).expect("what was written can be read");
        }
    }

    #[test]
    fn any_bytes_are_written_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        for method in Schema::get().methods() {
            let _ = from_protobuf(method.output, &bytes, &mut String::new());
        }
    }
}
