//! Builds the requests of kube-apiserver, and interprets their answers. There is no I/O here.

use std::ops::Range;
use std::time::Instant;

use bytes::Bytes;
use quorate_api::proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_api::proto::etcdserverpb::{self as pb, request_op::Request};
use quorate_api::rpc::Rpc;

use super::args::{Kubernetes, PAGE, TTL_SECONDS};
use super::pods::{Pods, after};
use super::scan::{Answer, STAMP_BYTES, Scanner, Shape};
use crate::load::{self, KeyOrder, Random};
use crate::run::{Step, Workload};

/// The call that a client has in flight.
#[derive(Clone)]
enum Call {
    Update {
        pod: usize,
    },
    Get {
        pod: usize,
    },
    /// Reads a page of a list. `rest` has the pods not listed yet. `revision` is 0 for the first page.
    Page {
        rest: Range<usize>,
        revision: i64,
    },
    Grant {
        pod: usize,
    },
    Create {
        pod: usize,
        lease: i64,
    },
    KeepAlive {
        lease: i64,
    },
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Listed {
    pub(crate) pages: u64,
    pub(crate) keys: u64,
}

pub(super) struct ApiServer {
    args: Kubernetes,
    pub(super) pods: Pods,
    /// The last known `mod_revision` of each pod, or 0 if it does not exist.
    pub(super) revisions: Vec<i64>,
    /// Pods to write before any other operation.
    pub(super) missing: Vec<usize>,
    /// The revisions of the successful updates, which every watcher must receive; `None` without watchers.
    pub(super) written: Option<Vec<i64>>,
    pub(super) listed: Listed,
    /// The zero point of time stamps. Each value that is put begins with the put's scheduled time, in
    /// microseconds since this instant.
    pub(super) epoch: Instant,
    clients: Vec<(Call, Scanner)>,
    random: Random,
    next: usize,
    value: Bytes,
    request: Vec<u8>,
}

impl ApiServer {
    pub(super) fn new(args: &Kubernetes) -> ApiServer {
        let common = &args.shared().common;
        let clients = 0..common.clients.max(crate::FILL_CLIENTS);
        ApiServer {
            args: args.clone(),
            pods: Pods::new(&common.prefix, common.key_space as usize),
            revisions: vec![0; common.key_space as usize],
            missing: Vec::new(),
            written: None,
            listed: Listed::default(),
            epoch: Instant::now(),
            clients: clients.map(|_| (Call::Get { pod: 0 }, Scanner::default())).collect(),
            random: Random(common.seed),
            next: 0,
            value: load::value(common.value_bytes - STAMP_BYTES, common.seed),
            request: Vec::new(),
        }
    }

    fn choose(&mut self) -> Call {
        if let Some(pod) = self.missing.pop() {
            return Call::Update { pod };
        }
        let pod = match self.args.shared().common.keys {
            KeyOrder::Random => self.random.below(self.pods.count() as u64) as usize,
            KeyOrder::Sequential => self.next,
        };
        self.next = (pod + 1) % self.pods.count();
        match self.args {
            Kubernetes::Update(_) | Kubernetes::Watch(_) => Call::Update { pod },
            Kubernetes::List { .. } => Call::Page { rest: 0..self.pods.count(), revision: 0 },
            Kubernetes::Lease { .. } => Call::Grant { pod },
            Kubernetes::Mix(_) => match self.random.below(100) {
                0..55 => Call::Update { pod },
                55..90 => Call::Get { pod },
                90..99 => Call::Grant { pod },
                _ => Call::Page { rest: self.pods.namespace(pod), revision: 0 },
            },
        }
    }

    fn limit(&self) -> u32 {
        if let Kubernetes::List { limit, .. } = self.args { limit } else { PAGE }
    }

    /// Puts `key` if it was last changed at `revision`, and reads it otherwise.
    fn compare_and_put(&self, key: Bytes, revision: i64, lease: i64, due: Instant) -> pb::TxnRequest {
        let stamp = due.duration_since(self.epoch).as_micros() as u64;
        let value = [&stamp.to_be_bytes()[..], &self.value].concat().into();
        let compare = pb::Compare {
            key: key.clone(),
            target: CompareTarget::Mod.into(),
            result: CompareResult::Equal.into(),
            target_union: Some(TargetUnion::ModRevision(revision)),
            ..Default::default()
        };
        let only = |request| vec![pb::RequestOp { request: Some(request) }];
        let put = pb::PutRequest { key: key.clone(), value, lease, ..Default::default() };
        pb::TxnRequest {
            compare: vec![compare],
            success: only(Request::RequestPut(put)),
            failure: only(Request::RequestRange(pb::RangeRequest { key, ..Default::default() })),
        }
    }

