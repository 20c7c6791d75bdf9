//! Why a file or a payload cannot be read.

use core::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    Truncated,
    Checksum,
    Version(u16),
    /// The value expands beyond the limit.
    TooLarge,
    /// The input is invalid. The text names the part that is wrong.
    Malformed(&'static str),
    /// The input may be valid, but cannot be used for this reason.
    Unsupported(&'static str),
}

pub(crate) type Result<T = ()> = core::result::Result<T, Error>;

pub(crate) fn check(is_valid: bool, part: &'static str) -> Result {
    if is_valid { Ok(()) } else { Err(Error::Malformed(part)) }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Error::Truncated => f.write_str("the RDB data ends too early"),
            Error::Checksum => f.write_str("the checksum of the RDB data is wrong"),
            Error::Version(version) => write!(f, "version {version} of the RDB format is not supported"),
            Error::TooLarge => f.write_str("a value is too large"),
            Error::Malformed(part) => write!(f, "the RDB data has an invalid {part}"),
            Error::Unsupported(reason) => f.write_str(reason),
        }
    }
}

impl core::error::Error for Error {}
