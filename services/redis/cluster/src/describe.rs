//! The subcommands of `CLUSTER` that a member answers from its topology.
//!
//! They need a login, but no further right: a client cannot work without them, and `MOVED` reveals the same.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Write;
use core::ops::RangeInclusive;

use quorate_resp::Reply;
use quorate_table::{SLOT_COUNT, key_slot};

use crate::topology::{Node, Topology};

const MAX_QUOTED_BYTES: usize = 128;

/// The subcommands that are served, with their arguments.
const USAGE: [&str; 14] = [
    "COUNT-FAILURE-REPORTS <node-id>",
    "COUNTKEYSINSLOT <slot>",
    "GETKEYSINSLOT <slot> <count>",
    "HELP",
    "INFO",
    "KEYSLOT <key>",
    "LINKS",
    "MYID",
    "MYSHARDID",
    "NODES",
    "REPLICAS <node-id>",
    "SHARDS",
    "SLAVES <node-id>",
    "SLOTS",
];

fn quoted(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(MAX_QUOTED_BYTES)]).into_owned()
}

fn words(words: &[&str], reply: &mut Reply) {
    words.iter().for_each(|word| reply.bulk(word.as_bytes()));
}

fn refusal(word: &[u8]) -> String {
    let name = quoted(word).to_ascii_lowercase();
    let reason = match name.as_str() {
        "addslots" | "addslotsrange" | "delslots" | "delslotsrange" | "flushslots" | "setslot"
        | "migrateslots" => "`quorate cache set NAME --shards N` moves slots",
        "meet" | "forget" | "reset" => {
            "the nodes are the members; use `quorate join` and `quorate member remove`"
        }
        "failover" | "replicate" => "the cluster replicates each shard and elects its leader by itself",
        "bumpepoch" | "set-config-epoch" | "saveconfig" => "the cluster stores the map of slots by itself",
        _ if USAGE.iter().any(|it| it.split(' ').next().is_some_and(|it| it.eq_ignore_ascii_case(&name))) => {
            return format!("ERR wrong number of arguments for 'cluster|{name}' command");
        }
        _ => return format!("ERR unknown subcommand '{}'. Try CLUSTER HELP.", quoted(word)),
    };
    format!("ERR 'cluster|{name}' is not supported: {reason}")
}

impl Topology {
    /// Answers `CLUSTER subcommand args`.
    pub(crate) fn describe(&self, subcommand: &[u8], args: &[&[u8]], now_ms: u64, reply: &mut Reply) {
        let name = quoted(subcommand).to_ascii_lowercase();
        match (name.as_str(), args) {
            ("slots", []) => self.write_slots(reply),
            ("shards", []) => self.write_shards(reply),
            ("nodes", []) => {
                let lines = String::from_iter(self.layout.nodes.iter().map(|node| self.line(node) + "\n"));
                reply.verbatim(b"txt", lines.as_bytes());
            }
            ("info", []) => reply.verbatim(b"txt", self.state(now_ms).as_bytes()),
            ("myid", []) => reply.bulk(self.node_id(self.layout.member).as_bytes()),
            ("myshardid", []) => reply.bulk(self.node_id(self.own_master()).as_bytes()),
            ("keyslot", [key]) => reply.integer(key_slot(key).into()),
            ("links", []) => reply.array(0),
            ("replicas" | "slaves" | "count-failure-reports", [id]) => {
                match self.layout.nodes.iter().find(|node| self.node_id(node.member).as_bytes() == *id) {
                    None => reply.error(format!("ERR Unknown node {}", quoted(id)).as_bytes()),
                    Some(_) if name == "count-failure-reports" => reply.count(0),
                    Some(node) if !self.is_master(node) => {
                        reply.error(b"ERR The specified node is not a master")
                    }
                    Some(node) => {
                        let group = self.group_of(node.member);
                        reply.array(group.len() - 1);
                        group[1..].iter().for_each(|replica| reply.bulk(self.line(replica).as_bytes()));
                    }
                }
            }
            ("help", []) => {
                reply.array(1 + USAGE.len());
                reply.status(b"CLUSTER <subcommand>, which is one of:");
                USAGE.iter().for_each(|line| reply.status(line.as_bytes()));
            }
            _ => reply.error(refusal(subcommand).as_bytes()),
        }
    }

    fn node_id(&self, member: u64) -> String {
        format!("{member:016x}{:024x}", self.layout.first)
    }

    fn is_master(&self, node: &Node) -> bool {
        self.master_of(node.member) == node.member
    }

