//! Tests a rolling upgrade by the steps of `docs/operate/upgrading.md`, while clients write to all services.
//!
//! While a member is down, the other two must accept writes. Where their releases differ, that shows that the
//! releases form a majority together, in every kind of group.

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use quorate_harness::s3::Request;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use quorate_protocol::Levels;

use super::archives::{Release, program_of};
use super::member::{Entries, KEY_ID, Member, SECRET};
use super::{generate_master_key, with_all_services};
use crate::common::program;
use crate::queues::load::Load;

const WRITE_PAUSE: Duration = Duration::from_millis(300);

/// A client that adds entries in the background.
pub struct Writer(Mutex<(Entries, Member)>);

impl Writer {
    /// Writes through `member` while `steps` run. Returns the acknowledged entries.
    pub fn during(member: Member, steps: impl FnOnce(&Writer)) -> Entries {
        let writer = Writer(Mutex::new((Entries::new(&member), member)));
        std::thread::scope(|scope| {
            let (_running, ended) = mpsc::channel::<()>();
            let writer = &writer;
            scope.spawn(move || {
                while ended.recv_timeout(WRITE_PAUSE) == Err(RecvTimeoutError::Timeout) {
                    writer.write();
                }
            });
            steps(writer);
        });
        writer.0.into_inner().expect("no write has failed").0
    }

    fn pause(&self) -> MutexGuard<'_, (Entries, Member)> {
        self.0.lock().expect("no write has failed")
    }

    /// Adds an entry now.
    pub fn write(&self) {
        let (entries, member) = &mut *self.pause();
        entries.add(member);
    }

    /// All later entries are written through `member`.
    pub fn turn_to(&self, member: Member) {
        self.pause().1 = member;
    }
}

/// Creates what [`Entries`] needs. It may exist already, if an attempt has succeeded but lost its answer.
pub fn provision(cluster: &Cluster) {
    for line in [
        "keyspace create tenant".into(),
        format!("files key create released --admin * --id {KEY_ID} --secret {SECRET}"),
        format!("cache create jobs --memory 8MB --no-password --port {}", cluster.cache_port(0)),
    ] {
        let create = || cluster.run(&[0], &Vec::from_iter(line.split(' ')));
        let exists = || {
            let output = create();
            output.status.success() || String::from_utf8_lossy(&output.stderr).contains("exists")
        };
        wait_until!(exists(), TIMEOUT, "{line}: {:?}", create());
    }
    let member = Member::of(cluster, 0);
    let answer =
        member.s3(&Request::new("PUT", "/locked").header("x-amz-bucket-object-lock-enabled", "true"));
    assert!(matches!(answer.status, 200 | 409), "{}", answer.text());
    member.kafka().create_topic("plain", 1, &[]);
}

/// Writes an entry through each running member, and then reads all entries through each.
fn write_and_read(cluster: &Cluster, entries: &mut Entries) {
    let running = || (0..cluster.len()).filter(|&at| cluster.runs(at)).map(|at| Member::of(cluster, at));
    running().for_each(|member| entries.add(&member));
    running().for_each(|member| entries.assert_served_by(&member));
}

pub fn stop(cluster: &mut Cluster, at: usize) {
    cluster.retry(&[at], &["node", "can-stop", &format!("m{at}")], TIMEOUT);
    cluster.stop(at);
}

fn members_are_upgraded_and_go_back(release: Option<Release>) {
    let Some(release) = release else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let old = &*program_of(&release.folder, directory.path());
    let new = Path::new(program());
    let setup = Setup { level: Some(release.level), ..Setup::new(old, 3) };
    let setup = if release.has_level_7() { setup.with_amqp() } else { setup };
    let mut cluster = Cluster::start(with_all_services(setup, &generate_master_key(old)));
    provision(&cluster);
    let messages = release.has_level_7().then(|| Load::start(&cluster, "work", &[0, 1, 2], &[2, 0, 1]));

    let mut entries = Writer::during(Member::of(&cluster, 0), |writer| {
        write_and_read(&cluster, &mut writer.pause().0);
        Member::of(&cluster, 0).command(&["upgrade", "hold"]);
        for (at, program) in [(0, new), (1, new), (2, new), (0, old), (0, new)] {
            println!("m{at} changes to {}", program.display());
            writer.turn_to(Member::of(&cluster, (at + 1) % 3));
            stop(&mut cluster, at);
            writer.write();
            messages.iter().for_each(Load::await_progress);
            cluster.set_binary(at, program);
            cluster.restart(at);
            write_and_read(&cluster, &mut writer.pause().0);
            Member::of(&cluster, at).await_level(release.level);
        }
        Member::of(&cluster, 0).command(&["upgrade", "resume"]);
        (0..3).for_each(|at| Member::of(&cluster, at).await_level(Levels::OWN.max));
    });
    write_and_read(&cluster, &mut entries);
    assert_eq!(messages.map_or(Ok(()), |messages| messages.finish().check()), Ok(()));

    // Now the old program must refuse the data, and leave them intact.
    stop(&mut cluster, 0);
    cluster.set_binary(0, old);
    cluster.launch(0);
    cluster.member_mut(0).ends_with(1, &["upgrading.md"]);
    cluster.set_binary(0, new);
    (1..3).for_each(|at| cluster.kill(at));
    (0..3).for_each(|at| cluster.launch(at));
    (0..3).for_each(|at| cluster.await_ready(at));
    write_and_read(&cluster, &mut entries);
}

#[test]
fn members_of_release_0_5_are_upgraded_and_go_back_under_load() {
    members_are_upgraded_and_go_back(Release::v0_5());
}

mod long {
    use super::*;

    #[test]
    fn members_of_release_0_4_are_upgraded_and_go_back_under_load() {
        members_are_upgraded_and_go_back(Release::v0_4());
    }
}
