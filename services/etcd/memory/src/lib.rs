//! Counts the memory that the clients of keyspaces make a member hold. See `docs/operate/memory.md`.
//!
//! Each purpose has a tree of [`Account`]s: the member, its keyspaces, and their connections.
//!
//! | purpose | without room |
//! |---|---|
//! | requests, until they are answered | the call is refused |
//! | responses, until they are written | the call [waits](Reservation); connections that do not read are closed |
//! | streaming calls and watchers | a new one is refused |
//! | events that wait for watch streams | history is not read; streams that are not read are ended |
//!
//! [`Window`] and [`WriteLimit`] limit how much of the shared log the writes of one keyspace can take.
//! [`reply`] writes the replies to HTTP/2 calls, and charges them until they are written.
#![forbid(unsafe_code)]

mod messages;
pub mod reply;
mod request_buffer;
mod reservation;
mod sliced;
mod window;
mod write_limit;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_api::ApiError;
use quorate_api::limits::max_receive_bytes;
use quorate_budget::{Account, Charge, Share};
use quorate_node::NodeContext;
use tokio::sync::Notify;

pub use messages::{Messages, PREFIX_BYTES};
pub use request_buffer::{CountedInput, RequestBuffer};
pub use reservation::Reservation;
pub use sliced::Sliced;
pub use window::Window;
pub use write_limit::WriteLimit;

/// A connection may hold this much for each purpose, whatever others hold.
pub const GUARANTEED_BYTES: usize = 64 << 10;

/// The memory of a batched call beside its messages.
pub const CALL_BYTES: usize = 2 << 10;

/// The same for a call with a task of its own, whose codec has a buffer for each direction.
pub const TASK_BYTES: usize = 16 << 10;

/// A write exists as a message and as a log entry.
pub const REQUEST_COPIES: usize = 2;

/// A client that stalls for this long loses its connection or watch stream, if others need the memory.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection counts as stalled if it reads less than this within `STALL_TIMEOUT`, and less than it held.
const MIN_READ_BYTES: usize = 256 << 10;

/// How long a client may pause in the middle of a message.
pub const MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// For how long the status reports a shortage.
const SHORTAGE_MEMORY: Duration = Duration::from_secs(60);

/// The accounts of the member, of one of its keyspaces, or of a connection within a keyspace.
#[derive(Debug, Default)]
pub struct Accounts {
    pub requests: Account,
    pub responses: Account,
    pub streams: Account,
}

impl Accounts {
    fn used(&self) -> usize {
        self.requests.used() + self.responses.used() + self.streams.used()
    }

    fn child(&self, guaranteed: usize) -> Accounts {
        Accounts {
            requests: self.requests.child(guaranteed),
            responses: self.responses.child(guaranteed),
            streams: self.streams.child(guaranteed),
        }
    }
}

#[derive(Debug, Default)]
pub struct MemberMemory {
    accounts: Accounts,
    events: Account,
    /// Holds the responses that exceed their connection's share.
    oversize: Account,
    limit: u64,
    /// Signals that connections which do not read must give up their memory.
    reclaim: Notify,
}

impl MemberMemory {
    pub fn new(node: &NodeContext) -> Arc<Self> {
        let limit = node.config.memory_limit();
        let open = |name, share, least: usize| node.accounts.open(name, limit.bytes_for(share).max(least));
        let largest_request = max_receive_bytes(node.config.max_request_bytes).saturating_mul(REQUEST_COPIES);
        let accounts = Accounts {
            requests: open(
                "keyspace_request_bytes",
                Share::KeyspaceRequests,
                largest_request.saturating_mul(4),
            ),
            responses: open("keyspace_response_bytes", Share::KeyspaceResponses, 0),
            streams: open("keyspace_stream_bytes", Share::KeyspaceStreams, 0),
        };
        Arc::new(MemberMemory {
            accounts,
            events: open("watch_event_bytes", Share::WatchEvents, 0),
            oversize: node.accounts.open("oversize_response_bytes", (limit.0 / 3) as usize),
            limit: limit.0,
            reclaim: Notify::new(),
        })
    }
}

#[derive(Debug, Default)]
pub struct KeyspaceMemory {
    member: Arc<MemberMemory>,
    accounts: Accounts,
    pub events: Account,
    last_shortage: Mutex<Option<Instant>>,
}

impl KeyspaceMemory {
    pub fn new(member: &Arc<MemberMemory>) -> Arc<Self> {
        Arc::new(KeyspaceMemory {
            member: Arc::clone(member),
            accounts: member.accounts.child(0),
            events: member.events.child(GUARANTEED_BYTES),
            last_shortage: Mutex::default(),
        })
    }

    pub fn used(&self) -> usize {
        self.accounts.used() + self.events.used()
    }

    pub fn note_shortage(&self) {
        *self.last_shortage.lock() = Some(Instant::now());
    }

    pub fn was_recently_short(&self) -> bool {
        self.last_shortage.lock().is_some_and(|at| at.elapsed() < SHORTAGE_MEMORY)
    }
}

/// How well a client keeps up with its responses.
#[derive(Debug, Default)]
pub struct Flow {
    unwritten: AtomicUsize,
    written: AtomicUsize,
}

impl Flow {
    pub fn unwritten_bytes(&self) -> usize {
        self.unwritten.load(Ordering::Relaxed)
    }

