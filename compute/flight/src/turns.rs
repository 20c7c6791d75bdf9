//! Decides when a query may run. One client neither runs nor queues so many that another has no room.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tonic::Status;

/// How many queries may wait, of all clients and of one, and for how long.
const MAX_WAITING: usize = 256;
const MAX_WAITING_OF_CLIENT: usize = 32;
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A number of queries that may run, and a bounded queue for more.
struct Limit {
    running: Arc<Semaphore>,
    waiting: Semaphore,
}

impl Limit {
    fn new(running: usize, waiting: usize) -> Self {
        Limit { running: Arc::new(Semaphore::new(running)), waiting: Semaphore::new(waiting) }
    }

    async fn enter(&self) -> Option<OwnedSemaphorePermit> {
        let _waiting = self.waiting.try_acquire().ok()?;
        self.running.clone().acquire_owned().await.ok()
    }
}

/// The right to run one query.
pub struct Turn {
    _permits: [OwnedSemaphorePermit; 2],
    _client: Arc<Limit>,
}

pub struct Turns {
    all: Limit,
    clients: Mutex<HashMap<String, Weak<Limit>>>,
    max_of_client: usize,
}

impl Turns {
    pub fn new(max_queries: usize) -> Self {
        let max_of_client = (max_queries - 1).max(1);
        Turns { all: Limit::new(max_queries, MAX_WAITING), clients: Mutex::default(), max_of_client }
    }

    pub async fn take(&self, client: &str) -> Result<Turn, Status> {
        let client = self.limit_of(client);
        let enter = async { Some([client.enter().await?, self.all.enter().await?]) };
        let permits = timeout(WAIT_TIMEOUT, enter).await.ok().flatten().ok_or_else(|| {
            Status::resource_exhausted("the server runs as many queries as --max-queries allows: try again")
        })?;
        Ok(Turn { _permits: permits, _client: client })
    }

    /// Returns true if a query waits that its client's own limit would allow.
    pub fn is_contended(&self) -> bool {
        self.all.waiting.available_permits() < MAX_WAITING
    }

    fn limit_of(&self, client: &str) -> Arc<Limit> {
        let mut clients = self.clients.lock();
        clients.retain(|_, limit| limit.strong_count() > 0);
        let known = clients.entry(client.to_owned()).or_default();
        let limit = known
            .upgrade()
            .unwrap_or_else(|| Arc::new(Limit::new(self.max_of_client, MAX_WAITING_OF_CLIENT)));
        *known = Arc::downgrade(&limit);
        limit
    }
}
