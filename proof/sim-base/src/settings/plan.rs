//! Overrides for the settings that a seed draws. They can restrict the fault classes, change numbers and
//! random choices, or enable only some actions of the nemesis, which injects the faults.
//!
//! A [`Plan`] is printed as flags of `quorate-lab sim` and parsed from them, so a shrunk run can be repeated
//! with one command, like any other run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::allowed::Allowed;
use super::files::EXCLUDED;
use super::knobs::{self, KNOBS};
use super::swarm::Swarm;
use crate::faults::actions::ActionId;

/// Overrides for the settings that a seed draws; see the [module](self). The default changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The fault classes that are allowed; by default all.
    pub faults: Option<Allowed>,
    /// The numbers that `--set` overrides, by name.
    set: BTreeMap<&'static str, u64>,
    /// A second seed: it changes the random choices during the run, but not the run's settings.
    pub roll: u64,
    /// The enabled actions of the nemesis, which injects the faults. By default all are enabled.
    pub actions: Option<BTreeSet<ActionId>>,
    /// Stops the run without a verdict after this many events. Used when a failing run is shrunk; it is not
    /// printed among the plan's flags.
    pub max_events: Option<u64>,
}

/// The name of [`Plan::roll`] in `--set`.
const ROLL: &str = "roll";

/// The longest range of the fault injector's actions that `--actions` accepts. No run has that many actions.
const MAX_RANGE: u64 = 1_000_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlanError {
    UnknownFault(String),
    /// The simulated object store does not support this fault class.
    NotInFiles(&'static str),
    /// An argument of `--set` is not of the form `name=number`.
    Syntax(String),
    UnknownNumber(String),
    OutOfBounds {
        name: &'static str,
        /// The least and the greatest value that the setting accepts.
        bounds: (u64, u64),
    },
    InvalidAction(String),
}

impl std::error::Error for PlanError {}

impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PlanError::UnknownFault(word) => {
                write!(f, "there is no fault class {word:?}: see quorate-lab sim --faults list")
            }
            PlanError::NotInFiles(name) => write!(
                f,
                "the world of files cannot have {name}: see quorate-lab sim --protocol files --faults list"
            ),
            PlanError::Syntax(word) => {
                write!(f, "{word:?} is not a setting: write name=number, as in --set load.clients=1")
            }
            PlanError::UnknownNumber(word) => {
                write!(f, "there is no setting {word:?}: see quorate-lab sim --set list")
            }
            PlanError::OutOfBounds { name, bounds: (least, most) } => {
                write!(f, "{name} is out of bounds: choose a number from {least} to {most}")
            }
            PlanError::InvalidAction(word) => {
                write!(
                    f,
                    "{word:?} is not an action of the nemesis: write a3 or s12, a range as a1-9, or none"
                )
            }
        }
    }
}

impl Plan {
    /// Parses the value of `--faults`.
    pub fn allow(&mut self, list: &str) -> Result<(), PlanError> {
        self.faults = Some(Allowed::parse(list).map_err(PlanError::UnknownFault)?);
        Ok(())
    }

    /// Parses the value of `--faults` under `--protocol files`.
    pub fn allow_in_files(&mut self, list: &str) -> Result<(), PlanError> {
        self.faults = Some(Allowed::parse_for_files(list)?);
        Ok(())
    }

    /// Returns an error if `--set` enables a fault class that the simulated object store does not support.
    pub fn check_for_files(&self) -> Result<(), PlanError> {
        let excluded = self.set.iter().find(|(name, value)| is_excluded(name) && **value > 0);
        excluded.map_or(Ok(()), |(name, _)| Err(PlanError::NotInFiles(name)))
    }

    /// Formats the plan as flags in the form that `--protocol files` accepts, each preceded by a space.
    pub(super) fn flags_for_files(&self) -> String {
        let mut rest = self.clone();
        rest.set.retain(|name, _| !is_excluded(name));
        let faults = rest.faults.take().map(|faults| format!(" --faults {}", faults.list_for_files()));
        format!("{}{rest}", faults.unwrap_or_default())
    }

    /// Parses the value of `--set`.
    pub fn set(&mut self, list: &str) -> Result<(), PlanError> {
        for word in list.split(',').map(str::trim).filter(|word| !word.is_empty()) {
            let syntax = || PlanError::Syntax(word.into());
            let (name, value) = word.split_once('=').ok_or_else(syntax)?;
            let value = value.parse().map_err(|_| syntax())?;
            self.set_number(name, value)?;
        }
        Ok(())
    }

    pub fn set_number(&mut self, name: &str, value: u64) -> Result<(), PlanError> {
        if name == ROLL {
            self.roll = value;
            return Ok(());
        }
        let knob = knobs::named(name).ok_or_else(|| PlanError::UnknownNumber(name.into()))?;
        if value < knob.bounds.0 || value > knob.bounds.1 {
            return Err(PlanError::OutOfBounds { name: knob.name, bounds: knob.bounds });
        }
        self.set.insert(knob.name, value);
        Ok(())
    }

