//! Tests rolling upgrades: the members of a cluster change their release, one by one and under load.
//!
//! Three members are upgraded from an old release to a new one, downgraded, and upgraded again; then the
//! cluster's level is raised, and the cluster must refuse the old release. An *exchange* restarts one member
//! with the other release. After each exchange of the first upgrade and of the downgrade, the test adds a
//! keyspace and kills the leader. During the first upgrade, it also makes a member of each running release
//! the leader in turn, and that leader must restore a member whose disk was wiped. While a member is down,
//! the other two must accept a write. This shows that their releases understand each other, since otherwise
//! they would not form a majority.

use std::path::{Path, PathBuf};
use std::time::Instant;

use quorate_api::proto::etcdserverpb as pb;
use quorate_checker::Violation;
use tokio::runtime::Runtime;

use crate::chaos::{self, Progress, Report};
use crate::{Cluster, TIMEOUT, raw, records, wait_until, wipe};

struct Upgrade<'a> {
    cluster: &'a mut Cluster,
    runtime: &'a Runtime,
    progress: &'a Progress<'a>,
    /// For each member, the path of the release binary that it currently runs.
    releases: Vec<PathBuf>,
    keyspaces: Vec<String>,
    steps: usize,
}

/// Upgrades a cluster from the release `old` to `new`, downgrades it, and upgrades it again, one member at a
/// time. Then checks everything that was written meanwhile.
///
/// # Errors
/// Returns the first violation that the checks find.
pub fn run(
    cluster: &mut Cluster,
    old: &Path,
    new: &Path,
    records: Vec<records::Record>,
) -> Result<Report, Violation> {
    chaos::run_while(cluster, records, 6, |cluster, runtime, progress| {
        let releases = vec![old.to_owned(); cluster.len()];
        let mut upgrade = Upgrade { cluster, runtime, progress, releases, keyspaces: Vec::new(), steps: 0 };
        upgrade.hold(true);
        let old_level = upgrade.levels()[0].1;
        for at in [2, 0, 1] {
            upgrade.exchange(at, new);
            upgrade.add_keyspace(at);
            upgrade.try_everything();
        }
        for at in [0, 2, 1] {
            upgrade.exchange(at, old);
            upgrade.kill_leader();
            upgrade.add_keyspace(at);
        }
        for at in [1, 2, 0] {
            upgrade.exchange(at, new);
        }
        upgrade.raise(old, old_level, new);
        upgrade.compare_keyspaces();
    })
}

