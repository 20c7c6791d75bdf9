//! The registration of the example kind: its API, its readiness check and its page.

use std::io::{Read, Write};

use bytes::Bytes;
use quorate_admin::console::File;
use quorate_admin::{Api, ReadinessCheck, Registration, Route, Service, detail, service};
use quorate_api::proto::quorate as pb;
use quorate_api::rpc::{Rpc, RpcResult};
use quorate_kv::GroupKind;
use tonic::{Request, Response, Status};

use super::{PORTS, RecordsBuilder, RecordsService};

const PAGE: &str = r#"export const service = {
  texts: { en: { menu: "Example", records: "Records" }, zh: { menu: "示例", records: "记录" } },
  pages: [{ name: "records", load: async () => () => ({ view: (words) => words.records }) }],
};
"#;

pub static REGISTRATION: Registration = Registration {
    apis: &[Api {
        name: "quorate.example.Records",
        dispatch: Some(|service, call| call.unary(|request| extend(service, request))),
        routes: &[EXTEND],
    }],
    readiness: &[ReadinessCheck {
        name: "records",
        kind: GroupKind::Bucket,
        is_waiting: |groups, member| {
            !groups.iter().any(|it| it.kind == GroupKind::Bucket && it.current.contains(&member))
        },
        failure: "the log is not here",
    }],
    console: &[File { path: "records/pages.js", source: PAGE }],
    backup: Some(|_, _| pb::saved_group::Kind::Bucket(Default::default())),
    ..Registration::new(GroupKind::Bucket, |_, _| Ok(Box::new(RecordsBuilder)))
};

const EXTEND: Route = Route::new("Extend", "").write().event(
    "records extend",
    detail!(|it: RecordList| (!it.records.is_empty()).then(|| it.records.len().to_string())),
);

/// As a request, the records to append. As the response, all records.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RecordList {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub records: Vec<Bytes>,
}

impl Rpc for RecordList {
    const PATH: &'static str = "/quorate.example.Records/Extend";
    type Response = RecordList;
}

async fn extend(call: Service, request: Request<RecordList>) -> RpcResult<RecordList> {
    let (caller, request) = call.admit(request)?;
    let records = service::<RecordsService>(caller.cluster())?;
    let log = records.local().ok_or_else(|| Status::unavailable("the log is not here"))?;
    for record in request.records {
        records.clone().append(record).await.map_err(|_| Status::unknown("it may not be appended"))?;
    }
    log.replica.confirm_read().await.map_err(quorate_admin::api_error)?;
    let state = log.state.read();
    let all = (0..state.key_count()).filter_map(|offset| state.at(&offset.to_be_bytes(), state.revision()));
    Ok(Response::new(RecordList { records: all.map(|it| it.value).collect() }))
}

/// Expects the log on the second member only.
pub fn check_page_and_readiness() {
    let get = |member: usize, path: &str| {
        let url = super::config(member, &PORTS[..4], "".as_ref()).listen_client_urls.remove(0);
        let mut socket = std::net::TcpStream::connect(url.authority()).expect("it listens");
        write!(socket, "GET {path} HTTP/1.0\r\n\r\n").expect("a connection");
        let mut answer = String::new();
        socket.read_to_string(&mut answer).expect("an answer");
        answer
    };
    assert!(get(0, "/console/records/pages.js").ends_with(PAGE));
    assert!(get(0, "/console/services.js").contains(r#"from "./records/pages.js";"#));
    // The check reads a survey of the cluster, which can be a second old.
    let failure = "[-]records failed: the log is not here";
    super::wait_until("the check fails", || get(0, "/readyz?include=records").contains(failure));
    super::wait_until("the check passes", || get(1, "/readyz/records").ends_with("ok\n"));
}
