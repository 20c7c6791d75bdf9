//! `quorate mirror status`: a mirror's neighbours, its cache, and where its bytes came from.

use std::path::PathBuf;

use quorate_client::memory::format_memory;
use quorate_ctl::Output;
use serde_json::Value;

use super::discovery;

/// Show a mirror's ring, its cache, and where its bytes came from; with -w json, as JSON
#[derive(Debug, clap::Args)]
pub(super) struct Status {
    /// A port of the mirror's --origin or --store [default: this user's mirror, or else that of the service
    /// quorate-mirror]
    #[arg(value_name = "[ADDRESS:]PORT")]
    address: Option<String>,
    /// Show the mirror that runs in this directory
    #[arg(long, value_name = "DIR", conflicts_with = "address")]
    data_dir: Option<PathBuf>,
}

impl Status {
    pub(super) fn run(&self, output: Output) -> Result<(), String> {
        let address = self.address.clone().map_or_else(|| discovery::discover(self.data_dir.clone()), Ok)?;
        let status = super::runtime()?.block_on(quorate_proxy::fetch_status(&address))?;
        output.show_value(&status, &describe(&address, &status)).map_err(|error| error.to_string())
    }
}

fn describe(address: &str, status: &Value) -> String {
    let size = |bytes: &Value| format_memory(bytes.as_u64().unwrap_or(0));
    let cache = &status["cache"];
    let bytes = &status["bytes"];
    let mut rows = vec![("mirror", address.to_owned())];
    rows.extend(describe_ring(&status["ring"]));
    rows.extend(describe_troubles(status));
    rows.extend([
        ("cache", format!("{} of {}", size(&cache["bytes"]), size(&cache["max_bytes"]))),
        ("pieces", cache["pieces"].to_string()),
        ("records", cache["records"].to_string()),
        ("from origins", size(&bytes["from_origin"])),
        ("from peers", size(&bytes["from_peers"])),
        ("from disk", size(&bytes["from_disk"])),
        ("to peers", size(&bytes["to_peers"])),
        ("to clients", size(&bytes["to_clients"])),
        ("requests", format!("{} in progress", status["requests"])),
    ]);
    rows.iter().map(|(name, value)| format!("{name:14}{value}\n")).collect()
}

fn describe_ring(ring: &Value) -> Vec<(&'static str, String)> {
    if ring["member"] != true {
        return vec![("ring", "joining".into())];
    }
    let peer = |peer: &Value| Some(format!("{}  {}", peer["id"].as_str()?, peer["address"].as_str()?));
    let successors = ring["successors"].as_array().into_iter().flatten();
    let others: Vec<String> = successors.filter(|it| it["id"] != ring["id"]).filter_map(peer).collect();
    if others.is_empty() {
        return vec![("ring", "alone".into())];
    }
    let mut rows = vec![
        ("ring", "joined".into()),
        ("predecessor", peer(&ring["predecessor"]).unwrap_or_else(|| "unknown".into())),
        ("this node", peer(ring).unwrap_or_default()),
    ];
    rows.extend(["successors"].into_iter().chain(std::iter::repeat("")).zip(others));
    rows
}

fn describe_troubles(status: &Value) -> Vec<(&'static str, String)> {
    let ring = &status["ring"];
    let mut rows = Vec::new();
    let mut counts = vec![
        ("refused", &ring["refused_datagrams"], "datagrams of another secret or version"),
        ("failed", &ring["failed_pulls"], "connections to peers"),
        ("failed", &status["cache"]["failed_writes"], "writes to the cache"),
    ];
    if ring["successors"][0].is_null() {
        let seeds = ring["seeds"].as_array().into_iter().flatten().filter_map(Value::as_str);
        rows.extend(seeds.map(|seed| ("seed", format!("{seed} has not admitted this node"))));
    } else {
        counts.push(("uncopied", &status["cache"]["uncopied_values"], "values are on this machine only"));
    }
    counts.retain(|(_, count, _)| count.as_u64() > Some(0));
    rows.extend(counts.into_iter().map(|(name, count, what)| (name, format!("{count} {what}"))));
    rows
}
