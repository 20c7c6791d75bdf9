//! Admission control: bounds the memory that a request may hold.
//!
//! A request is admitted once the library `s3s` has verified its signature, and before its body is read. The
//! request then reserves the most memory that it will hold, and keeps these reservations (*leases*) until its
//! answer is written to the connection. There are two budgets of memory: one for bodies, and one for blocks.
//! Small requests need no lease: the limit on the number of connections already bounds their memory.
//!
//! | request | budget | size of the lease |
//! |---|---|---|
//! | with XML or JSON | bodies | several times the body's length: for parsing, the command and the answer |
//! | a listing | bodies | an estimate at first, and the answer's length once that is known |
//! | an upload, a form, a copy | blocks | the blocks in flight |
//! | a download | blocks | the blocks that it reads ahead, or one small piece if memory is short |

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http::{Extensions, Response};
use http_body::Frame;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use quorate_budget::{Budget, Busy, Client, Exhausted, Lease, Memory, Standing};
use quorate_files::Writer;
use s3s::auth::Credentials;
use s3s::{Body, S3Error, S3Result, s3_error};

use crate::access::{Caller, Gate};
use crate::keys::Access;
use crate::request::Kind;

/// A body or an answer of at most this size needs no reservation in the memory budget.
pub const SMALL_BYTES: usize = 16 << 10;

/// The memory that an upload reserves for one signed `aws-chunked` chunk. SDKs send no larger chunks.
pub const USUAL_CHUNK_BYTES: usize = 1 << 20;

/// The maximum number of bytes that the HTTP library reads from a connection at a time.
const READ_BYTES: usize = 512 << 10;

const DOCUMENT_COPIES: usize = 4;

/// The estimated memory for a page of 1,000 long keys and its XML.
const LISTING_BYTES: usize = 2 << 20;

/// Holds a request's reservations of memory. The request counts as in progress until the last clone is
/// dropped.
#[derive(Clone)]
pub struct Ticket(Arc<Held>);

struct Held {
    client: Client,
    memory: Memory,
    /// The bucket whose share of the memory the request takes, once it is admitted.
    bucket: OnceLock<String>,
    leases: Mutex<Leases>,
    _busy: Busy,
}

#[derive(Default)]
struct Leases {
    bodies: Vec<Lease>,
    /// The number of bytes that were requested for the memory reservations in `bodies`. They hold fewer bytes
    /// if that number exceeds the whole budget.
    body_bytes: usize,
    blocks: Vec<Lease>,
}

/// What admission needs to know to reserve memory for a request. It is kept in the request's extensions.
#[derive(Clone)]
pub struct Demand {
    pub kind: Kind,
    pub bucket: String,
    /// An upper bound on the size of the body.
    pub body_bytes: usize,
    pub has_signed_chunks: bool,
}

/// A buffer together with a guard, such as a memory reservation. The guard is dropped with the buffer, that
/// is, once the connection has written the bytes.
struct Guarded<T> {
    bytes: Bytes,
    _guard: T,
}

impl<T> AsRef<[u8]> for Guarded<T> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

pub fn guarded(bytes: Bytes, guard: impl Send + 'static) -> Bytes {
    Bytes::from_owner(Guarded { bytes, _guard: guard })
}

fn slow_down(error: Exhausted) -> S3Error {
    s3_error!(SlowDown, "{error}")
}

/// Admits a request, unless it is admitted already. `operation` is the name of its S3 operation.
pub async fn admit(
    gate: &Gate,
    caller: Option<&Credentials>,
    operation: &str,
    extensions: &mut Extensions,
) -> S3Result {
    let (Some(demand), Some(ticket)) = (extensions.remove::<Demand>(), extensions.get::<Ticket>()) else {
        return Ok(());
    };
    if let Some((caller, applications)) = caller.zip(gate.keys.applications.as_ref()) {
        let admitted = applications.admit(&caller.access_key, ticket.client());
        admitted.map_err(|quota| s3_error!(SlowDown, "the application is at its quota of {quota}"))?;
    }
    if caller.is_some() {
        ticket.client().set_standing(Standing::Known);
    }
    let body_bytes = if demand.body_bytes > SMALL_BYTES { demand.body_bytes } else { 0 };
    if body_bytes > 0 && !demand.bucket.is_empty() {
        // This is only a coarse check; the operation makes the exact one. Read access suffices in two cases:
        // a transaction may contain only reads, and a signed request may be a `DeleteObjects`, which must
        // report a denial for each key instead of failing as a whole.
        let least =
            if caller.is_some() || demand.kind == Kind::Transaction { Access::Read } else { Access::Write };
        gate.rights(Caller::new(caller, extensions), &demand.bucket).await?.check_any(least)?;
    }
    ticket.0.bucket.get_or_init(|| demand.bucket);
    let options = gate.options();
    let upload = |bytes: usize| {
        bytes.min(Writer::MAX_BLOCKS * options.block_bytes as usize)
            + bytes.min(READ_BYTES)
            + bytes.min(crate::Writer::BUFFER_BYTES)
    };
    let chunk = if demand.has_signed_chunks { body_bytes.min(USUAL_CHUNK_BYTES) } else { 0 };
    let (bodies, blocks) = match demand.kind {
        Kind::Put | Kind::PutPart => (0, upload(body_bytes) + chunk),
        Kind::Form => (0, upload(body_bytes) + body_bytes.min(READ_BYTES)),
        Kind::Copy | Kind::CopyPart => {
            (0, upload(usize::MAX) + options.read_blocks * options.block_bytes as usize)
        }
        Kind::ListVersions => (LISTING_BYTES, 0),
        Kind::Other if operation.starts_with("List") => (LISTING_BYTES, 0),
        _ => (DOCUMENT_COPIES * body_bytes, 0),
    };
    if let Some(lease) = ticket.acquire(&ticket.0.memory.bodies, bodies).await? {
        *ticket.0.leases.lock() = Leases { bodies: vec![lease], body_bytes: bodies, blocks: Vec::new() };
    }
    ticket.hold_blocks(blocks).await
}

