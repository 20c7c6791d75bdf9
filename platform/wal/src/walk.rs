//! Follows the frames from the oldest segment to the end of the log, skipping damaged frames.
//!
//! 1. [`Walk::read_next`] reads the frame at the *tip*, the position reached so far. It applies the frame's
//!    *summary* (the state of the groups before the frame) and the frame's operations.
//! 2. If that fails, [`Walk::resume`] looks for the place where the log continues: the start frame of the
//!    next segment, or the first readable summary of a later frame. If the log continues at such a summary,
//!    durable frames have been lost, since each frame is written only after the previous one was durable. The
//!    summary supplies the groups' state after the lost frames.
//! 3. If there is no such place, [`Walk::check_end`] decides whether this is the end of the log or whether
//!    more frames had been durable. In the second case, the lost content is unknown, so the log is refused.
//!
//! A log whose valid frames contradict each other is refused as well: no disk fault causes that.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use quorate_protocol::codec::{Decode, Malformed, Reader};

use crate::GroupId;
use crate::damage::Damage;
use crate::disk::{Disk, DiskFile};
use crate::error::WalError;
use crate::frame::{FrameAddress, HEADER_BYTES, Header, Kind, SECTOR, Tip, payload_checksum};
use crate::group_log::Change;
use crate::groups::{Summary, decode_operations};
use crate::replay::{Gap, Replay};
use crate::segment::{Extent, Segment, WINDOW_BYTES, Window, file_name};

/// A frame with a valid header. `summary` and `payload` are each `None` unless they match their checksum.
pub struct FrameParts {
    pub header: Header,
    pub sum: u32,
    pub summary: Option<Bytes>,
    pub payload: Option<Bytes>,
}

/// Reads the frame at `place`. Returns `None` if there is no valid header.
pub fn read_frame<F: DiskFile>(
    window: &mut Window<F>,
    place: FrameAddress,
) -> Result<Option<FrameParts>, WalError> {
    let Some(bytes) = window.get(place.offset, HEADER_BYTES as u64)? else { return Ok(None) };
    let Some((header, sum)) = Header::decode(bytes, place) else { return Ok(None) };
    let mut part = |offset: u64, length: u32, sum: u32| {
        let bytes = window.get(offset, u64::from(length))?.map(Bytes::copy_from_slice);
        Ok(bytes.filter(|bytes| payload_checksum(std::slice::from_ref(bytes)) == sum))
    };
    let after = place.offset + HEADER_BYTES as u64;
    let summary = part(after, header.summary_length, header.summary)?;
    let payload = part(after + u64::from(header.summary_length), header.length, header.payload)?;
    Ok(Some(FrameParts { header, sum, summary, payload }))
}

enum Step {
    Over,
    /// The frame cannot be used. If known, `next` holds the offset of the following frame, and the checksum
    /// that is expected in that frame's header field `previous`.
    Stuck {
        why: &'static str,
        next: Option<(u64, u32)>,
    },
}

pub struct Walk<'a, D: Disk> {
    disk: &'a D,
    salt: u32,
    extent: &'a Extent,
    window: Window<D::File>,
    /// True if the frame at `tip`, the position reached so far, is a seal.
    sealed: bool,
    /// The lost frames just before `tip`. Reset to `None` once the next frame's `Summary` of the groups'
    /// state has been applied.
    gap: Option<Gap>,
    /// The sequence number of the first frame in the most recent run of lost frames.
    lost: Option<u64>,
    /// The damage to report if the current segment's file is shorter than the size in its start frame.
    short: Option<Damage>,
    pub tip: Tip,
    /// The offset of the last frame read in the current segment, or the offset of `tip` if none was read.
    pub last: u64,
    pub segments: VecDeque<Segment>,
    pub replays: BTreeMap<GroupId, Replay>,
    pub damage: Vec<Damage>,
}

