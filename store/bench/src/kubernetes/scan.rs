//! Reads the few fields that the loads need from a stream of gRPC messages, as its pieces arrive.
//!
//! Messages are never assembled, and values are stepped over, so that a record costs the same whatever its
//! size. Field numbers are those of etcd's `rpc.proto` and `kv.proto`.

/// The types of etcd's protobuf messages whose fields the scanner reads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Shape {
    #[default]
    Range,
    Txn,
    /// The answer to a grant or to a keep-alive.
    Lease,
    Watch,
    Header,
    ResponseOp,
    Event,
    Record,
}

/// The length of the time stamp at the start of each value.
pub(super) const STAMP_BYTES: usize = 8;
/// The length of gRPC's prefix: a flag for compression, and the length of the message.
const PREFIX_BYTES: u32 = 5;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) mod_revision: i64,
    /// The time stamp at the start of the key's value, decoded as big-endian. It is read for watch events
    /// only.
    pub(super) stamp: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Answer {
    pub(super) revision: i64,
    /// The ID of the lease or the watch.
    pub(super) id: i64,
    /// Depending on the type of response: the transaction's comparison held, the lease is alive, or the watch
    /// was created.
    pub(super) succeeded: bool,
    pub(super) more: bool,
    pub(super) canceled: bool,
    pub(super) records: Vec<Record>,
    /// For a range response, its keys concatenated. For a canceled watch, the reason.
    pub(super) text: Vec<u8>,
}

/// What the next byte belongs to. `Number` and `Length` hold the field's number. `Skip`, `Text` and `Stamp`
/// hold the position at which the field ends.
#[derive(Clone, Copy, Default)]
enum State {
    #[default]
    Prefix,
    Tag,
    Number(u64),
    Length(u64),
    Skip(u64),
    Text(u64),
    Stamp(u64),
    Malformed,
}

#[derive(Default)]
pub(super) struct Scanner {
    shape: Shape,
    state: State,
    /// The number of bytes consumed.
    position: u64,
    /// The stack of nested protobuf messages that are being read, each with the `position` at which it ends.
    open: Vec<(Shape, u64)>,
    /// The varint or length prefix read so far. `digits` counts its bytes.
    number: u64,
    digits: u32,
    answer: Answer,
}

impl Scanner {
    /// Resets the scanner for a new stream of responses of type `shape`. Its buffers are reused.
    pub(super) fn expect(&mut self, shape: Shape) {
        self.shape = shape;
        self.position = 0;
        self.open.clear();
        self.enter(State::Prefix);
    }

    pub(super) fn is_malformed(&self) -> bool {
        matches!(self.state, State::Malformed)
    }

    /// Returns the last message, if the bytes so far end with a whole one.
    pub(super) fn answer(&self) -> Option<&Answer> {
        (matches!(self.state, State::Prefix) && self.digits == 0 && self.position > 0).then_some(&self.answer)
    }

    /// Consumes bytes up to the end of the next message and returns it. Returns `None` if they run out first.
    pub(super) fn next(&mut self, bytes: &mut &[u8]) -> Option<&Answer> {
        while !bytes.is_empty() {
            if self.step(bytes).is_none() {
                self.state = State::Malformed;
                return None;
            }
            if let State::Tag = self.state
                && self.digits == 0
            {
                while self.open.pop_if(|(_, end)| *end == self.position).is_some() {}
                if self.open.is_empty() {
                    self.enter(State::Prefix);
                    return Some(&self.answer);
                }
            }
        }
        None
    }

    fn enter(&mut self, state: State) {
        self.state = state;
        self.number = 0;
        self.digits = 0;
    }

