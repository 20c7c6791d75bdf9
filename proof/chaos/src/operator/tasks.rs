//! The table of the operator's tasks. The seed draws their flags.

use std::collections::BTreeSet;

use quorate_harness::{Cluster, Setup, TIMEOUT};
use serde_json::Value;

use super::desk::{Desk, Session};
use super::model::Fact;
use crate::faults::Target;
use crate::testbed::{RECOVERY_TIMEOUT, Testbed, answer, list};
use crate::{MEMBERS, Result, retry};

type Prepare = fn(&mut Desk, &Testbed, String, Target) -> Result<Box<dyn Job>>;

#[derive(Debug)]
pub struct Task {
    pub name: &'static str,
    pub description: &'static str,
    pub(super) prepare: Prepare,
}

pub static TASKS: &[Task] = &[
    Task {
        name: "trash",
        description: "deletes a keyspace, and takes it back, creates it anew, or both",
        prepare: Trash::prepare,
    },
    Task {
        name: "backup",
        description: "saves a keyspace, prunes, deletes it and restores it",
        prepare: Backup::prepare,
    },
    Task { name: "revoke", description: "grants a user a right, and withdraws it", prepare: Revoke::prepare },
    Task {
        name: "rotate",
        description: "rotates an application's login, and restores an older backup",
        prepare: Rotate::prepare,
    },
    Task { name: "move", description: "moves a keyspace", prepare: Move::prepare },
    Task {
        name: "erasure",
        description: "converts all blocks to a code, and back",
        prepare: Erasure::prepare,
    },
    Task {
        name: "rebuild",
        description: "loses another cluster, saves its empty successor, and prunes",
        prepare: Rebuild::prepare,
    },
];

/// A task that has been prepared.
pub(super) trait Job {
    /// Runs during the fault, so that every step may fail.
    fn act(&mut self, desk: &mut Desk, testbed: &Testbed);

    fn complete(self: Box<Self>, desk: &mut Desk, testbed: &Testbed) -> Result<()>;
}

const EXISTS: &str = "already";
const ABSENT: &str = "not found";
/// No error has this text.
const NEVER: &str = "\0";

/// A keyspace with keys, and `root`'s connections.
struct Subject {
    name: String,
    root: Session,
}

impl Subject {
    /// Creates a keyspace of which the target and its peer are a majority.
    fn create(desk: &mut Desk, testbed: &Testbed, name: String, target: Target) -> Result<Subject> {
        desk.insist(testbed, &format!("keyspace create {name} --replicas 3"), EXISTS)?;
        desk.record(Fact::Created { keyspace: name.clone() });
        let members = format!("m{} m{} m{}", target.member, target.peer, desk.first);
        desk.insist(testbed, &format!("keyspace move {name} {members}"), NEVER)?;
        let root = desk.as_root(testbed);
        desk.write(&root, &name)?;
        Ok(Subject { name, root })
    }

    fn delete(&self, desk: &mut Desk, testbed: &Testbed) -> Result<()> {
        desk.insist(testbed, &format!("keyspace delete {}", self.name), ABSENT)?;
        desk.record(Fact::Deleted { keyspace: self.name.clone() });
        Ok(())
    }

    fn check(&self, desk: &mut Desk) -> Result<()> {
        desk.read(&self.root, &self.name)?;
        desk.write(&self.root, &self.name)
    }

    /// Checks the keyspace a last time, and removes it, so that a long run does not grow.
    fn finish(self, desk: &mut Desk, testbed: &Testbed) -> Result<()> {
        self.check(desk)?;
        desk.probe(&desk.as_stranger(testbed), &self.name);
        self.delete(desk, testbed)?;
        desk.probe(&self.root, &self.name);
        desk.insist(testbed, "trash empty --all", NEVER).map(drop)
    }
}

struct Trash(Subject);

impl Trash {
    fn prepare(desk: &mut Desk, testbed: &Testbed, name: String, target: Target) -> Result<Box<dyn Job>> {
        desk.insist(testbed, "trash retention 1h", NEVER)?;
        Ok(Box::new(Trash(Subject::create(desk, testbed, name, target)?)))
    }
}

impl Job for Trash {
    fn act(&mut self, desk: &mut Desk, testbed: &Testbed) {
        let Subject { name, root } = &self.0;
        if desk.attempt(testbed, &format!("keyspace delete {name}")).is_ok() {
            desk.record(Fact::Deleted { keyspace: name.clone() });
        }
        desk.probe(root, name);
    }

