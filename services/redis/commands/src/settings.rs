//! The settings of a cache, and the table of the parameters through which `CONFIG` reaches them.
//!
//! A hash in the hidden database maps the name of each parameter that has been set to its canonical text.

mod diagnostics;

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use quorate_resp::parse_integer;
use quorate_table::{Eviction, Hash, Table};

use crate::args::{is, keyword};
use crate::database::{Events, StreamNodes, system_hash};

pub(crate) const SETTINGS_KEY: &[u8] = b"settings";

/// When a write is answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// Once a majority has it on disk.
    #[default]
    Sync,
    /// At once. It is replicated soon afterwards.
    Async,
    /// At once. It is never replicated.
    None,
}

/// How current the data of a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reads {
    #[default]
    Linearizable,
    /// The read sees at least everything that had been committed this many milliseconds ago.
    Bounded(u64),
    Any,
}

/// Which clients are told that a follower is a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Roles {
    /// Those that have asked Sentinel for the replicas.
    #[default]
    Auto,
    /// All clients.
    Actual,
    /// No client.
    Master,
}

const ROLES: &[(&str, Roles)] =
    &[("auto", Roles::Auto), ("actual", Roles::Actual), ("master", Roles::Master)];

const DURABILITIES: &[(&str, Durability)] =
    &[("sync", Durability::Sync), ("async", Durability::Async), ("none", Durability::None)];

const POLICIES: &[(&str, Eviction)] = &[
    ("volatile-lru", Eviction::VolatileLru),
    ("volatile-lfu", Eviction::VolatileLfu),
    ("volatile-random", Eviction::VolatileRandom),
    ("volatile-ttl", Eviction::VolatileTtl),
    ("allkeys-lru", Eviction::AllKeysLru),
    ("allkeys-lfu", Eviction::AllKeysLfu),
    ("allkeys-random", Eviction::AllKeysRandom),
    ("noeviction", Eviction::None),
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub durability: Durability,
    pub reads: Reads,
    pub(crate) roles: Roles,
    pub eviction: Eviction,
    /// A limit below the memory that the operator has given the cache.
    pub max_memory: Option<u64>,
    pub(crate) diagnostics: diagnostics::Diagnostics,
    /// With 0, idle clients stay connected.
    pub(crate) idle_timeout_ms: u64,
    /// Describes the stored values that do not hold. It is empty if there are none.
    pub unmet: String,
    pub(crate) events: Events,
    pub(crate) scripts: ScriptLimits,
    pub(crate) stream_nodes: StreamNodes,
}

/// A low threshold never makes a script fail in Redis, so here it does not shorten the limit.
const MIN_SCRIPT_MS: u64 = 5_000;

/// All clients of a cache wait for a script, so its time always has a limit.
const MAX_SCRIPT_MS: i64 = 300_000;

/// Every cache allows a script this much memory, unless its setting is lower.
const BASE_SCRIPT_BYTES: u64 = 64 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ScriptLimits {
    pub time_ms: u64,
    /// The time after which other clients get `BUSY`, if the threshold is below `time_ms`.
    pub busy_ms: Option<u64>,
    /// With 0, the limit follows the cache's memory.
    pub bytes: u64,
}

impl Default for ScriptLimits {
    fn default() -> Self {
        ScriptLimits { time_ms: MIN_SCRIPT_MS, busy_ms: None, bytes: 0 }
    }
}

impl ScriptLimits {
    /// Returns the limit in a cache with this much memory. Clients can change the setting, so the memory
    /// that the operator has given caps it.
    pub fn bytes_in(&self, memory: u64) -> u64 {
        match self.bytes {
            0 => BASE_SCRIPT_BYTES.max(memory / 2),
            bytes => bytes.min(BASE_SCRIPT_BYTES.max(memory.saturating_mul(2))),
        }
    }
}

impl Settings {
    pub fn read(table: &Table) -> Self {
        let mut settings = Settings::default();
        for (name, value) in system_hash(table, SETTINGS_KEY).into_iter().flat_map(Hash::iter) {
            match parameter(name) {
                // A value that only a later release knows leaves the default in place.
                Some(Parameter { kind: Kind::Stored(set), .. }) => _ = set(&mut settings, value),
                Some(Parameter { kind: Kind::Threshold, name, default }) if value != default.as_bytes() => {
                    let separator = if settings.unmet.is_empty() { "" } else { "; " };
                    settings.unmet +=
                        &format!("{separator}{name} is {default}, not {}", value.escape_ascii());
                }
                _ => {}
            }
        }
        settings
    }