impl Ticket {
    /// Creates a ticket that has not reserved any memory yet. The client counts as unauthenticated again
    /// until this request is admitted, because a proxy may send the requests of many callers on one
    /// connection.
    pub fn new(client: &Client, memory: &Memory) -> Ticket {
        let (_busy, leases) = (client.begin_request(), Mutex::default());
        client.set_standing(Standing::Stranger);
        Ticket(Arc::new(Held {
            client: client.clone(),
            memory: memory.clone(),
            bucket: OnceLock::new(),
            leases,
            _busy,
        }))
    }

    pub fn client(&self) -> &Client {
        &self.0.client
    }

    fn share_of(&self, budget: &Budget) -> Budget {
        self.0.bucket.get().map_or_else(|| budget.clone(), |bucket| budget.tenant(bucket))
    }

    async fn acquire(&self, budget: &Budget, bytes: usize) -> S3Result<Option<Lease>> {
        if bytes == 0 {
            return Ok(None);
        }
        // Box the wait, so that it does not enlarge the future of a small request, which never gets here.
        Box::pin(self.share_of(budget).acquire(self.client(), bytes)).await.map(Some).map_err(slow_down)
    }

    pub async fn hold_blocks(&self, bytes: usize) -> S3Result {
        let lease = self.acquire(&self.0.memory.blocks, bytes).await?;
        self.0.leases.lock().blocks.extend(lease);
        Ok(())
    }

    /// Reserves memory for blocks without waiting, if the budget has some to spare. Returns false otherwise.
    pub fn hold_spare_blocks(&self, bytes: usize) -> bool {
        let lease = self.share_of(&self.0.memory.blocks).acquire_spare(self.client(), bytes);
        lease.map(|lease| self.0.leases.lock().blocks.push(lease)).is_some()
    }

    /// Extends the request's reservation in the memory budget for bodies to `bytes` in total, without
    /// waiting.
    pub fn cover_body(&self, bytes: usize) -> S3Result {
        if bytes <= SMALL_BYTES {
            return Ok(());
        }
        let mut leases = self.0.leases.lock();
        if bytes > leases.body_bytes {
            let lease =
                self.share_of(&self.0.memory.bodies).try_acquire(self.client(), bytes - leases.body_bytes);
            leases.bodies.push(lease.map_err(slow_down)?);
            leases.body_bytes = bytes;
        }
        Ok(())
    }

    /// Reduces the request's reserved memory to the size of a large answer, and holds it until the answer is
    /// written. If the answer needs more than is reserved and no memory is available, a read is refused. A
    /// write is answered anyway: it has already taken effect, and its answer is about as long as its request,
    /// which was admitted.
    pub fn cover_answer(&self, response: &mut Response<Body>, is_read: bool) -> S3Result {
        let answer = match response.body().bytes() {
            Some(answer) if answer.len() > SMALL_BYTES => answer,
            Some(_) => return Ok(()),
            // The answer is streamed, so the work continues while it is sent. The body keeps all reserved
            // memory.
            None => {
                let (body, ticket) = (std::mem::take(response.body_mut()), self.clone());
                let guard = move |frame: Frame<Bytes>| frame.map_data(|data| guarded(data, ticket.clone()));
                *response.body_mut() = Body::http_body_unsync(body.map_frame(guard));
                return Ok(());
            }
        };
        self.cover_body(answer.len()).or_else(|refusal| if is_read { Err(refusal) } else { Ok(()) })?;
        let mut leases = self.0.leases.lock();
        leases.blocks.clear();
        leases.bodies.iter_mut().for_each(|lease| lease.shrink_to(answer.len()));
        *response.body_mut() = guarded(answer, self.clone()).into();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_takes_memory_until_it_is_written() {
        let memory = Memory::new(32 * 3 * SMALL_BYTES);
        let answer = |is_read| {
            let mut response = Response::new(Body::from(vec![0; 2 * SMALL_BYTES]));
            Ticket::new(&Client::default(), &memory).cover_answer(&mut response, is_read).map(|()| response)
        };
        let unread = answer(true).expect("there is room");
        assert_eq!(memory.bodies.usage().used, 2 * SMALL_BYTES);
        assert_eq!(answer(true).map(drop).expect_err("there is none").code().as_str(), "SlowDown");
        assert!(answer(false).is_ok());
        drop(unread);
        assert_eq!(memory.bodies.usage().used, 0);
    }
}
