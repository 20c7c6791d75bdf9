//! What must exist after the operator's commands, and who may use it. A pure function of the facts.
//!
//! A command that fails may have taken effect or not. What it concerns is then in doubt, and is not judged
//! until a command on it succeeds.
//!
//! | property | what holds |
//! |---|---|
//! | `Deletion` | a deleted keyspace answers no request, and its keys return only with a restore that has them |
//! | `Durability` | a keyspace has every key that it has acknowledged, or that its backup has saved |
//! | `Revisions` | a write has a higher revision than all that clients have seen under that name |
//! | `Access` | a stranger and a withdrawn login can neither read nor write, also after a restore |
//! | `Backups` | a prune keeps the newest complete run of every cluster |

use std::collections::{BTreeMap, BTreeSet};

use quorate_checker::Violation;

type Keys = BTreeSet<String>;

/// The login of a client that has none.
pub const STRANGER: &str = "a stranger";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// A keyspace has been created without keys.
    Created {
        keyspace: String,
    },
    Deleted {
        keyspace: String,
    },
    /// A keyspace has come back from the trash, perhaps in the place of a newer one.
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
        login: String,
        keys: Keys,
        member: usize,
    },
}

#[derive(Debug, Default)]
struct Keyspace {
    is_deleted: bool,
    keys: Keys,
    /// The keys at the last deletion.
    trashed: Keys,
    /// Outlives deletions.
    revision: i64,
}

#[derive(Debug, Default)]
pub struct Model {
    keyspaces: BTreeMap<String, Keyspace>,
    withdrawn: BTreeSet<String>,
    /// No key is written twice, not even in another keyspace.
    acknowledged: Keys,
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
            Fact::Deleted { keyspace } => {
                let keyspace = self.keyspaces.entry(keyspace).or_default();
                keyspace.is_deleted = true;
                keyspace.trashed.clone_from(&keyspace.keys);
            }
            Fact::Undeleted { keyspace } => {
                let keyspace = self.revive(keyspace);
                keyspace.keys = std::mem::take(&mut keyspace.trashed);
            }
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
                self.acknowledged.insert(key.clone());
                let mut found = self.check_admission(&keyspace, &login, &write);
                let keyspace = self.keyspaces.entry(keyspace).or_default();
                keyspace.keys.insert(key);
                let seen = keyspace.revision;
                keyspace.revision = revision.max(seen);
                let reused = format!("{write} at revision {revision}, but clients have seen {seen}");
                found.extend((revision <= seen).then(|| Violation::new("Revisions", reused)));
                return found;
            }
            Fact::Read { keyspace, login, keys, member } => {
                let read = format!("m{member} has answered a read of {login} in {keyspace}");
                let mut found = self.check_admission(&keyspace, &login, &read);
                found.extend(self.check_keys(keyspace, &keys, &read));
                return found;
            }
        }
        Vec::new()
    }

    fn revive(&mut self, name: String) -> &mut Keyspace {
        let keyspace = self.keyspaces.entry(name).or_default();
        keyspace.is_deleted = false;
        keyspace
    }

    fn check_admission(&self, keyspace: &str, login: &str, answer: &str) -> Vec<Violation> {
        let checks = [
            (self.keyspaces.get(keyspace).is_some_and(|it| it.is_deleted), "Deletion", "after its deletion"),
            (login == STRANGER || self.withdrawn.contains(login), "Access", "without a right"),
        ];
        let violated = checks.into_iter().filter(|(is_violated, ..)| *is_violated);
        violated.map(|(_, property, why)| Violation::new(property, format!("{answer} {why}"))).collect()
    }

    /// Reports each difference once. A key whose write has failed may be there or not.
    fn check_keys(&mut self, keyspace: String, found: &Keys, read: &str) -> Vec<Violation> {
        let found: Keys = found.intersection(&self.acknowledged).cloned().collect();
        let expected =
            std::mem::replace(&mut self.keyspaces.entry(keyspace).or_default().keys, found.clone());
        let checks = [
            (&expected - &found, "Durability", "without"),
            (&found - &expected, "Deletion", "with the former"),
        ];
        let violated = checks.into_iter().filter(|(keys, ..)| !keys.is_empty());
        violated
            .map(|(keys, property, how)| Violation::new(property, format!("{read} {how} {keys:?}")))
            .collect()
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

    fn read(login: &str, keys: &str) -> Fact {
        Fact::Read { keyspace: "k".into(), login: login.into(), keys: set(keys), member: 0 }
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
            read("bob", "a b unacknowledged"),
            Fact::Deleted { keyspace: "k".into() },
            Fact::Pruned { kept: set("r1 r3") },
            Fact::Restored { run: "r1".into(), keyspace: "k".into() },
            read("bob", "a"),
            written("bob", "c", 100),
            Fact::Deleted { keyspace: "k".into() },
            Fact::Created { keyspace: "k".into() },
            written("bob", "d", 200),
            read("bob", "d"),
            Fact::Undeleted { keyspace: "k".into() },
            read("bob", "a c"),
        ]
    }

    fn violated(facts: Vec<Fact>) -> Vec<&'static str> {
        let mut model = Model::default();
        facts.into_iter().flat_map(|fact| model.apply(fact)).map(|violation| violation.property).collect()
    }

    #[test]
    fn each_planted_violation_is_found() {
        assert_eq!(violated(clean()), [""; 0]);
        for (at, fact, property) in [
            (9, read("bob", "a"), "Durability"),
            (9, read("ann", "a b"), "Access"),
            (9, read(STRANGER, "a b"), "Access"),
            (11, written("bob", "c", 4), "Deletion"),
            (11, read("bob", "a b"), "Deletion"),
            (11, Fact::Pruned { kept: set("r2 r3") }, "Backups"),
            (13, read("bob", ""), "Durability"),
            (13, read("bob", "a b"), "Deletion"),
            (14, written("bob", "c", 3), "Revisions"),
            (14, written("ann", "c", 100), "Access"),
            (14, written(STRANGER, "c", 100), "Access"),
            (17, written("bob", "d", 100), "Revisions"),
            (18, read("bob", "a d"), "Deletion"),
            (20, read("bob", "a"), "Durability"),
            (20, read("bob", "a c d"), "Deletion"),
        ] {
            let mut facts = clean();
            facts.truncate(at);
            facts.push(fact);
            assert_eq!(violated(facts), [property], "at {at}");
        }
    }
}
