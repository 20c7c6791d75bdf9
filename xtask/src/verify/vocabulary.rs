//! One word for one thing: the field's term, not a private one.
//!
//! [`IDENTIFIERS`] are names that the code once had, with the term that replaced each; [`PHRASES`] are turns
//! of speech that comments and documents do without. The changelog is a record of the past and keeps its
//! words.

use crate::finding::Finding;
use crate::scan::{Source, line_of, words};
use crate::tree::Tree;

/// Names that are gone, and the terms to use.
const IDENTIFIERS: [(&str, &str); 31] = [
    ("heeds", "is_state_current"),
    ("heeds_what_was_held", "votes_with_lost_entries"),
    ("asks_first", "pre_vote"),
    ("lead_on", "tick_leader"),
    ("hands_over", "is_transferring"),
    ("refilled", "on_entries_restored"),
    ("may_stand", "may_campaign"),
    ("LetGo", "Compacted"),
    ("TakeOver", "CampaignInstead"),
    ("outdone", "preempted"),
    ("flying", "in_flight"),
    ("Ear", "ConsensusHandle"),
    ("Consenter", "ConsensusClient"),
    ("Roll", "ClusterView"),
    ("hearsay", "unconfirmed_peers"),
    ("Steward", "MembershipReconciler"),
    ("attend", "run_until"),
    ("Beginning", "Bootstrap"),
    ("Hearing", "InboundConnection"),
    ("Track", "GroupLog"),
    ("disown", "record_reset"),
    ("Deed", "FaultAction"),
    ("Seat", "SiteReplica"),
    ("take_wheel", "update_driver"),
    ("fn lacks", "has_lost_entries"),
    ("fn claim", "last_known_id"),
    ("fn advise", "reconcile"),
    ("fn inform", "serve_unknown_peer"),
    ("fn stands", "members_applied"),
    ("fn void", "record_truncation"),
    ("fn prefer", "transfer_by_priority"),
];

/// Phrases in comments and documents, and what to write. One without capitals is found in any case.
const PHRASES: [(&str, &str); 7] = [
    ("take stock", "CheckQuorum"),
    ("the rooms", "the crates"),
    ("the defaults of this house", "the default settings"),
    ("answers whether", "returns true if"),
    ("compatibility notes", "a section of docs/etcd/reference.md"),
    ("ETCD.md", "a section of docs/etcd/reference.md"),
    ("STORE.md", "a document of this tree"),
];

/// A record of the past, the style guide with its examples, and this file.
const EXEMPT: [&str; 3] = ["CHANGELOG.md", "STYLE.md", "xtask/src/verify/vocabulary.rs"];

pub fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in tree.texts().filter(|(path, _)| !EXEMPT.iter().any(|exempt| path.starts_with(exempt)))
    {
        if path.ends_with(".md") {
            findings.extend(phrases(path, text));
        } else if path.ends_with(".rs") {
            let source = Source::new(text);
            findings.extend(phrases(path, &source.comments));
            findings.extend(identifiers(path, &source.code));
        }
    }
    findings
}

fn identifiers(path: &str, code: &str) -> Vec<Finding> {
    let found = IDENTIFIERS.iter().flat_map(|(old, new)| words(code, old).map(move |at| (at, old, new)));
    found
        .map(|(at, old, new)| {
            Finding::new(path, line_of(code, at), format!("`{old}` is no term"), format!("say {new}"))
        })
        .collect()
}

fn phrases(path: &str, text: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (at, line) in text.lines().enumerate() {
        let lower = line.to_lowercase();
        let found = PHRASES.iter().filter(|(phrase, _)| line.contains(phrase) || lower.contains(phrase));
        findings.extend(found.map(|(phrase, new)| {
            Finding::new(path, at + 1, format!("\"{phrase}\" is private language"), format!("write {new}"))
        }));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str, text: &str) -> Vec<usize> {
        check(&Tree::planted(&[(path, text)])).iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn every_identifier_is_found() {
        for (old, _) in IDENTIFIERS {
            assert_eq!(found("store/a/src/b.rs", &format!("//! Essay.\n{old}(x);\n")), [2], "{old}");
        }
        assert_eq!(found("store/a/src/b.rs", "// Ear\nlet heed = \"LetGo\"; Early; void();"), []);
    }

    #[test]
    fn every_phrase_is_found() {
        for (phrase, _) in PHRASES {
            for path in ["docs/a.md", "store/a/src/b.rs"] {
                assert_eq!(found(path, &format!("// See {phrase}.\n")), [1], "{phrase}");
            }
            assert_eq!(found("CHANGELOG.md", phrase), []);
        }
        assert_eq!(found("docs/a.md", "// Answers Whether.\ndocs/etcd/reference.md"), [1]);
    }
}
