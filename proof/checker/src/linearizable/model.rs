//! A model of one key as a register, whose revisions may be known only within bounds.
//!
//! Invariants of [`State`]:
//! - The store's revision is at least `floor`. Right after an answered operation, it equals the revision in
//!   the response's header.
//! - `modified.hi` is [`OPEN`] (no upper bound) only while the newest write is unanswered, and no later
//!   response has put an upper bound on its revision.
//! - `create + version - 1 <= modified` holds in every concrete state that the bounds allow.

/// The value of `Span::hi` if no upper bound of the revision is known.
pub(super) const OPEN: u64 = u64::MAX;

/// The search replaces values by numbers. This number stands for all values that no read has returned.
pub(super) const UNSEEN: usize = 0;

/// A revision that is only known to lie in `lo..=hi`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Span {
    pub lo: u64,
    pub hi: u64,
}

impl Span {
    pub fn exactly(revision: u64) -> Self {
        Self { lo: revision, hi: revision }
    }

    pub fn contains(self, revision: u64) -> bool {
        self.lo <= revision && revision <= self.hi
    }

    fn at_most(self, bound: u64) -> Option<Self> {
        let hi = self.hi.min(bound);
        (self.lo <= hi).then_some(Self { lo: self.lo, hi })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Live {
    pub value: usize,
    pub create: Span,
    pub modified: Span,
    pub version: u64,
}

/// A key's value, revisions and version as a response has shown them, with the value replaced by a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shown {
    pub value: usize,
    pub create: u64,
    pub modified: u64,
    pub version: u64,
}

/// What an operation writes to its key, or what its response shows of that key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    Put { value: usize },
    Delete,
    Swap { expect: u64, value: usize },
    ShowsNothing,
    Shows(Shown),
}

impl Action {
    pub fn writes(self) -> bool {
        matches!(self, Self::Put { .. } | Self::Delete | Self::Swap { .. })
    }
}

/// The modelled state of one key (the *register*), and a lower bound of the store's revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct State {
    pub floor: u64,
    pub live: Option<Live>,
}

impl State {
    /// The empty store is at revision 1.
    pub const EMPTY: Self = Self { floor: 1, live: None };

    /// Returns the state right after a response that showed the key's record, or showed that the key is
    /// absent. `revision` is the revision in the response's header.
    pub fn shown(action: Action, revision: u64) -> Self {
        let Action::Shows(shown) = action else { return Self { floor: revision, live: None } };
        let (create, modified) = (Span::exactly(shown.create), Span::exactly(shown.modified));
        let live = Live { value: shown.value, create, modified, version: shown.version };
        Self { floor: revision, live: Some(live) }
    }

    /// Returns the key's state after an answered action at header revision `revision`; `None` if the response
    /// is impossible.
    pub fn answered(self, action: Action, revision: u64) -> Option<Self> {
        if revision < self.floor || (action.writes() && revision == self.floor) {
            return None;
        }
        let live = match action {
            Action::Put { value } => Some(self.put(value, Span::exactly(revision))?),
            Action::Delete => {
                self.live?;
                None
            }
            Action::Swap { expect, value } => {
                let pinned = self.pin(expect)?;
                if pinned.floor >= revision {
                    return None;
                }
                Some(pinned.put(value, Span::exactly(revision))?)
            }
            Action::ShowsNothing if self.live.is_some() => return None,
            Action::ShowsNothing => None,
            Action::Shows(shown) => Some(self.shows(shown, revision)?),
        };
        Some(Self { floor: revision, live })
    }

    /// Returns the state after an unanswered write has taken effect at some revision above `floor`. Returns
    /// `None` if the write would change nothing, since that is the same as if it had never happened.
    pub fn took_effect(self, action: Action) -> Option<Self> {
        match action {
            Action::Put { value } => {
                let at = Span { lo: self.floor.saturating_add(1), hi: OPEN };
                Some(Self { floor: at.lo, live: Some(self.put(value, at)?) })
            }
            Action::Delete => self.live.map(|_| Self { floor: self.floor.saturating_add(1), live: None }),
            Action::Swap { expect, value } => self.pin(expect)?.took_effect(Action::Put { value }),
            Action::ShowsNothing | Action::Shows(_) => None,
        }
    }

    fn put(self, value: usize, at: Span) -> Option<Live> {
        let Some(old) = self.live else {
            return Some(Live { value, create: at, modified: at, version: 1 });
        };
        // The key has had `old.version` puts before this one, each at a revision of its own. So the key was
        // created at least that many revisions before this put.
        let create =
            if at.hi == OPEN { old.create } else { old.create.at_most(at.hi.checked_sub(old.version)?)? };
        Some(Live { value, create, modified: at, version: old.version.saturating_add(1) })
    }

    /// Narrows the bounds of the state, given that the key's `mod_revision` is `expect` (0 if the key does
    /// not exist). Returns `None` if the state rules that out.
    fn pin(self, expect: u64) -> Option<Self> {
        let Some(live) = self.live else { return (expect == 0).then_some(self) };
        if expect == 0 || !live.modified.contains(expect) {
            return None;
        }
        let create = if live.version == 1 {
            live.create.contains(expect).then_some(Span::exactly(expect))?
        } else {
            live.create.at_most(expect.saturating_add(1).checked_sub(live.version)?)?
        };
        let live = Live { create, modified: Span::exactly(expect), ..live };
        Some(Self { floor: self.floor.max(expect), live: Some(live) })
    }

    fn shows(self, shown: Shown, revision: u64) -> Option<Live> {
        let live = self.live?;
        let consistent = live.value == shown.value
            && live.version == shown.version
            && live.create.contains(shown.create)
            && live.modified.contains(shown.modified)
            && shown.modified <= revision
            && shown.modified.checked_sub(shown.create)? >= shown.version.checked_sub(1)?
            && (shown.version == 1) == (shown.create == shown.modified);
        consistent.then(|| Live {
            create: Span::exactly(shown.create),
            modified: Span::exactly(shown.modified),
            ..live
        })
    }
}
