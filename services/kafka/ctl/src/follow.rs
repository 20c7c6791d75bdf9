//! `quorate topic follow`: runs the rounds of a [`Follower`], shows the lag, and ends as the flags say.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use quorate_api::proto::etcdserverpb::AuthStatusRequest;
use quorate_api::proto::quorate as pb;
use quorate_cli::output::with_commas;
use quorate_cli::{Context, counted, escaped, interrupted};
use quorate_client::ClientError;
use quorate_kafka_transfer::properties::{self, Security};
use quorate_kafka_transfer::report::{Goal, Report};
use quorate_kafka_transfer::{Failure, Follower, Mode, Options};
use serde_json::json;
use tokio::time::{sleep, timeout};

const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const MIN_ROUND_TIME: Duration = Duration::from_millis(500);

/// The interval at which the lag and lasting failures are printed.
const PRINT_INTERVAL: Duration = Duration::from_secs(10);

/// Copy topics from a running Kafka with the same offsets, their settings and the groups' positions
///
/// It runs until it is interrupted, and resumes when it is started again. Consumers can move here at any
/// time; producers are refused until --switch. The source must be Kafka 3.1 or later, or Quorate. Nothing is
/// written to it.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Follow {
    /// Names, or prefixes such as 'shop.*'. The default is all topics that do not begin with __
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Brokers of the source, as HOST:PORT with commas between them
    #[arg(long, value_name = "BROKERS")]
    from: String,
    /// A properties file of a Kafka client, for TLS and SASL
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,
    /// Exit once the records and positions that the source has now are here
    #[arg(long, conflicts_with = "switch")]
    once: bool,
    /// Once the source is quiet and all is copied, open the topics to producers for good, and exit. Stop the
    /// source's producers first: what they write later is not copied
    #[arg(long)]
    switch: bool,
    /// For --switch: how long the source's topics and positions must not have changed
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    quiet_seconds: u32,
    /// A group that has moved here already, or a prefix such as 'shop.*'. It keeps the positions that it has
    /// committed here. --once and --switch fail if those of any other group differ from the source's. Can be
    /// repeated
    #[arg(long, value_name = "GROUP")]
    moved: Vec<String>,
    /// Go on if the source has deleted records or tombstones before they were copied
    #[arg(long)]
    accept_loss: bool,
    /// Copy from a source that needs a login although authentication is off here, so that every client can
    /// read the topics
    #[arg(long)]
    accept_open_target: bool,
}

fn error(failure: &Failure) -> ClientError {
    ClientError::Input(escaped(&failure.message))
}

/// Awaits a round. If it takes long, as when a broker hangs, says that the printed lag is outdated.
async fn with_notices<T>(round: impl Future<Output = T>) -> T {
    let began = Instant::now();
    let mut round = std::pin::pin!(round);
    loop {
        match timeout(PRINT_INTERVAL, &mut round).await {
            Ok(result) => return result,
            Err(_) => {
                eprintln!("lag unknown: a round of copying has run for {} s", began.elapsed().as_secs())
            }
        }
    }
}

impl Follow {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let limit = context.client.whole_timeout().filter(|_| self.mode() != Mode::Continuous);
        let context = context.with_default_timeout(CALL_TIMEOUT);
        let unfinished = |why: &str| Err(ClientError::Input(format!("{why}; the same command resumes")));
        tokio::select! {
            result = timeout(limit.unwrap_or(Duration::MAX), Box::pin(self.follow(&context))) => {
                result.unwrap_or_else(|_| unfinished("this is not done within --command-timeout"))
            }
            () = interrupted() => match self.mode() {
                Mode::Continuous => Ok(()),
                Mode::Once | Mode::Switch => unfinished("interrupted"),
            },
        }
    }

    fn mode(&self) -> Mode {
        match (self.once, self.switch) {
            (true, _) => Mode::Once,
            (_, true) => Mode::Switch,
            _ => Mode::Continuous,
        }
    }

    fn security(&self) -> Result<Security, ClientError> {
        let Some(path) = &self.from_config else { return Ok(Security::default()) };
        let what = path.display().to_string();
        let text = std::fs::read(path).map_err(|error| ClientError::Io { what: what.clone(), error })?;
        properties::parse(&String::from_utf8_lossy(&text))
            .map_err(|why| ClientError::Input(format!("{what}: {why}")))
    }

    /// Fails if the source is reached with a login, and the clients of this cluster need none.
    async fn check_protection(&self, context: &Context, source: &Security) -> Result<(), ClientError> {
        let has_certificate = source.tls.as_ref().is_some_and(|tls| tls.certificate.is_some());
        let has_login = source.login.is_some() || has_certificate;
        if !has_login || self.accept_open_target || context.client.read(&AuthStatusRequest {}).await?.enabled
        {
            return Ok(());
        }
        Err(ClientError::Input(
            "the source is reached with a login, and this cluster has authentication off, so every client \
             could read the copies: turn it on, or add --accept-open-target; nothing was copied"
                .into(),
        ))
    }

    async fn follow(&self, context: &Context) -> Result<(), ClientError> {
        let mode = self.mode();
        let options = Options {
            patterns: self.topics.clone(),
            mode,
            accepts_loss: self.accept_loss,
            moved_groups: self.moved.clone(),
        };
        let security = self.security()?;
        self.check_protection(context, &security).await?;
        let follower = Follower::new(context.client.clone(), &self.from, security, options);
        let mut follower = follower.map_err(|it| error(&it))?;
        let clock = Instant::now();
        let mut progress = Progress::default();
        let mut goal = Goal::default();
        let mut is_switched = false;
        loop {
            let began = clock.elapsed();
            let is_first = progress.printed.is_none();
            let report = match with_notices(follower.round()).await {
                Ok(report) => report,
                Err(failure) if is_first => return Err(error(&failure)),
                Err(failure) => Report { failures: [failure].into(), ..Report::default() },
            };
            let permanent = Vec::from_iter(
                report.failures.iter().filter(|it| it.is_permanent).map(|it| escaped(&it.message)),
            );
            if !permanent.is_empty() && (mode != Mode::Continuous || is_first && report.topics.is_empty()) {
                return Err(ClientError::Input(permanent.join("\n  ")));
            }
            let round_ms = began.as_millis() as u64..clock.elapsed().as_millis() as u64;
            let is_waiting = mode == Mode::Switch && !is_switched;
            let quiet_ms = u64::from(self.quiet_seconds) * 1000;
            let obstacle = if is_waiting { goal.obstacle(&report, round_ms, quiet_ms) } else { None };
            progress.print(&report, obstacle.as_deref());
            if is_waiting && obstacle.is_none() {
                for name in report.topics.keys() {
                    context
                        .client
                        .read(&pb::TopicUnfollowRequest { name: name.clone(), is_complete: true })
                        .await?;
                }
                // One more round finds any record that has reached the source meanwhile.
                follower.restrict(report.topics.keys().cloned().collect());
                is_switched = true;
            } else if (is_switched || mode == Mode::Once) && goal.has_caught_up(&report) {
                return show(context, &report, is_switched);
            }
            sleep((began + MIN_ROUND_TIME).saturating_sub(clock.elapsed())).await;
        }
    }
}

