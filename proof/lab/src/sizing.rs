//! `quorate-lab sizing`: prints what grows with the number of members, as a table in Markdown.

use clap::Args;
use quorate_sim::sizing::{self, Spread, Traffic};

/// Measure traffic and placement in simulated clusters of different sizes
#[derive(Debug, Clone, Args)]
pub(crate) struct Sizing {
    /// The sizes of the clusters
    #[arg(long, value_delimiter = ',', default_value = "3,9,24,100")]
    #[arg(value_parser = clap::value_parser!(u8).range(3..))]
    members: Vec<u8>,
    /// The number of keyspaces to place
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(..=7000))]
    keyspaces: u16,
}

type Cell = fn(&Traffic, &Spread) -> String;

const ROWS: [(&str, Cell); 12] = [
    ("voters", |it, _| it.voters.to_string()),
    ("messages a second of all members, when idle", |it, _| format!("{:.0}", it.idle.messages)),
    ("their bytes", |it, _| format!("{:.0}", it.idle.bytes)),
    ("messages for a single put of 256 bytes to `default`", |it, _| {
        format!("{:.1}", it.default_put.messages)
    }),
    ("their bytes", |it, _| format!("{:.0}", it.default_put.bytes)),
    ("messages for such a put to another keyspace", |it, _| format!("{:.1}", it.keyspace_put.messages)),
    ("their bytes", |it, _| format!("{:.0}", it.keyspace_put.bytes)),
    ("replicas of keyspaces on a member", |_, it| range(it.keyspace_replicas)),
    ("keyspaces that a member leads", |_, it| range(it.keyspace_leaders)),
    ("replicas of volumes on a member", |_, it| range(it.volume_replicas)),
    ("replicas that move when a member joins", |_, it| it.moves_on_join.to_string()),
    ("replicas that it then has", |_, it| it.newcomer_replicas.to_string()),
];

fn range([least, most]: [usize; 2]) -> String {
    if least == most { least.to_string() } else { format!("{least} to {most}") }
}

impl Sizing {
    /// Returns the exit code: 1 if a simulated cluster has failed, and 0 otherwise.
    pub(crate) fn run(&self) -> u8 {
        let mut columns = Vec::new();
        for members in self.members.iter().copied().map(usize::from) {
            eprintln!("simulating {members} members");
            let Ok(traffic) = sizing::traffic(members).inspect_err(|error| eprintln!("{error}")) else {
                return 1;
            };
            columns.push((traffic, sizing::spread(members, self.keyspaces.into())));
        }
        println!("| members | {} |", Vec::from_iter(self.members.iter().map(u8::to_string)).join(" | "));
        println!("|---|{}", "---|".repeat(columns.len()));
        for (name, cell) in ROWS {
            let cells = Vec::from_iter(columns.iter().map(|(traffic, spread)| cell(traffic, spread)));
            println!("| {name} | {} |", cells.join(" | "));
        }
        0
    }
}
