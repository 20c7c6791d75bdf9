//! What the mirror parses and decides about HTTP. Nothing here does I/O.

pub mod bypass;
pub mod fuzzing;
pub mod headers;
pub mod identity;
pub mod range;
pub mod target;
#[cfg(test)]
mod tests;
pub mod url;
