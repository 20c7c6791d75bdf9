//! `quorate-lab compare`: compares the consensus protocols by running each in the same small simulated
//! worlds, and optionally in real processes.

mod processes;

use std::path::PathBuf;

use clap::Args;
use quorate_figures::compare;

use crate::beside;
use crate::figures::{effort, write};

/// Compare the protocols: costs, elections, partitions, recovery, and speed
#[derive(Debug, Clone, Args)]
pub(crate) struct Compare {
    /// Write the charts into this directory, as SVG
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Run few trials: quick, but rough
    #[arg(long)]
    brief: bool,
    /// Also benchmark a real cluster of each protocol, for this many rounds of about a minute each
    #[arg(long, value_name = "ROUNDS", default_value_t = 0)]
    processes: u32,
    /// The quorate binary for --processes [default: `quorate` in the same directory as quorate-lab]
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
}

impl Compare {
    /// Runs the comparison. Returns the exit code.
    pub(crate) fn run(&self) -> u8 {
        let comparison = compare(effort(self.brief), |name| eprintln!("{name}"));
        print!("{comparison}");
        if !write("compare", &comparison.drawings, self.out.as_deref()) {
            return 2;
        }
        if self.processes == 0 {
            return 0;
        }
        let binary = self.binary.clone().unwrap_or_else(beside::quorate);
        match processes::measure(&binary, self.processes, |step| eprintln!("{step}")) {
            Ok(table) => {
                print!("{table}");
                0
            }
            Err(error) => {
                eprintln!("quorate-lab compare: {error}");
                1
            }
        }
    }
}
