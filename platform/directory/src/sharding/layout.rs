//! The encodings of sharded caches. Slots take four bytes, like ports.

use alloc::collections::BTreeMap;

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;

use crate::layout::wide_port;
use crate::{
    CacheOptions, CacheSpec, MigrationStep, ShardMap, Sharding, ShardingChange, SlotMigration, SlotRange,
};

layout!(struct SlotRange { first in wide_port, last in wide_port });
layout!(struct SlotMigration { generation, slots, source, target, is_routed });
layout!(struct ShardMap {
    shards, wanted, is_proxy, memory_bytes, generation, migration, owners, is_resharding
});
layout!(struct CacheOptions { shards, is_proxy, memcached_port in wide_port });
layout!(struct CacheSpec { settings, cache, options });
layout!(enum MigrationStep "cache: unknown step of a migration" {
    1 => Begin(migration),
    2 => Route { generation },
    3 => End { generation },
    4 => Finish { generation },
    5 => Repair { generation, next_generation, ranges },
});
layout!(enum ShardingChange "cache: unknown change" {
    1 => Create { name, spec, write_quorum, placed },
    2 => Set { cache, spec, write_quorum, placed },
    3 => Migrate { cache, step },
    4 => ResetLost { shard, write_quorum, replicas },
});

impl Encode for Sharding {
    fn encode(&self, out: &mut Writer) {
        self.maps.encode(out);
        out.items(self.memcached_ports.iter().map(|(cache, port)| (*cache, u32::from(*port))));
    }
}

impl Decode for Sharding {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let maps = BTreeMap::<u32, ShardMap>::decode(input)?;
        if !maps.iter().all(|(cache, map)| map.is_valid() && map.shards.first() == Some(cache)) {
            return Err(Malformed("cache: the map of slots is inconsistent"));
        }
        let mut memcached_ports = BTreeMap::new();
        for (cache, port) in BTreeMap::<u32, u32>::decode(input)? {
            memcached_ports.insert(cache, u16::try_from(port).map_err(|_| Malformed("cache: no such port"))?);
        }
        Ok(Sharding { maps, memcached_ports })
    }
}