    /// Parses the value of `--actions`.
    pub fn enable_only(&mut self, list: &str) -> Result<(), PlanError> {
        let mut actions = BTreeSet::new();
        for word in list.split(',').map(str::trim).filter(|word| !word.is_empty() && *word != "none") {
            let invalid = || PlanError::InvalidAction(word.into());
            let (first, last) = match word.split_once('-') {
                Some((first, last)) => (first, Some(last.parse::<u64>().map_err(|_| invalid())?)),
                None => (word, None),
            };
            let first: ActionId = first.parse().map_err(|()| invalid())?;
            let (from, kind): (u64, fn(u64) -> ActionId) = match first {
                ActionId::Periodic(number) => (number, ActionId::Periodic),
                ActionId::Triggered(number) => (number, ActionId::Triggered),
            };
            let upto = last.unwrap_or(from);
            if upto < from || upto - from > MAX_RANGE {
                return Err(invalid());
            }
            actions.extend((from..=upto).map(kind));
        }
        self.actions = Some(actions);
        Ok(())
    }

    pub fn apply(&self, swarm: &mut Swarm) {
        if let Some(allowed) = &self.faults {
            allowed.apply(swarm);
        }
        for knob in KNOBS {
            if let Some(value) = self.set.get(knob.name) {
                (knob.set)(swarm, *value);
            }
        }
    }

    /// Returns the seed for the random choices during a run whose settings are drawn from `seed`.
    pub fn random_seed(&self, seed: u64) -> u64 {
        seed.wrapping_add(self.roll.wrapping_mul(0x2545_f491_4f6c_dd1d))
    }
}

/// Returns true if a `--set` name controls a fault class that the simulated object store does not support.
fn is_excluded(setting: &str) -> bool {
    EXCLUDED.iter().any(|class| class.name() == setting.trim_start_matches("faults."))
}

/// Formats the ids of the fault injector's actions in the form that [`Plan::enable_only`] reads.
fn ranges(actions: &BTreeSet<ActionId>) -> String {
    let mut ranges: Vec<(ActionId, u64)> = Vec::new();
    for action in actions {
        match (ranges.last_mut(), action) {
            (Some((ActionId::Periodic(_), last)), ActionId::Periodic(number))
            | (Some((ActionId::Triggered(_), last)), ActionId::Triggered(number))
                if *last + 1 == *number =>
            {
                *last = *number;
            }
            (_, ActionId::Periodic(number) | ActionId::Triggered(number)) => ranges.push((*action, *number)),
        }
    }
    let word = |(first, last): &(ActionId, u64)| match first {
        ActionId::Periodic(number) | ActionId::Triggered(number) if number == last => first.to_string(),
        _ => format!("{first}-{last}"),
    };
    if ranges.is_empty() { "none".into() } else { ranges.iter().map(word).collect::<Vec<_>>().join(",") }
}

/// Prints the plan as flags, each preceded by a space.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(faults) = &self.faults {
            write!(f, " --faults {faults}")?;
        }
        let roll = (self.roll > 0).then(|| format!("{ROLL}={}", self.roll));
        let set: Vec<String> =
            self.set.iter().map(|(name, value)| format!("{name}={value}")).chain(roll).collect();
        if !set.is_empty() {
            write!(f, " --set {}", set.join(","))?;
        }
        match &self.actions {
            Some(actions) => write!(f, " --actions {}", ranges(actions)),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::FaultClass;

    fn parse(flags: &str) -> Result<Plan, PlanError> {
        let mut plan = Plan::default();
        let words: Vec<&str> = flags.split_ascii_whitespace().collect();
        for pair in words.chunks(2) {
            match pair[0] {
                "--faults" => plan.allow(pair[1])?,
                "--set" => plan.set(pair[1])?,
                "--actions" => plan.enable_only(pair[1])?,
                other => panic!("{other}"),
            }
        }
        Ok(plan)
    }

    #[test]
    fn plans_are_parsed_and_printed() {
        assert_eq!(Plan::default().to_string(), "");
        let flags = " --faults loss,skew --set load.clients=1,timing.fifo=0,roll=7 --actions a1,a3-9,s2";
        let plan = parse(flags).expect("a plan");
        assert_eq!(plan.to_string(), flags);
        assert_eq!(parse(" --actions none").expect("a plan").to_string(), " --actions none");
        assert_eq!(parse("--actions s4,s3,a2,s2").expect("a plan").to_string(), " --actions a2,s2-4");
    }

    #[test]
    fn errors_name_the_word_and_the_remedy() {
        let error = |flags: &str| parse(flags).expect_err(flags).to_string();
        assert!(error("--faults loss,gremlins").starts_with("there is no fault class \"gremlins\""));
        assert!(error("--set load.clients").contains("name=number"));
        assert!(error("--set load.clients=few").contains("name=number"));
        assert!(error("--set load.clerks=1").starts_with("there is no setting \"load.clerks\""));
        assert_eq!(error("--set load.keys=0"), "load.keys is out of bounds: choose a number from 1 to 1000");
        for actions in ["x1", "a", "a3-1", "a1-x", "a1-99999999999"] {
            assert!(error(&format!("--actions {actions}")).contains("is not an action"), "{actions}");
        }
    }

    #[test]
    fn a_plan_changes_only_what_it_names() {
        let drawn = Swarm::draw(quorate_protocol::Random::new(3), None);
        let mut swarm = drawn.clone();
        Plan::default().apply(&mut swarm);
        assert_eq!(format!("{swarm:?}"), format!("{drawn:?}"));
        parse("--faults none --set load.clients=1,faults.loss=9").expect("a plan").apply(&mut swarm);
        assert_eq!(swarm.load.clients, 1);
        assert_eq!(swarm.faults.level(FaultClass::Loss), 9);
        assert_eq!(swarm.faults.level(FaultClass::Duplicates), 0);
        assert_eq!(swarm.chaos_us, drawn.chaos_us);
    }
}