impl<'a, D: Disk> Walk<'a, D> {
    /// Creates a reader of the log's frames, positioned at the start of the oldest segment.
    pub fn new(disk: &'a D, salt: u32, extent: &'a Extent) -> Result<Self, WalError> {
        let oldest = extent.oldest(disk)?;
        let window = open(disk, oldest)?;
        Ok(Walk {
            disk,
            salt,
            extent,
            sealed: false,
            gap: Some(Gap { segment: 0, from: 0, to: 0, covered: false }),
            lost: None,
            short: None,
            tip: Tip { segment: oldest, offset: 0, sequence: 0, previous: 0 },
            last: 0,
            segments: VecDeque::from([Segment::new(oldest, window.size())]),
            replays: BTreeMap::new(),
            damage: Vec::new(),
            window,
        })
    }

    /// Reads to the end of the log.
    pub fn run(&mut self) -> Result<(), WalError> {
        loop {
            if let Step::Stuck { why, next } = self.read_next()?
                && !self.resume(why, next)?
            {
                return Ok(());
            }
        }
    }

    /// Returns the sequence number at which the most recent run of lost frames begins. If no frame is lost,
    /// returns the sequence number of the next frame.
    pub fn last_gap(&self) -> u64 {
        self.lost.unwrap_or(self.tip.sequence)
    }

    /// Returns the file of the segment that the walk has reached.
    pub fn into_file(self) -> D::File {
        self.window.into_file()
    }

    fn place(&self, segment: u64, offset: u64) -> FrameAddress {
        FrameAddress { salt: self.salt, segment, offset }
    }

    /// Reads the frame at the tip (the position reached so far), and advances the tip.
    fn read_next(&mut self) -> Result<Step, WalError> {
        self.sealed = false;
        let place = self.place(self.tip.segment, self.tip.offset);
        let Some(seen) = read_frame(&mut self.window, place)? else {
            return Ok(Step::Stuck { why: "there is no valid frame header", next: None });
        };
        let header = seen.header;
        if self.tip.sequence == 0 {
            (self.tip.sequence, self.tip.previous) = (header.sequence, header.previous);
        }
        self.check_header(&header)?;
        // If this frame is a seal, a later frame may have been meant to replace it, in a write that the disk
        // lost. The seal gives neither that frame's length nor its checksum, so `next` is unknown.
        let next = (header.kind != Kind::Seal).then(|| (self.tip.offset + header.span(), seen.sum));
        match seen.summary {
            Some(summary) => self.apply_summary(summary)?,
            // No frame before this one is lost, so its damaged summary of the groups' logs is not needed.
            None if self.gap.is_none() && header.kind != Kind::Seal && seen.payload.is_some() => {
                self.add_damage(
                    "the summary does not match its checksum; the rest of the frame does".into(),
                    0,
                );
                if header.kind == Kind::Start
                    && let Some(segment) = self.segments.back_mut()
                {
                    segment.needs_previous = true;
                }
            }
            None => return Ok(Step::Stuck { why: "the summary does not match its checksum", next }),
        }
        if header.kind == Kind::Seal {
            self.sealed = true;
            return Ok(Step::Stuck { why: "there is a seal where its frame should be", next });
        }
        let Some(payload) = seen.payload else {
            return Ok(Step::Stuck { why: "the payload does not match its checksum", next });
        };
        match header.kind {
            Kind::Start => self.start(payload)?,
            _ => self.operations(payload)?,
        }
        self.last = self.tip.offset;
        self.tip.offset += header.span();
        self.tip.sequence += 1;
        self.tip.previous = seen.sum;
        Ok(Step::Over)
    }

    /// Checks that this header may follow the last frame.
    fn check_header(&self, header: &Header) -> Result<(), WalError> {
        let Tip { offset, sequence, previous, .. } = self.tip;
        if (header.sequence, header.previous) != (sequence, previous) {
            return Err(self.out_of_order(header.sequence));
        }
        match header.kind {
            Kind::Start if offset > 0 => Err(self.refuse("a start frame inside a segment".into())),
            Kind::Unknown(kind) => {
                Err(self.refuse(format!("frames of kind {kind} are unknown to this version")))
            }
            Kind::Operations | Kind::Seal if offset == 0 => {
                Err(self.refuse("the segment does not begin with a start frame".into()))
            }
            _ => Ok(()),
        }
    }

