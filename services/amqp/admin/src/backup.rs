//! Saves and restores a virtual host, with its messages.

use std::sync::Arc;

use bytes::BytesMut;
use quorate_admin::transfer::{Answers, Parts, next};
use quorate_admin::{Caller, service};
use quorate_amqp_host::AmqpService;
use quorate_amqp_host::backup::take_record;
use quorate_amqp_host::calls::{Request, Response};
use quorate_api::proto::quorate as pb;
use quorate_kv::DirectoryEntry;
use quorate_node::Cluster;
use quorate_queues::{ImportOutcome, ImportStep};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::virtual_hosts::{call, find, unexpected};

const MAX_ORIGIN_BYTES: usize = 32;

/// A page of a restore is proposed when it has reached this size.
const PAGE_BYTES: u64 = 512 << 10;

pub async fn save(
    caller: &Caller<'_>,
    request: pb::VirtualHostSaveRequest,
) -> Result<pb::VirtualHostSaveResponse, Status> {
    let entry = find(caller.cluster(), &request.name).await?;
    let exports = &service::<AmqpService>(caller.cluster())?.exports;
    let fetched = exports.fetch(entry.id, entry.contacts(|_| false), request.from).await;
    let (data, next) = fetched.map_err(|why| Status::unavailable(format!("quorate: {why}")))?;
    Ok(pb::VirtualHostSaveResponse { data, next })
}

pub fn restore(
    cluster: &Arc<Cluster>,
    parts: Parts<pb::VirtualHostRestoreRequest>,
) -> Answers<pb::VirtualHostRestoreResponse> {
    let (answers, stream) = mpsc::channel(1);
    let cluster = Arc::clone(cluster);
    cluster.node.runtime.clone().spawn(async move {
        _ = answers.try_send(upload(&cluster, parts).await.map(|()| pb::VirtualHostRestoreResponse {}));
    });
    ReceiverStream::new(stream)
}

fn damaged() -> Status {
    Status::invalid_argument("quorate: the backup of the virtual host is damaged, or of a later release")
}

/// Returns the number of the attempt, or `None` if the restore is complete.
async fn import(
    cluster: &Cluster,
    entry: &DirectoryEntry,
    step: ImportStep,
    bytes: u64,
) -> Result<Option<u64>, Status> {
    let Response::Imported(outcome) = call(cluster, entry, Request::Import { step, bytes }).await? else {
        return Err(unexpected());
    };
    match outcome {
        ImportOutcome::Accepted { attempt } => Ok(Some(attempt)),
        ImportOutcome::Finished => Ok(None),
        ImportOutcome::NotEmpty => Err(Status::already_exists(
            "quorate: the virtual host has queues, exchanges or defaults, and is left as it is: delete it \
             first, or see --as",
        )),
        ImportOutcome::Superseded => {
            Err(Status::aborted("quorate: another restore of the virtual host has begun"))
        }
        ImportOutcome::Damaged => Err(damaged()),
    }
}

async fn upload(cluster: &Cluster, mut parts: Parts<pb::VirtualHostRestoreRequest>) -> Result<(), Status> {
    let pb::VirtualHostRestoreRequest { name, origin, size, mut data } = next(&mut parts).await?;
    if origin.len() > MAX_ORIGIN_BYTES {
        return Err(Status::invalid_argument("quorate: the origin is too long"));
    }
    let entry = &find(cluster, &name).await?;
    let Some(attempt) = import(cluster, entry, ImportStep::Begin { origin }, 0).await? else { return Ok(()) };
    let mut missing = size;
    let mut input = BytesMut::new();
    let mut records = Vec::new();
    let mut page_bytes = 0;
    let mut pages = 0;
    loop {
        missing = missing.checked_sub(data.len() as u64).ok_or_else(damaged)?;
        page_bytes += data.len() as u64;
        input.extend_from_slice(&data);
        while let Some(record) = take_record(&mut input).map_err(|_| damaged())? {
            records.push(record);
        }
        if !records.is_empty() && (page_bytes >= PAGE_BYTES || missing == 0) {
            let page = ImportStep::Page { attempt, number: pages, records: std::mem::take(&mut records) };
            import(cluster, entry, page, std::mem::take(&mut page_bytes)).await?;
            pages += 1;
        }
        if missing == 0 {
            break;
        }
        data = next(&mut parts).await?.data;
    }
    if !input.is_empty() {
        return Err(damaged());
    }
    import(cluster, entry, ImportStep::Finish { attempt, pages }, 0).await.map(drop)
}
