//! CRC-64/NVME, the checksum of pieces and records.
//!
//! `crc_fast::Digest` is inlined whole, so it would be compiled again here, at this crate's low level of
//! optimisation. The function that is called instead is compiled in its own crate.

use std::sync::LazyLock;

use crc_fast::CrcParams;

pub const CRC_BYTES: usize = 8;

static NVME: LazyLock<CrcParams> = LazyLock::new(|| {
    CrcParams::new("CRC-64/NVME", 64, 0xad93_d235_94c9_3659, !0, true, !0, 0xae8b_1486_0a79_9888)
});

/// A running checksum. The default value is the checksum of empty input.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Crc(u64);

impl Crc {
    pub fn and(self, bytes: &[u8]) -> Crc {
        let mut parameters = *NVME;
        parameters.init_algorithm = !self.0;
        Crc(crc_fast::checksum_with_params(parameters, bytes))
    }

    pub fn to_bytes(self) -> [u8; CRC_BYTES] {
        self.0.to_le_bytes()
    }
}
