//! Conventions for Kafka topics that clients and members share: names in transactions, and partitioning.

/// A part of a transaction names either a keyspace or, with this prefix, a topic. The two cannot be confused,
/// because keyspace names contain no slash.
pub const PART_PREFIX: &str = "topic/";

/// Computes MurmurHash2 with Kafka's seed. Kafka's Java client uses this hash to choose a key's partition.
fn murmur2(key: &[u8]) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    let (words, rest) = key.as_chunks::<4>();
    let mut hash = 0x9747_b28c ^ key.len() as u32;
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (word ^ (word >> 24)).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        let word = rest.iter().rfold(0, |word, byte| (word << 8) | u32::from(*byte));
        hash = (hash ^ word).wrapping_mul(FACTOR);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    hash ^ (hash >> 15)
}

/// Returns the partition for a Kafka record. A record with a key gets the same partition as in Kafka's Java
/// client. For a record without a key, `keyless` is used in place of the key's hash.
pub fn partition_for(key: Option<&[u8]>, keyless: u32, partitions: u32) -> u32 {
    (key.map_or(keyless, murmur2) & 0x7fff_ffff) % partitions.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are those of Kafka's `Utils.murmur2`.
    #[test]
    fn keys_are_hashed_as_by_kafkas_java_client() {
        let keys = ["21", "foobar", "a-little-bit-long-string", "abc"];
        let hashes = keys.map(|key| murmur2(key.as_bytes()) as i32);
        assert_eq!(hashes, [-973_932_308, -790_332_482, -985_981_536, 479_470_107]);
    }
}