    /// Returns a master, followed by its replicas.
    fn group_of(&self, master: u64) -> Vec<&Node> {
        let mut group =
            Vec::from_iter(self.layout.nodes.iter().filter(|it| self.master_of(it.member) == master));
        group.sort_by_key(|node| node.member != master);
        group
    }

    /// Returns the longest ranges that have one master each.
    pub(crate) fn listed_ranges(&self) -> Vec<(RangeInclusive<u16>, u64)> {
        let mut listed: Vec<(RangeInclusive<u16>, u64)> = Vec::new();
        for (range, shard) in &self.layout.ranges {
            let master = self.owner(*shard).unwrap_or(self.layout.member);
            let first = listed.pop_if(|last| last.1 == master).map_or(*range.start(), |last| *last.0.start());
            listed.push((first..=*range.end(), master));
        }
        listed
    }

    fn slots_of(&self, node: &Node) -> Vec<RangeInclusive<u16>> {
        self.listed_ranges().into_iter().filter(|it| it.1 == node.member).map(|it| it.0).collect()
    }

    fn write_slots(&self, reply: &mut Reply) {
        let ranges = self.listed_ranges();
        reply.array(ranges.len());
        for (range, master) in ranges {
            let group = self.group_of(master);
            reply.array(2 + group.len());
            reply.integer((*range.start()).into());
            reply.integer((*range.end()).into());
            for node in group {
                reply.array(4);
                reply.bulk(node.host.as_bytes());
                reply.integer(node.port.into());
                reply.bulk(self.node_id(node.member).as_bytes());
                reply.map(0);
            }
        }
    }

    fn write_shards(&self, reply: &mut Reply) {
        let masters = Vec::from_iter(self.layout.nodes.iter().filter(|node| self.is_master(node)));
        reply.array(masters.len());
        for master in masters {
            let ranges = self.slots_of(master);
            reply.map(2);
            reply.bulk(b"slots");
            reply.array(2 * ranges.len());
            ranges.iter().flat_map(|it| [*it.start(), *it.end()]).for_each(|slot| reply.integer(slot.into()));
            let group = self.group_of(master.member);
            reply.bulk(b"nodes");
            reply.array(group.len());
            for node in group {
                let role = if self.is_master(node) { "master" } else { "replica" };
                reply.map(7);
                words(
                    &["id", &self.node_id(node.member), if node.has_tls { "tls-port" } else { "port" }],
                    reply,
                );
                reply.integer(node.port.into());
                words(&["ip", &node.host, "endpoint", &node.host, "role", role, "replication-offset"], reply);
                reply.integer(0);
                words(&["health", "online"], reply);
            }
        }
    }

    /// Returns a line of `CLUSTER NODES`. The port of the cluster bus, which does not exist, is 0.
    fn line(&self, node: &Node) -> String {
        let Node { member, host, port, .. } = node;
        let myself = if *member == self.layout.member { "myself," } else { "" };
        let role = match self.is_master(node) {
            true => String::from("master -"),
            false => format!("slave {}", self.node_id(self.master_of(*member))),
        };
        let epoch = self.layout.version + 1;
        let mut line =
            format!("{} {host}:{port}@0 {myself}{role} 0 0 {epoch} connected", self.node_id(*member));
        for range in self.slots_of(node) {
            _ = match range.into_inner() {
                (first, last) if first == last => write!(line, " {first}"),
                (first, last) => write!(line, " {first}-{last}"),
            };
        }
        line
    }

    /// The state is `ok` while any slot is served, as with Redis's `cluster-require-full-coverage no`.
    fn state(&self, now_ms: u64) -> String {
        let mut counts = [0; 3];
        for (range, shard) in &self.layout.ranges {
            counts[usize::from(!self.has_leader(*shard)) + usize::from(self.is_down(*shard, now_ms))] +=
                range.len();
        }
        let [served, suspected, failed] = counts;
        let state = if served + suspected > 0 { "ok" } else { "fail" };
        let nodes = self.layout.nodes.len();
        let size = self.layout.nodes.iter().filter(|node| self.is_master(node)).count();
        let epoch = self.layout.version + 1;
        format!(
            "cluster_state:{state}\r\ncluster_slots_assigned:{SLOT_COUNT}\r\ncluster_slots_ok:{served}\r\n\
             cluster_slots_pfail:{suspected}\r\ncluster_slots_fail:{failed}\r\n\
             cluster_known_nodes:{nodes}\r\ncluster_size:{size}\r\n\
             cluster_current_epoch:{epoch}\r\ncluster_my_epoch:{epoch}\r\n\
             cluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n\
             total_cluster_links_buffer_limit_exceeded:0\r\n"
        )
    }
}
