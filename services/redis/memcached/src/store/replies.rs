//! Writes the replies to operations, in the classic form or in that of the meta commands.

use alloc::format;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::BufMut;

use super::{Execution, data_of};
use crate::item::{FETCHED, Item};

/// An outcome, as a classic command and as a meta command words it.
pub type Status = (&'static str, &'static str);

pub const STORED: Status = ("STORED", "HD");
pub const DELETED: Status = ("DELETED", "HD");
pub const NOT_STORED: Status = ("NOT_STORED", "NS");
pub const EXISTS: Status = ("EXISTS", "EX");
pub const NOT_FOUND: Status = ("NOT_FOUND", "NF");
pub const MISS: Status = ("END", "EN");

impl Execution<'_> {
    pub(super) fn write(&mut self, text: &str) {
        self.output.put_slice(text.as_bytes());
    }

    pub(super) fn write_line(&mut self, text: &str) {
        self.write(text);
        self.write("\r\n");
    }

    pub(super) fn write_key(&mut self) {
        if self.operation.flags.has(b'b') {
            self.write(&BASE64_STANDARD.encode(&self.operation.key));
        } else {
            self.output.put_slice(&self.operation.key);
        }
    }

    pub(super) fn write_data(&mut self) {
        self.output.put_slice(&data_of(self.db, self.key));
        self.write("\r\n");
    }

    /// Writes a whole reply without data. The flag `q` suppresses the ordinary outcomes. `stored` is the item
    /// whose CAS number and size a storage command reports.
    pub(super) fn write_status(&mut self, (classic, meta): Status, stored: Option<Item>) {
        if !self.operation.is_meta {
            self.write_line(classic);
        } else if !self.operation.flags.has(b'q') || !matches!(meta, "HD" | "EN") {
            self.write(meta);
            self.apply_flags(if stored.is_some() { "cs" } else { "" }, &mut stored.unwrap_or_default());
            self.write("\r\n");
        }
    }

    pub(super) fn write_hit(&mut self, data_bytes: usize, has_data: bool) {
        if has_data { self.write(&format!("VA {data_bytes}")) } else { self.write("HD") }
    }

    /// Applies `k`, `O` and the flags among `letters` in the request's order, so `t` shows the effect of an
    /// earlier `T`. Returns true if `R` finds that the item expires soon.
    pub(super) fn apply_flags(&mut self, letters: &str, item: &mut Item) -> bool {
        let flags = &self.operation.flags;
        let now_ms = self.db.now_ms();
        let mut expires_soon = false;
        for word in flags.words.clone() {
            match word[0] {
                b'O' => self.output.extend(b" ".iter().chain(word)),
                b'k' => {
                    self.write(" k");
                    self.write_key();
                    self.write(if flags.has(b'b') { " b" } else { "" });
                }
                letter if !letters.as_bytes().contains(&letter) => {}
                b'T' => item.expires_ms = self.deadline_ms(flags.exptime),
                b'N' => item.expires_ms = self.deadline_ms(flags.vivify),
                b'R' => {
                    expires_soon =
                        item.expires_ms.is_some() && item.expires_ms < self.deadline_ms(flags.recache)
                }
                b'c' => self.write(&format!(" c{}", item.cas)),
                b'f' => self.write(&format!(" f{}", item.client_flags)),
                b'h' => self.write(if item.has(FETCHED) { " h1" } else { " h0" }),
                b'l' => self.write(&format!(" l{}", item.idle_seconds(now_ms))),
                b's' => self.write(&format!(" s{}", item.data_bytes)),
                b't' => self.write(&format!(" t{}", item.ttl_seconds(now_ms))),
                _ => {}
            }
        }
        expires_soon
    }
}