    pub fn durability_name(&self) -> &'static str {
        DURABILITIES.iter().find(|choice| choice.1 == self.durability).map_or("", |choice| choice.0)
    }

    pub fn reads_name(&self) -> String {
        match self.reads {
            Reads::Linearizable => "linearizable".into(),
            Reads::Bounded(ms) => format!("bounded={ms}"),
            Reads::Any => "any".into(),
        }
    }

    pub fn eviction_name(&self) -> &'static str {
        POLICIES.iter().find(|choice| choice.1 == self.eviction).map_or("", |choice| choice.0)
    }
}

/// Applies a value and returns its canonical text, or says what is wrong with it.
type Setter = fn(&mut Settings, &[u8]) -> Result<String, String>;

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Stored(Setter),
    /// Any integer is accepted, as in release 0.4, but only the default holds. The status names other values.
    Threshold,
    /// The parameter can only be set to the value that it has.
    ReadOnly,
    /// The value is kept with the users, as a hash.
    Password,
}

pub(crate) struct Parameter {
    pub name: &'static str,
    pub default: &'static str,
    pub kind: Kind,
}

impl Parameter {
    /// Returns the name under which the value is stored, which differs for an alias.
    pub fn field(&self) -> &'static str {
        match self.name {
            "lua-time-limit" => "busy-reply-threshold",
            "commandlog-execution-slower-than" => "slowlog-log-slower-than",
            "commandlog-slow-execution-max-len" => "slowlog-max-len",
            name => name,
        }
    }

    /// Returns true if a leader of release 0.4 would ignore this canonical value.
    pub fn needs_level_7(&self, value: &str) -> bool {
        if self.name == "roles" {
            return value == "actual";
        }
        let is_new =
            ["timeout", "acllog-", "commandlog-", "latency-"].iter().any(|it| self.field().starts_with(it));
        is_new && value != if self.name == "latency-tracking" { "no" } else { self.default }
    }
}

const fn stored(name: &'static str, default: &'static str, set: Setter) -> Parameter {
    Parameter { name, default, kind: Kind::Stored(set) }
}

/// Defines a parameter at which Redis switches encodings. Those of the table are fixed.
const fn threshold(name: &'static str, default: &'static str) -> Parameter {
    Parameter { name, default, kind: Kind::Threshold }
}

const fn fixed(name: &'static str, default: &'static str) -> Parameter {
    Parameter { name, default, kind: Kind::ReadOnly }
}

/// A parameter whose value `CONFIG GET` takes from the host or from other settings.
const fn derived(name: &'static str) -> Parameter {
    fixed(name, "")
}

static PARAMETERS: &[Parameter] = &[
    stored("durability", "sync", |settings, word| choose(&mut settings.durability, DURABILITIES, word)),
    stored("reads", "linearizable", set_reads),
    stored("roles", "auto", |settings, word| choose(&mut settings.roles, ROLES, word)),
    stored("maxmemory-policy", "noeviction", |settings, word| choose(&mut settings.eviction, POLICIES, word)),
    stored("maxmemory", "0", set_max_memory),
    stored("notify-keyspace-events", "", |settings, word| {
        settings.events =
            Events::parse(word).ok_or("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")?;
        Ok(settings.events.letters())
    }),
    stored("timeout", "0", |settings, word| {
        let seconds = parse_between(word, 0, i32::MAX.into())? as u64;
        settings.idle_timeout_ms = seconds * 1000;
        Ok(seconds.to_string())
    }),
    stored("busy-reply-threshold", "5000", set_script_time),
    stored("lua-time-limit", "5000", set_script_time),
    stored("script-memory-limit", "0", |settings, word| {
        let bytes = parse_memory(word).filter(|bytes| *bytes == 0 || *bytes >= 8 << 20);
        settings.scripts.bytes = bytes.ok_or("argument must be 0, or a memory value of at least 8mb")?;
        Ok(settings.scripts.bytes.to_string())
    }),
    stored("stream-node-max-bytes", "4096", |settings, word| {
        let bytes = parse_memory(word).and_then(|bytes| bytes.try_into().ok());
        settings.stream_nodes.max_bytes = bytes.ok_or("argument must be a memory value")?;
        Ok(settings.stream_nodes.max_bytes.to_string())
    }),
    stored("stream-node-max-entries", "100", |settings, word| {
        settings.stream_nodes.max_entries = parse_between(word, 0, i64::MAX)?;
        Ok(settings.stream_nodes.max_entries.to_string())
    }),
    Parameter { name: "requirepass", default: "", kind: Kind::Password },
    // This can be set only while a cache has no users, so only one of several concurrent creations succeeds.
    Parameter { name: "first-requirepass", default: "", kind: Kind::Password },
    threshold("hash-max-listpack-entries", "512"),
    threshold("hash-max-listpack-value", "64"),
    threshold("hash-max-ziplist-entries", "512"),
    threshold("hash-max-ziplist-value", "64"),
    threshold("list-max-listpack-size", "-2"),
    threshold("list-max-ziplist-size", "-2"),
    threshold("list-compress-depth", "0"),
    threshold("set-max-intset-entries", "512"),
    threshold("set-max-listpack-entries", "128"),
    threshold("set-max-listpack-value", "64"),
    threshold("zset-max-listpack-entries", "128"),
    threshold("zset-max-listpack-value", "64"),
    threshold("zset-max-ziplist-entries", "128"),
    threshold("zset-max-ziplist-value", "64"),
    threshold("hll-sparse-max-bytes", "3000"),
    derived("appendonly"),
    derived("appendfsync"),
    derived("port"),
    derived("maxclients"),
    fixed("acl-pubsub-default", "resetchannels"),
    fixed("aclfile", ""),
    fixed("activedefrag", "no"),
    fixed("enable-debug-command", "no"),
    fixed("enable-module-command", "no"),
    fixed("import-mode", "no"),
    fixed("locale-collate", "C"),
    fixed("replica-read-only", "no"),
    fixed("slave-read-only", "no"),
    fixed("sanitize-dump-payload", "yes"),
    fixed("cluster-enabled", "no"),
    fixed("databases", "16"),
    fixed("proto-max-bulk-len", "536870912"),
    fixed("save", ""),
    fixed("tcp-keepalive", "15"),
];

