//! Reads a section of a block, in whichever [form](super::forms) it has.
//!
//! A whole block is read from `k` fragments, and is checked against its checksum. A smaller section is read
//! from the data fragments that hold it. If one of those is missing, the whole block is decoded.
//!
//! A conversion completes the new form before it removes the old one. So a reader that finds neither form
//! has been overtaken, and finds the new one in its next pass.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_directory::{Code, CodedVolume, levels};
use quorate_erasure::Fragments;

use super::forms::Form;
use super::volumes::Volumes;
use crate::blob::BlockId;
use crate::error::Error;
use crate::host::Call;
use crate::message::{Request, Response};
use crate::tasks::within;

/// The number of blocks that a member decodes at a time for sections of them. The memory budget of a
/// download covers only its sections.
const MAX_DECODINGS: usize = 8;

/// The interval at which a read checks whether its turn to decode has come.
const TURN_MS: u64 = 2;

/// How long a read that has failed waits for the current directory. There may be no majority.
const REFRESH_MS: u64 = 2_000;

/// A part of a block.
#[derive(Clone, Copy)]
pub(super) struct Section {
    pub block: BlockId,
    pub offset: u32,
    pub length: u32,
    /// The length of the whole block. It is `u32::MAX`, like `length`, if that is not known.
    pub block_bytes: u32,
}

impl Section {
    pub fn whole(block: BlockId) -> Section {
        Section { block, offset: 0, length: u32::MAX, block_bytes: u32::MAX }
    }

    fn is_whole(self) -> bool {
        self.length == self.block_bytes
    }

    fn request(self) -> Request {
        Request::Read { block: self.block, offset: self.offset, length: self.length }
    }
}

/// What the reads of one download have learned.
#[derive(Default)]
pub(super) struct Experience {
    /// Members that have left a read unanswered. They are asked last.
    silent: BTreeSet<u64>,
    /// The code of the form that has worked last; `None` for copies.
    pub code: Option<Code>,
    /// A member could not tell whether it has a piece.
    pub has_met_damaged_index: bool,
    /// Members that may have a piece which was not found: they were down, or have failed the last pass.
    pub undecided: BTreeSet<u64>,
}

impl Experience {
    pub fn preferring(code: Option<Code>) -> Self {
        Experience { code, ..Experience::default() }
    }
}

/// The first attempt to read a section. Its calls run while it waits in a download's queue.
pub(super) enum Attempt {
    /// Ranges of copies or of data fragments, which together are the section.
    Ranges(Vec<(u64, Call)>),
    Stripe(StripeRead),
    /// No attempt was possible, because a member with a part of the section does not answer.
    Skipped,
}

/// A read of enough whole fragments to decode a block.
pub(super) struct StripeRead {
    code: Code,
    /// Each fragment with a member that may have it, the likeliest first.
    untried: VecDeque<(BlockId, u64)>,
    asked: VecDeque<(u8, u64, Call)>,
    fragments: Fragments,
}

/// One of the [`MAX_DECODINGS`]. It is given back when it is dropped.
struct Turn<'a>(&'a Volumes, usize);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.state(|state| state.decodings[self.1] -= 1);
    }
}

impl StripeRead {
    /// Asks for further fragments, until `count` positions are read or being read.
    fn ask_for(&mut self, volumes: &Volumes, count: usize) {
        while self.fragments.len() + self.asked.len() < count {
            let is_open = |position| {
                !self.fragments.contains_key(&position) && self.asked.iter().all(|(it, ..)| *it != position)
            };
            let next = self.untried.iter().position(|(fragment, _)| is_open(fragment.position()));
            let Some((fragment, member)) = next.and_then(|at| self.untried.remove(at)) else { return };
            self.asked.push_back((
                fragment.position(),
                member,
                volumes.start_read(member, Section::whole(fragment)),
            ));
        }
    }

    async fn finish(self, volumes: &Volumes, seen: &mut Experience, is_last_pass: bool) -> Option<Bytes> {
        self.finish_in_parts(volumes, seen, is_last_pass).await.map(concatenated)
    }

