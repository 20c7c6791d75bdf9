//! The arguments of `cargo xtask test`, which select tests by tier and by name.

pub const USAGE: &str = "\
usage: cargo xtask test [--long | --only-long] [--times] [--skip FILTER]… [FILTER…]

  --long         also run the long tier: modules named `long`, compute/ and web/
  --only-long    run only the long tier
  --times        list the processor time and the duration of every test
  FILTER         run only the tests whose name contains one of the filters
  --skip FILTER  leave out the tests whose name contains this filter

A name is the crate's folder, a space and the test's path, as in `proof/e2e locks::…`. The suites
`doctests`, `compute/` and `web/` are selected as a whole. RUST_TEST_THREADS sets how many tests run at once.";

pub const DOCTESTS: &str = "doctests";
pub const COMPUTE: &str = "compute/";
pub const WEB: &str = "web/";

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Tiers {
    #[default]
    Quick,
    Long,
    Both,
}

#[derive(Debug, Default)]
pub struct Selection<'a> {
    pub tiers: Tiers,
    pub shows_times: bool,
    filters: Vec<&'a str>,
    exclusions: Vec<&'a str>,
}

impl<'a> Selection<'a> {
    pub fn parse(arguments: &[&'a str]) -> Result<Selection<'a>, String> {
        let mut selection = Selection::default();
        let mut arguments = arguments.iter().copied();
        while let Some(argument) = arguments.next() {
            match argument {
                "--long" => selection.tiers = Tiers::Both,
                "--only-long" => selection.tiers = Tiers::Long,
                "--times" => selection.shows_times = true,
                "--skip" => selection.exclusions.push(arguments.next().ok_or("--skip needs a filter")?),
                flag if flag.starts_with('-') => return Err(format!("there is no flag {flag}\n{USAGE}")),
                filter => selection.filters.push(filter),
            }
        }
        Ok(selection)
    }

    pub fn has_tier(&self, is_long: bool) -> bool {
        self.tiers != if is_long { Tiers::Quick } else { Tiers::Long }
    }

    pub fn has_name(&self, name: &str) -> bool {
        let is_in = |filters: &[&str]| filters.iter().any(|filter| name.contains(filter));
        (self.filters.is_empty() || is_in(&self.filters)) && !is_in(&self.exclusions)
    }

    /// Returns false if only `compute/` is selected, so that the workspace's tests need not be built. The
    /// tests of `web/` run programs of that build.
    pub fn needs_workspace(&self) -> bool {
        self.filters != [COMPUTE]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Selection<'_>, String> {
        Selection::parse(&Vec::from_iter(line.split_whitespace()))
    }

    #[test]
    fn flags_select_tiers() {
        for (line, tiers) in [("", [true, false]), ("--only-long", [false, true]), ("--long", [true, true])] {
            assert_eq!([false, true].map(|is_long| parse(line).unwrap().has_tier(is_long)), tiers, "{line}");
        }
    }

    #[test]
    fn filters_and_the_same_exclusions_divide_the_tests() {
        let names = ["proof/sim seeds::a", "protocols/raft b", "proof/e2e locks::c"];
        let selected = |line| names.map(|name| parse(line).unwrap().has_name(name));
        assert_eq!(selected("proof/sim protocols/"), [true, true, false]);
        assert_eq!(selected("--skip proof/sim --skip protocols/"), [false, false, true]);
        assert_eq!(selected("proof/ --skip locks"), [true, false, false]);
    }

    #[test]
    fn a_wrong_flag_is_named() {
        assert!(parse("--lung").unwrap_err().contains("no flag --lung"));
        assert!(parse("--skip").unwrap_err().contains("needs a filter"));
    }
}
