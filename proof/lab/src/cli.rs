//! The command line of `quorate-lab`.

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::{compare, doubt, figures, lookups, search, sim};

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
    Doubt(doubt::Doubt),
    /// Measure lookups per second of each placement function, beside a public crate's
    Lookups,
}

pub(crate) fn main() -> ExitCode {
    run(&Cli::parse().verb).into()
}

/// Returns the exit code.
fn run(verb: &Verb) -> u8 {
    match verb {
        Verb::Sim(args) => sim::main(args),
        Verb::Search(search) => search.run(),
        Verb::Figures(figures) => figures.run(),
        Verb::Compare(compare) => compare.run(),
        #[cfg(feature = "faults")]
        Verb::Faults(faults) => faults.run(),
        Verb::Doubt(doubt) => doubt.run(),
        Verb::Lookups => lookups::main(),
    }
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
            "quorate-lab faults storm --seconds 5 --serve=--read-lease-drift-percent=10",
            "quorate-lab faults outage --protocol zab --kills 3",
            "quorate-lab doubt --seeds 40",
            "quorate-lab lookups",
        ] {
            assert!(parse(line).is_ok(), "{line}");
        }
        for line in [
            "quorate-lab",
            "quorate-lab figure",
            "quorate-lab search --states x",
            "quorate-lab faults",
            "quorate-lab faults flood",
            "quorate-lab faults storm --kills 3",
            "quorate-lab dev",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
