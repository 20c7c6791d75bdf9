//! For a resource that also serves others than transactions, such as a store with commands of its own.
//!
//! Its host looks here before it reads or changes anything: what a prepared transaction has locked is not to be touched before
//! the decision.

use quorate_protocol::codec::{Malformed, Reader};

use crate::contract::Config;
use crate::ids::{Timestamp, TxnId};
use crate::rules::Rules;
use crate::site::Site;
use crate::state::State;
use crate::work::{Resource, Work};

impl<S: Resource, R: Rules> Site<S, R> {
    /// The resource, for changes of what nobody has locked.
    pub fn resource_mut(&mut self) -> &mut S {
        &mut self.state.resource
    }

    /// Returns true if any transaction is prepared.
    pub fn has_locks(&self) -> bool {
        !self.state.prepared.is_empty()
    }

    /// Returns true if a prepared transaction has locked any of this work.
    pub fn conflicts(&self, work: &Work) -> bool {
        self.has_locks() && !self.state.locks.conflicts(TxnId::default(), work).is_empty()
    }

    /// Returns true if nothing would be lost with this site: no record was ever applied.
    pub fn is_blank(&self) -> bool {
        let State { prepared, finished, ready, verdicts, floor, high, .. } = &self.state;
        prepared.is_empty()
            && finished.is_empty()
            && ready.is_empty()
            && verdicts.is_empty()
            && *floor == 0
            && *high == Timestamp::default()
    }

    /// Returns true if time matters: transactions have begun here and not ended, or wait for something.
    pub fn is_active(&self) -> bool {
        self.has_locks() || self.unfinished() + self.waiting() > 0 || self.driver.is_active()
    }

    /// Restore a site whose image has only a part of the resource; `complete` adds the rest.
    ///
    /// # Errors
    /// The bytes are not such an image.
    pub fn decode_part<T: Resource>(
        config: Config,
        input: &mut Reader,
        complete: impl FnOnce(T) -> S,
    ) -> Result<Self, Malformed> {
        let State { resource, prepared, finished, ready, verdicts, open, locks, closed, high, floor } =
            State::<T>::decode::<R>(input)?;
        let resource = complete(resource);
        let state = State { resource, prepared, finished, ready, verdicts, open, locks, closed, high, floor };
        Ok(Site::with(config, state))
    }
}
