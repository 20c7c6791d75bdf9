//! The fuzz target for the topology of a source, and for the saved form of a sharded cache.

use crate::backup::archive::{BITMAP_BYTES, MAGIC, for_each_section};
use crate::topology::Topology;

pub fn run(data: &[u8]) {
    if let Ok(topology) = Topology::parse(&String::from_utf8_lossy(data)) {
        assert_eq!(topology.0.values().filter(|primary| primary.slots.has_key(data)).count(), 1);
    }
    _ = for_each_section(
        &|sink| [MAGIC].into_iter().chain(data.chunks(61)).try_for_each(sink),
        &mut |_, _| Ok(()),
    );
}

pub fn seeds() -> Vec<Vec<u8>> {
    let nodes =
        "a :1@2 myself,master - 0 0 1 connected 0-9 11\nb ::1:3@4,b master - 0 0 2 connected 10 12-16383";
    vec![nodes.into(), [&b"\x01\0\0\0\x09\0\0\0\0"[..], &[0; BITMAP_BYTES]].concat()]
}
