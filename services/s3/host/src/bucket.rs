//! The replica of a bucket on a member. It hosts the bucket's machine, proposes commands and waits for them,
//! and answers queries from its state.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use quorate_budget::IndexGrowth;
use quorate_files::bucket::{self, Applied, BucketKind};
use quorate_files::{
    Answer, Command, Delete, Error, Info, MAX_COMMAND_BYTES, Outcome, Proposal, Query, Versioning,
};
use quorate_kv::{GroupKind, State};
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::layout;
use quorate_storage::Store;
use quorate_wire::{PeerRequest, PeerResponse};

use quorate_node::Cluster;
use quorate_node::groups::GroupId;
use quorate_node::replica::Replica;
use quorate_node::replica::apply::{KindHost, SharedMachine};
use quorate_node::replica::proposals::{Origin, ProposalError, Proposer};
use quorate_node::volumes::unavailable;

use crate::change_caches::ChangeCache;

/// What the last [comparison](crate::comparison) has found about a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Verdict {
    #[default]
    Sound,
    /// The replicas differ, and no majority agrees.
    Disputed,
    /// The replica differs from the majority.
    Diverged,
}

layout!(enum Verdict "verdict: unknown" { 1 => Sound, 2 => Disputed, 3 => Diverged });

/// The file in a replica's folder that exists while it has this verdict. After a crash, the first one counts.
const VERDICT_FILES: [(Verdict, &str); 2] =
    [(Verdict::Diverged, "diverged"), (Verdict::Disputed, "disputed")];

fn record_verdict(folder: &Path, verdict: Verdict) -> io::Result<()> {
    for (meaning, name) in VERDICT_FILES {
        let path = folder.join(name);
        match (meaning == verdict, path.try_exists()?) {
            (true, false) => File::create(path)?.sync_all()?,
            (false, true) => fs::remove_file(path)?,
            _ => continue,
        }
        File::open(folder)?.sync_all()?;
    }
    Ok(())
}

pub struct BucketReplica {
    replica: Arc<Replica>,
    state: RwLock<State<Store>>,
    machine: SharedMachine<Self>,
    proposer: Proposer<Result<Outcome, Error>>,
    pub verdict: Mutex<Verdict>,
    blob_changes: ChangeCache,
}

impl BucketReplica {
    pub fn new(replica: &Arc<Replica>, state: State<Store>) -> Self {
        let recorded =
            VERDICT_FILES.into_iter().find(|(_, name)| replica.files.directory.join(name).exists());
        let bucket = BucketReplica {
            replica: Arc::clone(replica),
            machine: SharedMachine::new(BucketKind::default(), &state),
            state: RwLock::new(state),
            proposer: Proposer::new(replica),
            verdict: Mutex::default(),
            blob_changes: ChangeCache::default(),
        };
        if let Some((verdict, _)) = recorded {
            bucket.accept(verdict);
        }
        bucket
    }

    pub fn accept(&self, verdict: Verdict) {
        let mut known = self.verdict.lock();
        // `Disputed` means that no majority agrees, so it cannot overturn a majority's verdict `Diverged`.
        if *known == verdict || (*known, verdict) == (Verdict::Diverged, Verdict::Disputed) {
            return;
        }
        *known = verdict;
        self.replica.set_diverged(verdict != Verdict::Sound);
        let recorded = record_verdict(&self.replica.files.directory, verdict);
        drop(known);
        let group = self.replica.name();
        if let Err(error) = recorded {
            tracing::warn!(group, "the result of a comparison will not outlast a restart: {error}");
        }
        match verdict {
            Verdict::Sound => tracing::info!(group, "this replica agrees with the majority"),
            Verdict::Disputed => tracing::error!(
                group,
                "the replicas differ, and no majority agrees, so the one in {} does not serve: start the members \
                 that are down",
                self.replica.files.directory.display()
            ),
            Verdict::Diverged => tracing::error!(
                group,
                "this replica differs from the majority, and does not serve: stop the member, move {} out of \
                 the data directory, and start it again",
                self.replica.files.directory.display()
            ),
        }
    }

    pub fn can_serve(&self) -> bool {
        !self.replica.is_diverged() && !self.replica.is_withdrawn()
    }

    pub async fn query(&self, query: &Query) -> Result<Answer, Error> {
        if query.is_linearizable() {
            self.replica.confirm_read().await.map_err(unavailable)?;
        }
        let state = self.state.read();
        match query {
            _ if self.replica.has_failed() => Err(Error::NotHere),
            Query::BlobChanges(asked) => {
                self.blob_changes.with(|cache| cache.page(&state, asked)).map(Answer::BlobChanges)
            }
            _ => bucket::query(&state, query),
        }
    }

    /// See [`BucketHost::local_info`](quorate_files::BucketHost::local_info).
    pub fn local_info(&self) -> Option<Info> {
        match bucket::query(&self.state.read(), &Query::Info) {
            Ok(Answer::Info(info)) => Some(info),
            _ => None,
        }
    }

    pub fn local_document(&self, name: &str) -> Option<Bytes> {
        match bucket::query(&self.state.read(), &Query::Document(name.into())) {
            Ok(Answer::Document(text)) => text,
            _ => None,
        }
    }