/// What has been printed to standard error.
#[derive(Default)]
struct Progress {
    printed: Option<Instant>,
    failures: BTreeSet<Failure>,
}

impl Progress {
    fn print(&mut self, report: &Report, obstacle: Option<&str>) {
        let is_due = self.printed.is_none_or(|time| time.elapsed() >= PRINT_INTERVAL);
        if is_due {
            *self = Progress { printed: Some(Instant::now()), failures: BTreeSet::new() };
        }
        report.warnings.iter().for_each(|warning| eprintln!("warning: {}", escaped(warning)));
        for failure in report.failures.iter().filter(|it| self.failures.insert((*it).clone())) {
            eprintln!(
                "{}: {}",
                if failure.is_permanent { "stopped" } else { "retrying" },
                escaped(&failure.message)
            );
        }
        let worst = report.topics.iter().max_by_key(|(_, it)| it.lag);
        let Some((worst, _)) = worst.filter(|_| is_due) else { return };
        let lag = match report.topics.values().try_fold(0, |sum: u64, it| Some(sum.saturating_add(it.lag?))) {
            None => "unknown".into(),
            Some(0) => "0".into(),
            Some(lag) => format!("{lag} (most in {worst})"),
        };
        let topics = counted(report.topics.len() as u64, "topic");
        let groups = counted(report.groups.len() as u64, "group");
        let behind = report.groups.values().filter(|it| it.lag > 0).count();
        let waiting = obstacle.map(|why| format!("; waiting: {}", escaped(why))).unwrap_or_default();
        eprintln!("{topics}, lag {lag}; {groups}, {behind} behind the source{waiting}");
    }
}

fn show(context: &Context, report: &Report, is_switched: bool) -> Result<(), ClientError> {
    let topics = report.topics.iter().map(|(name, it)| {
        let row = vec![name.clone(), it.partitions.to_string(), it.lag.unwrap_or(0).to_string()];
        (row, json!({ "name": name, "partitions": it.partitions, "lag": it.lag }))
    });
    let (rows, topics): (Vec<_>, Vec<_>) = topics.unzip();
    let mut text = context.output.rows(&["TOPIC", "PARTITIONS", "LAG"], &rows, with_commas);
    let groups = report.groups.iter().map(|(name, it)| {
        let positions = match (it.is_kept, it.is_local) {
            (true, _) => "moved, not copied",
            (_, true) => "committed here",
            _ => "copied",
        };
        let row = vec![escaped(name), positions.into(), it.lag.to_string()];
        (row, json!({ "name": name, "is_local": it.is_local, "is_kept": it.is_kept, "lag": it.lag }))
    });
    let (rows, groups): (Vec<_>, Vec<_>) = groups.unzip();
    if !rows.is_empty() {
        text += &format!(
            "\n{}",
            context.output.rows(&["GROUP", "POSITIONS", "BEHIND SOURCE"], &rows, with_commas)
        );
    }
    if is_switched {
        text += "\nThe topics now take producers; later writes to the source are not copied\n";
    }
    context
        .output
        .show_value(&json!({ "topics": topics, "groups": groups, "is_switched": is_switched }), &text)
}
