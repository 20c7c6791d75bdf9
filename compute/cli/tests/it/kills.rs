//! These tests kill processes of a cluster while a job runs. The job's result must equal that of a run in a
//! single process.

use std::process::{Child, Stdio};
use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;

use crate::cluster::{Cluster, Gate, Process, stages, wait_for_output, wait_until};
use crate::data::{Random, folder};

const EXECUTORS: usize = 3;

/// The number of tasks in each stage.
const PARTITIONS: usize = 4;

fn texts() -> TempDir {
    let mut random = Random(7);
    let mut text = || {
        let lines = (0..3000).map(|_| {
            let word = |random: &mut Random| format!("{:x}", random.below(5000).pow(2));
            format!("{} {}\n", word(&mut random), word(&mut random))
        });
        lines.collect::<String>()
    };
    let texts: Vec<String> = (0..PARTITIONS).map(|_| text()).collect();
    let names = ["a", "b", "c", "d"];
    folder(&names.into_iter().zip(&texts).map(|(name, text)| (name, text.as_bytes())).collect::<Vec<_>>())
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort();
    lines
}

/// A cluster that runs a job with two [`Gate`]s. The first gate holds the first stage until every executor
/// has a task, so that every executor stores a part of that stage's output. The second holds a later stage.
struct Scene {
    cluster: Cluster,
    job: &'static str,
    texts: TempDir,
    first: Gate,
    later: Gate,
    client: Option<Child>,
}

impl Scene {
    fn new(job: &'static str) -> Self {
        let cluster = Cluster::start(stages(), EXECUTORS);
        Scene { cluster, job, texts: texts(), first: Gate::new(), later: Gate::new(), client: None }
    }

    fn parameters(&self, commands: [&str; 3]) -> String {
        json!({ "files": self.texts.path().join("*"), "commands": commands }).to_string()
    }

    /// Starts the job, and waits until a task of `stage` is blocked at that stage's `Gate`. If `stage` is not
    /// 0, the first `free` tasks of that stage pass the gate without waiting.
    fn begin(&mut self, stage: usize, free: usize) {
        let (first, later) = (self.first.command(0), self.later.command(free));
        let mut commands = [&*first, "cat", "cat"];
        if stage > 0 {
            commands[stage] = &later;
        }
        let parameters = self.parameters(commands);
        let partitions = PARTITIONS.to_string();
        let mut client =
            self.cluster.command(&["run", self.job, &parameters, "--cluster", "--partitions", &partitions]);
        self.client = Some(client.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap());
        self.wait_until("each executor has a task", |scene| scene.first.has(EXECUTORS, 0));
        if stage > 0 {
            self.first.open();
            self.wait_until("the stage waits", |scene| scene.later.has(free + 1, free));
            // A task ends a little after its shell command, so let the tasks whose commands have ended
            // finish.
            std::thread::sleep(Duration::from_millis(300));
        }
    }

    /// Returns the executor of a stage's task. Tasks are numbered from 1, in the order in which they began.
    fn victim(&mut self, stage: usize, task: usize) -> &mut Process {
        let id = if stage == 0 { &self.first } else { &self.later }.executor(task);
        self.cluster.executors.iter_mut().find(|executor| executor.id() == id).unwrap()
    }

    fn wait_until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        wait_until(what, || {
            let ended = self.client.as_mut().unwrap().try_wait().unwrap();
            assert!(ended.is_none(), "the job has ended before {what}");
            holds(self)
        });
    }

    /// Lets the job end, compares its result with that of a local run, and returns the output of the
    /// `lineage` command, which says what was computed again.
    fn end(mut self) -> String {
        self.first.open();
        self.later.open();
        let output = wait_for_output(self.client.take().unwrap());
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let expected = self.cluster.printed(&["run", self.job, &self.parameters(["cat"; 3])]);
        let found = String::from_utf8(output.stdout).unwrap();
        assert_eq!(sorted(&found), sorted(&expected));
        assert!(expected.lines().count() > 3);
        // The scheduler reruns the whole job if records were lost or read twice. That must not have happened.
        assert!(!self.cluster.says("scheduler-0", "it runs again"));
        self.cluster.printed(&["lineage", &format!("{}-1", self.job)])
    }
}

