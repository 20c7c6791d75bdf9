//! Exchanges payloads and RDB files with an oracle, in both directions.

use std::fs;

use quorate_rdb::{Dialect, Item, Reader, Writer};
use quorate_resp::Frame;

use super::frames::{items, text};
use super::servers::Process;
use crate::common::{Driver, OPERATOR, START_MS, show, show_all, words};

const ORACLES: [&str; 2] = ["REDIS_SERVER", "VALKEY_SERVER"];
const LIBRARY: &[u8] = b"#!lua name=library\nredis.register_function('seven', function() return 7 end)";

/// Makes values of all types and encodings, with elements on both sides of each width's limit.
const FILL: &str = "
local call = redis.call
local function fill(name, elements)
    for i, element in ipairs(elements) do
        call('RPUSH', 'list' .. name, element)
        call('SADD', 'set' .. name, element)
        call('HSET', 'hash' .. name, element, elements[#elements + 1 - i])
        call('ZADD', 'zset' .. name, ({'inf', '-inf', '1e300', '0.1'})[i] or i / 4 - 9, element)
        call('XADD', 'stream' .. name, i ^ 3 .. '-' .. i % 2, i % 3 == 0 and element or 'f', element, 'n', i)
        if i < 80 then call('SET', name .. i, element, 'PXAT', 9e12 + i) end
    end
    local key = 'stream' .. name
    call('XGROUP', 'CREATE', key, 'unused', '$')
    call('XGROUP', 'CREATE', key, 'group', 0)
    call('XGROUP', 'CREATECONSUMER', key, 'group', 'idle')
    for i = 1, 2 do call('XREADGROUP', 'GROUP', 'group', i, 'COUNT', i ^ 7, 'STREAMS', key, '>') end
    call('XDEL', key, '8-0')
end
local numbers, long, many = {}, {}, {}
for _, bit in ipairs{0, 7, 12, 15, 23, 31, 52} do
    for _, n in ipairs{2 ^ bit - 1, 2 ^ bit, -2 ^ bit, -2 ^ bit - 1} do table.insert(numbers, ('%d'):format(n)) end
end
for i, n in ipairs{63, 64, 125, 126, 4095, 4096, 16377, 16379, 16384, 600000} do long[i] = ('x'):rep(n) end
for i = 1, 1500 do many[i] = 'element' .. i end
fill('short', {1, -2, 3})
fill('text', {'', '007', '-0', string.char(0, 255), '-9223372036854775808'})
fill('numbers', numbers)
fill('long', long)
fill('many', many)
call('XADD', 'emptied', 'MAXLEN', 0, '18446744073709551615-5', 'a', 'b')
call('XGROUP', 'CREATE', 'new', 'group', 0, 'MKSTREAM')
return 1";

trait Peer {
    fn run(&mut self, request: &[&[u8]]) -> Frame;

    /// Sends the request `line`, with `bytes` in place of each word `_`.
    fn with(&mut self, line: &str, bytes: &[u8]) -> Frame {
        self.run(&Vec::from_iter(words(line).iter().map(|it| if *it == "_" { bytes } else { it.as_bytes() })))
    }

    fn line(&mut self, line: &str) -> Frame {
        self.with(line, b"")
    }

    fn dump(&mut self, key: &str) -> Vec<u8> {
        let Frame::Bulk(payload) = self.line(&format!("DUMP {key}")) else { panic!("{key} has no payload") };
        payload
    }

    fn restore(&mut self, key: &str, expires_ms: u64, payload: &[u8]) {
        assert_eq!(
            show(&self.with(&format!("RESTORE {key} {expires_ms} _ ABSTTL REPLACE"), payload)),
            "OK",
            "{key}"
        );
    }

    fn value(&mut self, key: &str) -> Vec<String> {
        let (line, width) = match show(&self.with("TYPE _", key.as_bytes())).as_str() {
            "list" => ("LRANGE _ 0 -1", usize::MAX),
            "set" => ("SMEMBERS _", 1),
            "hash" => ("HGETALL _", 2),
            "zset" => ("ZRANGE _ 0 -1 WITHSCORES", 2),
            "stream" => ("XINFO STREAM _ FULL COUNT 0", 2),
            _ => ("MGET _", 1),
        };
        let mut parts = Vec::from_iter(items(&self.with(line, key.as_bytes())).chunks(width).map(show_all));
        parts.retain(|part| !part.starts_with("'radix-tree"));
        parts.sort();
        parts
    }

    /// Returns all keys with their expiry and value.
    fn data(&mut self) -> Vec<(String, String, Vec<String>)> {
        let mut keys = Vec::from_iter(items(&self.line("KEYS *")).iter().map(text));
        keys.sort();
        keys.iter()
            .map(|key| (key.clone(), show(&self.with("PEXPIRETIME _", key.as_bytes())), self.value(key)))
            .collect()
    }
}

impl Peer for Process {
    fn run(&mut self, request: &[&[u8]]) -> Frame {
        self.exchange(0, request).expect("the server replies")
    }
}

impl Peer for Driver {
    fn run(&mut self, request: &[&[u8]]) -> Frame {
        self.call(OPERATOR, request)
    }
}

fn filled(variable: &str) -> Option<Process> {
    let mut oracle = Process::start(variable)?;
    oracle.line("CONFIG SET sanitize-dump-payload yes maxmemory-policy allkeys-lfu");
    oracle.line("SELECT 3");
    assert_eq!(show(&oracle.with("EVAL _ 0", FILL.as_bytes())), "1");
    Some(oracle)
}

fn saved(oracle: &mut Process) -> Vec<Item> {
    oracle.line("SAVE");
    let mut file = &fs::read(oracle.folder.join("dump.rdb")).unwrap()[..];
    let mut reader = Reader::default();
    std::iter::from_fn(|| reader.read(&mut file).unwrap()).collect()
}

#[test]
fn payloads_go_both_ways() {
    for mut oracle in ORACLES.into_iter().filter_map(filled) {
        let mut driver = Driver::new();
        for (key, _, value) in oracle.data() {
            driver.restore(&key, 0, &oracle.dump(&key));
            assert!(driver.value(&key) == value, "our {key} differs");
            oracle.restore(&key, 0, &driver.dump(&key));
            assert!(oracle.value(&key) == value, "their {key} differs");
        }
        driver.assert_replicated();
    }
}

#[test]
fn files_go_both_ways() {
    for mut oracle in ORACLES.into_iter().filter_map(filled) {
        let data = oracle.data();
        oracle.with("FUNCTION LOAD _", LIBRARY);
        let mut driver = Driver::new();
        let mut file = Vec::new();
        let mut writer = Writer::new(&mut file);
        for item in saved(&mut oracle) {
            match item {
                Item::Key { db: 3, key, expires_ms, payload } => {
                    driver.restore(str::from_utf8(&key).unwrap(), expires_ms.unwrap_or(0), &payload)
                }
                Item::Function(source) => writer.function(&source, &mut file),
                Item::Aux { name, value } => writer.aux(&name, &value, &mut file),
                _ => panic!("{item:?}"),
            }
        }
        driver.engine.table().iter(0).for_each(|entry| writer.entry(5, entry, &mut file));
        writer.finish(&mut file);
        fs::write(oracle.folder.join("dump.rdb"), file).unwrap();
        for line in ["FUNCTION FLUSH", "DEBUG RELOAD NOSAVE", "SELECT 5"] {
            assert_eq!(show(&oracle.line(line)), "OK");
        }
        assert!(oracle.data() == data, "their data differ");
        assert_eq!(show(&oracle.line("FCALL seven 0")), "7");
    }
}

#[test]
fn expiring_fields_go_both_ways() {
    let Some(mut oracle) = Process::start("VALKEY_SERVER") else { return };
    let assert_times = |peer: &mut dyn Peer| {
        assert_eq!(show(&peer.line("HPEXPIRETIME k FIELDS 2 a b")), "[9000000000000 -1]");
    };
    for len in [1, 500] {
        oracle.with("HSET k a _ b 2", &vec![0; len]);
        oracle.line("HPEXPIREAT k 9000000000000 FIELDS 1 a");
        let Some(Item::Key { payload, .. }) = saved(&mut oracle).pop() else { panic!("there is no key") };
        let mut driver = Driver::new();
        driver.restore("k", 0, &payload);
        assert_times(&mut driver);
        oracle.restore("k", 0, &driver.dump("k"));
        assert_times(&mut oracle);
        let mut file = Vec::new();
        let mut writer = Writer::with_expiring_fields(Dialect::Valkey, &mut file);
        driver.engine.table().iter(0).for_each(|entry| writer.entry(0, entry, &mut file));
        writer.finish(&mut file);
        fs::write(oracle.folder.join("dump.rdb"), file).unwrap();
        assert_eq!(show(&oracle.line("DEBUG RELOAD NOSAVE")), "OK");
        assert_times(&mut oracle);
    }
}

#[test]
fn options_and_errors_are_those_of_redis() {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    let mut driver = Driver::new();
    oracle.line("SET source new");
    let payload = oracle.dump("source");
    let options =
        "|ABSTTL|FREQ|FREQ 255|FREQ 256|FREQ x|IDLETIME 1|IDLETIME -1|FREQ 1 IDLETIME 1|IDLETIME 1 FREQ 1|x";
    for option in options.split('|') {
        for rest in ["0 _", "9000000 _", "9000000 _ REPLACE", "-1 _", "x _", "0 bad", "0 bad REPLACE"] {
            for before in ["SET k old", "DEL k"] {
                for line in [before, &format!("RESTORE k {rest} {option}"), "DUMP k", "PERSIST k"] {
                    assert_eq!(driver.with(line, &payload), oracle.with(line, &payload), "{rest} {option}");
                }
            }
        }
    }
}

#[test]
fn a_value_that_expands_needs_time_and_room() {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    oracle.line("SETRANGE k 2000000 x");
    let payload = oracle.dump("k");
    let mut driver = Driver::new();
    driver.restore("first", START_MS + 1, &payload);
    assert_eq!(driver.slow_calls, 1);
    driver.line("SET k old");
    driver.conditions.memory_limit = 3_000_000;
    assert!(show(&driver.with("RESTORE k 0 _ REPLACE", &payload)).starts_with("-OOM"));
    assert_eq!(driver.value("k"), ["'old'"]);
}

/// Redis 7.2 and Valkey 9.1 store a string of 16,378 bytes differently in a listpack.
#[test]
fn both_forms_of_a_length_are_read_and_that_of_redis_is_written() {
    let [Some(mut redis), Some(mut valkey)] = ORACLES.map(Process::start) else { return };
    let mut driver = Driver::new();
    for oracle in [&mut redis, &mut valkey] {
        oracle.with("XADD k 1 f _", &[b'x'; 16_378]);
        driver.restore("k", 0, &oracle.dump("k"));
    }
    redis.restore("copy", 0, &driver.dump("k"));
    assert!(redis.value("copy") == redis.value("k"));
}

#[test]
fn libraries_are_restored_in_both_directions() {
    fn copy(from: &mut dyn Peer, to: &mut dyn Peer) -> [String; 5] {
        let Frame::Bulk(payload) = from.line("FUNCTION DUMP") else { panic!("there is no payload") };
        let restored = ["FLUSH", "", "APPEND", "REPLACE", "FLUSH"];
        restored.map(|policy| show(&to.with(&format!("FUNCTION RESTORE _ {policy}"), &payload)))
    }
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    let mut driver = Driver::new();
    for expected in ["-ERR Function not found", "7"] {
        assert_eq!(copy(&mut oracle, &mut driver), copy(&mut driver, &mut oracle));
        assert_eq!(show(&driver.line("FCALL seven 0")), expected);
        assert_eq!(show(&oracle.line("FCALL seven 0")), expected);
        oracle.with("FUNCTION LOAD _", &[LIBRARY, &[b' '; 20_000]].concat());
    }
}
