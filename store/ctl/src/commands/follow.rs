//! `quorate follow`: keeps a *target* cluster in sync with a *source* cluster, so that clients can move to
//! the target.
//!
//! Everything goes through the API, so either side may be etcd or Quorate. A target that has never been
//! written is filled from a snapshot ([`fill`]). From then on each revision of the source becomes the same
//! revision of the target ([`change`], [`copy`]), and the target gets the same [`leases`] and the same
//! [`compaction`]. With `--switch`, the source is made to refuse writes once the target's [`lag`] is small,
//! so that the clients can move ([`switch`]).
//!
//! There is no state besides the two clusters: a command that is started again continues from the target's
//! revision. A Quorate target stays closed to clients until they move ([`gate`]). Otherwise a command that
//! fails leaves each cluster as open or closed to writes as it found it ([`alarm`]).

use std::cell::Cell;
use std::io::IsTerminal;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_api::MOVED;
use quorate_api::proto::etcdserverpb as pb;
use quorate_client::side::{From, To};
use quorate_client::{Client, ClientError, Options};
use tokio::sync::mpsc::{self, Receiver};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::MissedTickBehavior;
use tonic::Code;

use super::{ZERO, interrupted};

mod alarm;
mod change;
mod compaction;
mod copy;
mod fence;
mod fill;
mod gate;
mod lag;
mod leases;
mod members;
mod progress;
mod protection;
mod source;
mod switch;
mod users;

use change::Change;
use compaction::Compaction;
use copy::Copier;
use gate::Gate;
use lag::Sample;
use leases::Leases;
use progress::Progress;

/// Copy a live cluster to another cluster or keyspace, so that clients can move; either side can be etcd
///
/// The target gets the same revisions, versions and leases as the source. A Quorate target refuses
/// clients until --switch has finished, and is filled from a snapshot if it is empty. An etcd target must be
/// restored from a snapshot of the source, and nothing else may write to it.
#[derive(Debug, Clone, clap::Args)]
pub struct Follow {
    #[command(flatten)]
    from: From,
    #[command(flatten)]
    to: To,
    /// Once the target has caught up, make the source refuse writes, copy the last changes, and exit.
    /// If the source is etcd, wait until you have stopped it
    #[arg(long)]
    switch: bool,
    /// Switch from an etcd 3.5 with authentication, although anybody who reaches it can then make himself its
    /// `root`, and read its data
    #[arg(long, requires = "switch")]
    accept_open_source: bool,
    /// Copy to a target that admits clients whom the source refuses
    #[arg(long)]
    accept_open_target: bool,
}

/// The interval between checks of the source cluster's revision.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The delay before an unreachable server is tried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The shortest time between two reports of a transient error.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The maximum number of retries of a revision while the target cluster's quota is used up. A compaction
/// needs a moment to free space.
const MAX_FULL_RETRIES: u32 = 10;

/// The maximum number of revisions that are read ahead from the source cluster. One round trip checks the
/// protection of that many.
const MAX_READ: usize = 256;

type Changes = Receiver<Result<Change, ClientError>>;

/// Runs the command. Returns the exit code.
pub fn main(follow: &Follow, options: &Options) -> u8 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| ClientError::Io { what: "cannot start".into(), error });
    super::exit_code(runtime.and_then(|runtime| runtime.block_on(follow.run(options))))
}

fn say(text: &str) {
    let clear = if std::io::stderr().is_terminal() { "\r\x1b[K" } else { "" };
    eprintln!("{clear}quorate: {text}");
}