impl Upgrade<'_> {
    /// Waits until the load has advanced by another 5% of the records that it has to write, up to 95%.
    fn advance_load(&mut self) {
        self.steps += 1;
        self.progress.reaches((self.steps * 5).min(95));
    }

    fn exchange(&mut self, at: usize, release: &Path) {
        self.advance_load();
        self.cluster.stop(at);
        // Allow three attempts: a member may still forward a write to the leader that has just stopped.
        self.write("while one member is away", 3);
        self.cluster.set_binary(at, release);
        self.releases[at] = release.to_owned();
        self.cluster.restart(at);
        self.write("after an exchange", 1);
    }

    fn write(&self, when: &str, attempts: usize) {
        let at = (0..self.cluster.len()).find(|&at| self.cluster.runs(at)).expect("two members run");
        let value = bytes::Bytes::copy_from_slice(when.as_bytes());
        let put = pb::PutRequest { key: "upgrade".into(), value, ..Default::default() };
        let endpoint = self.cluster.endpoint(at);
        let write = || self.runtime.block_on(async { raw::at(&endpoint).call(put.clone()).await });
        let errors: Vec<_> = (0..attempts).map_while(|_| write().err()).collect();
        assert!(errors.len() < attempts, "no majority {when}: {errors:?}: {}", self.cluster.post_mortem());
    }

    fn kill_leader(&mut self) {
        let leader = self.runtime.block_on(self.cluster.leader());
        self.cluster.kill(leader);
        self.runtime.block_on(self.cluster.leader());
        self.cluster.restart(leader);
    }

    /// Kills the leader. Then, for each running release, makes a member of that release the leader, wipes
    /// another member's disk, and waits until that member votes again.
    fn try_everything(&mut self) {
        self.kill_leader();
        let mut releases = self.releases.clone();
        releases.sort();
        releases.dedup();
        for release in releases {
            self.advance_load();
            let leader = self.releases.iter().position(|of| *of == release).expect("it has a member");
            let emptied = (leader + 1 + self.steps % 2) % self.cluster.len();
            self.lead(leader);
            self.cluster.kill(emptied);
            std::fs::remove_dir_all(self.cluster.data_dir(emptied)).expect("a directory");
            self.cluster.launch_with(emptied, &["--replace-lost-disk"]);
            self.cluster.await_ready(emptied);
            let vote = wipe::all_vote(self.cluster, leader, emptied);
            self.runtime.block_on(vote).unwrap_or_else(|why| panic!("{why}"));
        }
    }

    /// Transfers the leadership to a member.
    fn lead(&self, to: usize) {
        let begun = Instant::now();
        loop {
            let leader = self.runtime.block_on(self.cluster.leader());
            if leader == to {
                return;
            }
            assert!(begun.elapsed() < TIMEOUT, "m{to} does not lead: {}", self.cluster.post_mortem());
            let status = self.runtime.block_on(raw::status(&self.cluster.endpoint(to)));
            let target_id = status.and_then(|status| status.header).map_or(0, |header| header.member_id);
            let (endpoint, request) = (self.cluster.endpoint(leader), pb::MoveLeaderRequest { target_id });
            // The call fails if another leader has been elected meanwhile. The loop then tries again.
            let _ = self.runtime.block_on(async { raw::at(&endpoint).call(request).await });
        }
    }

    /// Runs a client command against member `at`, using that member's binary, and repeats it until it
    /// succeeds.
    fn command(&self, at: usize, words: &[&str]) -> String {
        self.cluster.retry(&[at], words, TIMEOUT)
    }

    fn add_keyspace(&mut self, at: usize) {
        let name = format!("k{}", self.keyspaces.len());
        let exists = || {
            let output = self.cluster.run(&[at], &["keyspace", "create", &name]);
            output.status.success() || String::from_utf8_lossy(&output.stderr).contains("already exists")
        };
        wait_until!(exists(), TIMEOUT, "{name} is not created: {}", self.cluster.post_mortem());
        self.command(at, &["put", "name", &name, "--keyspace", &name]);
        self.keyspaces.push(name);
    }

    fn compare_keyspaces(&self) {
        for name in &self.keyspaces {
            for at in 0..self.cluster.len() {
                assert_eq!(self.command(at, &["get", "name", "--keyspace", name]), format!("name\n{name}\n"));
            }
        }
    }

    /// Keeps the cluster from raising its level if `hold` is true, and otherwise allows that again.
    fn hold(&self, hold: bool) {
        match hold {
            true => self.command(0, &["downgrade", "enable", "3.6"]),
            false => self.command(0, &["downgrade", "cancel"]),
        };
    }

    /// Returns the current cluster level and the highest supported level of each member that answers.
    fn levels(&self) -> Vec<(u32, u32)> {
        let status = |at| self.runtime.block_on(raw::status(&self.cluster.endpoint(at)));
        let level = |status: pb::StatusResponse| (status.level, status.max_level);
        (0..self.cluster.len()).filter_map(status).map(level).collect()
    }

    /// Lets the cluster reach the highest level of the new release, after which the old release is refused.
    fn raise(&mut self, old: &Path, old_level: u32, new: &Path) {
        let held = self.levels();
        let is_held = |&(level, max): &(u32, u32)| level <= old_level && old_level < max;
        assert!(held.iter().all(is_held), "it was raised too early: {held:?}");
        self.hold(false);
        wait_until!(
            self.levels().iter().all(|(level, max)| level == max),
            TIMEOUT,
            "it is not raised: {:?}",
            self.levels()
        );
        self.cluster.stop(0);
        self.cluster.set_binary(0, old);
        self.cluster.launch(0);
        assert_eq!(self.cluster.member_mut(0).ends().code(), Some(1), "the old release starts");
        self.cluster.set_binary(0, new);
        self.cluster.restart(0);
        self.kill_leader();
    }
}
