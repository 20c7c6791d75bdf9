//! What a router must know of a request in order to choose its shard.

use alloc::vec::Vec;

use crate::command::flags::{BLOCKING, READ};
use crate::command::{Command, Keys};
use crate::error::Error;
use crate::registry::resolve;

impl Command {
    /// Returns the command or subcommand of a request, which has at least one word.
    ///
    /// # Errors
    /// Fails with the text of the reply if the command is not served, or has a wrong number of arguments.
    pub fn of(args: &[&[u8]]) -> Result<&'static Command, Vec<u8>> {
        resolve(args).map_err(|error| match error {
            Error::Reply(text) | Error::Limit(text) => text.to_vec(),
            _ => b"ERR unknown command".to_vec(),
        })
    }

    /// Visits the keys and shard channels of a request.
    pub fn visit_hashed_names(&self, args: &[&[u8]], visit: &mut dyn FnMut(&[u8])) {
        match self.keys {
            Keys::ShardChannels(last) => {
                let count = usize::try_from(last).unwrap_or(usize::MAX);
                args.iter().skip(1).take(count).for_each(|name| visit(name));
            }
            _ => self.for_each_key(args, &mut |at| args.get(at).into_iter().for_each(|key| visit(key))),
        }
    }

    pub fn is_read(&self) -> bool {
        self.has(READ)
    }

    pub fn can_block(&self) -> bool {
        self.has(BLOCKING)
    }
}
