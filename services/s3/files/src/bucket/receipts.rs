//! Makes a change idempotent. The bucket keeps a *receipt* with the change's results under the client's
//! token, and answers a repetition from it. The tokens also form a ring of [`MAX_RECEIPTS`] slots, so each
//! new receipt displaces the oldest. A busy bucket fills the ring while a client still retries, so from level
//! 8 on a displaced receipt stays for [`DISPLACED_MS`].

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;

use super::change::Change;
use super::keys;
use crate::command::{Changed, Operation, Token};
use crate::error::Error;
use crate::limits::MAX_RECEIPTS;

const DISPLACED_MS: u64 = 3_600_000;

struct Receipt {
    request: Bytes,
    results: Vec<Changed>,
}

layout!(struct Receipt { request, results });

impl Change<'_> {
    pub fn operate_once(
        &mut self,
        token: Token,
        operations: Vec<Operation>,
        is_timed: bool,
    ) -> Result<Vec<Changed>, Error> {
        match self.get::<Receipt>(&keys::receipt(&token.id))? {
            Some(receipt) if receipt.request == token.request => return Ok(receipt.results),
            Some(_) => return Err(Error::TokenReused),
            None if operations.is_empty() => return Ok(Vec::new()),
            None => {}
        }
        let receipt = Receipt { request: token.request, results: self.operate(operations)? };
        let slot: u32 = self.get(keys::NEXT_SLOT)?.unwrap_or(0);
        match self.get::<Bytes>(&keys::slot(slot))? {
            Some(oldest) if is_timed => self.displace(oldest)?,
            Some(oldest) => self.remove(keys::receipt(&oldest)),
            None => {}
        }
        self.put(keys::receipt(&token.id), &receipt);
        self.put(keys::slot(slot), &token.id);
        self.put(keys::NEXT_SLOT.into(), &(slot.wrapping_add(1) % MAX_RECEIPTS));
        Ok(receipt.results)
    }

    /// Keeps a receipt outside the ring. Removes up to two that have expired, so that a backlog shrinks.
    fn displace(&mut self, token: Bytes) -> Result<(), Error> {
        let unexpired = keys::displaced(self.time_ms.saturating_sub(DISPLACED_MS), &[]);
        for key in self.keys(&[keys::DISPLACED], 2).into_iter().filter(|key| *key < unexpired) {
            let expired: Bytes = self.get(&key)?.ok_or(Error::Damaged)?;
            self.remove(keys::receipt(&expired));
            self.remove(key);
        }
        self.put(keys::displaced(self.time_ms, &token), &token);
        Ok(())
    }
}
