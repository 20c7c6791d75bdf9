//! What must exist after the operator's commands, and who may use it. A pure function of the facts.
//!
//! A command that fails may have taken effect or not. What it concerns is then in doubt, and is not judged
//! until a command on it succeeds.
//!
//! | property | what holds |
//! |---|---|
//! | `Deletion` | a deleted keyspace acknowledges no write |
//! | `Durability` | a keyspace has every key that it has acknowledged, or that its backup has saved |
//! | `Revisions` | a write has a higher revision than all that clients have seen under that name |
//! | `Access` | a withdrawn login is refused, also after a restore |
//! | `Backups` | a prune keeps the newest complete run of every cluster |

use std::collections::{BTreeMap, BTreeSet};

use quorate_checker::Violation;

type Keys = BTreeSet<String>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// A keyspace has been created without keys.
    Created {
        keyspace: String,
    },
    Deleted {
        keyspace: String,
    },
    /// A keyspace has come back from the trash.
    Undeleted {
        keyspace: String,
    },
    /// A complete run has saved a keyspace. `series` names the runs that a prune treats together.
    Saved {
        keyspace: String,
        run: String,
        series: String,
    },
    Restored {
        run: String,
        keyspace: String,
    },
    /// A prune has left these runs.
    Pruned {
        kept: BTreeSet<String>,
    },
    Withdrawn {
        login: String,
    },
    /// A member has acknowledged a write.
    Written {
        keyspace: String,
        login: String,
        key: String,
        revision: i64,
        member: usize,
    },
    /// A linearizable read has returned all keys.
    Read {
        keyspace: String,
        keys: Keys,
    },
}

#[derive(Debug, Default)]
struct Keyspace {
    is_deleted: bool,
    keys: Keys,
    /// Outlives deletions.
    revision: i64,
}

#[derive(Debug, Default)]
pub struct Model {
    keyspaces: BTreeMap<String, Keyspace>,
    withdrawn: BTreeSet<String>,
    /// The keys that each run must have.
    runs: BTreeMap<String, Keys>,
    /// The newest run of each series.
    newest: BTreeMap<String, String>,
}

impl Model {
    /// Takes the next fact, and returns what it violates.
    pub fn apply(&mut self, fact: Fact) -> Vec<Violation> {
        match fact {
            Fact::Created { keyspace } => self.revive(keyspace).keys.clear(),
            Fact::Deleted { keyspace } => self.keyspaces.entry(keyspace).or_default().is_deleted = true,
            Fact::Undeleted { keyspace } => _ = self.revive(keyspace),
            Fact::Saved { keyspace, run, series } => {
                self.runs.insert(run.clone(), self.keyspaces.entry(keyspace).or_default().keys.clone());
                self.newest.insert(series, run);
            }
            Fact::Restored { run, keyspace } => {
                self.revive(keyspace).keys = self.runs.get(&run).cloned().unwrap_or_default();
            }
            Fact::Withdrawn { login } => _ = self.withdrawn.insert(login),
            Fact::Pruned { kept } => {
                let lost = self.newest.extract_if(.., |_, run| !kept.contains(run));
                let describe =
                    |(series, run)| format!("a prune has deleted {run}, the newest run of {series}");
                return lost.map(|lost| Violation::new("Backups", describe(lost))).collect();
            }
            Fact::Written { keyspace, login, key, revision, member } => {
                let write = format!("m{member} has acknowledged {key} of {login} in {keyspace}");
                return self.check_write(keyspace, &login, key, revision, &write);
            }
            Fact::Read { keyspace, keys } => {
                let expected = &mut self.keyspaces.entry(keyspace.clone()).or_default().keys;
                let lost = Vec::from_iter(expected.extract_if(.., |key| !keys.contains(key)));
                let violation = Violation::new("Durability", format!("{keyspace} lacks {}", lost.join(", ")));
                return Vec::from_iter((!lost.is_empty()).then_some(violation));
            }
        }
        Vec::new()
    }

    fn revive(&mut self, name: String) -> &mut Keyspace {
        let keyspace = self.keyspaces.entry(name).or_default();
        keyspace.is_deleted = false;
        keyspace
    }

    fn check_write(
        &mut self,
        name: String,
        login: &str,
        key: String,
        revision: i64,
        write: &str,
    ) -> Vec<Violation> {
        let keyspace = self.keyspaces.entry(name).or_default();
        let seen = keyspace.revision;
        keyspace.revision = revision.max(seen);
        keyspace.keys.insert(key);
        let checks = [
            (keyspace.is_deleted, "Deletion", "after its deletion".to_owned()),
            (self.withdrawn.contains(login), "Access", "after that login was withdrawn".to_owned()),
            (revision <= seen, "Revisions", format!("at revision {revision}, but clients have seen {seen}")),
        ];
        let violated = checks.into_iter().filter(|(is_violated, ..)| *is_violated);
        violated.map(|(_, property, why)| Violation::new(property, format!("{write} {why}"))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(words: &str) -> BTreeSet<String> {
        words.split_whitespace().map(String::from).collect()
    }

    fn written(login: &str, key: &str, revision: i64) -> Fact {
        Fact::Written { keyspace: "k".into(), login: login.into(), key: key.into(), revision, member: 0 }
    }

    /// A keyspace is saved, written again, deleted and restored, and a login is withdrawn.
    fn clean() -> Vec<Fact> {
        let saved = |run: &str, series: &str| Fact::Saved {
            keyspace: "k".into(),
            run: run.into(),
            series: series.into(),
        };
        vec![
            Fact::Created { keyspace: "k".into() },
            written("ann", "a", 2),
            saved("r1", "first"),
            saved("r2", "second"),
            saved("r3", "second"),
            written("ann", "b", 3),
            Fact::Withdrawn { login: "ann".into() },
            Fact::Deleted { keyspace: "k".into() },
            Fact::Undeleted { keyspace: "k".into() },
            Fact::Read { keyspace: "k".into(), keys: set("a b unacknowledged") },
            Fact::Deleted { keyspace: "k".into() },
            Fact::Pruned { kept: set("r1 r3") },
            Fact::Restored { run: "r1".into(), keyspace: "k".into() },
            Fact::Read { keyspace: "k".into(), keys: set("a") },
            written("bob", "c", 100),
        ]
    }

    fn violated(facts: Vec<Fact>) -> Vec<&'static str> {
        let mut model = Model::default();
        facts.into_iter().flat_map(|fact| model.apply(fact)).map(|violation| violation.property).collect()
    }

    #[test]
    fn each_planted_violation_is_found() {
        assert_eq!(violated(clean()), [""; 0]);
        let read = |keys| Fact::Read { keyspace: "k".into(), keys: set(keys) };
        for (at, fact, property) in [
            (9, read("a"), "Durability"),
            (11, written("bob", "c", 4), "Deletion"),
            (11, Fact::Pruned { kept: set("r2 r3") }, "Backups"),
            (13, read(""), "Durability"),
            (14, written("bob", "c", 3), "Revisions"),
            (14, written("ann", "c", 100), "Access"),
        ] {
            let mut facts = clean();
            facts[at] = fact;
            assert_eq!(violated(facts), [property], "at {at}");
        }
    }
}