    fn complete(self: Box<Self>, desk: &mut Desk, testbed: &Testbed) -> Result<()> {
        let keyspace = self.0.name.clone();
        self.0.delete(desk, testbed)?;
        let [is_recreated, is_restored] = desk.choose(&[[false, true], [true, false], [true, true]]);
        if is_recreated {
            desk.insist(testbed, &format!("keyspace create {keyspace}"), EXISTS)?;
            desk.record(Fact::Created { keyspace: keyspace.clone() });
            self.0.check(desk)?;
        }
        if is_restored {
            let flag = if is_recreated { " --replace" } else { "" };
            desk.insist(testbed, &format!("trash restore keyspace/{keyspace}{flag}"), NEVER)?;
            desk.record(Fact::Undeleted { keyspace });
        }
        self.0.finish(desk, testbed)
    }
}

fn folder(testbed: &Testbed, name: &str) -> String {
    testbed.cluster.home().join(name).display().to_string()
}

fn record_run(desk: &mut Desk, saved: &Value, keyspace: &str, series: &str) -> Result<String> {
    let run = saved["run"].as_str().ok_or("a backup has named no run")?.to_owned();
    desk.record(Fact::Saved { keyspace: keyspace.into(), run: run.clone(), series: series.into() });
    Ok(run)
}

/// All runs are in one folder.
fn prune(desk: &mut Desk, testbed: &Testbed) -> Result<()> {
    let rule = desk.choose(&["--keep 1", "--keep 1", "--keep 2", "--keep-days 0 --keep 1"]);
    desk.attempt(testbed, &format!("backup prune {} {rule}", folder(testbed, "backups")))?;
    let runs = desk.attempt(testbed, &format!("backup list {}", folder(testbed, "backups")))?;
    let kept: BTreeSet<String> =
        list(&runs["runs"]).filter_map(|run| Some(run["run"].as_str()?.into())).collect();
    desk.record(Fact::Pruned { kept });
    Ok(())
}

struct Backup {
    subject: Subject,
    /// The flag `--only`, or nothing for the whole cluster.
    only: String,
    run: Option<String>,
}

impl Backup {
    fn prepare(desk: &mut Desk, testbed: &Testbed, name: String, target: Target) -> Result<Box<dyn Job>> {
        let only = if desk.random.percent(50) { format!(" --only keyspace/{name}") } else { String::new() };
        Ok(Box::new(Backup { subject: Subject::create(desk, testbed, name, target)?, only, run: None }))
    }

    fn save(&self, desk: &mut Desk, testbed: &Testbed) -> Result<String> {
        let saved = desk.attempt(testbed, &format!("backup {}{}", folder(testbed, "backups"), self.only))?;
        record_run(desk, &saved, &self.subject.name, &format!("the cluster{}", self.only))
    }
}

impl Job for Backup {
    fn act(&mut self, desk: &mut Desk, testbed: &Testbed) {
        self.run = self.save(desk, testbed).ok();
        desk.probe(&self.subject.root, &self.subject.name);
    }

    fn complete(mut self: Box<Self>, desk: &mut Desk, testbed: &Testbed) -> Result<()> {
        let run = self.run.take().map_or_else(|| retry(TIMEOUT, || self.save(desk, testbed)), Ok)?;
        prune(desk, testbed)?;
        desk.insist(testbed, &format!("backup verify {} --run {run}", folder(testbed, "backups")), NEVER)?;
        self.subject.check(desk)?;
        self.subject.delete(desk, testbed)?;
        let mut line = format!(
            "restore {} --run {run} --only keyspace/{}",
            folder(testbed, "backups"),
            self.subject.name
        );
        if desk.random.percent(25) {
            self.subject.name += "-copy";
            line += &format!(" --as {}", self.subject.name);
        }
        desk.insist(testbed, &line, NEVER)?;
        desk.record(Fact::Restored { run, keyspace: self.subject.name.clone() });
        self.subject.finish(desk, testbed)
    }
}

struct Revoke {
    subject: Subject,
    user: Session,
    line: String,
    /// The error of `line` if it has already taken effect.
    done: &'static str,
}

