//! Makes a change idempotent. The bucket keeps a *receipt* with the change's results under the client's
//! token, and answers a repetition from it. The tokens also form a ring of [`MAX_RECEIPTS`] slots, so each
//! new receipt displaces the oldest.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;

use super::change::Change;
use super::keys;
use crate::command::{Changed, Operation, Token};
use crate::error::Error;
use crate::limits::MAX_RECEIPTS;

struct Receipt {
    request: Bytes,
    results: Vec<Changed>,
}

layout!(struct Receipt { request, results });

impl Change<'_> {
    pub fn operate_once(&mut self, token: Token, operations: Vec<Operation>) -> Result<Vec<Changed>, Error> {
        match self.get::<Receipt>(&keys::receipt(&token.id))? {
            Some(receipt) if receipt.request == token.request => return Ok(receipt.results),
            Some(_) => return Err(Error::TokenReused),
            None if operations.is_empty() => return Ok(Vec::new()),
            None => {}
        }
        let receipt = Receipt { request: token.request, results: self.operate(operations)? };
        let slot: u32 = self.get(keys::NEXT_SLOT)?.unwrap_or(0);
        if let Some(oldest) = self.get::<Bytes>(&keys::slot(slot))? {
            self.remove(keys::receipt(&oldest));
        }
        self.put(keys::receipt(&token.id), &receipt);
        self.put(keys::slot(slot), &token.id);
        self.put(keys::NEXT_SLOT.into(), &(slot.wrapping_add(1) % MAX_RECEIPTS));
        Ok(receipt.results)
    }
}
