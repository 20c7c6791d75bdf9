//! The type for violated properties, and a digest by which the checks compare the contents of entries.

use alloc::string::String;
use core::fmt;

/// A violated property, with the evidence as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Name of the property, as in the table of the crate's documentation.
    pub property: &'static str,
    /// Describes the conflicting observations, so that a reader does not need the recorded history. May have
    /// several lines.
    pub detail: String,
}

impl Violation {
    /// Creates a violation of `property`, with its evidence.
    pub fn new(property: &'static str, detail: impl Into<String>) -> Self {
        Self { property, detail: detail.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} violated: {}", self.property, self.detail)
    }
}

impl core::error::Error for Violation {}

/// Returns a 64-bit digest (FNV-1a) of an entry's contents, for the checks that compare contents between
/// nodes.
///
/// Not resistant to an adversary; accidental collisions are very unlikely.
pub fn digest(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}
