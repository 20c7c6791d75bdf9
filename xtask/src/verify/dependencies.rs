//! Checks that crates depend on each other in one direction, that pure crates are pure, and that only the
//! files listed in [`PROTOCOLS`] use the crates of Raft, Paxos and Zab.
//!
//! [`EDGES`] is the table of allowed dependencies. It defines the architecture, so review a new entry as a
//! change of the architecture. Dev-dependencies are not in the table: only [`super::layers`] restricts them.
//! The version of each dependency must be declared only in the workspace's manifest.

mod edges;

use crate::finding::Finding;
use crate::scan::{Source, line_of, words};
use crate::tree::{Package, Tree};
use edges::EDGES;

/// Crates without clock, socket, disk, thread or random source: `#![no_std]` lets the compiler enforce it.
const PURE: [&str; 34] = [
    "protocol",
    "detector",
    "synod",
    "raft",
    "paxos",
    "zab",
    "ring",
    "chord",
    "commit",
    "kv",
    "keyspace",
    "group",
    "files",
    "directory",
    "erasure",
    "volumes",
    "consumers",
    "kafka-settings",
    "streams",
    "resp",
    "table",
    "rdb",
    "algorithms",
    "data",
    "memcached",
    "commands",
    "cache",
    "redis-cluster",
    "resharding",
    "mirror",
    "feed",
    "amqp-wire",
    "queues",
    "amqp",
];

/// The crates that export functions to JavaScript, or declare one of the C library. Both count as unsafe
/// code, so these crates have `deny(unsafe_code)` instead of `forbid`, with an exception for one file.
const WITH_FFI: [&str; 3] = ["web", "scenes", "quorate"];

/// Libraries that pure crates may use.
const PURE_LIBRARIES: [&str; 8] =
    ["base64", "bytes", "crc", "hashbrown", "libm", "reed-solomon-simd", "sha2", "siphasher"];

/// Pairs of a consensus protocol's crate and the files that may use it. No other file outside that crate may.
const PROTOCOLS: [(&str, &[&str]); 3] = [
    (
        "raft",
        &[
            "store/server/src/start/protocols.rs",
            "store/server/src/fuzzing/cores.rs",
            "proof/sim-base/src/cores.rs",
            "proof/sim-base/src/plant/raft.rs",
            "proof/sim-nodes/src/label/raft.rs",
            "proof/figures/src/core.rs",
            "proof/search/src/core/raft.rs",
            "proof/scenes/src/raft.rs",
        ],
    ),
    (
        "paxos",
        &[
            "store/server/src/start/protocols.rs",
            "store/server/src/fuzzing/cores.rs",
            "proof/sim-base/src/cores.rs",
            "proof/sim-base/src/plant/paxos.rs",
            "proof/sim-nodes/src/label/paxos.rs",
            "proof/figures/src/core.rs",
            "proof/search/src/core/paxos.rs",
        ],
    ),
    (
        "zab",
        &[
            "store/server/src/start/protocols.rs",
            "store/server/src/fuzzing/cores.rs",
            "proof/sim-base/src/cores.rs",
            "proof/sim-base/src/plant/zab.rs",
            "proof/sim-nodes/src/label/zab.rs",
            "proof/figures/src/core.rs",
            "proof/search/src/core/zab.rs",
        ],
    ),
];

pub fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for entry in tree.packages() {
        let package = entry.name;
        let manifest = entry.manifest_path();
        let Some((_, allowed)) = EDGES.iter().find(|(name, _)| *name == package) else {
            let remedy = "say in EDGES of xtask/src/verify/dependencies/edges.rs what it may depend on";
            findings.push(Finding::new(
                &manifest,
                1,
                format!("the crate {package} is not in the table"),
                remedy,
            ));
            continue;
        };
        dependencies(entry.manifest, |line, table, name, value| {
            let found = |what: String, remedy: &str| Finding::new(&manifest, line, what, remedy);
            // `syn` is listed only to set its features for procedural macros.
            if table == "build-dependencies" && name != "syn" {
                findings.push(found(
                    "a build script".into(),
                    "commit what it would make: see `cargo xtask codegen`",
                ));
            }
            if !value.contains("workspace = true") && !name.ends_with(".workspace") {
                let remedy = "declare it once in the workspace's Cargo.toml and write { workspace = true }";
                findings.push(found(format!("{name} has a version of its own"), remedy));
            }
            if table.rsplit('.').next() != Some("dependencies") {
                return;
            }
            let name = name.trim_end_matches(".workspace");
            match name.strip_prefix("quorate-").or((name == "quorate").then_some(name)) {
                Some(other) if !allowed.contains(&other) => {
                    let remedy = "dependencies point one way: move what is needed down, or pass it in";
                    findings.push(found(format!("{package} may not depend on {other}"), remedy));
                }
                None if PURE.contains(&package) && !PURE_LIBRARIES.contains(&name) => {
                    findings
                        .push(found(format!("{package} is pure and may not use {name}"), "do without it"));
                }
                _ => {}
            }
        });
        findings.extend(attributes(tree, entry));
    }
    findings.extend(protocols(tree));
    findings
}

/// Calls `each` with the line number, table, name and value of every dependency in a manifest.
pub(super) fn dependencies(manifest: &str, mut each: impl FnMut(usize, &str, &str, &str)) {
    let mut table = "";
    for (at, line) in manifest.lines().enumerate() {
        let line = line.trim();
        if let Some(header) = line.strip_prefix('[') {
            table = header.trim_end_matches(']');
            if let Some((kind, name)) =
                table.rsplit_once('.').filter(|(kind, _)| kind.ends_with("dependencies"))
            {
                each(at + 1, kind, name, "");
            }
        } else if table.ends_with("dependencies")
            && let Some((name, value)) = line.split_once('=')
        {
            each(at + 1, table, name.trim(), value.trim());
        }
    }
}