pub(crate) fn parameters() -> impl Iterator<Item = &'static Parameter> {
    PARAMETERS.iter().chain(diagnostics::PARAMETERS)
}

pub(crate) fn parameter(name: &[u8]) -> Option<&'static Parameter> {
    parameters().find(|parameter| is(name, parameter.name))
}

fn choose<T: Copy>(setting: &mut T, choices: &[(&str, T)], word: &[u8]) -> Result<String, String> {
    let Some(&(name, value)) = choices.iter().find(|choice| is(word, choice.0)) else {
        let names: Vec<&str> = choices.iter().map(|choice| choice.0).collect();
        return Err(format!("argument(s) must be one of the following: {}", names.join(", ")));
    };
    *setting = value;
    Ok(name.into())
}

fn set_reads(settings: &mut Settings, word: &[u8]) -> Result<String, String> {
    let bound = |word: &[u8]| u64::try_from(parse_integer(word.strip_prefix(b"bounded=")?)?).ok();
    settings.reads = match &*keyword(word) {
        b"linearizable" => Reads::Linearizable,
        b"any" => Reads::Any,
        word => Reads::Bounded(bound(word).ok_or("argument must be linearizable, bounded=MS or any")?),
    };
    Ok(settings.reads_name())
}

fn set_max_memory(settings: &mut Settings, word: &[u8]) -> Result<String, String> {
    let bytes = parse_memory(word).ok_or("argument must be a memory value")?;
    settings.max_memory = (bytes > 0).then_some(bytes);
    Ok(bytes.to_string())
}

fn set_script_time(settings: &mut Settings, word: &[u8]) -> Result<String, String> {
    let ms = parse_between(word, 0, MAX_SCRIPT_MS)? as u64;
    settings.scripts.time_ms = ms.max(MIN_SCRIPT_MS);
    settings.scripts.busy_ms = (1..MIN_SCRIPT_MS).contains(&ms).then_some(ms);
    Ok(ms.to_string())
}

pub(crate) fn parse_between(word: &[u8], min: i64, max: i64) -> Result<i64, String> {
    match parse_integer(word).ok_or("argument couldn't be parsed into an integer")? {
        number if (min..=max).contains(&number) => Ok(number),
        _ => Err(format!("argument must be between {min} and {max} inclusive")),
    }
}

fn parse_memory(word: &[u8]) -> Option<u64> {
    let (digits, unit) = word.split_at(word.iter().take_while(|byte| byte.is_ascii_digit()).count());
    let factor: u64 = match &*keyword(if unit.is_empty() { b"b" } else { unit }) {
        b"b" => 1,
        b"k" => 1_000,
        b"m" => 1_000_000,
        b"g" => 1_000_000_000,
        b"kb" => 1 << 10,
        b"mb" => 1 << 20,
        b"gb" => 1 << 30,
        _ => return None,
    };
    factor.checked_mul(str::from_utf8(digits).ok()?.parse().ok()?)
}
