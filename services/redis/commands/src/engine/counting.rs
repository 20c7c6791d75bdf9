//! Counts and times commands for the [statistics](crate::statistics).

use quorate_resp::Reply;

use super::Engine;
use crate::command::{Args, Command};
use crate::error::{Error, Result};
use crate::registry::look_up;
use crate::session::Client;
use crate::statistics::Record;

impl Engine {
    /// Runs a command that has passed all checks.
    pub(crate) fn invoke(
        &mut self,
        client: &mut Client,
        command: &Command,
        args: Args,
        reply: &mut Reply,
    ) -> Result {
        let at = self.statistics.position(command.name);
        // A slow call is always timed, and stands for no other.
        let is_slow = self.db.conditions.may_take_long;
        let began_ns = (is_slow || self.statistics.is_sampled(at)).then(|| self.environment.timer_ns());
        let mark = reply.mark();
        let outcome = self.invoke_uncounted(client, command, args, reply);
        if !matches!(outcome, Err(Error::Slow | Error::Block(_))) {
            let sample_ns = &mut self.statistics.commands[at].last_sample_ns;
            let duration_ns =
                began_ns.map_or(*sample_ns, |it| self.environment.timer_ns().saturating_sub(it));
            if !is_slow {
                *sample_ns = duration_ns;
            }
            let has_failed = outcome.is_err() || reply.bytes().get(mark) == Some(&b'-');
            self.count(Record::Call { command: at, duration_ns, has_failed });
        }
        outcome
    }

    #[inline]
    fn count(&mut self, record: Record) {
        if self.db.allowance.is_some() && !self.db.conditions.may_take_long {
            self.statistics.tentative.push(record);
        } else {
            self.statistics.add(record, self.settings.diagnostics.tracks_latency);
        }
    }

    /// Counts the commands within a request that has ended, unless it will be run again.
    pub(super) fn settle_counts(&mut self, outcome: &Result) {
        while let Some(record) = self.statistics.tentative.pop() {
            if !matches!(outcome, Err(Error::Slow)) {
                self.statistics.add(record, self.settings.diagnostics.tracks_latency);
            }
        }
    }

    /// Counts a call that has done no work worth timing.
    pub(crate) fn count_untimed(&mut self, name: &'static str, has_failed: bool) {
        let command = self.statistics.position(name);
        self.count(Record::Call { command, duration_ns: 0, has_failed });
    }

    /// Counts a request that has failed its checks.
    pub(crate) fn count_rejection(&mut self, args: Args, error: &Error) {
        if *error != Error::Slow
            && !args.is_empty()
            && let Ok(command) = look_up(args)
        {
            let command = self.statistics.position(command.name);
            self.count(Record::Rejection { command });
        }
    }

    pub(crate) fn count_error(&mut self, text: &[u8], is_from_script: bool) {
        self.db.counters.errors += 1;
        self.count(Record::Error { code: self.statistics.code_of(text, is_from_script) });
    }

    /// Takes note of the journal's size and state, for `INFO`.
    pub fn observe_journal(&mut self, bytes: u64, is_rewriting: bool, now_ms: u64) {
        self.statistics.journal.observe(bytes, is_rewriting, now_ms);
    }

    pub(crate) fn reset_statistics(&mut self) {
        self.statistics.reset(self.db.counters, self.db.table.memory());
    }
}
