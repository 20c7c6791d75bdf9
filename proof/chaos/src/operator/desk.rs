//! The operator's means: commands, clients of the keyspaces that they concern, and the model that judges
//! both.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_checker::Violation;
use quorate_harness::raw::{self, Raw};
use quorate_harness::{Cluster, TIMEOUT};
use quorate_protocol::Random;
use serde_json::Value;
use tokio::runtime::Runtime;
use tonic::Status;

use super::model::{Fact, Model, STRANGER};
use crate::services::keyspace::channel;
use crate::testbed::{RECOVERY_TIMEOUT, Testbed};
use crate::{Result, retry};

/// How long a request waits for an answer. Many are expected to get none.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// A login with a connection to each member. It logs in once, so that its tokens meet a later withdrawal.
pub struct Session {
    login: String,
    members: Vec<Raw>,
}

pub struct Desk {
    pub random: Random,
    /// The member to which commands go first.
    pub first: usize,
    /// A command that takes longer is killed.
    pub timeout: Duration,
    model: Model,
    runtime: Runtime,
    writes: u64,
    pub log: String,
    pub violations: Vec<Violation>,
}

impl Desk {
    pub fn new(random: Random) -> Desk {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        Desk {
            random,
            first: 0,
            timeout: RECOVERY_TIMEOUT,
            model: Model::default(),
            runtime: runtime.expect("a runtime"),
            writes: 0,
            log: String::new(),
            violations: Vec::new(),
        }
    }

    pub fn record(&mut self, fact: Fact) {
        self.violations.extend(self.model.apply(fact));
    }

    pub fn choose<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.random.below(options.len() as u64) as usize]
    }

    /// Runs a command once.
    pub fn attempt(&mut self, testbed: &Testbed, line: &str) -> Result<Value> {
        let result = testbed.ask_within(self.first, line, self.timeout);
        let failure =
            result.as_ref().err().map(|error| format!(": {}", error.to_string().replace('\n', " ")));
        let entry = format!("  quorate {line}{:.200}\n", failure.unwrap_or_default());
        if !self.log.ends_with(&entry) {
            self.log += &entry;
        }
        result
    }

    /// Repeats a command until it succeeds, or fails with `done`, which shows that an earlier attempt has.
    pub fn insist(&mut self, testbed: &Testbed, line: &str, done: &str) -> Result<Value> {
        retry(RECOVERY_TIMEOUT, || match self.attempt(testbed, line) {
            Err(error) if error.to_string().contains(done) => Ok(Value::Null),
            Err(error) => {
                std::thread::sleep(Duration::from_secs(2));
                Err(format!("`quorate {line}`: {error}").into())
            }
            result => result,
        })
    }

    /// Connects as `root`, by its certificate.
    pub fn as_root(&self, testbed: &Testbed) -> Session {
        Session { login: "root".into(), members: self.connect(testbed, "root") }
    }

    /// Connects with a certificate that names no user.
    pub fn as_stranger(&self, testbed: &Testbed) -> Session {
        Session { login: STRANGER.into(), members: self.connect(testbed, "client") }
    }

    pub fn log_in(&self, testbed: &Testbed, login: &str, password: &str) -> Result<Session> {
        let members = self.connect(testbed, "client").into_iter();
        let members = members.map(|member| self.authenticate(&member, login, password));
        Ok(Session { login: login.into(), members: members.collect::<Result<_>>()? })
    }

    /// Logs in anew wherever a member allows it, and probes. A token may have ended for other reasons than a
    /// withdrawal, such as a restart.
    pub fn probe_login(&mut self, testbed: &Testbed, login: &str, password: &str, keyspace: &str) {
        let members = self.connect(testbed, "client").into_iter();
        let members = members.map(|member| self.authenticate(&member, login, password).unwrap_or(member));
        self.probe(&Session { login: login.into(), members: members.collect() }, keyspace);
    }

    fn authenticate(&self, member: &Raw, login: &str, password: &str) -> Result<Raw> {
        let request = pb::AuthenticateRequest { name: login.into(), password: password.into() };
        Ok(member.with_token(&self.wait(member.call(request))?.token))
    }

    fn connect(&self, testbed: &Testbed, certificate: &str) -> Vec<Raw> {
        let tls = Arc::new(testbed.tls_of(certificate, &["h2"]));
        let dialers = testbed.dialers(Cluster::client_port);
        dialers.iter().map(|dialer| Raw::new(channel(dialer, &tls, &self.runtime))).collect()
    }

    fn wait<T>(&self, call: impl Future<Output = std::result::Result<T, Status>>) -> Result<T> {
        Ok(self.runtime.block_on(async { tokio::time::timeout(PROBE_TIMEOUT, call).await })??)
    }

    fn write_through(&mut self, session: &Session, keyspace: &str, member: usize) -> Result<()> {
        self.writes += 1;
        let key = format!("operator/{}", self.writes);
        let put = session.members[member].with_keyspace(keyspace);
        let revision = self.wait(put.call(raw::put(key.clone(), "")))?.header.unwrap_or_default().revision;
        self.record(Fact::Written {
            keyspace: keyspace.into(),
            login: session.login.clone(),
            key,
            revision,
            member,
        });
        Ok(())
    }

    /// Attempts one read and one write through each member. The writes go one after the other, so that their
    /// revisions must rise.
    pub fn probe(&mut self, session: &Session, keyspace: &str) {
        let members = 0..session.members.len();
        let answers = std::thread::scope(|scope| {
            let desk = &*self;
            let read = |member| scope.spawn(move || desk.read_through(session, keyspace, member).ok());
            let reads = Vec::from_iter(members.clone().map(read));
            Vec::from_iter(reads.into_iter().filter_map(|read| read.join().expect("the read ends")))
        });
        let reads = answers.len();
        answers.into_iter().for_each(|fact| self.record(fact));
        let writes = members.filter(|member| self.write_through(session, keyspace, *member).is_ok()).count();
        self.log += &format!("    {} gets {reads} reads and {writes} writes through\n", session.login);
    }

    /// Writes through each member, until it succeeds.
    pub fn write(&mut self, session: &Session, keyspace: &str) -> Result<()> {
        (0..session.members.len()).try_for_each(|member| {
            retry(TIMEOUT, || self.write_through(session, keyspace, member)).map_err(|error| {
                format!("{} cannot write to {keyspace} at m{member}: {error}", session.login).into()
            })
        })
    }

    fn read_through(&self, session: &Session, keyspace: &str, member: usize) -> Result<Fact> {
        let range = session.members[member].with_keyspace(keyspace);
        let all = self.wait(range.call(raw::range("operator/", "operator0")))?;
        let keys = all.kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect();
        Ok(Fact::Read { keyspace: keyspace.into(), login: session.login.clone(), keys, member })
    }

    /// Reads all keys through each member, until it succeeds.
    pub fn read(&mut self, session: &Session, keyspace: &str) -> Result<()> {
        for member in 0..session.members.len() {
            let read = retry(TIMEOUT, || self.read_through(session, keyspace, member));
            let failed = |error| format!("{} cannot read {keyspace} at m{member}: {error}", session.login);
            self.record(read.map_err(failed)?);
        }
        Ok(())
    }
}
