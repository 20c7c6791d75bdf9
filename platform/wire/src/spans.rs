//! How far the members' logs have come, by which a disk that was rolled back is recognised.
//!
//! An earlier image of a disk has the [identity](crate::disks) of that disk, but not its later votes and
//! entries. The frames of a log are numbered, and between a start and a stop a member writes a *span* of
//! them. It tells its peers how far that span is durable, and each [hello](crate::Hello) passes on what its
//! sender has heard. The spans of one log follow each other, so a member is refused if a peer has heard of a
//! frame that the log did not have at this start.
//!
//! Two members that know overlapping spans of a third exchange nothing, as if they knew different disks.
//!
//! Only a peer that has heard of the member since the image was taken can tell. A majority without such a
//! peer is in a state that the cluster could also have reached without a fault.

use quorate_protocol::{NodeId, layout};

/// The most spans in a hello, which must not exceed 1 KiB together with the disks.
const MAX_GREETED: usize = 16;

/// The frames from `from` up to, but not including, `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub member: NodeId,
    /// A random number that the member draws at each start.
    pub start: u64,
    pub from: u64,
    pub to: u64,
}

impl Span {
    /// Returns true if the log whose last span this is can have had `earlier`.
    pub fn continues(&self, earlier: &Span) -> bool {
        earlier.to <= if earlier.start == self.start { self.to } else { self.from }
    }

    fn overlaps(&self, other: &Span) -> bool {
        self.start != other.start && self.from.max(other.from) < self.to.min(other.to)
    }
}

/// The furthest span that is known of each member. The one that has advanced last is the last.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Spans {
    list: Vec<Span>,
}

layout!(struct Span { member, start, from, to });
layout!(struct Spans { list });

impl Spans {
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = Span> {
        self.list.iter().copied()
    }

    pub fn of(&self, member: NodeId) -> Option<Span> {
        self.iter().find(|span| span.member == member)
    }

    /// Records a span, unless its member is known to have come as far.
    pub fn learn(&mut self, span: Span) {
        if self.of(span.member).is_none_or(|known| known.to < span.to) {
            self.list.retain(|known| known.member != span.member);
            self.list.push(span);
        }
    }

    /// Returns the sender's `own` span, the receiver's if that is known, and the most recent others.
    pub fn for_hello(&self, own: Span, to: NodeId) -> Spans {
        let others = self.list.iter().rev().filter(|span| ![own.member, to].contains(&span.member));
        let all = [own].into_iter().chain(self.of(to)).chain(others.copied());
        Spans { list: all.take(MAX_GREETED).collect() }
    }

    /// Returns a member that has written some frame twice, according to `self` and `theirs` together.
    pub fn disputed(&self, theirs: &Spans) -> Option<NodeId> {
        let overlaps = |span: &Span| self.of(span.member).is_some_and(|known| known.overlaps(span));
        theirs.iter().find(overlaps).map(|span| span.member)
    }
}
