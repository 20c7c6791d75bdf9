//! The verdict on each bit flip injected into a member's files, and the table of all verdicts.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::process::ExitStatus;

use super::bits::Flip;

/// The flag that a member must name in its output if it exits because of the damage.
const REMEDY: &str = "--replace-lost-disk";

/// The outcome of flipping one bit in a member's files.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FlipResult {
    /// The member recovered without logging any damage.
    Unharmed,
    /// The member recovered, and logged the damage.
    Repaired,
    /// The member exited, and its output named the flag `--replace-lost-disk`.
    Refused,
    /// The member exited without naming the flag `--replace-lost-disk`.
    Unhelpful(String),
    /// The member panicked or was killed by a signal.
    Crashed(String),
    /// The member served data that contradicts the history.
    Wrong(String),
    /// The member did not recover in time.
    Stuck(String),
}

impl FlipResult {
    /// Returns true if the outcome is acceptable.
    pub fn good(&self) -> bool {
        matches!(self, FlipResult::Unharmed | FlipResult::Repaired | FlipResult::Refused)
    }

    /// Returns true if the member ended up with the same state as the other members.
    pub(super) fn whole(&self) -> bool {
        matches!(self, FlipResult::Unharmed | FlipResult::Repaired)
    }

    fn name(&self) -> &'static str {
        match self {
            FlipResult::Unharmed => "unharmed",
            FlipResult::Repaired => "repaired",
            FlipResult::Refused => "refused",
            FlipResult::Unhelpful(_) => "UNHELPFUL",
            FlipResult::Crashed(_) => "CRASHED",
            FlipResult::Wrong(_) => "WRONG",
            FlipResult::Stuck(_) => "STUCK",
        }
    }
}

/// All bit flips of a test, and their outcomes.
#[derive(Clone, Debug, Default)]
pub struct Rot {
    pub tally: BTreeMap<(String, &'static str), u64>,
    /// The bit flips with an unacceptable outcome.
    pub bad: Vec<(Flip, FlipResult)>,
    /// The messages with which members exited, each with its count and one flip that caused it.
    pub texts: BTreeMap<String, (u64, Flip)>,
    pub flips: u64,
    /// The number of times that a member did not recover even after the bit was flipped back.
    pub abandoned: u64,
}

impl Rot {
    pub(super) fn count(&mut self, flip: Flip, verdict: FlipResult, text: Option<String>) {
        self.flips += 1;
        *self.tally.entry((kind(&flip.file), verdict.name())).or_default() += 1;
        if let Some(text) = text {
            self.texts.entry(text).or_insert((0, flip.clone())).0 += 1;
        }
        if !verdict.good() {
            self.bad.push((flip, verdict));
        }
    }

    pub fn merge(&mut self, other: Rot) {
        for (key, count) in other.tally {
            *self.tally.entry(key).or_default() += count;
        }
        for (text, (count, flip)) in other.texts {
            self.texts.entry(text).or_insert((0, flip)).0 += count;
        }
        self.bad.extend(other.bad);
        self.flips += other.flips;
        self.abandoned += other.abandoned;
    }
}

impl fmt::Display for Rot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} flips; {} times the member was not whole with the bit flipped back",
            self.flips, self.abandoned
        )?;
        for ((file, verdict), count) in &self.tally {
            writeln!(f, "  {file:<24}{verdict:<12}{count:>6}")?;
        }
        for (text, (count, flip)) in &self.texts {
            writeln!(f, "  {count} times, e.g. {flip}:\n    {text}")?;
        }
        let mut alike: BTreeMap<String, Vec<&(Flip, FlipResult)>> = BTreeMap::new();
        for bad in &self.bad {
            alike.entry(plain(&format!("{:?}", bad.1))).or_default().push(bad);
        }
        for bad in alike.values() {
            let (flip, verdict) = bad[0];
            writeln!(f, "BAD, {} times, e.g. {flip}:\n    {verdict:?}", bad.len())?;
        }
        Ok(())
    }
}

/// Returns the category of a file. The table of verdicts has one row for each category.
fn kind(file: &Path) -> String {
    let text = file.display().to_string();
    let digits = text.replace(|c: char| c.is_ascii_digit(), "");
    match text.contains("wal-") {
        true => "wal segments".into(),
        false => digits,
    }
}

/// Returns the verdict on a member whose process has exited. `everything` is its output.
pub(super) fn ended(status: ExitStatus, everything: &str) -> FlipResult {
    if status.code().is_none() || everything.contains("panicked at") {
        return FlipResult::Crashed(format!("{status}: {}", tail(everything)));
    }
    match everything.contains(REMEDY) {
        true => FlipResult::Refused,
        false => FlipResult::Unhelpful(format!("{status}: {}", tail(everything))),
    }
}

pub(super) fn spoke_of_damage(said: &str) -> bool {
    said.lines().any(|line| line.contains("damage") || line.contains("checksum") || line.contains("repair"))
}

pub(super) fn tail(text: &str) -> String {
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(4)..].join(" | ")
}

/// Replaces each word that contains a digit, such as a time or an offset, by an ellipsis.
pub(super) fn plain(line: &str) -> String {
    let words = line
        .split_whitespace()
        .map(|word| if word.contains(|c: char| c.is_ascii_digit()) { "…" } else { word });
    let mut words: Vec<&str> = words.collect();
    words.dedup();
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn an_end_must_name_the_remedy() {
        let code = |code: i32| ExitStatus::from_raw(code << 8);
        assert_eq!(ended(code(1), "damaged: start again with --replace-lost-disk"), FlipResult::Refused);
        assert!(matches!(ended(code(1), "damaged"), FlipResult::Unhelpful(_)));
        let panicked = "thread 'x' panicked at y: use --replace-lost-disk";
        assert!(matches!(ended(code(101), panicked), FlipResult::Crashed(_)));
        assert!(matches!(ended(ExitStatus::from_raw(11), "--replace-lost-disk"), FlipResult::Crashed(_)));
    }

    #[test]
    fn texts_are_alike_without_their_numbers() {
        assert_eq!(
            plain("2026Z wal-1.log is damaged at byte 7 (frame 9): bad"),
            "… is damaged at byte … (frame …): bad".replace("(frame …):", "(frame …")
        );
    }
}
