//! Executes a request, and extracts the parts of the answer that must be equal in etcd and Quorate.

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::response_op::Response;
use quorate_api::proto::mvccpb;
use quorate_harness::raw::Raw;
use tonic::{Code, Status};

use super::generate::Op;

/// An answer, without the fields that identify the server.
#[derive(Clone, Debug, PartialEq)]
pub enum Observation {
    Range(pb::RangeResponse),
    /// The answer to a range whose sort order allows ties. The values of the sort field are compared in
    /// order. If the request has no limit, the key-value pairs are compared too, as a set.
    Ordered {
        header: i64,
        count: i64,
        more: bool,
        fields: Vec<Vec<u8>>,
        set: Vec<mvccpb::KeyValue>,
    },
    Put(pb::PutResponse),
    DeleteRange(pb::DeleteRangeResponse),
    Txn(pb::TxnResponse),
    Compact(i64),
    Grant(pb::LeaseGrantResponse),
    Revoke(i64),
    TimeToLive(pb::LeaseTimeToLiveResponse),
    Leases(Vec<i64>),
    Refused(Code, String),
}

impl Observation {
    /// Returns the store's revision after the request, if the answer has it.
    pub fn revision(&self) -> Option<i64> {
        let of = |header: &Option<pb::ResponseHeader>| header.as_ref().map(|header| header.revision);
        match self {
            Observation::Put(answer) => of(&answer.header),
            Observation::DeleteRange(answer) => of(&answer.header),
            Observation::Txn(answer) => of(&answer.header),
            Observation::Revoke(revision) => Some(*revision),
            _ => None,
        }
    }
}

/// Sends the request `op` to a server, and returns its answer or refusal in a form that can be compared.
pub async fn carry_out(raw: &Raw, op: Op) -> Observation {
    attempt(raw, op)
        .await
        .unwrap_or_else(|status| Observation::Refused(status.code(), status.message().to_owned()))
}

async fn attempt(raw: &Raw, op: Op) -> Result<Observation, Status> {
    Ok(match op {
        Op::Range(request) => range(request.clone(), raw.call(request).await?),
        Op::Put(request) => {
            let mut answer = raw.call(request).await?;
            mask(&mut answer.header);
            Observation::Put(answer)
        }
        Op::DeleteRange(request) => {
            let mut answer = raw.call(request).await?;
            mask(&mut answer.header);
            Observation::DeleteRange(answer)
        }
        Op::Txn(request) => {
            let mut answer = raw.call(request).await?;
            mask_txn(&mut answer);
            Observation::Txn(answer)
        }
        Op::Compact(request) => Observation::Compact(revision(raw.call(request).await?.header)),
        Op::Grant(request) => {
            let mut answer = raw.call(request).await?;
            mask(&mut answer.header);
            Observation::Grant(answer)
        }
        Op::Revoke(request) => Observation::Revoke(revision(raw.call(request).await?.header)),
        Op::TimeToLive(request) => {
            let mut answer = raw.call(request).await?;
            mask(&mut answer.header);
            // The remaining time differs between the two servers, so only its sign is compared.
            answer.ttl = answer.ttl.signum();
            answer.keys.sort();
            Observation::TimeToLive(answer)
        }
        Op::Leases => {
            let answer = raw.call(pb::LeaseLeasesRequest {}).await?;
            let mut ids: Vec<i64> = answer.leases.iter().map(|lease| lease.id).collect();
            ids.sort_unstable();
            Observation::Leases(ids)
        }
    })
}

fn revision(header: Option<pb::ResponseHeader>) -> i64 {
    header.map_or(-1, |header| header.revision)
}

fn mask(header: &mut Option<pb::ResponseHeader>) {
    if let Some(header) = header {
        let revision = header.revision;
        *header = pb::ResponseHeader { revision, ..Default::default() };
    }
}

fn mask_txn(answer: &mut pb::TxnResponse) {
    mask(&mut answer.header);
    for response in &mut answer.responses {
        match &mut response.response {
            Some(Response::ResponseRange(answer)) => mask(&mut answer.header),
            Some(Response::ResponsePut(answer)) => mask(&mut answer.header),
            Some(Response::ResponseDeleteRange(answer)) => mask(&mut answer.header),
            Some(Response::ResponseTxn(answer)) => mask_txn(answer),
            None => {}
        }
    }
}

fn range(request: pb::RangeRequest, mut answer: pb::RangeResponse) -> Observation {
    mask(&mut answer.header);
    if request.sort_target == 0 {
        return Observation::Range(answer);
    }
    let field = |kv: &mvccpb::KeyValue| match request.sort_target {
        1 => kv.version.to_be_bytes().to_vec(),
        2 => kv.create_revision.to_be_bytes().to_vec(),
        3 => kv.mod_revision.to_be_bytes().to_vec(),
        // Sorted by value. With `keys_only` the values are empty, so their order is not checked.
        _ => kv.value.to_vec(),
    };
    let fields = answer.kvs.iter().map(field).collect();
    let mut set = if request.limit > 0 { Vec::new() } else { answer.kvs };
    set.sort_by(|a, b| a.key.cmp(&b.key));
    Observation::Ordered {
        header: revision(answer.header),
        count: answer.count,
        more: answer.more,
        fields,
        set,
    }
}