    async fn finish_in_parts(
        mut self,
        volumes: &Volumes,
        seen: &mut Experience,
        is_last_pass: bool,
    ) -> Option<Vec<Bytes>> {
        let mut count = self.code.data().into();
        loop {
            self.ask_for(volumes, count);
            let (position, member, call) = self.asked.pop_front()?;
            let was_silent = seen.silent.remove(&member);
            let fragment = volumes.finish_read(member, call, seen, is_last_pass).await;
            // A member that has left this read unanswered is not asked for further positions.
            self.untried.retain(|(_, other)| *other != member || !seen.silent.contains(&member));
            seen.silent.extend(was_silent.then_some(member));
            self.fragments.extend(fragment.map(|fragment| (position, fragment)));
            if self.fragments.len() == count {
                match quorate_erasure::decode_parts(self.code, &self.fragments) {
                    Ok(parts) => return Some(parts),
                    Err(_) => count += 1,
                }
                volumes.state(|state| state.coding.mismatches += 1);
            }
        }
    }
}

pub(super) fn concatenated(mut parts: Vec<Bytes>) -> Bytes {
    if parts.len() == 1 { parts.remove(0) } else { parts.concat().into() }
}

impl Volumes {
    fn start_read(&self, member: u64, section: Section) -> Call {
        self.note_request(member);
        self.host.call(member, section.request())
    }

    /// The last pass waits even for a member that is suspected to hang.
    async fn finish_read(
        &self,
        member: u64,
        call: Call,
        seen: &mut Experience,
        is_last_pass: bool,
    ) -> Option<Bytes> {
        match if is_last_pass { call.await } else { self.unless_suspected(member, call).await } {
            Ok(Response::Data(data)) => return Some(data),
            Err(Error::NotHere | Error::Damaged) => return None,
            Err(Error::OutcomeUnknown) => _ = seen.silent.insert(member),
            Err(Error::IndexDamaged) => seen.has_met_damaged_index = true,
            _ => {}
        }
        seen.undecided.extend(is_last_pass.then_some(member));
        None
    }

    fn is_responsive(&self, member: u64, seen: &Experience) -> bool {
        self.is_up(member) && !seen.silent.contains(&member) && !self.is_suspected(member)
    }

    /// Returns the members that may have a copy, the likeliest first. All connected members are included,
    /// since a former replica may not have handed the block over yet.
    fn sources(&self, block: BlockId, seen: &Experience) -> Vec<u64> {
        let own = self.host.member();
        let volume = self.volume(block.volume).unwrap_or_default();
        let has_own = self.host.has_block(block);
        let mut sources =
            Vec::from_iter(self.host.members().iter().map(|it| it.id).filter(|id| self.is_up(*id)));
        sources.sort_by_cached_key(|&member| {
            let turn = (member ^ block.nonce).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            (
                member != own || !has_own,
                !self.is_responsive(member, seen),
                // If this member has no known good copy, it comes after the other responsive members. It is
                // still asked: it may have a copy that once failed to be read, and that may be the last copy.
                member == own,
                !volume.is_held_by(member),
                volume.joining.contains(&member),
                turn,
            )
        });
        sources
    }

    /// Returns the responsive members that may have a fragment according to the directory, the likeliest
    /// first.
    fn fragment_sources(
        &self,
        form: &Form,
        coded: &CodedVolume,
        position: u8,
        seen: &Experience,
    ) -> Vec<u64> {
        let Some(known) = coded.positions.get(usize::from(position)) else { return Vec::new() };
        let mut sources = Vec::from_iter(known.former.iter().copied().filter(|id| Some(*id) != known.holder));
        sources.extend(known.holder);
        sources.sort_by_key(|member| Some(*member) != known.settled_holder(&form.entry));
        sources.retain(|member| self.is_responsive(*member, seen));
        sources
    }

    /// Begins to read a block's fragments. The last pass also asks all other members for each of them.
    fn start_stripe(
        &self,
        form: &Form,
        block: BlockId,
        seen: &Experience,
        is_last_pass: bool,
    ) -> Option<StripeRead> {
        let coded = form.coded.as_ref()?;
        let mut untried = VecDeque::new();
        for position in 0..coded.code.width() {
            let sources = self.fragment_sources(form, coded, position, seen);
            untried.extend(sources.into_iter().map(|member| (form.piece(block, position), member)));
        }
        for member in if is_last_pass { self.sources(block, seen) } else { Vec::new() } {
            let fragments = (0..coded.code.width()).map(|position| (form.piece(block, position), member));
            untried.extend(Vec::from_iter(fragments.filter(|source| !untried.contains(source))));
        }
        let mut read =
            StripeRead { code: coded.code, untried, asked: VecDeque::new(), fragments: Fragments::new() };
        read.ask_for(self, form.threshold());
        Some(read)
    }