    fn apply_summary(&mut self, summary: Bytes) -> Result<(), WalError> {
        let told: Summary = self.decode(summary)?;
        let gap = self.gap.take();
        let mut fits = told.since > 0 || self.replays.keys().all(|group| told.logs.contains_key(group));
        for (group, log) in told.logs {
            fits &= gap.is_some() || self.replays.contains_key(&group);
            let replay = self.replays.entry(group).or_default();
            fits &= replay.apply_summary(log, gap);
            if let Some(gap) = gap {
                let since =
                    self.segments.iter_mut().rev().take_while(|segment| segment.number >= gap.segment);
                since.for_each(|segment| segment.record_entry(group, replay.last_possible_loss()));
            }
        }
        if fits { Ok(()) } else { Err(self.refuse("the summary contradicts the frames before it".into())) }
    }

    fn decode<T: Decode>(&self, bytes: Bytes) -> Result<T, WalError> {
        Reader::whole(bytes).map_err(|malformed: Malformed| self.refuse(malformed.to_string()))
    }

    fn start(&mut self, payload: Bytes) -> Result<(), WalError> {
        let (size, found) = (self.decode::<quorate_protocol::Index>(payload)?.0, self.window.size());
        if found < size {
            let why = format!("the file has {found} bytes and should have {size}");
            self.short = Some(Damage { offset: found, sequence: 0, frames: 0, ..self.damage_at_tip(why) });
        } else if let Some(segment) = self.segments.back_mut() {
            segment.size = size;
        }
        self.replays.values_mut().for_each(|replay| replay.log.begin_segment());
        Ok(())
    }

    fn operations(&mut self, payload: Bytes) -> Result<(), WalError> {
        let all = decode_operations(payload).map_err(|malformed| self.refuse(malformed.to_string()))?;
        for (group, ops) in all {
            let replay = self.replays.entry(group).or_default();
            if ops.is_empty() {
                Segment::record_change(self.segments.iter_mut(), group, Change::Rewrite);
                replay.rewrite();
            }
            for op in ops {
                if let Some(change) = Change::of(&op) {
                    Segment::record_change(self.segments.iter_mut(), group, change);
                }
                replay.apply(op, self.tip.sequence);
            }
        }
        Ok(())
    }

    /// Continues after an unreadable frame at the tip (the position reached so far). Returns false at the end
    /// of the log.
    fn resume(&mut self, why: &'static str, next: Option<(u64, u32)>) -> Result<bool, WalError> {
        let Tip { segment, offset, sequence, previous } = self.tip;
        let since = self.gap.map_or(sequence, |gap| gap.from);
        let mut search = Search { salt: self.salt, sequence, since, witness: None };
        let from = next.map_or(offset + SECTOR, |(next, _)| next);
        let found = search.find(&mut self.window, segment, from..u64::MAX)?;
        let unreadable = self.window.is_unreadable(offset, from - offset);
        let lost = Unreadable { why: if unreadable { UNREADABLE } else { why }, next };
        if let Some(found) = found {
            self.tip = self.skip_lost(lost, found, Vec::new())?;
            self.last = self.tip.offset;
            return Ok(true);
        }
        let (mut passed, mut starts, mut unreadable_segment) = (Vec::new(), Vec::new(), None);
        for &number in self.extent.after(segment) {
            let mut window = open(self.disk, number)?;
            passed.push(Segment::new(number, window.size()));
            let start = read_frame(&mut window, self.place(number, 0))?;
            if start.is_none() {
                starts.push((number, window.is_unreadable(0, SECTOR)));
            }
            let whole = start.as_ref().map_or(SECTOR, |seen| seen.header.span());
            if let Some(seen) = start
                && seen.header.sequence == sequence
            {
                if seen.header.previous != previous {
                    return Err(self.out_of_order(sequence));
                }
                // A segment with a torn start frame counts as unused, unless the superblock shows it in use.
                if number <= self.extent.newest || seen.summary.is_some() && seen.payload.is_some() {
                    self.enter_segment(
                        window,
                        passed,
                        Tip { segment: number, offset: 0, sequence, previous },
                    );
                    return Ok(true);
                }
            }
            let begun = self.extent.may_be_begun(number);
            let end = if begun { u64::MAX } else { SECTOR };
            if let Some(found) = search.find(&mut window, number, 0..end)? {
                let tip = self.skip_lost(lost, found, starts)?;
                self.enter_segment(window, passed, tip);
                return Ok(true);
            }
            // A segment is allocated in full before it gets its name, so a short file is damage, not
            // the result of a crash.
            if begun && (window.size() < whole || window.is_unreadable(0, u64::MAX)) {
                unreadable_segment = Some(number);
            }
        }
        self.check_end(lost, search.witness)?;
        match unreadable_segment {
            Some(number) => Err(self.extent.nothing_in(self.disk, number, sequence)),
            None => Ok(false),
        }
    }

