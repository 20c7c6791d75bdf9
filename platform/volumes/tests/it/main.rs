//! Tests of the volumes by themselves. The services that own blobs test them further, with several members
//! and under faults.

mod folder;
mod growth;
mod host;
mod owners;