    /// Begins to read the ranges of the data fragments that hold a section, if all of them can be asked.
    fn start_ranges(&self, form: &Form, section: Section, seen: &Experience) -> Option<Vec<(u64, Call)>> {
        let coded = form.coded.as_ref()?;
        let range = section.offset as usize..section.offset as usize + section.length as usize;
        let mut reads = Vec::new();
        for (position, range) in quorate_erasure::locate(coded.code, section.block_bytes as usize, range) {
            let member = *self.fragment_sources(form, coded, position, seen).first()?;
            let block = form.piece(section.block, position);
            reads.push((
                member,
                Section { block, offset: range.start as u32, length: range.len() as u32, ..section },
            ));
        }
        Some(reads.into_iter().map(|(member, part)| (member, self.start_read(member, part))).collect())
    }

    /// Returns the coded form in which a block probably is, judging by this member's own disk and by the
    /// last read. Returns `None` if it probably has copies.
    fn likeliest_stripe(&self, block: BlockId, seen: &Experience) -> Option<Form> {
        if !self.has_forms(block.volume) || self.host.has_block(block) {
            return None;
        }
        let own = self.host.member();
        let forms = Form::all(&self.host.directory(), block.volume);
        let has_own =
            |form: &Form| form.position_of(own).map(|at| self.host.has_block(form.piece(block, at)));
        // A piece here speaks for its form, and a missing one against it.
        let evidence = |form: &Form| has_own(form).map_or(0, |has| if has { 1 } else { -1 });
        let likeliest = forms.into_iter().max_by_key(|form| (evidence(form), form.code() == seen.code))?;
        likeliest.coded.is_some().then_some(likeliest)
    }

    pub(super) fn start_attempt(&self, section: Section, seen: &Experience) -> Attempt {
        let attempt = match self.likeliest_stripe(section.block, seen) {
            Some(form) if section.is_whole() => {
                self.start_stripe(&form, section.block, seen, false).map(Attempt::Stripe)
            }
            Some(form) => self.start_ranges(&form, section, seen).map(Attempt::Ranges),
            None => {
                let source = self.sources(section.block, seen).first().copied().unwrap_or(self.host.member());
                self.note_request(source);
                let call = self.host.download(source, section.block, section.offset, section.length);
                Some(Attempt::Ranges([(source, call)].into()))
            }
        };
        attempt.unwrap_or(Attempt::Skipped)
    }

    /// Returns the section in consecutive parts.
    pub(super) async fn finish_attempt(&self, attempt: Attempt, seen: &mut Experience) -> Option<Vec<Bytes>> {
        let calls = match attempt {
            Attempt::Ranges(calls) => calls,
            Attempt::Stripe(read) => return read.finish_in_parts(self, seen, false).await,
            Attempt::Skipped => return None,
        };
        let mut ranges = Vec::new();
        for (member, call) in calls {
            ranges.push(self.finish_read(member, call, seen, false).await?);
        }
        Some(ranges)
    }

    /// Like `read_or_await_index`, but also finds a form that this member's directory does not have yet.
    pub(super) async fn read_currently(
        &self,
        section: Section,
        seen: &mut Experience,
    ) -> Result<Bytes, Error> {
        let coded = || Vec::from_iter(self.host.directory().coded_from(section.block.volume));
        let before = coded();
        let result = self.read_or_await_index(section, seen).await;
        if result.is_err() && self.refresh_directory().await && coded() != before {
            return self.read_or_await_index(section, seen).await;
        }
        result
    }

    /// Brings the directory up to date if it may lack a coded volume. Returns true if that has succeeded.
    pub(super) async fn refresh_directory(&self) -> bool {
        self.host.level() >= levels::ERASURE_CODING
            && within(self.host.confirm_directory(), self.host.sleep(REFRESH_MS)).await == Some(Ok(()))
    }

    /// Reads a section from any member that has it, in any form.
    pub(super) async fn read_anywhere(
        &self,
        section: Section,
        seen: &mut Experience,
    ) -> Result<Bytes, Error> {
        // During one pass, the block may move to a member or a form that has been tried already. So there is
        // a second pass, and the one that asks everybody is a third if there are several forms.
        let has_forms = self.has_forms(section.block.volume);
        for is_last_pass in [false, false, true].into_iter().skip(usize::from(!has_forms)) {
            let mut forms = Form::all(&self.host.directory(), section.block.volume);
            forms.sort_by_key(|form| form.code() != seen.code);
            if forms.is_empty() {
                forms.push(Form { entry: Default::default(), coded: None });
            }
            for form in forms {
                seen.undecided
                    .extend(self.host.members().iter().map(|it| it.id).filter(|id| !self.is_up(*id)));
                let data = match form.coded {
                    Some(_) => self.read_stripe(&form, section, seen, is_last_pass).await,
                    None => self.read_copy(has_forms.then_some(&form), section, seen, is_last_pass).await,
                };
                if let Some(data) = data {
                    seen.code = form.code();
                    return Ok(data);
                }
            }
        }
        Err(Error::Unreadable)
    }