    fn page(&self, rest: Range<usize>, revision: i64) -> pb::RangeRequest {
        pb::RangeRequest {
            key: if revision == 0 {
                self.pods.key(rest.start)
            } else {
                after(&self.pods.key(rest.start - 1))
            },
            range_end: after(&self.pods.key(rest.end - 1)),
            limit: self.limit().into(),
            revision,
            ..Default::default()
        }
    }

    fn encode<Q: Rpc>(&mut self, client: u32, shape: Shape, message: Q) -> (&'static str, &[u8]) {
        self.clients[client as usize].1.expect(shape);
        load::frame(&message, &mut self.request);
        (Q::PATH, &self.request)
    }
}

impl Workload for ApiServer {
    fn path(&self) -> &'static str {
        match self.args {
            Kubernetes::List { .. } => <pb::RangeRequest as Rpc>::PATH,
            _ => pb::TxnRequest::PATH,
        }
    }

    fn begin(&mut self, client: u32) {
        self.clients[client as usize].0 = self.choose();
    }

    fn request(&mut self, client: u32, due: Instant) -> (&'static str, &[u8]) {
        match self.clients[client as usize].0.clone() {
            Call::Update { pod } => {
                let update = self.compare_and_put(self.pods.key(pod), self.revisions[pod], 0, due);
                self.encode(client, Shape::Txn, update)
            }
            Call::Get { pod } => {
                let get = pb::RangeRequest { key: self.pods.key(pod), ..Default::default() };
                self.encode(client, Shape::Range, get)
            }
            Call::Page { rest, revision } => self.encode(client, Shape::Range, self.page(rest, revision)),
            Call::Grant { .. } => {
                let ttl = if let Kubernetes::Lease { ttl, .. } = self.args { ttl } else { TTL_SECONDS };
                self.encode(client, Shape::Lease, pb::LeaseGrantRequest { ttl: ttl.into(), id: 0 })
            }
            Call::Create { pod, lease } => {
                let create = self.compare_and_put(self.pods.event(pod, lease), 0, lease, due);
                self.encode(client, Shape::Txn, pb::TxnRequest { failure: Vec::new(), ..create })
            }
            Call::KeepAlive { lease } => {
                self.encode(client, Shape::Lease, pb::LeaseKeepAliveRequest { id: lease })
            }
        }
    }

    fn receive(&mut self, client: u32, mut bytes: &[u8]) {
        while self.clients[client as usize].1.next(&mut bytes).is_some() {}
    }

    fn answered(&mut self, client: u32) -> Step {
        let limit = self.limit() as usize;
        let (call, scanner) = &mut self.clients[client as usize];
        let Some(answer) = scanner.answer() else { return Step::Wrong("an answer cannot be decoded".into()) };
        *call = match call.clone() {
            Call::Update { pod } if answer.succeeded => {
                self.revisions[pod] = self.revisions[pod].max(answer.revision);
                if let Some(written) = &mut self.written {
                    written.push(answer.revision);
                }
                return Step::Done;
            }
            Call::Update { pod } => {
                let known = &mut self.revisions[pod];
                *known = answer.records.first().map_or(0, |record| record.mod_revision.max(*known));
                return Step::Conflict;
            }
            Call::Get { pod } if answer.text == self.pods.key(pod) => return Step::Done,
            Call::Get { pod } => {
                return Step::Wrong(format!("{} was not found", self.pods.key(pod).escape_ascii()));
            }
            Call::Page { rest, revision } => {
                let revision = if revision == 0 { answer.revision } else { revision };
                let page = rest.start..rest.start + limit.min(rest.len());
                if let Some(flaw) = flaw(answer, &self.pods.keys(page.clone()), page != rest, revision) {
                    let first = self.pods.key(page.start);
                    return Step::Wrong(format!("the page from {} {flaw}", first.escape_ascii()));
                }
                self.listed.pages += 1;
                self.listed.keys += page.len() as u64;
                if page == rest {
                    return Step::Done;
                }
                Call::Page { rest: page.end..rest.end, revision }
            }
            Call::Grant { pod } if answer.succeeded => Call::Create { pod, lease: answer.id },
            Call::Create { lease, .. } if answer.succeeded => Call::KeepAlive { lease },
            Call::Create { .. } => return Step::Conflict,
            Call::KeepAlive { .. } if answer.succeeded => return Step::Done,
            Call::Grant { .. } | Call::KeepAlive { .. } => {
                return Step::Failed("the lease has expired".into());
            }
        };
        Step::Continue
    }
}

/// Checks one page of a list of pods against the expected `keys` and `more`, and the list's `revision`.
/// Describes the first mismatch, if any.
fn flaw(page: &Answer, keys: &[u8], more: bool, revision: i64) -> Option<&'static str> {
    if page.text != keys {
        Some("lacks pods, or has other keys")
    } else if page.more != more {
        Some("is wrong about whether more pages follow")
    } else if page.records.iter().any(|record| record.mod_revision > revision) {
        Some("has a pod that is newer than the list")
    } else {
        None
    }
}
