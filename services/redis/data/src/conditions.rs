//! For whom, when and within which limits a command is executed.

/// The id of a connection, as `CLIENT ID` returns it. It is unique in the cluster, positive, and below 2^53.
pub type ClientId = u64;

/// The cluster's time. The two values differ only while the members' clocks disagree and no majority settles
/// which is right. Keys then expire late.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnixTime {
    /// The time that clients see, and from which new TTLs are counted.
    pub now_us: u64,
    /// A key has expired if its time of expiry is before this.
    pub expiry_ms: u64,
}

/// The circumstances under which requests are executed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conditions {
    pub monotonic_ms: u64,
    /// The monotonic time at which the lease ends under which a leader executes a call.
    pub lease_end_ms: Option<u64>,
    pub time: UnixTime,
    /// The memory that the operator has given the cache. `maxmemory` can only lower it.
    pub memory_limit: u64,
    /// Too much is uncommitted, so writes must wait.
    pub is_throttled: bool,
    /// Writes that add data are refused.
    pub is_disk_full: bool,
    /// Clients have left much removed data unread, so writes with large replies are refused.
    pub is_congested: bool,
    /// All members can replay the expiry of fields, which needs level 7.
    pub has_field_expiry: bool,
    /// The thread serves no other cache, so a command may take longer than about a millisecond.
    pub may_take_long: bool,
}
