//! An engine whose allocations are counted, and which commits only when it must or is told to.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use quorate_commands::{Conditions, Engine, Origin, Postponed, Response, UnixTime, new_session};
use quorate_protocol::Random;
use quorate_resp::{Frame, encode_request};
use quorate_table::Table;

use super::request::Request;
use super::servers::Server;
use crate::common::{Host, OPERATOR, parse_all};

/// Between calls, the engine holds at most `FACTOR` times what it accounts for, plus `FIXED_BYTES` for the
/// interpreter and idle tables. The factor is that by which a vector grows.
const FACTOR: isize = 2;
const FIXED_BYTES: isize = 1 << 20;

/// Within a call it may hold this many times its memory limit more, for a command's result and its reply.
const WORKING_FACTOR: isize = 8;

/// The most that the engine may account for besides its data: before-images, and one transaction.
const MAX_OVERHEAD_BYTES: isize = (16 + 64) << 20;

thread_local! {
    /// What this thread has allocated and not freed, and the maximum of that.
    static HELD: Cell<isize> = const { Cell::new(0) };
    static PEAK: Cell<isize> = const { Cell::new(0) };
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn count(bytes: isize) {
    HELD.set(HELD.get() + bytes);
    PEAK.set(PEAK.get().max(HELD.get()));
}

// SAFETY: every call is forwarded to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        unsafe { System.alloc(layout) }
    }

    unsafe fn realloc(&self, old: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size as isize - layout.size() as isize);
        unsafe { System.realloc(old, layout, size) }
    }

    unsafe fn dealloc(&self, old: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        unsafe { System.dealloc(old, layout) }
    }
}

pub struct Measured {
    pub engine: Engine,
    pub conditions: Conditions,
    /// A planted bug: the before-images are not accounted for.
    pub hides_images: bool,
    held: isize,
}

impl Measured {
    pub fn new(now_ms: u64) -> Self {
        let mut engine = Engine::new(Table::new([3, 4]), Box::new(Host::default()), Random::new(1));
        engine.lead(1, 0);
        engine.attach(OPERATOR, new_session(Origin { is_operator: true, ..Origin::default() }), 0).unwrap();
        let time = UnixTime { now_us: now_ms * 1000, expiry_ms: now_ms };
        let conditions =
            Conditions { memory_limit: 8 << 20, time, has_field_expiry: true, ..Conditions::default() };
        Measured { engine, conditions, hides_images: false, held: 0 }
    }

    fn accounted(&self) -> isize {
        let hidden = if self.hides_images { self.engine.table().undo_memory() } else { 0 };
        (self.engine.table().memory() + self.engine.overhead() - hidden) as isize
    }

    pub fn commit(&mut self) {
        let before = HELD.get();
        self.engine.table_mut().take_log();
        self.engine.commit(self.engine.table().position());
        self.engine.table_mut().take_garbage();
        self.held += HELD.get() - before;
    }

    pub fn pipeline(&mut self, requests: &[Request]) -> Vec<Frame> {
        let mut bytes = Vec::new();
        requests.iter().for_each(|request| encode_request(&request.0, &mut bytes));
        let mut replies = Vec::new();
        let mut outcome = Ok(());
        while !bytes.is_empty() {
            self.conditions.may_take_long = outcome == Err(Postponed::Slow);
            self.conditions.is_throttled = self.engine.table().log_len() >= 2 << 20;
            outcome = self.run(&mut bytes).map(|frames| replies.extend(frames));
            if outcome == Err(Postponed::Throttled) {
                self.commit();
            }
        }
        replies
    }

    /// Makes one call, removes the requests that it has consumed, and checks the memory.
    fn run(&mut self, requests: &mut Vec<u8>) -> Result<Vec<Frame>, Postponed> {
        let accounted_before = self.accounted();
        let others = HELD.get() - self.held;
        PEAK.set(HELD.get());
        let outcome = self.engine.run(OPERATOR, requests, 0, self.conditions);
        let peak = PEAK.get() - others;
        let mut replies = Vec::new();
        if let Some(Response::Answer(answer)) = self.engine.responses().next().map(|it| it.response) {
            requests.drain(..answer.consumed as usize);
            replies = answer.replies.to_vec();
        }
        self.held = HELD.get() - others - replies.capacity() as isize;
        let frames = parse_all(&replies);

        let limit = self.conditions.memory_limit as isize;
        let accounted = self.accounted();
        let ceiling = 2 * limit + MAX_OVERHEAD_BYTES;
        assert!(accounted <= ceiling, "{accounted} bytes are accounted for");
        assert!(self.held <= FACTOR * accounted + FIXED_BYTES, "uncounted: {} for {accounted}", self.held);
        // What a rollback has undone was accounted for only within the call.
        let is_undone = outcome.is_err() || frames.iter().any(is_refusal);
        let most = if is_undone { ceiling } else { accounted.max(accounted_before) + replies.len() as isize };
        assert!(
            peak <= FACTOR * most + FIXED_BYTES + WORKING_FACTOR * limit,
            "uncounted: {peak} at the peak"
        );
        outcome.map(|()| frames)
    }
}

pub fn is_refusal(reply: &Frame) -> bool {
    matches!(reply, Frame::Error(text) if String::from_utf8_lossy(text).contains("OOM "))
}

impl Server for Measured {
    fn serves(&self, _: &str) -> bool {
        true
    }

    fn reset(&mut self, now_ms: u64) {
        *self = Measured::new(now_ms);
    }

    fn call(&mut self, _: usize, request: &Request) -> Frame {
        self.pipeline(std::slice::from_ref(request)).remove(0)
    }

    fn send(&mut self, client: usize, request: &Request) {
        self.call(client, request);
    }

    fn receive(&mut self, _: usize) -> Vec<Frame> {
        Vec::new()
    }
}