impl Revoke {
    /// The user and its role have the keyspace's name.
    fn prepare(desk: &mut Desk, testbed: &Testbed, name: String, target: Target) -> Result<Box<dyn Job>> {
        let subject = Subject::create(desk, testbed, name.clone(), target)?;
        let steps = [
            "user add @:secret",
            "role add @",
            "role grant-permission @ readwrite operator/ --prefix",
            "user grant-role @ @",
        ];
        for line in steps {
            desk.insist(testbed, &line.replace('@', &name), EXISTS)?;
        }
        let user = retry(TIMEOUT, || desk.log_in(testbed, &name, "secret"))?;
        desk.write(&user, &name)?;
        desk.read(&user, &name)?;
        let (line, done) = desk.choose(&[
            ("user delete @", ABSENT),
            ("user revoke-role @ @", "not granted"),
            ("role delete @", ABSENT),
            ("role revoke-permission @ operator/ --prefix", "not granted"),
        ]);
        Ok(Box::new(Revoke { subject, user, line: line.replace('@', &name), done }))
    }
}

impl Job for Revoke {
    fn act(&mut self, desk: &mut Desk, testbed: &Testbed) {
        if desk.attempt(testbed, &self.line).is_ok() {
            desk.record(Fact::Withdrawn { login: self.subject.name.clone() });
        }
        desk.probe(&self.user, &self.subject.name);
    }

    fn complete(self: Box<Self>, desk: &mut Desk, testbed: &Testbed) -> Result<()> {
        let name = &self.subject.name;
        desk.probe(&self.user, name);
        desk.insist(testbed, &self.line, self.done)?;
        desk.record(Fact::Withdrawn { login: name.clone() });
        desk.probe(&self.user, name);
        desk.probe_login(testbed, name, "secret", name);
        desk.insist(testbed, &format!("user delete {name}"), ABSENT)?;
        self.subject.finish(desk, testbed)
    }
}

struct Rotate {
    name: String,
    run: String,
    /// The variables of the application before and after the rotation.
    variables: [Value; 2],
    old: Session,
}

fn login_of(variables: &Value) -> &str {
    variables["ETCDCTL_USER"].as_str().unwrap_or_default()
}

fn password_of(variables: &Value) -> &str {
    variables["ETCDCTL_PASSWORD"].as_str().unwrap_or_default()
}

fn log_in(desk: &Desk, testbed: &Testbed, variables: &Value) -> Result<Session> {
    desk.log_in(testbed, login_of(variables), password_of(variables))
}

impl Rotate {
    fn prepare(desk: &mut Desk, testbed: &Testbed, name: String, _: Target) -> Result<Box<dyn Job>> {
        let created = desk.insist(testbed, &format!("app create {name} --cache-memory 0"), NEVER)?;
        desk.record(Fact::Created { keyspace: name.clone() });
        let old = retry(TIMEOUT, || log_in(desk, testbed, &created))?;
        desk.write(&old, &name)?;
        let saved =
            desk.insist(testbed, &format!("backup {} --only app/{name}", folder(testbed, "backups")), NEVER)?;
        let run = record_run(desk, &saved, &name, &name)?;
        desk.insist(testbed, &format!("app rotate {name}"), "a rotation is unfinished")?;
        let rotated = desk.insist(testbed, &format!("app env {name}"), NEVER)?;
        Ok(Box::new(Rotate { name, run, variables: [created, rotated], old }))
    }

    fn withdraw(&self, desk: &mut Desk) {
        desk.record(Fact::Withdrawn { login: login_of(&self.variables[0]).into() });
    }
}

impl Job for Rotate {
    fn act(&mut self, desk: &mut Desk, testbed: &Testbed) {
        if desk.attempt(testbed, &format!("app rotate {} --finish", self.name)).is_ok() {
            self.withdraw(desk);
        }
        desk.probe(&self.old, &self.name);
    }

    fn complete(self: Box<Self>, desk: &mut Desk, testbed: &Testbed) -> Result<()> {
        let Rotate { name, run, variables: [old, new], .. } = &*self;
        desk.insist(testbed, &format!("app rotate {name} --finish"), NEVER)?;
        self.withdraw(desk);
        desk.probe(&self.old, name);
        desk.probe_login(testbed, login_of(old), password_of(old), name);
        desk.insist(testbed, &format!("app delete {name}"), ABSENT)?;
        desk.record(Fact::Deleted { keyspace: name.clone() });
        desk.insist(
            testbed,
            &format!("restore {} --run {run} --only app/{name}", folder(testbed, "backups")),
            NEVER,
        )?;
        desk.record(Fact::Restored { run: run.clone(), keyspace: name.clone() });
        desk.probe_login(testbed, login_of(old), password_of(old), name);
        desk.probe(&desk.as_stranger(testbed), name);
        let present = retry(TIMEOUT, || log_in(desk, testbed, new))?;
        desk.read(&present, name)?;
        desk.write(&present, name)?;
        desk.insist(testbed, &format!("app delete {name}"), ABSENT)?;
        desk.insist(testbed, "trash empty --all", NEVER).map(drop)
    }
}

