//! A site as one value: its durable state, and the *driver* that runs the commit protocol on that state.

use quorate_protocol::Violation;
use quorate_protocol::codec::{Encode, Malformed, Reader, Writer};

use crate::contract::{Config, Effect, Effects, Event, InDoubt};
use crate::driver::Driver;
use crate::ids::{SiteId, Timestamp, TxnId};
use crate::record::{Decision, Record};
use crate::retirement::Retirement;
use crate::rules::{Paper, Rules};
use crate::state::State;
use crate::work::{Resource, Work};

/// A replica of a site.
#[derive(Clone, Debug)]
pub struct Site<S, R = Paper> {
    state: State<S>,
    driver: Driver<R>,
}

impl<S: Resource, R: Rules> Site<S, R> {
    /// Creates a replica of a site. The replica does not run the commit protocol (act as the *driver*) until
    /// it receives `Event::Drive`.
    pub fn new(config: Config, resource: S) -> Self {
        Site::with(config, State::new(resource))
    }

    /// Restores a site from an image, the output of [`encode`](Self::encode). The restored replica is not yet
    /// the site's *driver*, the replica that runs the commit protocol for the site.
    ///
    /// # Errors
    /// Fails if the bytes are not such an image.
    pub fn decode(config: Config, input: &mut Reader) -> Result<Self, Malformed> {
        Site::decode_part(config, input, |resource: S| resource)
    }

    /// Writes an image (a snapshot) of the durable state. The image is the same at all replicas that have
    /// applied the same records.
    pub fn encode(&self, out: &mut Writer) {
        self.state.encode(out);
    }

    /// Restores a site from an image (its encoded state). The image holds only a part, `T`, of the site's
    /// resource, which is the data that transactions act on. `complete` builds the whole resource from that
    /// part.
    ///
    /// # Errors
    /// Fails if the bytes are not such an image.
    pub fn decode_part<T: Resource>(
        config: Config,
        input: &mut Reader,
        complete: impl FnOnce(T) -> S,
    ) -> Result<Self, Malformed> {
        let resource = complete(T::decode(input)?);
        Ok(Site::with(config, State::decode_with::<R>(resource, input)?))
    }

    fn with(config: Config, state: State<S>) -> Self {
        Site { state, driver: Driver::new(config) }
    }

    pub fn step(&mut self, event: Event, effects: &mut Effects) {
        let before = effects.len();
        match event {
            Event::Applied(record) => self.driver.apply(&mut self.state, record, effects),
            event => self.driver.step(&self.state, event, effects),
        }
        // This loop runs only if a test plants a bug in the rule `records_its_yes`. The loop applies each Yes
        // vote without logging it.
        let is_yes = |effect: &mut Effect| matches!(effect, Effect::Propose(Record::Prepare { .. }));
        while !R::records_its_yes() {
            let Some(Effect::Propose(record)) = effects.extract_if(before.., is_yes).next() else { break };
            self.driver.apply(&mut self.state, record, effects);
        }
    }

    pub fn drives(&self) -> bool {
        self.driver.drives()
    }

    pub fn own(&self) -> SiteId {
        self.driver.config().own
    }

    pub fn resource(&self) -> &S {
        &self.state.resource
    }

    /// See [`State::resource_mut`].
    pub fn resource_mut(&mut self) -> &mut S {
        self.state.resource_mut()
    }

    /// See [`State::has_locks`].
    pub fn has_locks(&self) -> bool {
        self.state.has_locks()
    }

    /// See [`State::conflicts`].
    pub fn conflicts(&self, work: &Work) -> bool {
        self.state.conflicts(work)
    }

    /// See [`State::is_blank`].
    pub fn is_blank(&self) -> bool {
        self.state.is_blank()
    }

    pub fn retirement(&self) -> Retirement {
        self.state.retirement()
    }

    /// See [`Driver::is_active`].
    pub fn is_active(&self) -> bool {
        self.driver.is_active(&self.state)
    }

    /// Returns the closed timestamp: no further transaction commits at or before it.
    pub fn closed(&self) -> Timestamp {
        self.state.closed
    }

    /// Returns the *floor*: the site refuses transactions of epochs before this one.
    pub fn floor(&self) -> u64 {
        self.state.floor
    }

    /// Returns the decisions that this site made as a coordinator and has not forgotten yet.
    pub fn verdicts(&self) -> impl Iterator<Item = (TxnId, Decision)> {
        self.state.verdicts.iter().map(|(txn, verdict)| (*txn, verdict.decision))
    }

    /// Returns the decisions that this site knows as a participant and has not forgotten yet. A No vote
    /// counts as an abort.
    pub fn fates(&self) -> impl Iterator<Item = (TxnId, Decision)> {
        self.state.finished.iter().map(|(txn, finished)| (*txn, finished.decision))
    }

    pub fn verdict(&self, txn: TxnId) -> Option<Decision> {
        self.state.verdict(txn)
    }

    pub fn fate(&self, txn: TxnId) -> Option<Decision> {
        self.state.fate(txn)
    }

    /// Returns the transactions in doubt, for administrators: those prepared here whose decision is unknown.
    pub fn in_doubt(&self) -> impl Iterator<Item = InDoubt> {
        self.driver.in_doubt(&self.state)
    }

    /// Returns the number of unfinished transactions that this site coordinates. A transaction is unfinished
    /// if it is committed but not all participants have acknowledged that, or if it has a `Ready` record but
    /// no decision.
    pub fn unfinished(&self) -> usize {
        self.state.unfinished()
    }

    /// Returns the number of transactions waiting for locks. This is 0 except at the replica that runs the
    /// commit protocol (the driver).
    pub fn waiting(&self) -> usize {
        self.driver.waiting()
    }

    /// Checks all invariants; for tests and the simulator.
    ///
    /// # Errors
    /// Fails if an invariant does not hold. That is a bug, and the replica must stop.
    pub fn check(&self) -> Result<(), Violation> {
        self.driver.check(&self.state)
    }
}

impl<S: Resource, R: Rules> Encode for Site<S, R> {
    fn encode(&self, out: &mut Writer) {
        self.state.encode(out);
    }
}