fn revision_of(header: Option<&pb::ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Returns the latest revision, as confirmed by a majority.
async fn revision(client: &Client) -> Result<i64, ClientError> {
    let request = pb::RangeRequest { key: ZERO, limit: 1, keys_only: true, ..Default::default() };
    Ok(revision_of(client.read(&request).await?.header.as_ref()))
}

/// Returns true if an error may be transient.
fn may_pass(error: &ClientError) -> bool {
    use Code::{Cancelled, DeadlineExceeded, Internal, Unauthenticated, Unavailable, Unknown};
    match error {
        ClientError::Unreachable(_) | ClientError::Unknown(_) => true,
        ClientError::Refused { code, .. } => {
            matches!(code, Cancelled | DeadlineExceeded | Internal | Unauthenticated | Unavailable | Unknown)
        }
        _ => false,
    }
}

fn endpoints(client: &Client) -> String {
    client.endpoints().iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// Returns the endpoints for a command line, followed by `flag` and the keyspace if the client names one.
fn arguments(client: &Client, flag: &str) -> String {
    let keyspace = client.keyspace().map(|name| format!(" {flag} {name}"));
    endpoints(client) + &keyspace.unwrap_or_default()
}

/// Says how to open a cluster while the other has taken no client's write.
fn opening(client: &Client) -> String {
    format!(
        "`quorate alarm disarm --reopen --keep-history --endpoints {}` opens it",
        arguments(client, "--keyspace")
    )
}

fn same_cluster() -> ClientError {
    ClientError::Input("--from and --to lead to the same cluster, or keyspace".into())
}

/// How far `--switch` has got in handing the clients over from the source cluster to the target cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Move {
    NotBegun,
    /// The request that closes the source cluster to writes has no answer yet.
    Closing,
    Begun,
    /// The source is closed, and the target has everything.
    Done,
}

struct Following {
    source: Client,
    target: Client,
    leases: Arc<Leases>,
    compaction: Compaction,
    is_switching: bool,
    may_open: bool,
    /// True if an earlier move had closed the source cluster when this command began.
    was_source_closed: bool,
    /// True if the target has the alarm of its [`gate`].
    is_target_closed: bool,
    moving: Cell<Move>,
    handover: Cell<Option<switch::Handover>>,
}

impl Follow {
    async fn run(&self, options: &Options) -> Result<(), ClientError> {
        // A Quorate cluster that a move has closed serves only forced reads, watches and renewals.
        let source = self.from.over(options).client()?.forced();
        let target = self.to.over(options).client()?.forced();
        let has_common_endpoint = source.endpoints().iter().any(|it| target.endpoints().contains(it));
        if has_common_endpoint && source.keyspace() == target.keyspace() {
            return Err(same_cluster());
        }
        revision(&source).await?;
        if self.switch {
            fence::check(&source).await?;
            if !self.accept_open_source {
                fence::check_protection(&source).await?;
            }
        }
        gate::check_source(&source).await?;
        fill::wait_for(&target).await?;
        let gate = Gate::new(&source, &target).await?;
        let mut stopped = pin!(interrupted());
        // The first poll installs the signal handlers, so that no signal leaves the wrong cluster closed.
        let prepared = tokio::select! {
            biased;
            () = &mut stopped => Err(ClientError::Input("stopped; the same command goes on from there".into())),
            prepared = self.prepare(&source, &target, &gate) => prepared,
        };
        if prepared.is_err() {
            gate.reject().await;
        }
        let (following, at, renewing) = prepared?;
        say(&format!("the target has revision {at}, and goes on from there"));
        following.run(at, renewing, stopped).await?;
        match following.handover.take() {
            Some(handover) => switch::hand_over(&following, &handover).await,
            // Scripts redirect the clients after a success, so a stopped switch must fail.
            None if self.switch => Err(ClientError::Input("the clients have not moved".into())),
            None => Ok(()),
        }
    }

    /// Fills or checks the target. Also returns its revision, and the task that renews its leases.
    async fn prepare(
        &self,
        source: &Client,
        target: &Client,
        gate: &Gate<'_>,
    ) -> Result<(Following, i64, JoinHandle<ClientError>), ClientError> {
        gate.take_over().await?;
        fill::prepare(source, target, gate, self.accept_open_target).await?;
        // From now on this command renews the target cluster's leases, so that none of them expires there.
        let leases = Leases::take_over(source, target).await?;
        let renewing = tokio::spawn(Arc::clone(&leases).keep_renewed());
        let was_source_closed = alarm::is_raised(source, MOVED).await?;
        if !self.switch && was_source_closed {
            say(&format!(
                "the source is closed since an earlier move: --switch completes that, and `quorate alarm disarm --reopen \
                 --endpoints {}` takes it back",
                arguments(source, "--keyspace")
            ));
        }
        let at = revision(target).await?;
        fill::check_history(source, target, at).await?;
        if self.switch {
            users::check(source, target).await?;
        }
        gate.accept(at, was_source_closed).await?;
        let following = Following {
            source: source.clone(),
            target: target.clone(),
            leases,
            compaction: Compaction::default(),
            is_switching: self.switch,
            may_open: self.accept_open_target,
            was_source_closed,
            is_target_closed: gate.is_closed(),
            moving: Cell::new(Move::NotBegun),
            handover: Cell::new(None),
        };
        Ok((following, at, renewing))
    }
}

impl Following {
    /// Opens an etcd target if an earlier move has closed it, and follows. Closes it again unless the clients
    /// move there.
    async fn run(
        &self,
        at: i64,
        renewing: JoinHandle<ClientError>,
        stopped: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), ClientError> {
        if !alarm::is_raised(&self.target, MOVED).await? {
            return self.follow(at, renewing, stopped).await;
        }
        let mut result = self.open_target().await;
        if result.is_ok() {
            say("the target was closed by an earlier move, and is open again");
            result = self.follow(at, renewing, stopped).await;
        }
        if self.moving.get() == Move::Done {
            return result;
        }
        // A second command may have switched the clients, and the source may have been shut down since.
        if !self.is_switching && !self.was_source_closed {
            match alarm::retry(&self.source, || alarm::is_raised(&self.source, MOVED)).await {
                Ok(false) => {}
                Ok(true) => {
                    say("the target stays open, because another command has closed the source");
                    return result;
                }
                Err(error) => {
                    say("the target stays open: unless the clients have moved there, keep them away from it");
                    return Err(error);
                }
            }
        }
        let closed = alarm::restore(&self.target, MOVED, true).await;
        say(match closed {
            Ok(()) => "the target is closed again",
            Err(_) => "the target could not be closed again, and may take writes: keep clients away from it",
        });
        result.and(closed)
    }

    async fn open_target(&self) -> Result<(), ClientError> {
        alarm::set(&self.target, MOVED, false).await?;
        if self.was_source_closed && !alarm::is_raised(&self.source, MOVED).await? {
            return Err(same_cluster());
        }
        Ok(())
    }

    async fn follow(
        &self,
        at: i64,
        mut renewing: JoinHandle<ClientError>,
        mut stopped: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), ClientError> {
        let applied = watch::Sender::new(at);
        let mut aligning = pin!(self.leases.keep_aligned(applied.subscribe()));
        let mut progress = Progress::default();
        let mut reported: Option<Instant> = None;
        let mut full_at = None;
        let mut full_retries = 0;
        loop {
            let ended = tokio::select! {
                ended = self.session(&applied, &mut progress) => ended,
                error = &mut aligning => return self.break_off(Err(error)).await,
                error = &mut renewing => {
                    let error = error.unwrap_or_else(|panic| ClientError::Input(panic.to_string()));
                    return self.break_off(Err(error)).await;
                }
                () = &mut stopped => {
                    let at = *applied.borrow();
                    if self.moving.get() != Move::Done {
                        say(&format!("stopped at revision {at}; the same command goes on from there"));
                    }
                    return self.break_off(Ok(())).await;
                }
            };
            match ended {
                _ if self.moving.get() == Move::Done => return Ok(()),
                Err(error) if may_pass(&error) => {
                    if reported.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
                        say(&format!("{error}; trying until it works"));
                        reported = Some(Instant::now());
                    }
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    self.target.start_over();
                }
                Err(error) if error.says(compaction::FULL) => {
                    let at = *applied.borrow();
                    full_retries = if full_at.replace(at) == Some(at) { full_retries + 1 } else { 1 };
                    if full_retries > MAX_FULL_RETRIES {
                        return Err(compaction::full(&self.target));
                    }
                    self.compact(at).await;
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                ended => return ended,
            }
        }
    }

    /// Compacts the target cluster as far as the source cluster is compacted. Errors are ignored: the code
    /// that copies revisions reports an unreachable server, and the next call of this function tries again.
    async fn compact(&self, applied: i64) {
        let _ = self.compaction.follow(&self.source, &self.target, applied).await;
    }

    /// Ends the command early. Returns `result`, or success if the clients have already switched to the
    /// target. If the switch is in progress, it is rolled back.
    async fn break_off(&self, result: Result<(), ClientError>) -> Result<(), ClientError> {
        match self.moving.get() {
            Move::NotBegun => result,
            Move::Closing | Move::Begun => {
                say(&switch::roll_back(self).await);
                result
            }
            Move::Done => Ok(()),
        }
    }

    /// Copies revisions until the clients have switched to the target cluster, or an error occurs.
    async fn session(
        &self,
        applied: &watch::Sender<i64>,
        progress: &mut Progress,
    ) -> Result<(), ClientError> {
        let at = revision(&self.target).await?;
        let clusters = [self.source.clone(), self.target.clone()];
        let known = *applied.borrow();
        copy::check_copied(&clusters, known, at).await?;
        let connection = self.target.connect().await?;
        let (sender, mut changes) = mpsc::channel(MAX_READ);
        let mut reading = JoinSet::new();
        reading.spawn(source::read(self.source.clone(), at + 1, sender));
        if !self.may_open {
            let (sender, checked) = mpsc::channel(MAX_READ);
            let unchecked = std::mem::replace(&mut changes, checked);
            reading.spawn(protection::guard(self.source.clone(), self.target.clone(), unchecked, sender));
        }
        let mut copier = Copier::new(clusters, connection, Arc::clone(&self.leases), at, applied.clone());
        let ended = self.copy(&mut copier, &mut changes, progress).await;
        reading.abort_all();
        match (copier.end().await, ended) {
            // Both the clients' switch to the target and the copier have failed. Print the copier's error,
            // and return the switch's error. The switch is not retried: the clients are still at the source,
            // and the operator decides what to do.
            (Err(cause), Err(error @ ClientError::Explained(..))) => {
                say(&cause.to_string());
                Err(error)
            }
            (written, ended) => written.and(ended),
        }
    }

    async fn copy(
        &self,
        copier: &mut Copier,
        changes: &mut Changes,
        progress: &mut Progress,
    ) -> Result<(), ClientError> {
        let observing = self.observe(copier.applied(), progress);
        tokio::select! {
            copied = copier.copy_until(i64::MAX, changes) => copied?,
            () = observing => {}
        }
        switch::switch(self, copier, changes).await
    }

    /// Watches the lag, and compacts the target. Returns when it is time for the switch, so never without
    /// `--switch`.
    async fn observe(&self, applied: watch::Receiver<i64>, progress: &mut Progress) {
        let applied = || *applied.borrow();
        let mut check = tokio::time::interval(CHECK_INTERVAL);
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut was_level = false;
        // The target cluster counts as caught up once it reaches this revision. It is set to the source's
        // revision when the lag first is small.
        let mut goal = None;
        loop {
            check.tick().await;
            self.compact(applied()).await;
            // Ignore an error here: if the source is unreachable, the task that reads the source's changes
            // reports the error.
            let Ok(newest) = revision(&self.source).await else { continue };
            if !progress.observe(Sample::now(newest, applied())).is_small() {
                continue;
            }
            if self.is_switching {
                return;
            }
            let goal = *goal.get_or_insert(newest);
            if applied() >= goal && !std::mem::replace(&mut was_level, true) {
                say(&format!(
                    "the target has caught up with the source at revision {goal}, and follows it; the same command with \
                     --switch moves the clients"
                ));
            }
        }
    }
}

/// Returns the smallest key that sorts after `key`.
fn after(key: &Bytes) -> Bytes {
    [&key[..], b"\0"].concat().into()
}
