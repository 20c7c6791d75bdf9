//! Parses `--faults` for `--protocol files`, the simulation of the object store. In that simulation some
//! fault names select other faults than usual, so that they keep the meaning that they had in release 0.3.

use super::allowed::Allowed;
use super::files::EXCLUDED;
use super::plan::PlanError;
use crate::faults::FaultClass;

/// The words of `--faults` that have a special meaning in the simulation of the object store, each with the
/// fault classes that it selects. In this simulation, `crash`, `disk-full` and `slow-disk` select other
/// classes than usual. To select their usual classes, use `kill`, `log-full` and `log-slow`.
pub const FILE_FAULTS: [(&str, &[FaultClass]); 9] = [
    ("late", &[FaultClass::Slow, FaultClass::Reorder]),
    ("crash", &[FaultClass::Crash, FaultClass::Power]),
    ("bit-flip", &[FaultClass::BlockFlip]),
    ("disk-error", &[FaultClass::BlockError]),
    ("disk-full", &[FaultClass::BlocksFull]),
    ("slow-disk", &[FaultClass::BlocksSlow]),
    ("kill", &[FaultClass::Crash]),
    ("log-full", &[FaultClass::DiskFull]),
    ("log-slow", &[FaultClass::SlowDisk]),
];

fn meaning(word: &str) -> Option<&'static [FaultClass]> {
    FILE_FAULTS.iter().find(|(own, _)| *own == word).map(|(_, classes)| *classes)
}

impl FaultClass {
    /// Returns the word of `--faults` that selects only this class in the simulation of the object store, or
    /// `None` if that simulation does not support the class.
    pub fn name_in_files(self) -> Option<&'static str> {
        match meaning(self.name()) {
            _ if EXCLUDED.contains(&self) => None,
            None => Some(self.name()),
            Some(_) => FILE_FAULTS.iter().find(|(_, classes)| *classes == [self]).map(|(word, _)| *word),
        }
    }
}

impl Allowed {
    /// Parses `--faults` for the simulation of the object store. A word that stands for several fault classes
    /// selects only those that this simulation supports.
    pub(super) fn parse_for_files(list: &str) -> Result<Self, PlanError> {
        let mut words = Vec::new();
        for word in list.split(',').map(str::trim) {
            match (meaning(word), EXCLUDED.iter().find(|class| class.name() == word)) {
                (Some(classes), _) => words.extend(classes.iter().map(|class| class.name())),
                (None, Some(class)) => return Err(PlanError::NotInFiles(class.name())),
                (None, None) => words.push(word),
            }
        }
        Allowed::parse(&words.join(",")).map_err(PlanError::UnknownFault)
    }

    /// Formats the allowed classes as a list that [`Allowed::parse_for_files`] can parse.
    pub(super) fn list_for_files(&self) -> String {
        let classes = FaultClass::ALL.iter().filter(|class| self.names().any(|name| name == class.name()));
        let mut words: Vec<_> = classes.filter_map(|class| class.name_in_files()).collect();
        words.sort_unstable();
        if words.is_empty() { "none".into() } else { words.join(",") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_release_0_3_keep_their_meaning() {
        let parse = |list: &str| Allowed::parse_for_files(list).expect(list).to_string();
        assert_eq!(parse("late,crash"), "crash,power,reorder,slow");
        assert_eq!(parse("bit-flip,disk-error"), "block-error,block-flip");
        assert_eq!(parse("disk-full,slow-disk"), "blocks-full,blocks-slow");
        let unchanged = "blackout,drain,duplicates,grow,loss,move,partition,pause,stall,sweep,wipe";
        assert_eq!(parse(unchanged), unchanged);
    }

    #[test]
    fn every_class_is_read_back_or_excluded() {
        for class in FaultClass::ALL {
            let allowed = Allowed::parse(class.name()).expect("a class");
            let expected = if EXCLUDED.contains(class) { Allowed::none() } else { allowed.clone() };
            assert_eq!(Allowed::parse_for_files(&allowed.list_for_files()), Ok(expected));
        }
    }
}
