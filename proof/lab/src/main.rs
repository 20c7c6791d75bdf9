//! The quorate-lab binary: the tools that test and measure Quorate, and are not part of the product.
//!
//! | command | module |
//! |---|---|
//! | `sim` | [`sim`]: seeded worlds in which networks, disks, clocks and processes fail |
//! | `search` | [`search`]: every order of events in small worlds |
//! | `figures` | [`figures`]: the papers' figures, measured on Quorate's consensus cores |
//! | `compare` | [`compare`]: the protocols side by side |
//! | `faults` | [`faults`]: kills, full disks, flipped bits and lost disks against real processes |
//! | `chaos` | [`chaos`]: every fault of one member or link, against clients of every protocol |
//! | `doubt` | [`doubt`]: how long atomic commit leaves a site in doubt, that is, waiting for the decision |
//! | `download` | [`download`]: how long many simulated mirrors need for one file |
//! | `sizing` | [`sizing`]: what grows with the number of members |
//! | `lookups` | [`lookups`]: the speed of the placement functions |
//!
//! Results go to standard output, progress to standard error. The exit code is 0 if everything holds, 1 if a
//! property is violated or a figure disagrees with its paper, and 2 if the command line or a file is at
//! fault.

mod beside;
#[cfg(feature = "faults")]
mod chaos;
mod cli;
mod compare;
mod doubt;
mod download;
#[cfg(feature = "faults")]
mod faults;
mod figures;
mod lookups;
mod search;
mod sim;
mod sizing;

fn main() -> std::process::ExitCode {
    cli::main()
}