    /// Consumes one byte of a number, or as much of a string as has arrived. Returns `None` if the input is
    /// malformed.
    fn step(&mut self, bytes: &mut &[u8]) -> Option<()> {
        if let State::Skip(end) | State::Text(end) | State::Stamp(end) = self.state {
            let piece = bytes.split_off(..bytes.len().min((end - self.position) as usize))?;
            self.position += piece.len() as u64;
            self.string(piece)?;
            if self.position == end {
                self.enter(State::Tag);
            }
            return Some(());
        }
        let byte = *bytes.split_off_first()?;
        self.position += 1;
        if let State::Prefix = self.state {
            return self.prefix(byte);
        }
        let &(shape, end) = self.open.last()?;
        let room = end.checked_sub(self.position)?;
        self.number |= u64::from(byte & 0x7f).checked_shl(7 * self.digits)?;
        self.digits += 1;
        if byte < 0x80 {
            let number = self.number;
            let state = match self.state {
                // Only wire types 0 (varint) and 2 (length-delimited) occur in these messages.
                State::Tag if number & 7 == 0 => State::Number(number >> 3),
                State::Tag if number & 7 == 2 => State::Length(number >> 3),
                State::Number(field) => self.integer(shape, field, number as i64)?,
                State::Length(field) if number <= room => {
                    self.delimited(shape, field, self.position + number)
                }
                _ => return None,
            };
            self.enter(state);
        }
        Some(())
    }

    fn prefix(&mut self, byte: u8) -> Option<()> {
        self.number = self.number << 8 | u64::from(byte);
        self.digits += 1;
        if self.digits == PREFIX_BYTES {
            // The top byte of `number` is the compression flag, so this rejects a compressed message.
            let length = u32::try_from(self.number).ok()?;
            self.open.push((self.shape, self.position + u64::from(length)));
            let Answer { mut records, mut text, .. } = std::mem::take(&mut self.answer);
            records.clear();
            text.clear();
            self.answer = Answer { records, text, ..Answer::default() };
            self.enter(State::Tag);
        }
        Some(())
    }

    fn string(&mut self, piece: &[u8]) -> Option<()> {
        match self.state {
            State::Text(_) => self.answer.text.extend_from_slice(piece),
            State::Stamp(_) => {
                let record = self.answer.records.last_mut()?;
                for &byte in piece.iter().take(STAMP_BYTES - self.digits as usize) {
                    record.stamp = record.stamp << 8 | u64::from(byte);
                    self.digits += 1;
                }
            }
            _ => {}
        }
        Some(())
    }

    fn integer(&mut self, shape: Shape, field: u64, value: i64) -> Option<State> {
        let answer = &mut self.answer;
        match (shape, field) {
            (Shape::Header, 3) => answer.revision = value,
            (Shape::Record, 3) => answer.records.last_mut()?.mod_revision = value,
            (Shape::Range, 3) => answer.more = value != 0,
            (Shape::Lease | Shape::Watch, 2) => answer.id = value,
            (Shape::Txn, 2) | (Shape::Lease | Shape::Watch, 3) => answer.succeeded = value > 0,
            (Shape::Watch, 4) => answer.canceled = value != 0,
            _ => {}
        }
        Some(State::Tag)
    }

    /// Returns the scanner's next state for a length-delimited `field` (a string or a nested message) of a
    /// message of type `shape`. The field ends at position `end`.
    fn delimited(&mut self, shape: Shape, field: u64, end: u64) -> State {
        let inner = match (shape, field) {
            _ if end == self.position => return State::Tag,
            (Shape::Range | Shape::Txn, 1) if shape == self.shape => Shape::Header,
            (Shape::Txn, 3) => Shape::ResponseOp,
            (Shape::ResponseOp, 1) => Shape::Range,
            (Shape::Watch, 11) => Shape::Event,
            (Shape::Range | Shape::Event, 2) => {
                self.answer.records.push(Record::default());
                Shape::Record
            }
            (Shape::Record, 1) if self.shape == Shape::Range => return State::Text(end),
            (Shape::Record, 5) if self.shape == Shape::Watch => return State::Stamp(end),
            (Shape::Watch, 6) => return State::Text(end),
            _ => return State::Skip(end),
        };
        self.open.push((inner, end));
        State::Tag
    }
}
