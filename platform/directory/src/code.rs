//! An erasure code, and the rules for the clusters that it fits.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;
use core::ops::RangeInclusive;
use core::str::FromStr;

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};

use crate::Directory;

const DATA_FRAGMENTS: RangeInclusive<u8> = 2..=8;
const PARITY_FRAGMENTS: RangeInclusive<u8> = 1..=4;

/// With fewer zones, no majority survives the loss of any one zone, so a code need not either.
const MIN_ZONES: usize = 3;

/// A Reed-Solomon code with `k` data fragments and `m` parity fragments, written `k+m`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Code {
    data: u8,
    parity: u8,
}

impl Code {
    /// Returns `None` unless there are 2 to 8 data fragments, and 1 to 4 parity fragments.
    pub fn new(data: u8, parity: u8) -> Option<Code> {
        (DATA_FRAGMENTS.contains(&data) && PARITY_FRAGMENTS.contains(&parity))
            .then_some(Code { data, parity })
    }

    pub fn all() -> impl Iterator<Item = Code> {
        PARITY_FRAGMENTS.flat_map(|parity| DATA_FRAGMENTS.map(move |data| Code { data, parity }))
    }

    pub fn data(self) -> u8 {
        self.data
    }

    pub fn parity(self) -> u8 {
        self.parity
    }

    /// Returns the number of all fragments.
    pub fn width(self) -> u8 {
        self.data + self.parity
    }

    /// Returns the space that coded data takes, in percent of its size.
    pub fn space_percent(self) -> u32 {
        100 * u32::from(self.width()) / u32::from(self.data)
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.data, self.parity)
    }
}

impl fmt::Debug for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Code {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Code, Self::Err> {
        let number = |text: &str| text.trim().parse().ok();
        let code = text.split_once('+').and_then(|(data, parity)| Code::new(number(data)?, number(parity)?));
        code.ok_or(
            "a code is written K+M, such as 4+2, with 2 to 8 data fragments and 1 to 4 parity fragments",
        )
    }
}

impl Encode for Code {
    fn encode(&self, out: &mut Writer) {
        out.u8(self.data);
        out.u8(self.parity);
    }
}

impl Decode for Code {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Code::new(input.u8()?, input.u8()?).ok_or(Malformed("erasure: no such code"))
    }
}

/// Why a code would tolerate fewer failures than copies do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misfit {
    /// Only this many members can hold fragments.
    Members(usize),
    /// This number of replicas survives more losses than the parity does.
    Replicas(u32),
    /// One zone would hold more fragments of a stripe than there is parity.
    Zones,
}

impl Misfit {
    pub fn explain(self, code: Code) -> impl fmt::Display {
        fmt::from_fn(move |f| match self {
            Misfit::Members(count) => {
                write!(
                    f,
                    "the code {code} needs {} members that are not drained, and has {count}",
                    code.width()
                )
            }
            Misfit::Replicas(count) => {
                write!(
                    f,
                    "the code {code} would survive fewer lost disks than the cluster's {count} replicas \
                     (`quorate replicas {}` allows it)",
                    code.parity + 1
                )
            }
            Misfit::Zones => write!(
                f,
                "under the code {code} one zone would hold more than {} of a block's {} fragments",
                code.parity,
                code.width()
            ),
        })
    }
}

impl Directory {
    /// Checks that a code fits the cluster with these full members.
    ///
    /// # Errors
    /// Fails with the first rule that the code breaks.
    pub fn check_code(&self, code: Code, members: &[u64]) -> Result<(), Misfit> {
        let usable = Vec::from_iter(members.iter().copied().filter(|member| !self.is_drained(*member)));
        if usable.len() < code.width().into() {
            return Err(Misfit::Members(usable.len()));
        }
        self.check_holders(code, &usable, members)
    }

    /// Checks that a stripe on some of `holders` can be as safe as copies. `members` are all full members.
    ///
    /// # Errors
    /// Fails with the first rule that the code breaks.
    pub fn check_holders(&self, code: Code, holders: &[u64], members: &[u64]) -> Result<(), Misfit> {
        if u32::from(code.parity) + 1 < self.default_replicas() {
            return Err(Misfit::Replicas(self.default_replicas()));
        }
        let zones = self.zone_sizes(members.iter().filter(|member| !self.is_drained(**member))).len();
        let safe: usize =
            self.zone_sizes(holders.iter()).values().map(|size| *size.min(&code.parity.into())).sum();
        if zones >= MIN_ZONES && safe < code.width().into() { Err(Misfit::Zones) } else { Ok(()) }
    }

    /// Returns the code that fits and takes the least space. Among equals it is the narrowest.
    pub fn best_code(&self, members: &[u64]) -> Option<Code> {
        let fitting = Code::all().filter(|code| self.check_code(*code, members).is_ok());
        fitting.min_by_key(|code| (code.space_percent(), code.width()))
    }

    /// Counts the members in each zone. A member without a zone is a zone of its own.
    fn zone_sizes<'a>(&self, members: impl Iterator<Item = &'a u64>) -> BTreeMap<Result<&str, u64>, usize> {
        let mut sizes = BTreeMap::new();
        members.for_each(|member| *sizes.entry(self.zone_of(*member).ok_or(*member)).or_default() += 1);
        sizes
    }
}
