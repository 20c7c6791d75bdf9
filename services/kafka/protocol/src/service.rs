//! What all Kafka connections of a member share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use base64::Engine;
use quorate_budget::{Budget, Memory};
use quorate_streams::{Address, Streams};

use crate::budgets::Budgets;
use crate::inspector::Inspector;
use crate::messages::{APIS, Api};
use crate::patterns::Matches;
use crate::rights::Users;
use crate::verifiers::Verifiers;

/// A read-only setting that says whether a topic follows another cluster. It is listed only if a request
/// names it, so tools that copy settings do not see it. Readers that keep transactions whole depend on it.
pub const FOLLOWED_SETTING: &str = "quorate.followed";

const CLUSTER_ID_PREFIX: [u8; 8] = *b"quorate\0";

/// Returns true if the cluster with this id is a Quorate.
pub fn is_quorate(cluster_id: &str) -> bool {
    let bytes = base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(cluster_id);
    bytes.is_ok_and(|bytes| bytes.starts_with(&CLUSTER_ID_PREFIX))
}

#[derive(Clone, Debug)]
pub struct Options {
    /// The advertised address of each listener of this member.
    pub addresses: Vec<Address>,
    /// If true, a `Metadata` request for a missing topic creates it, provided that the request allows that.
    pub creates_topics: bool,
    pub cluster_id: u64,
}

/// The request counts of one Kafka call, such as `Fetch`, since the member started.
#[derive(Debug, Default)]
pub struct CallCounts {
    pub requests: AtomicU64,
    /// The number of responses that have an error code, at any level of nesting.
    pub errors: AtomicU64,
}

pub struct Service {
    pub(crate) streams: Streams,
    pub(crate) users: Arc<dyn Users>,
    pub(crate) verifiers: Arc<Verifiers>,
    /// Held while a change of ACLs, quotas or credentials is planned and applied.
    pub(crate) security_changes: tokio::sync::Mutex<()>,
    pub(crate) inspector: Option<Box<dyn Inspector>>,
    pub(crate) options: Options,
    pub(crate) budgets: Budgets,
    pub(crate) matches: parking_lot::Mutex<Matches>,
    /// The counts of each call, in the order of [`APIS`].
    counts: Vec<CallCounts>,
    pub received_bytes: AtomicU64,
    pub sent_bytes: AtomicU64,
    pub(crate) next_creation_warning_ms: AtomicU64,
    /// These two flags ensure that each warning is logged only once, although clients repeat the requests
    /// that cause it.
    pub(crate) has_warned_of_loopback: AtomicBool,
    pub(crate) has_warned_of_shards: AtomicBool,
}

impl Service {
    pub fn new(streams: Streams, users: Arc<dyn Users>, options: Options, memory: Memory) -> Self {
        Service {
            streams,
            users,
            verifiers: Verifiers::new(),
            security_changes: Default::default(),
            inspector: None,
            budgets: Budgets::new(&memory, !options.addresses.is_empty()),
            options,
            matches: Default::default(),
            counts: APIS.iter().map(|_| CallCounts::default()).collect(),
            received_bytes: 0.into(),
            sent_bytes: 0.into(),
            next_creation_warning_ms: 0.into(),
            has_warned_of_loopback: false.into(),
            has_warned_of_shards: false.into(),
        }
    }

    #[must_use]
    pub fn with_inspector(self, inspector: impl Inspector + 'static) -> Self {
        Service { inspector: Some(Box::new(inspector)), ..self }
    }

    /// Returns the budget for the decompression of stored batches.
    pub fn decompression_budget(&self) -> &Budget {
        &self.budgets.bulk
    }

    /// Returns the name and the counts of each call.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, &CallCounts)> {
        APIS.iter().map(|api| api.name).zip(&self.counts)
    }

    pub(crate) fn count(&self, api: &Api, has_error: bool) {
        if let Ok(at) = APIS.binary_search_by_key(&api.key, |other| other.key) {
            self.counts[at].requests.fetch_add(1, Ordering::Relaxed);
            self.counts[at].errors.fetch_add(has_error.into(), Ordering::Relaxed);
        }
    }

    /// Returns the cluster's id in the form that Kafka's tools expect: 16 bytes in Base64.
    pub(crate) fn cluster_id(&self) -> String {
        let bytes = [CLUSTER_ID_PREFIX, self.options.cluster_id.to_be_bytes()].concat();
        base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Records this member's addresses in the catalog, if the catalog exists and does not have them yet.
    ///
    /// # Errors
    /// Fails if no majority of the cluster's voting members answers.
    pub async fn announce(&self) -> Result<(), quorate_streams::Error> {
        let Service { streams, options, .. } = self;
        let member = streams.volumes().host().member();
        let is_listed = streams.known_catalog().is_some_and(|catalog| {
            catalog.brokers.get(&member).map_or(&[][..], |broker| &broker.addresses) == options.addresses
        });
        if is_listed || !streams.has_shards() { Ok(()) } else { streams.announce(&options.addresses).await }
    }
}
