//! Lets the host count the memory of a read while the read takes it.

/// Decides whether a read may take more memory.
pub trait Meter {
    /// Returns false if the read may not hold `bytes` in addition. It then ends without a result.
    /// `estimated_rest` is what the range being read will probably ask for after these bytes.
    fn take(&mut self, bytes: usize, estimated_rest: usize) -> bool;
}

struct Unlimited;

impl Meter for Unlimited {
    fn take(&mut self, _: usize, _: usize) -> bool {
        true
    }
}

/// Runs a read with a meter that refuses nothing.
pub fn unmetered<T>(read: impl FnOnce(&mut dyn Meter) -> Option<T>) -> T {
    read(&mut Unlimited).expect("only a meter ends a read without a result")
}