    /// Records the frames between `tip` and `to` as lost, and returns the position of `to`. `starts` lists
    /// the segments on the way that lack a valid start frame, as (number, whether a read error is the cause).
    fn skip_lost(
        &mut self,
        lost: Unreadable,
        to: Witness,
        starts: Vec<(u64, bool)>,
    ) -> Result<Tip, WalError> {
        let Tip { segment, sequence, .. } = self.tip;
        let Witness { place, header } = to;
        if let Some((_, sum)) = lost.next
            && header.sequence == sequence + 1
            && header.previous != sum
        {
            let why = format!("frame {} follows another frame than this one", header.sequence);
            return Err(self.refuse(why));
        }
        // If `sequence` is 0, no frame has been read yet, so the lost frames cannot be counted.
        let frames = if sequence > 0 { header.sequence - sequence } else { 0 };
        if sequence == 0 || frames > starts.len() as u64 {
            self.add_damage(lost.described_by(&to), frames);
        }
        for (number, unreadable) in &starts {
            let file = self.disk.path(&file_name(*number));
            let why = if *unreadable { UNREADABLE } else { "there is no valid start frame" };
            let alone = frames == 1 && starts.len() == 1;
            let (sequence, frames) = if alone { (sequence, 1) } else { (0, 0) };
            self.damage.push(Damage { file, offset: 0, sequence, frames, why: why.into() });
        }
        let cuts_of =
            if header.kind == Kind::Start { place.segment.saturating_sub(1) } else { place.segment };
        let gap = Gap { segment, from: sequence, to: header.sequence, covered: cuts_of == segment };
        self.gap = Some(self.gap.unwrap_or(gap));
        self.lost = Some(sequence);
        let (offset, previous) = (place.offset, header.previous);
        Ok(Tip { segment: place.segment, offset, sequence: header.sequence, previous })
    }

    /// Moves on to `tip` in a later segment, which `window` reads. Adds `passed` to `segments`.
    fn enter_segment(&mut self, window: Window<D::File>, passed: Vec<Segment>, tip: Tip) {
        self.damage.extend(self.short.take());
        for number in self.tip.segment + 1..tip.segment {
            if self.extent.numbers.binary_search(&number).is_err() {
                let file = self.disk.path(&file_name(number));
                let why = "the file is missing".to_owned();
                self.damage.push(Damage { file, offset: 0, sequence: 0, frames: 0, why });
            }
        }
        self.segments.extend(passed);
        self.window = window;
        self.tip = tip;
        self.last = tip.offset;
    }

    /// Checks that the log really ends at the tip, the position after which nothing can be read. Fails if
    /// there is evidence that later frames had been durable.
    fn check_end(&self, lost: Unreadable, witness: Option<Witness>) -> Result<(), WalError> {
        let Tip { segment, offset, sequence, .. } = self.tip;
        let newest = self.extent.newest;
        if let Some(witness) = witness {
            return Err(
                self.refuse(format!("{}, and nothing after it can be read", lost.described_by(&witness)))
            );
        }
        if segment < newest {
            return Err(self.extent.nothing_in(self.disk, newest, sequence));
        }
        if offset == 0 {
            let text = "of the segment's start frame, and nothing after it can be read, although the segment had been begun";
            return Err(self.refuse(format!("{}: it is the place {text}", lost.why)));
        }
        if let Some(short) = &self.short {
            return Err(self.refuse(short.why.clone()));
        }
        // The start frame records the file's proper length, but that frame may be lost. So also check that
        // the file has room for the unreadable frame, or for a seal if the unreadable frame's length is
        // unknown.
        let (size, needed) = (self.window.size(), lost.next.map_or(offset + SECTOR, |(next, _)| next));
        if size < needed {
            return Err(self.refuse(format!("the file has {size} bytes and should have {needed} at least")));
        }
        if !self.sealed && self.window.is_unreadable(offset, u64::MAX) {
            return Err(self.refuse("the device cannot read what the log ends with".into()));
        }
        Ok(())
    }

