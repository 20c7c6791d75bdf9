//! Copies in rounds. A round reads the state of the copies, then the groups' positions in the source, and
//! then the source's end offsets. It copies records for a while, and the positions last. In this order,
//! neither a copy nor a position is past the source's end unless the source has lost records.
//!
//! A failure holds up only its partition, topic or group, and the next round tries again.

mod groups;
mod records;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_client::Client;
use quorate_kafka::messages::metadata;
use quorate_kafka_client::{Brokers, addresses};

use crate::failure::{Failure, Result};
use crate::partition::Partition;
use crate::properties::Security;
use crate::report::{Key, Report};

/// A round copies records for `COPY_FACTOR` times as long as it has taken to prepare, within these bounds.
const COPY_FACTOR: u32 = 4;
const MIN_COPY_TIME: Duration = Duration::from_secs(2);
const MAX_COPY_TIME: Duration = Duration::from_secs(20);

/// The interval at which settings are read again, and at which unchanged positions are sent again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Continuous,
    /// Rounds end as soon as they have caught up, and wait once for each group's transactional commits.
    Once,
    /// Like `Once`, but every round waits for transactional commits.
    Switch,
}

pub struct Options {
    /// See [`is_selected`](crate::topic::is_selected).
    pub patterns: Vec<String>,
    pub mode: Mode,
    pub accepts_loss: bool,
    /// The consumer groups that have moved here, as patterns like those of topics. Unless the mode is
    /// `Continuous`, any other group fails if it has committed another position here than in the source.
    pub moved_groups: Vec<String>,
}

pub struct Follower {
    client: Client,
    source: Brokers,
    options: Options,
    refreshed: Instant,
    /// The settings that each topic was last given.
    settings: BTreeMap<String, BTreeMap<String, String>>,
    /// The leader against which each partition is verified.
    verified: BTreeMap<Key, Leader>,
    groups: BTreeMap<String, groups::Group>,
    /// The groups that have been read while no transaction held their offsets.
    stable_groups: BTreeSet<String>,
}

/// A broker's id, and its leader epoch.
type Leader = (i32, i32);

/// A partition during one round.
struct Task {
    key: Key,
    topic: String,
    /// The topic's id in the source.
    uuid: u128,
    leader: Leader,
    state: Partition,
    /// False after the switch, when only positions are copied.
    is_followed: bool,
    /// The copy's last stable offset when the round began.
    stable_offset: i64,
    /// The source's end offset when the round began.
    goal: Option<i64>,
    /// Another follower has appended to the copy in this round.
    is_overtaken: bool,
    failure: Option<Failure>,
}

impl Follower {
    /// # Errors
    /// Fails if `brokers` is not a list of addresses, or if the files for TLS cannot be used.
    pub fn new(client: Client, brokers: &str, security: Security, options: Options) -> Result<Follower> {
        let bootstrap =
            addresses(brokers).ok_or_else(|| Failure::permanent("--from takes HOST:PORT[,HOST:PORT...]"))?;
        Ok(Follower {
            client,
            source: Brokers::new("quorate-follow", bootstrap, security)?,
            options,
            refreshed: Instant::now(),
            settings: BTreeMap::new(),
            verified: BTreeMap::new(),
            groups: BTreeMap::new(),
            stable_groups: BTreeSet::new(),
        })
    }

    /// # Errors
    /// Fails if one of the clusters cannot be used at all. The report has all other failures.
    pub async fn round(&mut self) -> Result<Report> {
        let began = Instant::now();
        let is_refresh =
            self.options.mode != Mode::Continuous || self.refreshed.elapsed() >= REFRESH_INTERVAL;
        if is_refresh {
            self.refreshed = began;
        }
        let verified = std::mem::take(&mut self.verified);
        let mut report = Report::default();
        let metadata = self.source.metadata(&metadata::Request::default()).await?;
        let mut by_leader: BTreeMap<i32, Vec<Task>> = BTreeMap::new();
        for mut task in self.prepare(&metadata, is_refresh, &mut report).await? {
            task.state.is_verified = !task.is_followed || verified.get(&task.key) == Some(&task.leader);
            by_leader.entry(task.leader.0).or_default().push(task);
        }
        self.read_groups(&metadata, &mut report).await;
        let time = (began.elapsed() * COPY_FACTOR).clamp(MIN_COPY_TIME, MAX_COPY_TIME);
        join_all(by_leader.iter_mut().map(|(broker, tasks)| self.copy_from(*broker, tasks, time))).await;
        for task in by_leader.into_values().flatten() {
            self.record(task, &mut report);
        }
        self.write_groups(is_refresh, &mut report).await;
        Ok(report)
    }

    /// Limits the following rounds to these topics.
    pub fn restrict(&mut self, names: Vec<String>) {
        self.options.patterns = names;
    }

    fn record(&mut self, task: Task, report: &mut Report) {
        let Task { key, state, goal, .. } = task;
        report.source_ends.extend(goal.map(|end| (key, end)));
        if let Some(topic) = report.topics.get_mut(&task.topic) {
            topic.lag = topic.lag.filter(|_| goal.is_some()).map(|lag| lag.saturating_add(state.lag()));
            topic.is_unstable |= task.is_followed && Some(task.stable_offset) != goal;
        }
        let subject = format!("topic {}", task.topic);
        match task.failure {
            Some(failure) if failure.is_permanent => {
                report.failures.insert(failure.about(format!("{subject}, partition {}", key.1)));
            }
            Some(failure) => _ = report.failures.insert(failure.about(subject)),
            None if state.is_verified => {
                self.verified.insert(key, task.leader);
                report.copied_ends.insert(key, state.cursor.end_offset);
            }
            None => {}
        }
    }
}
