//! Checks that nothing in the tree names a path of one particular machine, or a host that is not in `HOSTS`.
//!
//! An absolute path in a comment, a document or a script must begin with a directory that every system has,
//! or be one of our HTTP routes or examples. A link is worth keeping only if its host will still exist in
//! years, so the allowed hosts are listed here one by one. Hosts that do not name a public site (loopback,
//! `example.org`, names without a dot, IP addresses) are allowed, because tests and examples need them.

use crate::finding::Finding;
use crate::scan::Source;
use crate::tree::Tree;

/// The standard top-level directories of Unix. Absolute paths in comments and documents may begin with them.
const SYSTEM: [&str; 10] = ["bin", "dev", "etc", "opt", "proc", "run", "srv", "sys", "usr", "var"];

/// Other allowed first segments of absolute paths: our HTTP routes, and the keys and mount points in
/// examples.
const OURS: &[&str] = &[
    "v2", "debug", "config", "v3", "v3alpha", "v3beta", "console", "health", "livez", "readyz", "compute",
    "app", "backups", "bucket", "BUCKET", "data", "demo", "stats", "api",
];

/// Hosts that may be linked to.
// The last four occur in identifiers of formats: the SVG namespace, Debian's copyright format, the
// namespace of S3's XML, and the groups in its ACLs.
const HOSTS: [&str; 8] = [
    "github.com",
    "docs.rs",
    "www.apache.org",
    "www.w3.org",
    "www.debian.org",
    "s3.amazonaws.com",
    "acs.amazonaws.com",
    "registry-1.docker.io",
];

/// Suffixes of host names that are always allowed: those reserved for examples (RFC 2606), and the suffix of
/// members' host names in Kubernetes.
const RESERVED: [&str; 5] = ["example.org", "example.com", "example.net", ".invalid", ".quorate"];

pub fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in tree.texts() {
        for (at, line) in text.lines().enumerate() {
            for host in hosts(line).filter(|host| !may_be_named(host)) {
                let what = format!("the host {host} is not on the list");
                findings.push(Finding::new(path, at + 1, what, "leave it out, or add it to HOSTS in xtask"));
            }
        }
        if path.ends_with(".rs") {
            findings.extend(foreign_paths(path, &Source::new(text).comments));
        } else if path.ends_with(".md") || text.starts_with("#!") {
            findings.extend(foreign_paths(path, text));
        }
    }
    findings
}

fn foreign_paths(path: &str, text: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (at, line) in text.lines().enumerate() {
        for first in first_segments(line).filter(|first| !SYSTEM.contains(first) && !OURS.contains(first)) {
            let what = format!("/{first}/ does not exist on every machine");
            findings.push(Finding::new(path, at + 1, what, "name a path relative to the checkout"));
        }
    }
    findings
}

/// Returns the first directory of each absolute path in a line.
fn first_segments(line: &str) -> impl Iterator<Item = &str> {
    line.split([' ', '`', '(', '=', '\'']).filter_map(|word| {
        let (first, _) = word.trim_start_matches('"').strip_prefix('/')?.split_once('/')?;
        (first.len() > 1 && first.chars().all(|c| c.is_ascii_alphanumeric())).then_some(first)
    })
}

/// Returns the hosts of the URLs in a line.
fn hosts(line: &str) -> impl Iterator<Item = &str> {
    line.match_indices("://").filter_map(|(at, _)| {
        if !line[..at].ends_with("http") && !line[..at].ends_with("https") {
            return None;
        }
        let rest = &line[at + 3..];
        let part_of_host = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '-';
        let end = rest.find(|c| !part_of_host(c)).unwrap_or(rest.len());
        Some(rest[..end].trim_end_matches('.'))
    })
}

fn may_be_named(host: &str) -> bool {
    let real = host.contains('.') && host.contains(|c: char| c.is_ascii_alphabetic());
    !real || HOSTS.contains(&host) || RESERVED.iter().any(|end| host.ends_with(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(line: &str) -> usize {
        check(&Tree::planted(&[("docs/a.md", line)])).len()
    }

    #[test]
    fn absolute_paths_are_found() {
        for line in ["see `/people/ada/x`", "cd /builds/x", "DIR=\"/builds/x\""] {
            assert_eq!(found(line), 1, "{line}");
        }
        assert_eq!(found("see crates/builds/x, ${here}/builds/x, /usr/bin/env and /v3/kv/put"), 0);
        let planted =
            [("store/a/src/b.rs", "// In /builds/x.\nget(\"/key/x\");"), ("a", "#!/bin/sh\n/builds/x")];
        assert_eq!(check(&Tree::planted(&planted)).len(), 2);
    }

    #[test]
    fn strange_hosts_are_found() {
        let url = |host: &str| format!("see https://{host}/a.");
        assert_eq!(found(&url("registry.nowhere.dev")), 1);
        assert_eq!(found(&format!("{} {}", url("a.dev"), url("b.dev"))), 2);
        for host in
            ["github.com", "docs.rs", "127.0.0.1:80", "n1.example.org", "[::1]:3", "localhost", "a:1", "{}"]
        {
            assert_eq!(found(&url(host)), 0, "{host}");
        }
    }
}
