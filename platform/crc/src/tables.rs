//! CRC-32C by slicing-by-16. The tables are computed at the first use: they do not compress, so as constants
//! they would be a noticeable part of the lab's download.

use std::sync::LazyLock;

use crc::{CRC_32_ISCSI, Crc, Table};

static CRC: LazyLock<Crc<u32, Table<16>>> = LazyLock::new(|| Crc::<u32, Table<16>>::new(&CRC_32_ISCSI));

pub fn crc32c(bytes: &[u8]) -> u32 {
    CRC.checksum(bytes)
}

/// Extends `crc`, the checksum of earlier bytes, over `bytes`. The checksum of no bytes is 0.
pub fn crc32c_append(crc: u32, bytes: &[u8]) -> u32 {
    // A checksum is the inverted state, and the library reflects an initial value to get the state.
    let mut digest = CRC.digest_with_initial((!crc).reverse_bits());
    digest.update(bytes);
    digest.finalize()
}