    /// Asks all members for a copy. Before the last pass, `only` limits that to a form's responsive holders.
    async fn read_copy(
        &self,
        only: Option<&Form>,
        section: Section,
        seen: &mut Experience,
        is_last_pass: bool,
    ) -> Option<Bytes> {
        for member in self.sources(section.block, seen) {
            if is_last_pass
                || only.is_none_or(|it| it.entry.is_held_by(member) && self.is_responsive(member, seen))
            {
                let call = self.host.call(member, section.request());
                if let Some(data) = self.finish_read(member, call, seen, is_last_pass).await {
                    return Some(data);
                }
            }
        }
        None
    }

    async fn read_stripe(
        &self,
        form: &Form,
        section: Section,
        seen: &mut Experience,
        is_last_pass: bool,
    ) -> Option<Bytes> {
        if section.is_whole() {
            return self
                .start_stripe(form, section.block, seen, is_last_pass)?
                .finish(self, seen, is_last_pass)
                .await;
        }
        let ranges = self.start_ranges(form, section, seen).map_or(Attempt::Skipped, Attempt::Ranges);
        if let Some(parts) = self.finish_attempt(ranges, seen).await {
            return Some(concatenated(parts));
        }
        let _turn = self.turn_to_decode(is_last_pass).await;
        let block = self
            .start_stripe(form, section.block, seen, is_last_pass)?
            .finish(self, seen, is_last_pass)
            .await?;
        // A slice would keep the whole block in memory.
        block.get(section.offset as usize..)?.get(..section.length as usize).map(Bytes::copy_from_slice)
    }

    /// A last pass can wait long for members that hang, so it does not compete with the others.
    async fn turn_to_decode(&self, is_last_pass: bool) -> Turn<'_> {
        let kind = usize::from(is_last_pass);
        let take = |decodings: &mut usize| (*decodings < MAX_DECODINGS).then(|| *decodings += 1);
        while self.state(|state| take(&mut state.decodings[kind])).is_none() {
            self.host.sleep(TURN_MS).await;
        }
        Turn(self, kind)
    }

    /// Fetches a whole piece from any member. A fragment that its position's members lack is rebuilt.
    pub(super) async fn fetch(&self, piece: BlockId) -> Result<Bytes, Error> {
        let form = Form::of(&self.host.directory(), piece.volume);
        let seen = &mut Experience::default();
        if let Some((form, coded)) = form.as_ref().and_then(|form| Some((form, form.coded.as_ref()?))) {
            let own = self.host.has_block(piece).then_some(self.host.member());
            for member in own.into_iter().chain(self.fragment_sources(form, coded, piece.position(), seen)) {
                let call = self.start_read(member, Section::whole(piece));
                if let Some(fragment) = self.finish_read(member, call, seen, false).await {
                    return Ok(fragment);
                }
            }
            return match self.rebuild(form, piece).await {
                Err(error) => self.read_copy(None, Section::whole(piece), seen, true).await.ok_or(error),
                rebuilt => rebuilt,
            };
        }
        self.read_anywhere(Section::whole(piece), seen).await
    }

    /// Reads the block of which a form has `piece`, from that form if possible.
    pub(super) async fn read_whole(&self, form: &Form, piece: BlockId) -> Result<Bytes, Error> {
        self.read_anywhere(Section::whole(form.block(piece)), &mut Experience::preferring(form.code())).await
    }

    /// Computes a fragment from its block.
    pub(super) async fn rebuild(&self, form: &Form, fragment: BlockId) -> Result<Bytes, Error> {
        let stripe = form.encode(self.read_whole(form, fragment).await?);
        stripe.into_iter().nth(fragment.position().into()).ok_or(Error::Unreadable)
    }

    /// Decodes a block from the fragments of one form, so that it has passed its checksum.
    pub(super) async fn decode(&self, form: &Form, block: BlockId) -> Option<Bytes> {
        let seen = &mut Experience::default();
        self.start_stripe(form, block, seen, false)?.finish(self, seen, false).await
    }
}