    fn holds_much(&self) -> bool {
        self.unwritten_bytes() > GUARANTEED_BYTES
    }

    /// Completes once the client has stalled for `STALL_TIMEOUT` after others asked for its memory.
    pub async fn evicted(&self, member: &MemberMemory) {
        loop {
            member.reclaim.notified().await;
            let due = self.written.load(Ordering::Relaxed) + self.unwritten_bytes().min(MIN_READ_BYTES);
            tokio::time::sleep(STALL_TIMEOUT).await;
            if self.holds_much() && self.written.load(Ordering::Relaxed) < due {
                return member.accounts.responses.count_eviction();
            }
        }
    }
}

/// What one connection holds in one keyspace. The default has no limits.
#[derive(Debug, Default)]
pub struct ClientMemory {
    keyspace: Arc<KeyspaceMemory>,
    pub accounts: Accounts,
    pub flow: Arc<Flow>,
    /// Held by the connection's first call that waits for memory.
    turn: tokio::sync::Mutex<()>,
}

impl ClientMemory {
    pub fn new(keyspace: &Arc<KeyspaceMemory>, flow: &Arc<Flow>) -> Arc<Self> {
        Arc::new(ClientMemory {
            keyspace: Arc::clone(keyspace),
            accounts: keyspace.accounts.child(GUARANTEED_BYTES),
            flow: Arc::clone(flow),
            turn: tokio::sync::Mutex::default(),
        })
    }

    /// Adds to a charge of one of this client's accounts.
    ///
    /// # Errors
    /// Fails if the account has no room.
    pub fn grow(&self, charge: &mut Charge, bytes: usize) -> Result<(), ApiError> {
        if charge.try_grow(bytes) {
            return Ok(());
        }
        charge.account().count_refusal();
        self.keyspace.note_shortage();
        Err(ApiError::NoMemory)
    }

    /// A client that only waits for itself to read costs nobody a connection.
    fn report_shortage(&self) {
        self.keyspace.note_shortage();
        if !self.flow.holds_much() {
            self.keyspace.member.reclaim.notify_waiters();
        }
    }

    /// Counts bytes of a response that are already in memory, and for which nothing was reserved.
    pub fn charge_response(&self, bytes: usize) -> Charge {
        if bytes > GUARANTEED_BYTES && bytes > self.keyspace.accounts.responses.room() {
            self.keyspace.note_shortage();
            self.keyspace.member.reclaim.notify_waiters();
        }
        self.accounts.responses.charge(bytes)
    }

    /// Marks memory as held only because the client has not read it yet.
    pub fn unwritten(&self, charge: Charge) -> Unwritten {
        self.flow.unwritten.fetch_add(charge.bytes(), Ordering::Relaxed);
        Unwritten { charge, flow: Arc::clone(&self.flow) }
    }

    pub async fn evicted(&self) {
        self.flow.evicted(&self.keyspace.member).await;
    }
}

/// The accounts of a connection in the keyspaces that it uses.
#[derive(Default)]
pub struct ConnectionMemory {
    pub flow: Arc<Flow>,
    clients: Vec<Arc<ClientMemory>>,
}

impl ConnectionMemory {
    pub fn in_keyspace(&mut self, keyspace: &Arc<KeyspaceMemory>) -> Arc<ClientMemory> {
        if let Some(client) = self.clients.iter().find(|client| Arc::ptr_eq(&client.keyspace, keyspace)) {
            return Arc::clone(client);
        }
        self.clients.retain(|client| Arc::strong_count(client) > 1 || client.accounts.used() > 0);
        let client = ClientMemory::new(keyspace, &self.flow);
        self.clients.push(Arc::clone(&client));
        client
    }
}

/// The memory of a response, or of a part of it, that waits for its client.
#[derive(Debug)]
pub struct Unwritten {
    charge: Charge,
    flow: Arc<Flow>,
}

impl Unwritten {
    pub fn on_written(&self, bytes: usize) {
        self.flow.written.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Drop for Unwritten {
    fn drop(&mut self) {
        self.flow.unwritten.fetch_sub(self.charge.bytes(), Ordering::Relaxed);
    }
}

/// The extension of a request that is not batched, through which its handler reserves memory.
#[derive(Clone, Debug)]
pub struct CallMemory {
    pub client: Arc<ClientMemory>,
    /// How many times its size a response takes while it is encoded.
    pub response_copies: usize,
    reserved: Arc<Mutex<Option<Charge>>>,
}

impl CallMemory {
    pub fn new(client: &Arc<ClientMemory>) -> Self {
        CallMemory { client: Arc::clone(client), response_copies: 2, reserved: Arc::default() }
    }

    /// For a request that has come without this extension, and so counts as a connection of its own.
    pub fn alone(keyspace: &Arc<KeyspaceMemory>) -> Self {
        CallMemory::new(&ClientMemory::new(keyspace, &Arc::default()))
    }

    /// Passes the memory of a response on to the task that writes it. A small one is counted there anew.
    pub fn keep(&self, charge: Charge) {
        *self.reserved.lock() = Some(charge).filter(|charge| charge.bytes() > GUARANTEED_BYTES);
    }

    pub fn take_reserved(&self) -> Option<Arc<Unwritten>> {
        self.reserved.lock().take().map(|charge| Arc::new(self.client.unwritten(charge)))
    }
}
