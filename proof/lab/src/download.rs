//! `quorate-lab download`: measures how long many simulated mirrors need for a file that all of them want
//! within one second.

use clap::{Args, value_parser};
use quorate_sim_mirror::Crowd;

/// Measure how long simulated mirrors with links of 1 Gbit/s need if all of them download one file at once
#[derive(Debug, Clone, Args)]
pub(crate) struct Download {
    /// The number of mirrors
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u16).range(1..=10_000))]
    nodes: u16,
    /// The size of the file, in MiB
    #[arg(long, default_value_t = 1_024, value_parser = value_parser!(u64).range(1..=8_192))]
    mib: u64,
    /// The percentage of mirrors that upload at a twentieth of their link's rate
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u8).range(..=100))]
    slow_percent: u8,
    /// The seed for the identifiers and all random choices
    #[arg(long, default_value_t = 0)]
    seed: u64,
}

impl Download {
    /// Runs the measurement. Returns the exit code: 1 if a property was violated, and 0 otherwise.
    pub(crate) fn run(&self) -> u8 {
        let crowd = Crowd {
            nodes: self.nodes.into(),
            file_bytes: self.mib << 20,
            slow_percent: self.slow_percent.into(),
            seed: self.seed,
        };
        let result = crowd.download();
        match &result {
            Ok(figures) => print!("{figures}"),
            Err(violation) => println!("{violation}"),
        }
        u8::from(result.is_err())
    }
}
