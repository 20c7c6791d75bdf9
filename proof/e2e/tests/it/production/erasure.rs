//! A default never overrides what an operator has chosen.

mod long {
    use std::time::Duration;

    use crate::production::machine::{Machine, cluster, token_of};

    #[test]
    fn the_fifth_member_does_not_end_erasure_coding() {
        let machines: [Machine; 4] = cluster("");
        let first = &machines[0];
        first.ok("files erasure 2+2");
        let mut spare = Machine::new();
        spare.start(&format!("join {}", token_of(&first.ok("token"))));
        first.await_voters(5);
        // Two rounds of the task that raises the number of replicas.
        std::thread::sleep(Duration::from_secs(11));
        assert_eq!(first.json("replicas")["replicas"], 3);
    }
}
