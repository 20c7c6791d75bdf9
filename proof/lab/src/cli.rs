//! The command line of `quorate-lab`.

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::{compare, doubt, download, figures, lookups, search, sim, sizing};

/// Simulate, search, measure and break Quorate
#[derive(Debug, Parser)]
#[command(name = "quorate-lab", version, arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Sim(sim::SimArgs),
    Search(search::Search),
    Figures(figures::Figures),
    Compare(compare::Compare),
    #[cfg(feature = "faults")]
    Faults(crate::faults::Faults),
    /// Inject faults into real processes. `cargo lab faults` first builds the binaries that this command
    /// needs
    #[cfg(not(feature = "faults"))]
    #[command(disable_help_flag = true)]
    Faults {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<std::ffi::OsString>,
    },
    #[cfg(feature = "faults")]
    Chaos(crate::chaos::Chaos),
    /// Inject faults into five real members under clients of every protocol. `cargo lab chaos` first builds
    /// the binaries that this command needs
    #[cfg(not(feature = "faults"))]
    #[command(disable_help_flag = true)]
    Chaos {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<std::ffi::OsString>,
    },
    Doubt(doubt::Doubt),
    Sizing(sizing::Sizing),
    Download(download::Download),
    /// Measure the lookups per second of each key placement function (such as consistent hashing), and
    /// compare with public Rust crates
    Lookups,
}

pub(crate) fn main() -> ExitCode {
    run(&Cli::parse().verb).into()
}

/// Runs a subcommand, and returns its exit code.
fn run(verb: &Verb) -> u8 {
    match verb {
        Verb::Sim(args) => sim::main(args),
        Verb::Search(search) => search.run(),
        Verb::Figures(figures) => figures.run(),
        Verb::Compare(compare) => compare.run(),
        #[cfg(feature = "faults")]
        Verb::Faults(faults) => faults.run(),
        #[cfg(not(feature = "faults"))]
        Verb::Faults { words } => run_with_faults("faults", words),
        #[cfg(feature = "faults")]
        Verb::Chaos(chaos) => chaos.run(),
        #[cfg(not(feature = "faults"))]
        Verb::Chaos { words } => run_with_faults("chaos", words),
        Verb::Doubt(doubt) => doubt.run(),
        Verb::Sizing(sizing) => sizing.run(),
        Verb::Download(download) => download.run(),
        Verb::Lookups => lookups::main(),
    }
}

/// Replaces this process by `cargo lab-VERB`, which runs this binary with the feature `faults`. Returns an
/// exit code only if that fails.
#[cfg(not(feature = "faults"))]
fn run_with_faults(verb: &str, words: &[std::ffi::OsString]) -> u8 {
    use std::os::unix::process::CommandExt;
    match std::env::var_os("CARGO") {
        Some(cargo) => eprintln!(
            "cannot run Cargo: {}",
            std::process::Command::new(cargo).arg(format!("lab-{verb}")).args(words).exec()
        ),
        None => eprintln!("this laboratory is built without the feature `faults`: run `cargo lab {verb}`"),
    }
    2
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn commands_are_parsed() {
        let parse = |line: &str| Cli::try_parse_from(line.split_ascii_whitespace());
        for line in [
            "quorate-lab sim --seeds 3",
            "quorate-lab figures --out d",
            "quorate-lab compare --brief",
            "quorate-lab search --scenario stale --states 9",
            #[cfg(feature = "faults")]
            "quorate-lab faults storm --seconds 5 --serve=--read-lease-drift-percent=10",
            #[cfg(feature = "faults")]
            "quorate-lab faults outage --protocol zab --kills 3",
            "quorate-lab chaos --sweep --faults hang,disk-full --target leader --keep-going",
            "quorate-lab doubt --seeds 40",
            "quorate-lab download --nodes 64 --slow-percent 5",
            "quorate-lab lookups",
        ] {
            assert!(parse(line).is_ok(), "{line}");
        }
        for line in [
            "quorate-lab",
            "quorate-lab figure",
            "quorate-lab search --states x",
            #[cfg(feature = "faults")]
            "quorate-lab faults",
            #[cfg(feature = "faults")]
            "quorate-lab faults flood",
            #[cfg(feature = "faults")]
            "quorate-lab faults storm --kills 3",
            #[cfg(feature = "faults")]
            "quorate-lab chaos --faults flood",
            "quorate-lab dev",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
