//! `quorate-lab figures`: repeats the papers' experiments on Quorate's protocol cores, and draws charts of
//! the results.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate_figures::{Drawing, Effort, measure};

/// Repeat the experiments of published papers (such as Raft and Chord) on Quorate's code, and print the
/// results beside the published numbers
#[derive(Debug, Clone, Args)]
pub(crate) struct Figures {
    /// Write the charts into this directory, as SVG
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Run few trials: quick, but too rough to compare with the published numbers
    #[arg(long)]
    brief: bool,
}

impl Figures {
    /// Runs the papers' experiments and prints the results. Returns the exit code: 2 if the charts cannot be
    /// written, 1 if a full run disagrees with the published numbers, and otherwise 0.
    pub(crate) fn run(&self) -> u8 {
        let report = measure(effort(self.brief), |name| eprintln!("{name}"));
        print!("{report}");
        match write("figures", &report.drawings, self.out.as_deref()) {
            true => u8::from(!self.brief && !report.agrees()),
            false => 2,
        }
    }
}

pub(crate) fn effort(brief: bool) -> Effort {
    if brief { Effort::Brief } else { Effort::Full }
}

/// Writes the charts into `out`, if given. Prints an error and returns false if that fails.
pub(crate) fn write(verb: &str, drawings: &[Drawing], out: Option<&Path>) -> bool {
    let Some(out) = out else { return true };
    let write = || {
        std::fs::create_dir_all(out).map_err(|error| (out.to_path_buf(), error))?;
        drawings.iter().try_for_each(|drawing| {
            let path = out.join(drawing.file);
            std::fs::write(&path, &drawing.svg).map_err(|error| (path, error))
        })
    };
    let written: Result<(), (PathBuf, std::io::Error)> = write();
    if let Err((path, error)) = &written {
        eprintln!("quorate-lab {verb}: cannot write {}: {error}", path.display());
    }
    written.is_ok()
}
