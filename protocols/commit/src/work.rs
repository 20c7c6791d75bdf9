//! The work of a transaction at one site, and the *resource*: the data store that carries the work out.
//!
//! The core of the commit protocol sees only which keys and ranges are read and written, and locks them. It
//! passes the rest of the work, the payload, to a [`Resource`]. A transaction is like etcd's `Txn`: it has
//! comparisons and two branches, all known from the start. So the locks for the comparisons and for both
//! branches are taken at once, when the transaction is prepared. Under these locks the resource evaluates the
//! comparisons and the reads. Once the transaction is decided, the resource is told which branch to apply.
//! All participants apply the same branch: the first one if the comparisons hold at every participant, and
//! otherwise the second.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};

use crate::ids::{Timestamp, TxnId};

/// The maximum number of participants of a transaction.
pub const PARTICIPANTS: usize = 50;

/// The maximum number of operations of a transaction, over all participants. Each range read or written is
/// one operation.
pub const OPERATIONS: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Span {
    Key(Bytes),
    /// The keys from a start (inclusive) to an end (exclusive); without an end, all keys from the start on.
    Range(Bytes, Option<Bytes>),
}

impl Span {
    /// Returns true if the two spans have a key in common.
    pub fn overlaps(&self, other: &Span) -> bool {
        match (self, other) {
            (Span::Key(one), Span::Key(two)) => one == two,
            (Span::Key(key), Span::Range(start, end)) | (Span::Range(start, end), Span::Key(key)) => {
                start <= key && before(key, end)
            }
            (Span::Range(start, end), Span::Range(other_start, other_end)) => {
                let (first, last) = (start.max(other_start), smaller(end, other_end));
                before(first, last)
            }
        }
    }
}

fn before(key: &Bytes, end: &Option<Bytes>) -> bool {
    end.as_ref().is_none_or(|end| key < end)
}

fn smaller<'a>(one: &'a Option<Bytes>, two: &'a Option<Bytes>) -> &'a Option<Bytes> {
    match (one, two) {
        (None, end) | (end, None) => end,
        (Some(a), Some(b)) => {
            if a < b {
                one
            } else {
                two
            }
        }
    }
}

/// The part of a transaction that one site executes, with the keys that it must lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// The keys and ranges that the transaction may read, including comparisons.
    pub reads: Vec<Span>,
    /// The keys and ranges that the transaction may write, in either branch (etcd's `success` or `failure`).
    pub writes: Vec<Span>,
    /// The operations for the site's data store (its `Resource`). The commit protocol does not interpret
    /// them.
    pub payload: Bytes,
}

impl Work {
    pub fn operations(&self) -> usize {
        self.reads.len() + self.writes.len()
    }
}

/// The result of evaluating a transaction's comparisons and reads in its prepare phase.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evaluation {
    pub holds: bool,
    /// The results of reads, for the client.
    pub answer: Bytes,
}

/// The multi-version store that carries out transactions at a site. It must be pure and deterministic: each
/// replica of the site has its own copy, and all copies must stay identical, to the byte.
pub trait Resource: Sized {
    /// Returns true if the site must vote No on new transactions. Those that are prepared can still commit.
    fn is_read_only(&self) -> bool {
        false
    }

    /// Evaluates a transaction's comparisons and reads, and changes nothing. The data is locked, so no other
    /// transaction can change it before this transaction is decided.
    fn evaluate(&self, payload: &Bytes) -> Evaluation;

    /// Commits a transaction. If `first` is true, applies its first branch (etcd's `success`), and otherwise
    /// its second branch. Returns a result for the client, for example a revision.
    fn commit(&mut self, txn: TxnId, ts: Timestamp, payload: &Bytes, first: bool) -> Bytes;

    /// Reads the state committed at or before a timestamp. `payload` is the request that the caller of the
    /// read passed in.
    fn read(&self, at: Timestamp, payload: &Bytes) -> Bytes;

    /// Encodes the whole state, for a snapshot of the site.
    fn encode(&self, out: &mut Writer);

    /// Decodes what [`encode`](Self::encode) wrote.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid encoding.
    fn decode(input: &mut Reader) -> Result<Self, Malformed>;
}

impl Encode for Span {
    fn encode(&self, out: &mut Writer) {
        match self {
            Span::Key(key) => {
                out.u8(0);
                out.bytes(key);
            }
            Span::Range(start, end) => {
                out.u8(if end.is_some() { 1 } else { 2 });
                out.bytes(start);
                end.iter().for_each(|end| out.bytes(end));
            }
        }
    }
}

impl Decode for Span {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            0 => Span::Key(input.bytes()?),
            1 => Span::Range(input.bytes()?, Some(input.bytes()?)),
            2 => Span::Range(input.bytes()?, None),
            _ => return Err(Malformed("span")),
        })
    }
}

impl Encode for Work {
    fn encode(&self, out: &mut Writer) {
        out.list(&self.reads);
        out.list(&self.writes);
        out.bytes(&self.payload);
    }
}

impl Decode for Work {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let work = Work { reads: input.list()?, writes: input.list()?, payload: input.bytes()? };
        if work.operations() > OPERATIONS {
            return Err(Malformed("work of too many operations"));
        }
        Ok(work)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(key: &'static str) -> Span {
        Span::Key(Bytes::from_static(key.as_bytes()))
    }

    fn range(start: &'static str, end: &'static str) -> Span {
        let end = (!end.is_empty()).then(|| Bytes::from_static(end.as_bytes()));
        Span::Range(Bytes::from_static(start.as_bytes()), end)
    }

    #[test]
    fn spans_overlap_where_they_share_a_key() {
        assert!(key("a").overlaps(&key("a")) && !key("a").overlaps(&key("aa")));
        assert!(range("a", "c").overlaps(&key("a")) && range("a", "c").overlaps(&key("bz")));
        assert!(!range("a", "c").overlaps(&key("c")) && range("a", "").overlaps(&key("z")));
        assert!(range("a", "c").overlaps(&range("b", "d")) && !range("a", "c").overlaps(&range("c", "d")));
        assert!(range("b", "").overlaps(&range("a", "c")) && !range("c", "").overlaps(&range("a", "c")));
        assert!(!range("c", "a").overlaps(&range("a", "z")), "an empty range shares nothing");
    }
}
