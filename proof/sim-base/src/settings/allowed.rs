//! `--faults`: the fault classes that a run may have.
//!
//! The seed still decides how intense the faults of an allowed class are, and may turn the class off. A class
//! that is not allowed is always off.

use std::collections::BTreeSet;
use std::fmt;

use super::swarm::Swarm;
use crate::faults::{FaultClass, Group, with_fault_classes};

macro_rules! switches {
    (
        rates $rates:tt
        actions $actions:tt
        settings { $($setting:ident $name:literal $group:ident ($($field:ident).+ = $off:literal) $text:literal $counters:tt;)* }
    ) => {
        impl Swarm {
            pub fn has(&self, class: FaultClass) -> bool {
                match class {
                    $(FaultClass::$setting => self.$($field).+ != $off,)*
                    _ => self.faults.level(class) > 0,
                }
            }

            pub(super) fn switch_off(&mut self, class: FaultClass) {
                match class {
                    $(FaultClass::$setting => self.$($field).+ = $off,)*
                    _ => self.faults.set(class, 0),
                }
            }
        }
    };
}
with_fault_classes!(switches);

/// A set of fault classes, by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Allowed(BTreeSet<&'static str>);

impl Allowed {
    /// Parses `all`, `none`, or a comma-separated list of fault classes and groups of classes. On failure,
    /// returns the first unknown word.
    pub fn parse(list: &str) -> Result<Self, String> {
        let mut allowed = BTreeSet::new();
        for word in list.split(',').map(str::trim).filter(|word| !word.is_empty() && *word != "none") {
            let matches =
                |class: &&FaultClass| word == "all" || class.name() == word || class.group().name() == word;
            let mut found = FaultClass::ALL.iter().filter(matches).map(|class| class.name()).peekable();
            if found.peek().is_none() {
                return Err(word.into());
            }
            allowed.extend(found);
        }
        Ok(Allowed(allowed))
    }

    /// Returns the fault classes that are switched on in the settings of a run.
    pub fn of(swarm: &Swarm) -> Self {
        let had = FaultClass::ALL.iter().filter(|class| swarm.has(**class));
        Allowed(had.map(|class| class.name()).collect())
    }

    pub fn none() -> Self {
        Allowed(BTreeSet::new())
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.0.iter().copied()
    }

    pub fn without(&self, class: &str) -> Self {
        Allowed(self.0.iter().copied().filter(|name| *name != class).collect())
    }

    pub fn without_group(&self, group: Group) -> Self {
        let others = FaultClass::ALL.iter().filter(|class| class.group() != group);
        Allowed(others.map(|class| class.name()).filter(|name| self.0.contains(name)).collect())
    }

    /// Switches off the classes that are not in this set.
    pub fn apply(&self, swarm: &mut Swarm) {
        let others = FaultClass::ALL.iter().filter(|class| !self.0.contains(class.name()));
        others.for_each(|class| swarm.switch_off(*class));
    }
}

/// Prints the form that [`Allowed::parse`] reads.
impl fmt::Display for Allowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("none");
        }
        f.write_str(&self.0.iter().copied().collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::Random;

    #[test]
    fn lists_are_parsed_and_printed() {
        let parse = |list: &str| Allowed::parse(list).expect(list);
        assert_eq!(parse("none").to_string(), "none");
        assert_eq!(parse("skew,loss").to_string(), "loss,skew");
        assert_eq!(parse("all").count(), FaultClass::ALL.len());
        assert_eq!(parse("network,process,disk,time,operator,files,mirror"), parse("all"));
        assert_eq!(parse(&parse("network").to_string()), parse("network"));
        assert_eq!(Allowed::parse("loss,gremlins"), Err("gremlins".into()));
    }

    #[test]
    fn other_classes_are_switched_off_and_every_class_is_drawn_by_some_seed() {
        let mut drawn_by_some = BTreeSet::new();
        for seed in 0..200 {
            let drawn = Swarm::draw(Random::new(seed), None);
            let had = Allowed::of(&drawn);
            drawn_by_some.extend(had.names());
            drawn_by_some.extend(Allowed::of(&Swarm::with_files(Random::new(seed), None)).names());
            drawn_by_some.extend(Allowed::of(&Swarm::with_mirrors(Random::new(seed), None)).names());
            let mut swarm = drawn.clone();
            Allowed::parse("loss,skew").expect("classes").apply(&mut swarm);
            assert_eq!(swarm.faults.level(FaultClass::Loss), drawn.faults.level(FaultClass::Loss));
            let left: Vec<_> = had.names().filter(|name| ["loss", "skew"].contains(name)).collect();
            assert_eq!(Allowed::of(&swarm).names().collect::<Vec<_>>(), left);
        }
        assert_eq!(drawn_by_some.len(), FaultClass::ALL.len(), "{drawn_by_some:?}");
    }
}