    /// Returns the error for a frame that has a valid header, but does not continue the frames before it.
    fn out_of_order(&self, sequence: u64) -> WalError {
        let why = match sequence == self.tip.sequence {
            true => "the frame that comes next follows another frame than the one before it".to_owned(),
            false => format!("frame {sequence} is here, where another should be"),
        };
        self.refuse(why)
    }

    fn refuse(&self, why: String) -> WalError {
        let Damage { file, offset, sequence, why, .. } = self.damage_at_tip(why);
        WalError::Damaged { file, offset, sequence, why }
    }

    fn add_damage(&mut self, why: String, frames: u64) {
        let damage = Damage { frames, ..self.damage_at_tip(why) };
        self.damage.push(damage);
    }

    fn damage_at_tip(&self, why: String) -> Damage {
        let Tip { segment, offset, sequence, .. } = self.tip;
        Damage { file: self.disk.path(&file_name(segment)), offset, sequence, frames: 0, why }
    }
}

pub const UNREADABLE: &str = "the device cannot read it";

/// Why the current frame cannot be read, and what is known of the next frame.
#[derive(Clone, Copy)]
struct Unreadable {
    why: &'static str,
    next: Option<(u64, u32)>,
}

impl Unreadable {
    /// Describes the damage. Names the later frame `witness`, which proves that the unreadable frame had been
    /// durable.
    fn described_by(&self, witness: &Witness) -> String {
        let Witness { place: FrameAddress { segment, offset, .. }, header } = witness;
        let (why, file, sequence) = (self.why, file_name(*segment), header.sequence);
        format!("{why}, yet frame {sequence} in {file} at byte {offset} was written after it was durable")
    }
}

/// The header of a frame found after an unreadable one. It proves that the earlier frames had been durable.
#[derive(Clone, Copy)]
struct Witness {
    place: FrameAddress,
    header: Header,
}

/// Searches for frames after an unreadable one.
struct Search {
    salt: u32,
    sequence: u64,
    /// The search accepts a frame only if its `Summary` of the groups' state covers all changes since this
    /// sequence number.
    since: u64,
    /// The first frame that the search had to skip, because its summary is unreadable or does not cover all
    /// changes since frame `since`. Such a frame still proves that the frames before it were durable.
    witness: Option<Witness>,
}

impl Search {
    /// Finds the first frame within `offsets` whose `Summary` of the groups' state covers all changes since
    /// frame `since`.
    fn find<F: DiskFile>(
        &mut self,
        window: &mut Window<F>,
        segment: u64,
        offsets: Range<u64>,
    ) -> Result<Option<Witness>, WalError> {
        let mut place = FrameAddress { salt: self.salt, segment, offset: offsets.start };
        while place.offset < offsets.end
            && let Some(bytes) = window.get(place.offset, HEADER_BYTES as u64)?
        {
            if let Some((header, _)) = Header::decode(bytes, place)
                && header.sequence > self.sequence
            {
                let witness = Witness { place, header };
                if self.has_sufficient_summary(read_frame(window, place)?) {
                    return Ok(Some(witness));
                }
                self.witness.get_or_insert(witness);
            }
            place.offset += SECTOR;
        }
        Ok(None)
    }

    fn has_sufficient_summary(&self, seen: Option<FrameParts>) -> bool {
        let summary = seen.and_then(|seen| Reader::whole::<Summary>(seen.summary?).ok());
        summary.is_some_and(|summary| summary.since <= self.since)
    }
}

fn open<D: Disk>(disk: &D, number: u64) -> Result<Window<D::File>, WalError> {
    let file = file_name(number);
    let handle = disk.open(&file).map_err(|error| WalError::io("open", disk.path(&file), error))?;
    Window::new(handle, disk.path(&file), WINDOW_BYTES)
}