/// Lets `done` tasks of `stage` finish, kills the executor of the next task, and checks
/// that the job recovers.
#[track_caller]
fn killed(job: &'static str, stage: usize, done: usize) {
    let mut scene = Scene::new(job);
    scene.begin(stage, done);
    scene.victim(stage, done + 1).kill();
    let lineage = scene.end();
    assert!(lineage.contains("computed again"), "{lineage}");
}

#[test]
fn an_executor_dies_in_the_first_stage() {
    killed("lengths", 0, 0);
}

#[test]
fn an_executor_dies_before_any_task_has_read_its_output() {
    killed("lengths", 1, 0);
}

#[test]
fn an_executor_dies_when_some_tasks_have_read_its_output() {
    killed("lengths", 1, 2);
}

#[test]
fn an_executor_dies_when_one_task_is_left() {
    killed("lengths", 1, PARTITIONS - 1);
}

#[test]
fn an_executor_dies_in_the_last_stage() {
    killed("lengths", 2, 2);
}

#[test]
fn an_executor_dies_while_shuffles_are_joined() {
    killed("initials", 2, 2);
}

#[test]
fn two_executors_die() {
    let mut scene = Scene::new("lengths");
    scene.begin(2, 1);
    let first = scene.victim(2, 2);
    first.kill();
    let first = first.id();
    std::thread::sleep(Duration::from_secs(1));
    scene.cluster.executors.iter_mut().find(|executor| executor.id() != first).unwrap().kill();
    assert!(scene.end().contains("computed again"));
}

/// The executor restarts as under a service manager: it is back before its lease has ended, and knows nothing
/// of its tasks and data.
#[test]
fn an_executor_is_killed_and_started_again_at_its_port() {
    let mut scene = Scene::new("lengths");
    scene.begin(1, 2);
    let id = scene.victim(1, 3).id();
    let at = scene.cluster.executors.iter().position(|executor| executor.id() == id).unwrap();
    let port = scene.cluster.port(at);
    scene.cluster.executors[at].kill();
    scene.cluster.add_executor(&["--allow-commands", "--port", &port]);
    assert!(scene.end().contains("computed again"));
}

#[test]
fn all_executors_die() {
    let mut scene = Scene::new("lengths");
    scene.begin(1, 2);
    scene.cluster.executors.iter_mut().for_each(|executor| executor.kill());
    assert_eq!(scene.cluster.scratch_folders(), EXECUTORS);
    scene.cluster.add_executor(&["--allow-commands"]);
    // The new executor has removed the scratch folders of the killed executors.
    assert_eq!(scene.cluster.scratch_folders(), 1);
    assert!(scene.end().contains("computed again"));
}

/// While the executor is frozen, its lease expires and other executors redo its work. Then it is woken and
/// continues its old task, which must not affect the result.
#[test]
fn an_executor_is_frozen_and_woken() {
    let mut scene = Scene::new("lengths");
    scene.begin(1, 2);
    scene.victim(1, 3).signal("STOP");
    wait_until("the executor counts as lost", || scene.cluster.says("scheduler-0", "is gone"));
    scene.later.open();
    std::thread::sleep(Duration::from_millis(500));
    scene.victim(1, 3).signal("CONT");
    assert!(scene.end().contains("computed again"));
}

#[test]
fn the_next_scheduler_goes_on() {
    let mut scene = Scene::new("lengths");
    scene.cluster.add_scheduler();
    scene.begin(1, 2);
    scene.cluster.schedulers[0].kill();
    wait_until("the other one leads", || scene.cluster.says("scheduler-1", "leads"));
    scene.end();
}
