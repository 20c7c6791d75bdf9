//! Fuzzes the session that a member presents to a cache's leader for a client. The input is its encoding.

use super::commands::{Leader, SESSIONS};

pub fn run(data: &[u8]) {
    let Some(mut leader) = Leader::with_session(data) else { return };
    leader
        .receive(b"EXEC\nCLIENT INFO\nSET k v\nPUBLISH c m\nUNSUBSCRIBE\nXREAD BLOCK 1 STREAMS x $\nRESET\n");
    leader.finish();
}

pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |requests: &str| {
        let mut leader = Leader::default();
        leader.receive(requests.as_bytes());
        leader.session
    };
    SESSIONS.map(seed).into()
}
