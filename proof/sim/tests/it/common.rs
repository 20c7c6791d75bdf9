//! Runs that must pass, and the recorded seeds that find planted bugs.
//!
//! Searching for a rare bug takes minutes, so a test runs only the seed that `tests/planted-seeds.txt` has
//! for it. A change to the product or the simulator can change that seed's run, and the test then fails.
//! With `QUORATE_RECORD_SEEDS=1` it searches for a new seed instead, and rewrites its line of the file.
//! `cargo xtask fix` does that for the tests that have `planted` in their names.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Seek, Write, read_to_string};
use std::ops::Range;
use std::path::Path;

use quorate_sim::{Failure, Options, Plant, Protocol, Report, Stats, explore, run};

const HEADER: &str = "# The seed that finds each planted bug. `cargo xtask fix` replaces outdated seeds.\n";

/// Asserts that none of these seeds violates a property.
pub fn assert_passes(seeds: Range<u64>, options: Options) -> Stats {
    explore(seeds, 2, options, |report| match &report.failure {
        Some(failure) => panic!("{failure}"),
        None => true,
    })
}

/// Returns the failure of the bug's recorded seed, which must violate one of `properties`. A new seed must be
/// below `seeds`.
pub fn find(options: &Options, seeds: u64, properties: &[&str]) -> Failure {
    find_case("", options, seeds, &|failure, _| properties.contains(&failure.property.as_str()))
}

type IsWanted<'a> = &'a (dyn Fn(&Failure, &Stats) -> bool + Sync);

/// Like [`find`], with any condition. If several tests need different seeds for one bug, `case` names each.
pub fn find_case(case: &str, options: &Options, seeds: u64, is_wanted: IsWanted) -> Failure {
    assert!(
        std::thread::current().name().is_some_and(|test| test == "main" || test.contains("planted")),
        "`cargo xtask fix` runs this test only if its name contains `planted`"
    );
    let is_recording = std::env::var("QUORATE_RECORD_SEEDS").is_ok_and(|value| value == "1");
    let file = SeedFile { path: Path::new("tests/planted-seeds.txt"), is_recording };
    let name = format!("{} {} {case}", options.protocol.name(), options.plant.expect("a bug").name());
    file.find(name.trim_end(), options, seeds, is_wanted).unwrap_or_else(|error| panic!("{error}"))
}

/// A file with lines of the form `NAME = SEED`. Tests run in parallel, so each access locks it.
struct SeedFile<'a> {
    path: &'a Path,
    is_recording: bool,
}

impl SeedFile<'_> {
    fn find(
        &self,
        name: &str,
        options: &Options,
        seeds: u64,
        is_wanted: IsWanted,
    ) -> Result<Failure, String> {
        let wanted = |report: &Report| report.failure.clone().filter(|it| is_wanted(it, &report.stats));
        let recorded = self.open().1.get(name).map(|&seed| Options { seed, ..options.clone() });
        if let Some(failure) = recorded.and_then(|options| wanted(&run(&options, None))) {
            return Ok(failure);
        }
        if !self.is_recording {
            let path = self.path.display();
            return Err(format!(
                "the seed of `{name}` in {path} is outdated or missing: run `cargo xtask fix`"
            ));
        }
        let mut failures = Vec::new();
        explore(0..seeds, 2, options.clone(), |report| {
            failures.extend(wanted(report));
            failures.is_empty()
        });
        let first = failures.into_iter().min_by_key(|failure| failure.seed);
        let failure = first.ok_or_else(|| format!("none of {seeds} seeds finds `{name}`"))?;
        self.record(name, failure.seed);
        Ok(failure)
    }

    /// Returns the locked file and its seeds.
    fn open(&self) -> (File, BTreeMap<String, u64>) {
        let file = File::options().read(true).write(self.is_recording).open(self.path).expect("the seeds");
        file.lock().expect("a lock");
        let text = read_to_string(&file).expect("text");
        let rows = text.lines().filter_map(|line| line.split_once(" = "));
        (file, rows.map(|(name, seed)| (name.into(), seed.parse().expect(name))).collect())
    }

    fn record(&self, name: &str, seed: u64) {
        let (mut file, mut seeds) = self.open();
        seeds.insert(name.into(), seed);
        let text =
            seeds.iter().fold(HEADER.to_owned(), |text, (name, seed)| text + &format!("{name} = {seed}\n"));
        file.rewind().and_then(|()| file.write_all(text.as_bytes())).expect("a write");
        file.set_len(text.len() as u64).expect("a truncation");
    }
}

#[test]
fn an_outdated_seed_fails_until_a_new_one_is_recorded() {
    let path = std::env::temp_dir().join(format!("quorate-seeds-{}", std::process::id()));
    std::fs::write(&path, format!("{HEADER}bug = 1000\nother = 7\n")).expect("a file");
    let options =
        Options { protocol: Protocol::Chord, plant: Some(Plant::PredecessorOwns), ..Options::default() };
    let find = |is_recording, seeds| {
        SeedFile { path: &path, is_recording }
            .find("bug", &options, seeds, &|failure, _| failure.seed != 1000)
    };
    assert!(find(false, 100).is_err_and(|error| error.contains("`cargo xtask fix`")));
    assert!(find(true, 0).is_err_and(|error| error.contains("none of 0 seeds")));
    let failure = find(true, 100).expect("a new seed");
    let text = std::fs::read_to_string(&path).expect("the file");
    assert_eq!(text, format!("{HEADER}bug = {}\nother = 7\n", failure.seed));
    assert_eq!(find(false, 0), Ok(failure));
    std::fs::remove_file(path).expect("the file");
}