    /// Returns true above 95 % of the quota. A bucket seldom reaches 100 %, as it refuses any excess.
    pub fn is_nearly_at_quota(&self) -> bool {
        let quota: Option<u64> = self.local_document(bucket::QUOTA).and_then(|it| Reader::whole(it).ok());
        quota.is_some_and(|quota| {
            let used = bucket::query(&self.state.read(), &Query::Bytes);
            matches!(used, Ok(Answer::Bytes(Some(bytes))) if bytes > quota - quota / 20)
        })
    }

    pub fn is_index_full(&self) -> bool {
        self.replica.index.is_full()
    }

    /// Returns true if most deletions of a command would add a delete marker where there is no object.
    /// Refusing such commands bounds the markers by the number of objects.
    fn marks_absent_objects(&self, command: &Command) -> bool {
        let is_absent = |delete: &&Delete| {
            let latest = Query::Object { key: delete.key.clone(), version: None };
            delete.version.is_none()
                && !matches!(bucket::query(&self.state.read(), &latest), Ok(Answer::Object(it)) if !it.summary.is_delete_marker)
        };
        let (absent, others): (Vec<_>, Vec<_>) = command.deletes().into_iter().partition(is_absent);
        self.local_info().is_some_and(|info| info.versioning != Versioning::Off)
            && absent.len() > others.len()
    }

    pub fn local_changes(&self) -> Option<u64> {
        match bucket::query(&self.state.read(), &Query::Changes) {
            Ok(Answer::Changes { changes, .. }) => Some(changes),
            _ => None,
        }
    }

    pub async fn execute(&self, command: Command, time_ms: u64) -> Result<Outcome, Error> {
        if self.replica.is_stopping() {
            return Err(Error::NotHere);
        }
        self.proposer.check().map_err(unavailable)?;
        let growth = command.is_growth().then(|| Writer::whole(&command).len() as u64);
        let adds_names = growth.is_some() || self.is_index_full() && self.marks_absent_objects(&command);
        let kind =
            if matches!(command, Command::Import { .. }) { IndexGrowth::Restore } else { IndexGrowth::Write };
        if adds_names && !self.replica.index.admit(kind) {
            return Err(Error::IndexFull);
        }
        let ticket = self.proposer.reserve(growth, self.replica.deadline(None)).await.map_err(unavailable)?;
        let entry = encode(ticket.origin(), time_ms, command);
        if entry.len() > MAX_COMMAND_BYTES {
            return Err(Error::TooLarge);
        }
        match ticket.propose(entry).await {
            Ok(outcome) => outcome,
            Err(ProposalError::Refused(error)) => Err(unavailable(error).into()),
            Err(ProposalError::Unknown(_)) => Err(Error::OutcomeUnknown),
        }
    }
}

/// Returns the buckets whose replica on this member has this verdict.
pub fn buckets_with(cluster: &Cluster, verdict: Verdict) -> Vec<(String, GroupId)> {
    let has_it = |id| cluster.host::<BucketReplica>(id).is_some_and(|it| *it.verdict.lock() == verdict);
    let directory = cluster.directory();
    let found = directory.of_kind(GroupKind::Bucket).filter(|(_, entry)| has_it(entry.id));
    found.map(|(name, entry)| (name.to_owned(), entry.id)).collect()
}

fn encode(origin: Origin, time_ms: u64, command: Command) -> Bytes {
    Writer::whole(&Proposal { origin: origin.member, request: origin.request, time_ms, command })
}

impl KindHost for BucketReplica {
    type Kind = BucketKind<Store>;
    type Outcome = Result<Outcome, Error>;

    /// A bucket's state file holds the bytes of small objects, so it is shrunk when a compaction leaves it
    /// nearly empty.
    const SHRINKS_FILE: bool = true;

    const CAN_PAGE_INDEX: bool = true;

    fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    fn state(&self) -> &RwLock<State<Store>> {
        &self.state
    }

    fn machine(&self) -> &SharedMachine<Self> {
        &self.machine
    }

    fn proposer(&self) -> &Proposer<Self::Outcome> {
        &self.proposer
    }

    fn origin_of(entry: &Bytes) -> Option<Origin> {
        let Proposal { origin, request, .. } = Reader::whole(entry.clone()).ok()?;
        Some(Origin { member: origin, request })
    }

    fn encode_noop(&self, origin: Origin) -> Bytes {
        encode(origin, 0, Command::Change(Vec::new()))
    }

    fn prefetch(state: &State<Store>, proposal: &Proposal) {
        bucket::prefetch(state, &proposal.command);
    }

    fn answer(&self, request: PeerRequest) -> PeerResponse {
        match request {
            PeerRequest::HashKv { applied, revision } => self.replica.hash_here(applied, revision),
            _ => PeerResponse::Unsupported,
        }
    }

    fn carry_out(&self, outputs: Vec<Applied>) {
        let answer = |it: Applied| (Origin { member: it.origin, request: it.request }, it.outcome);
        self.proposer.complete(outputs.into_iter().map(answer));
    }
}
