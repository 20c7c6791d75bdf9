//! Computes S3's CRCs: with lookup tables for a small body, and with vector instructions for a large one.
//!
//! `crc_fast` uses the 512-bit registers for CRC-32 and CRC-64. After each such use, Intel's Skylake and
//! Cascade Lake servers lower the core's clock for longer than a small request takes. So a stream of small
//! uploads would slow down the whole member. CRC-32C needs no tables: processors have an instruction for it.

use crc::Table;
use crc_fast::{CrcAlgorithm, Digest};

/// The size up to which a body is hashed with lookup tables.
const SMALL_BYTES: usize = 32 << 10;

static CRC32: crc::Crc<u32, Table<16>> = crc::Crc::<u32, Table<16>>::new(&crc::CRC_32_ISO_HDLC);
static CRC64: crc::Crc<u64, Table<16>> = crc::Crc::<u64, Table<16>>::new(&crc::CRC_64_NVME);

pub struct Crc {
    algorithm: CrcAlgorithm,
    /// The checksum of the bytes so far.
    value: u64,
    length: usize,
}

impl Crc {
    /// `algorithm` must be one of S3's three. They are all reflected, and their checksum is the complement of
    /// the shift register, which lets one library continue the checksum of the other.
    pub fn new(algorithm: CrcAlgorithm) -> Crc {
        Crc { algorithm, value: 0, length: 0 }
    }

    pub fn update(&mut self, data: &[u8]) {
        self.length = self.length.saturating_add(data.len());
        let register = match self.algorithm {
            CrcAlgorithm::Crc64Nvme => !self.value,
            _ => self.value ^ u64::from(u32::MAX),
        };
        self.value = match (self.algorithm, self.length) {
            (CrcAlgorithm::Crc32IsoHdlc, ..=SMALL_BYTES) => {
                let mut digest = CRC32.digest_with_initial((register as u32).reverse_bits());
                digest.update(data);
                digest.finalize().into()
            }
            (CrcAlgorithm::Crc64Nvme, ..=SMALL_BYTES) => {
                let mut digest = CRC64.digest_with_initial(register.reverse_bits());
                digest.update(data);
                digest.finalize()
            }
            _ => {
                let mut digest = Digest::new_with_init_state(self.algorithm, register);
                digest.update(data);
                digest.finalize()
            }
        };
    }

    pub fn value(&self) -> u64 {
        self.value
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checksum::Algorithm;

    #[test]
    fn a_checksum_does_not_depend_on_how_the_body_is_split() {
        let data: Vec<u8> = (0..3 * SMALL_BYTES).map(|at| (at % 251) as u8).collect();
        for algorithm in Algorithm::ALL.into_iter().filter_map(Algorithm::crc) {
            for length in [0, 1, 17, SMALL_BYTES, SMALL_BYTES + 1, data.len()] {
                let expected = crc_fast::checksum(algorithm, &data[..length]);
                for piece in [7, 4096, SMALL_BYTES, data.len()] {
                    let mut crc = Crc::new(algorithm);
                    data[..length].chunks(piece).for_each(|piece| crc.update(piece));
                    crc.update(&[]);
                    assert_eq!(crc.value(), expected, "{algorithm:?} of {length} bytes in pieces of {piece}");
                }
            }
        }
    }
}
