//! The rules of S3's object lock. A version is *locked* while it has a legal hold, or a retention that has
//! not expired. A locked version cannot be erased.
//!
//! Replicas evaluate these rules when they apply a command, so the logic may change only with a new cluster
//! level.

use alloc::format;

use quorate_protocol::layout;

use crate::lifecycle::DAY_MS;
use crate::object::Attributes;
use crate::system::{LEGAL_HOLD, RETENTION};

/// A bucket's object lock configuration. Once a bucket has one, it always has one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lock {
    /// Applies to each new version that has no retention of its own.
    pub default: Option<DefaultRetention>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DefaultRetention {
    pub mode: RetentionMode,
    pub period: Period,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Period {
    Days(u32),
    /// Calendar years.
    Years(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetentionMode {
    /// Callers with a special permission can bypass the retention.
    Governance,
    Compliance,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub mode: RetentionMode,
    /// The Unix time at which the retention expires.
    pub until_ms: u64,
}

/// Says which retentions an operation may disregard; by default, none. The time of a proposal is never used
/// to end a retention, because that time errs on the late side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clearance {
    /// A Unix time that the clocks of a majority of the members have reached.
    pub reached_ms: u64,
    pub bypasses_governance: bool,
}

impl RetentionMode {
    /// Returns S3's name of the mode.
    pub fn name(self) -> &'static str {
        match self {
            RetentionMode::Governance => "GOVERNANCE",
            RetentionMode::Compliance => "COMPLIANCE",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        [RetentionMode::Governance, RetentionMode::Compliance].into_iter().find(|mode| mode.name() == name)
    }
}

impl DefaultRetention {
    pub fn starting_at(self, time_ms: u64) -> Retention {
        let days = match self.period {
            Period::Days(days) => days.into(),
            Period::Years(years) => days_in_years(time_ms / DAY_MS, years.into()),
        };
        Retention { mode: self.mode, until_ms: time_ms.saturating_add(days.saturating_mul(DAY_MS)) }
    }
}

/// Returns the number of days from `unix_day` (days since 1970) to the same date `years` years later.
fn days_in_years(unix_day: u64, years: u64) -> u64 {
    // Days are counted from 1 March of the year 0, so that a leap day is the last day of its year.
    const UNIX_EPOCH: u64 = 719_468;
    let first_day = |year: u64| year * 365 + year / 4 - year / 100 + year / 400;
    let day = unix_day + UNIX_EPOCH;
    let estimate = day * 400 / first_day(400);
    let year = estimate + u64::from(first_day(estimate + 1) <= day);
    first_day(year + years) - first_day(year)
}

impl Retention {
    fn binds(self, clearance: Clearance) -> bool {
        let is_bypassed = self.mode == RetentionMode::Governance && clearance.bypasses_governance;
        clearance.reached_ms < self.until_ms && !is_bypassed
    }

    /// Returns true if this retention may be replaced by `new`. Unless `clearance` lifts it, it can only be
    /// extended, in the same mode.
    pub(crate) fn may_become(self, new: Option<Retention>, clearance: Clearance) -> bool {
        !self.binds(clearance)
            || new.is_some_and(|new| new.mode == self.mode && new.until_ms >= self.until_ms)
    }
}

impl Attributes {
    /// Returns the version's retention, even if it has expired.
    pub fn retention(&self) -> Option<Retention> {
        let (mode, until_ms) = self.system(RETENTION)?.split_once(' ')?;
        Some(Retention { mode: RetentionMode::from_name(mode)?, until_ms: until_ms.parse().ok()? })
    }

    pub fn set_retention(&mut self, retention: Option<Retention>) {
        self.set_system(RETENTION, retention.map(|it| format!("{} {}", it.mode.name(), it.until_ms)));
    }

    /// Returns whether the legal hold is on, or `None` if it has never been set.
    pub fn legal_hold(&self) -> Option<bool> {
        self.system(LEGAL_HOLD).map(|status| status != "OFF")
    }

    pub fn set_legal_hold(&mut self, is_on: Option<bool>) {
        self.set_system(LEGAL_HOLD, is_on.map(|is_on| if is_on { "ON" } else { "OFF" }.into()));
    }

    pub(crate) fn is_locked(&self, clearance: Clearance) -> bool {
        self.legal_hold() == Some(true) || self.retention().is_some_and(|it| it.binds(clearance))
    }
}

layout!(struct Lock { default });
layout!(struct DefaultRetention { mode, period });
layout!(enum Period "period of retention: unknown unit" { 1 => Days(days), 2 => Years(years) });
layout!(enum RetentionMode "retention: unknown mode" { 1 => Governance, 2 => Compliance });
layout!(struct Retention { mode, until_ms });
layout!(struct Clearance { reached_ms; flags bypasses_governance });
