//! The figures of `stats`. Each leader replies with its integers, and the client's member names their sums.

use alloc::format;
use alloc::string::String;

use quorate_data::database::Database;
use quorate_resp::{Frame, Reply};

use crate::item::MAX_ITEM_BYTES;

/// The names of a leader's integers. New ones go to the end, since members of two releases exchange them.
const NAMES: &str = "limit_maxbytes bytes curr_items evictions cmd_get get_hits get_misses cmd_touch touch_hits \
    touch_misses delete_hits delete_misses incr_hits incr_misses decr_hits decr_misses cas_hits cas_misses \
    cas_badval cmd_set cmd_flush total_items";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report {
    General,
    Settings,
    Reset,
}

/// The figures of the client's member. Connections and bytes are those of the cache's Memcached port.
#[derive(Clone, Copy, Debug, Default)]
pub struct Process {
    pub id: u32,
    pub uptime_seconds: u64,
    pub unix_seconds: u64,
    pub open_connections: u64,
    pub total_connections: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Lookups {
    pub hits: u64,
    pub misses: u64,
}

impl Lookups {
    pub fn count(&mut self, is_hit: bool) {
        self.hits += u64::from(is_hit);
        self.misses += u64::from(!is_hit);
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    pub get: Lookups,
    pub touch: Lookups,
    pub delete: Lookups,
    pub incr: Lookups,
    pub decr: Lookups,
    pub cas: Lookups,
    pub cas_conflicts: u64,
    pub sets: u64,
    pub flushes: u64,
    pub stored: u64,
}

impl Counters {
    pub fn reply(&self, db: &Database, limit_bytes: u64, reply: &mut Reply) {
        let Counters { get, touch, delete, incr, decr, cas, .. } = *self;
        let figures = [
            &[limit_bytes, db.table.memory() as u64, db.table.len(0) as u64, db.counters.evicted][..],
            [get, touch].map(|it| [it.hits + it.misses, it.hits, it.misses]).as_flattened(),
            [delete, incr, decr, cas].map(|it| [it.hits, it.misses]).as_flattened(),
            &[self.cas_conflicts, self.sets, self.flushes, self.stored],
        ]
        .concat();
        reply.array(figures.len());
        figures.into_iter().for_each(|figure| reply.integer(figure as i64));
    }
}

impl Report {
    /// Returns the reply, without its last line break.
    pub(crate) fn text(self, figures: &[Frame], process: Process) -> String {
        let (mut text, names) = match self {
            Report::Reset => return "RESET".into(),
            Report::Settings => {
                (format!("STAT item_size_max {MAX_ITEM_BYTES}\r\nSTAT cas_enabled yes\r\n"), "maxbytes")
            }
            Report::General => (process.text(), NAMES),
        };
        for (name, figure) in names.split(' ').zip(figures) {
            if let Frame::Integer(figure) = figure {
                text += &format!("STAT {name} {figure}\r\n");
            }
        }
        text + "END"
    }
}

impl Process {
    fn text(self) -> String {
        let figures = [
            ("pid", u64::from(self.id)),
            ("uptime", self.uptime_seconds),
            ("time", self.unix_seconds),
            ("pointer_size", usize::BITS.into()),
            ("curr_connections", self.open_connections),
            ("total_connections", self.total_connections),
            ("bytes_read", self.received_bytes),
            ("bytes_written", self.sent_bytes),
        ];
        figures.map(|(name, figure)| format!("STAT {name} {figure}\r\n")).concat() + "STAT version 1.6.45\r\n"
    }
}