/// Reports each required attribute, such as `#![no_std]`, that is missing from a crate's `lib.rs`.
fn attributes(tree: &Tree, Package { folder, name: package, .. }: Package<'_>) -> Vec<Finding> {
    let library = format!("{folder}/src/lib.rs");
    let Some(text) = tree.text(&library) else { return Vec::new() };
    let code = Source::new(text).code;
    let mut wanted =
        vec![if WITH_FFI.contains(&package) { "#![deny(unsafe_code)]" } else { "#![forbid(unsafe_code)]" }];
    wanted.extend(PURE.contains(&package).then_some("#![no_std]"));
    wanted
        .into_iter()
        .filter(|attribute| !code.contains(attribute))
        .map(|attribute| {
            Finding::new(&library, 1, format!("{attribute} is missing"), "say so after the essay")
        })
        .collect()
}

/// Reports each use of a protocol's crate outside the files that [`PROTOCOLS`] allows.
fn protocols(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    let sources: Vec<String> =
        tree.packages().iter().map(|package| format!("{}/src/", package.folder)).collect();
    for (protocol, allowed) in PROTOCOLS {
        let name = format!("quorate_{protocol}");
        for (path, text) in tree.ending(".rs") {
            let own = path.starts_with(&format!("protocols/{protocol}/"));
            let product = sources.iter().any(|source| path.starts_with(source));
            if own || !product || allowed.contains(&path) {
                continue;
            }
            let code = Source::new(text).code;
            findings.extend(words(&code, &name).map(|at| {
                let remedy = format!("be generic over the core; only {} may name it", allowed.join(" and "));
                Finding::new(path, line_of(text, at), format!("the protocol {protocol} is named"), remedy)
            }));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    const PURE_LIB: &str = "//! Essay.\n#![no_std]\n#![forbid(unsafe_code)]\n";

    fn found(files: &[(&str, &str)]) -> Vec<String> {
        check(&Tree::planted(files)).iter().map(ToString::to_string).collect()
    }

    /// Returns the findings for a crate whose manifest has `line` in the table `table`.
    fn with(package: &str, table: &str, line: &str) -> Vec<String> {
        let manifest = format!("[package]\nversion = \"1\"\n\n[{table}]\n{line}\n");
        let (path, library) = (format!("store/{package}/Cargo.toml"), format!("store/{package}/src/lib.rs"));
        found(&[(&path, &manifest), (&library, PURE_LIB)])
    }

    #[test]
    fn edges_that_are_allowed_are_fine() {
        assert!(with("raft", "dependencies", "quorate-protocol = { workspace = true }").is_empty());
        assert!(with("raft", "dependencies", "bytes.workspace = true").is_empty());
        assert!(with("raft", "dev-dependencies", "quorate-golden = { workspace = true }").is_empty());
        assert!(with("server", "dependencies", "tokio = { workspace = true }").is_empty());
    }

    #[test]
    fn an_edge_the_wrong_way_is_found() {
        let found = with("group", "dependencies", "quorate-raft = { workspace = true }");
        assert_eq!(found.len(), 1);
        assert!(found[0].starts_with("store/group/Cargo.toml:5: group may not depend on raft"), "{found:?}");
        assert_eq!(with("kv", "dependencies", "quorate-group.workspace = true").len(), 1);
        assert_eq!(with("ctl", "dependencies", "quorate.workspace = true").len(), 1);
    }

    #[test]
    fn a_library_in_a_pure_crate_is_found() {
        assert_eq!(with("kv", "dependencies", "tokio = { workspace = true }").len(), 1);
    }

    #[test]
    fn a_version_of_its_own_and_a_build_script_are_found() {
        assert_eq!(with("server", "dev-dependencies", "tempfile = \"3\"").len(), 1);
        assert_eq!(with("server", "build-dependencies", "prost = { workspace = true }").len(), 1);
    }

    #[test]
    fn a_crate_outside_the_table_is_found() {
        assert_eq!(with("attic", "dependencies", "").len(), 1);
    }

    #[test]
    fn a_crate_that_does_not_say_it_is_pure_is_found() {
        let manifest = ("platform/kv/Cargo.toml", "[dependencies]\n");
        let without = |attribute: &str| PURE_LIB.replace(attribute, "");
        for attribute in ["#![no_std]", "#![forbid(unsafe_code)]"] {
            let found = found(&[manifest, ("platform/kv/src/lib.rs", &without(attribute))]);
            assert!(found.len() == 1 && found[0].contains(attribute), "{found:?}");
        }
        let commented = without("#![no_std]") + "// #![no_std]\n";
        assert_eq!(found(&[manifest, ("platform/kv/src/lib.rs", &commented)]).len(), 1);
    }

    #[test]
    fn a_protocol_named_outside_its_place_is_found() {
        let names = "//! Essay.\nuse quorate_raft::Raft;\n";
        let count = |folder: &str, file: &str, text: &str| {
            found(&[(&format!("{folder}/Cargo.toml"), ""), (&format!("{folder}/src/{file}"), text)]).len()
        };
        assert_eq!(count("store/server", "group/consensus.rs", names), 1);
        assert_eq!(count("services/s3/files", "bucket.rs", names), 1);
        assert_eq!(count("platform/wal", "segment.rs", names), 1);
        assert_eq!(count("store/server", "start/protocols.rs", names), 0);
        assert_eq!(count("protocols/raft", "core.rs", names), 0);
        assert_eq!(count("platform/wal", "segment.rs", "//! Not `quorate_raft`.\n"), 0);
    }
}
