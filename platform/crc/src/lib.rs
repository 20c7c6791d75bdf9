//! CRC-32C (Castagnoli), the checksum of log frames, records, blocks and messages between members.
//!
//! `crc_fast` computes it with the processor's vector instructions. That library's code would be inlined into
//! every caller, so this crate wraps it and compiles it once, fully optimised. Builds for WebAssembly use the
//! smaller library `crc32c` instead.
#![forbid(unsafe_code)]

#[cfg(target_family = "wasm")]
pub use crc32c::{crc32c, crc32c_append};

#[cfg(not(target_family = "wasm"))]
#[inline(never)]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// Extends `crc`, the checksum of earlier bytes, over `bytes`. The checksum of no bytes is 0.
#[cfg(not(target_family = "wasm"))]
#[inline(never)]
pub fn crc32c_append(crc: u32, bytes: &[u8]) -> u32 {
    let mut digest =
        crc_fast::Digest::new_with_init_state(crc_fast::CrcAlgorithm::Crc32Iscsi, u64::from(!crc));
    digest.update(bytes);
    digest.finalize() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The CRC library picks different CPU instructions depending on the input's length and alignment.
    #[test]
    fn checksums_equal_those_of_an_independent_library_at_every_length_and_alignment() {
        let data: Vec<u8> = (0..70_000_u32).map(|at| (at.wrapping_mul(0x9e37_79b1) >> 23) as u8).collect();
        for length in (0..1_200).chain([2_048, 4_097, 65_536]) {
            for start in 0..64 {
                let (earlier, bytes) = data[..start + length].split_at(start);
                assert_eq!(crc32c(bytes), crc32c::crc32c(bytes), "{length} bytes at {start}");
                assert_eq!(crc32c_append(crc32c(earlier), bytes), crc32c::crc32c(&data[..start + length]));
            }
        }
    }
}
