//! Counts records, to detect any that are lost or read twice.
//!
//! Each task leaves a file that says how many records its stages have read and written. When all tasks have
//! ended, the driver (the process that runs the job) checks the totals. Each stage must have read as many
//! records as its input stages have written. A task that ran twice overwrites its file with the same numbers,
//! so it counts once.

use std::collections::BTreeMap;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};

use quorate_dataset::cluster::{Plan, Report, StageExec};
use quorate_dataset::datafusion::physical_plan::repartition::RepartitionExec;
use quorate_dataset::datafusion::physical_plan::sorts::sort::SortExec;
use quorate_dataset::datafusion::physical_plan::union::UnionExec;
use quorate_filesystem::{File, concurrently, files_in};
use serde::{Deserialize, Serialize};

/// The record counts of a stage, for one partition or for all.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Counts {
    /// The records read from each input; `None` if a task did not read that input to its end.
    read: Vec<Option<u64>>,
    written: u64,
    counters: BTreeMap<String, u64>,
}

/// The counts of all stages, by the stage's number in the plan.
pub type Stages = BTreeMap<usize, Counts>;

impl Counts {
    fn add(&mut self, more: &Counts) {
        if self.read.is_empty() {
            self.read = vec![Some(0); more.read.len()];
        }
        for (total, more) in self.read.iter_mut().zip(&more.read) {
            *total = total.zip(*more).map(|(total, more)| total + more);
        }
        self.written += more.written;
        for (name, more) in &more.counters {
            *self.counters.entry(name.clone()).or_default() += more;
        }
    }
}

/// An entry in a task's report file: the stage's number in the plan, a partition, and that partition's
/// counts.
type Line = (usize, usize, Counts);

/// Writes a task's counts to a file. If the task runs again, it overwrites that file.
pub fn write(folder: &Path, reports: Vec<Report>) -> io::Result<()> {
    let line = |report: Report| {
        let Report { node, partition, read, written, counters } = report;
        (node, partition, Counts { read, written, counters })
    };
    let lines: Vec<Line> = reports.into_iter().map(line).collect();
    let Some((node, partition)) = lines.iter().map(|(node, partition, _)| (node, partition)).min() else {
        return Ok(());
    };
    quorate_filesystem::write(folder, &format!("{node}-{partition}"), serde_json::to_vec(&lines)?)
}

/// Returns the totals of all tasks. A partition that several tasks computed independently counts once.
pub fn read(folder: &Path) -> io::Result<Stages> {
    let lines = |path: &PathBuf| -> io::Result<Vec<Line>> {
        Ok(serde_json::from_reader(BufReader::new(File::open(path)?))?)
    };
    let mut partitions = BTreeMap::new();
    for lines in concurrently(&files_in(folder)?, lines)? {
        partitions.extend(lines.into_iter().map(|(node, partition, counts)| ((node, partition), counts)));
    }
    let mut totals = Stages::new();
    for ((node, _), counts) in partitions {
        totals.entry(node).or_default().add(&counts);
    }
    Ok(totals)
}

pub fn counters(stages: &Stages) -> BTreeMap<String, u64> {
    let mut totals = Counts::default();
    stages.values().for_each(|stage| totals.add(&Counts { read: vec![], ..stage.clone() }));
    totals.counters
}

/// Checks that each stage has read exactly the records that were written for it.
///
/// # Errors
/// Fails if some stage has read more or fewer records than were written for it.
pub fn check(plan: &Plan, stages: &Stages) -> Result<(), String> {
    if let Some(exec) = plan.downcast_ref::<StageExec>()
        && let Some(reader) = stages.get(&exec.setting().node)
    {
        for (input, read) in plan.children().into_iter().zip(&reader.read) {
            if let (Some(read), Some(written)) = (read, written(input, stages))
                && *read != written
            {
                let step = exec.stage().steps.first().map_or("", |step| step.name);
                return Err(format!("{step} has read {read} records, but {written} were written for it"));
            }
        }
    }
    plan.children().into_iter().try_for_each(|input| check(input, stages))
}

/// Returns the number of records that a plan outputs, from the counts of its last stages. Returns `None` if
/// those stages are followed by a DataFusion operator that may change the number.
fn written(plan: &Plan, stages: &Stages) -> Option<u64> {
    if let Some(exec) = plan.downcast_ref::<StageExec>() {
        return stages.get(&exec.setting().node).map(|stage| stage.written);
    }
    if !plan.is::<RepartitionExec>() && !plan.is::<SortExec>() && !plan.is::<UnionExec>() {
        return None;
    }
    plan.children().into_iter().map(|input| written(input, stages)).sum()
}
