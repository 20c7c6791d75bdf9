//! `quorate mirror purge`: removes a file from all machines of a ring.

use std::net::SocketAddr;
use std::path::PathBuf;

use quorate_ctl::Output;
use serde_json::Value;

use super::discovery;

/// Remove a file from all machines of the ring, so that it is fetched from its origin again
#[derive(Debug, clap::Args)]
pub(super) struct Purge {
    /// The file's URL, at its origin or at this machine's mirror
    url: String,
    /// A header for the origin, such as credentials. Repeat the flag for each header
    #[arg(long, short = 'H', value_name = "NAME: VALUE")]
    header: Vec<String>,
    /// Machines that are gone for good, or whose caches are deleted. The ring forgets them, so one that
    /// returns with its cache serves the file again
    #[arg(long, value_name = "ADDRESS:PORT,…", value_delimiter = ',')]
    gone: Vec<SocketAddr>,
    /// A port of the mirror on this machine [default: the mirror in the URL, or else as for status]
    #[arg(long, value_name = "[ADDRESS:]PORT")]
    mirror: Option<String>,
    /// Ask the mirror that runs in this directory
    #[arg(long, value_name = "DIR", conflicts_with = "mirror")]
    data_dir: Option<PathBuf>,
}

impl Purge {
    pub(super) fn run(&self, output: Output) -> Result<(), String> {
        let runtime = super::runtime()?;
        let named = match (&self.mirror, &self.data_dir) {
            (None, None) => runtime.block_on(quorate_proxy::mirror_in(&self.url)),
            _ => self.mirror.clone(),
        };
        let address = named.map_or_else(|| discovery::discover(self.data_dir.clone()), Ok)?;
        let report = runtime.block_on(quorate_proxy::purge(&address, &self.url, &self.header, &self.gone))?;
        let count = &report["purged"];
        let text = format!("purged from {count} {}\n", if count == 1 { "machine" } else { "machines" });
        output.show_value(&report, &text).map_err(|error| error.to_string())?;
        let silent =
            Vec::from_iter(report["silent"].as_array().into_iter().flatten().filter_map(Value::as_str));
        if silent.is_empty() {
            return Ok(());
        }
        Err(format!(
            "no answer from {}: purge again when all machines are back, or name those that will not \
             return in --gone",
            silent.join(",")
        ))
    }
}