struct Move(Subject);

impl Move {
    fn prepare(desk: &mut Desk, testbed: &Testbed, name: String, target: Target) -> Result<Box<dyn Job>> {
        Ok(Box::new(Move(Subject::create(desk, testbed, name, target)?)))
    }
}

impl Job for Move {
    fn act(&mut self, desk: &mut Desk, testbed: &Testbed) {
        let first = desk.random.below(MEMBERS as u64) as usize;
        let members = [0, 1, 2].map(|next| format!("m{}", (first + next) % MEMBERS)).join(" ");
        _ = desk.attempt(testbed, &format!("keyspace move {} {members}", self.0.name));
        desk.probe(&self.0.root, &self.0.name);
    }

    fn complete(self: Box<Self>, desk: &mut Desk, testbed: &Testbed) -> Result<()> {
        self.0.finish(desk, testbed)
    }
}

/// The clients of S3 and Kafka judge the blocks. With `--erasure` the code is not the operator's to change.
struct Erasure {
    is_coded: bool,
}

impl Erasure {
    const ON: &str = "files erasure 2+2 --rate 100MB";

    fn prepare(desk: &mut Desk, testbed: &Testbed, _: String, _: Target) -> Result<Box<dyn Job>> {
        let is_coded = desk.random.percent(50);
        if is_coded && !testbed.has_erasure {
            Self::convert(desk, testbed)?;
        }
        Ok(Box::new(Erasure { is_coded }))
    }

    fn convert(desk: &mut Desk, testbed: &Testbed) -> Result<()> {
        desk.insist(testbed, Self::ON, NEVER)?;
        desk.insist(testbed, "files sweep --code", NEVER).map(drop)
    }
}

impl Job for Erasure {
    fn act(&mut self, desk: &mut Desk, testbed: &Testbed) {
        let off = desk.choose(&["files erasure off --rate 100kB", "files erasure off --rate 100MB"]);
        if !testbed.has_erasure {
            _ = desk.attempt(testbed, if self.is_coded { off } else { Self::ON });
        }
    }

    fn complete(self: Box<Self>, desk: &mut Desk, testbed: &Testbed) -> Result<()> {
        if testbed.has_erasure {
            return Ok(());
        }
        if !self.is_coded {
            Self::convert(desk, testbed)?;
        }
        desk.insist(testbed, "files erasure off --rate 100MB", NEVER)?;
        // Late in a run, there are many more blocks than a recovery has to copy.
        testbed.await_conversion(3 * RECOVERY_TIMEOUT)
    }
}

/// A cluster of one member, with nothing but keys, that saves into the same folder.
struct Rebuild {
    name: String,
    site: Cluster,
}

impl Rebuild {
    fn prepare(desk: &mut Desk, testbed: &Testbed, name: String, _: Target) -> Result<Box<dyn Job>> {
        let rebuild = Rebuild { name, site: Cluster::start(Setup::new(&testbed.binary, 1)) };
        rebuild.site.await_write(&[0]);
        rebuild.save(desk, testbed, "lost")?;
        Ok(Box::new(rebuild))
    }

    fn save(&self, desk: &mut Desk, testbed: &Testbed, which: &str) -> Result<()> {
        let words = ["backup", &folder(testbed, "backups"), "-w", "json"];
        let saved = retry(TIMEOUT, || answer(&self.site.run(&[0], &words)))?;
        record_run(desk, &saved, &self.name, &format!("the {which} cluster of {}", self.name)).map(drop)
    }
}

impl Job for Rebuild {
    fn act(&mut self, _: &mut Desk, _: &Testbed) {
        self.site.kill(0);
    }

    fn complete(mut self: Box<Self>, desk: &mut Desk, testbed: &Testbed) -> Result<()> {
        std::fs::remove_dir_all(self.site.data_dir(0))?;
        self.site.restart(0);
        self.save(desk, testbed, "empty")?;
        prune(desk, testbed)
    }
}
