//! Repeats the published experiments of the papers on Quorate's protocol cores.
//!
//! The numbers in a paper follow from the rules of its protocol. A core that deviates slightly, such as one
//! that draws its timeouts from another range or resets a timer in the wrong place, gives other numbers. So
//! this crate repeats the experiments of the Raft paper, of Ongaro's dissertation and of the Chord paper with
//! the same cores that the server runs. Their host is minimal ([`world`]): an event queue with delays,
//! without a log and without a state machine. It also compares the balance of the hashing methods with a
//! reference.
//!
//! | experiment | module | source |
//! |---|---|---|
//! | frequency of split votes | `split` | dissertation §9.3 |
//! | elections over a wide area | `wan` | dissertation §9.5 |
//! | downtime after a crash | `crash` | Raft (extended version), §9.3 and figure 16 |
//! | syncing while sending | `overlap` | dissertation §10.2.1; the numbers are from our own machine |
//! | Chord: path length, load, failures, churn | `chord` | Stoica and others 2001, §6 |
//! | Chord overlay: crowds, churn | `overlay` | the needs of the mirror |
//! | hashing: balance, moved keys | `ring` | a published reference |
//! | the consensus protocols compared | `compare` | |
//!
//! # Invariants
//!
//! 1. Each result depends only on the number of trials, not on threads, clocks or addresses.
//! 2. No parameter is tuned to fit. Where a paper leaves a parameter open, several values are shown. Where a
//!    core differs from the algorithm in the paper, such as by PreVote, both are measured.
//!
//! # Caveats
//!
//! The published numbers were read from the text and the plots of the papers.

#![forbid(unsafe_code)]

mod chord;
mod compare;
mod core;
mod crash;
mod election;
mod experiment;
mod fsync;
mod overlap;
mod overlay;
mod report;
mod ring;
mod split;
mod stats;
mod svg;
mod wan;
mod world;

pub use compare::{Comparison, Table};
pub use report::{Drawing, Report, Row};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// Enough trials for all tolerances. Takes some minutes, most of them for Chord under churn.
    Full,
    /// A fiftieth of the trials, but at least 100, for tests with wider tolerances.
    Brief,
}

impl Effort {
    /// Returns how many trials to run at this effort, given that a full run has `trials`.
    fn of(self, trials: u64) -> u64 {
        match self {
            Effort::Full => trials,
            Effort::Brief => (trials / 50).max(100),
        }
    }
}

/// Compares the consensus protocols. Calls `progress` with the name of each table before it is measured.
pub fn compare(effort: Effort, progress: impl FnMut(&str)) -> Comparison {
    compare::measure(&crate::core::contenders(), effort, progress)
}

/// Runs all experiments. Calls `progress` with the name of each before it starts.
pub fn measure(effort: Effort, mut progress: impl FnMut(&str)) -> Report {
    let mut report = Report::default();
    type Figure = fn(Effort, &mut Report);
    let figures: [(&str, Figure); 7] = [
        ("split votes", split::measure),
        ("elections over a wide area", wan::measure),
        ("downtime after a crash", crash::measure),
        ("syncing while sending", overlap::measure),
        ("hashing", ring::measure),
        ("Chord", chord::measure),
        ("Chord overlay", overlay::measure),
    ];
    for (name, figure) in figures {
        progress(name);
        figure(effort, &mut report);
    }
    report
}
