//! The short form of `cargo lab chaos`: one episode, without namespaces.

/// The threads of S3 have a low priority, so beside other tests its requests would time out.
mod exclusive {
    use std::time::Duration;

    use quorate_chaos::{Fault, Options, Plan, Role};

    #[test]
    fn clients_of_every_protocol_are_served_while_a_leader_hangs() {
        let faults = vec![Fault::named("hang").expect("a fault")];
        let options = Options {
            binary: crate::common::program().into(),
            flags: Vec::new(),
            plan: Plan { seed: 1, faults, roles: vec![Role::Leader], duration: None },
            isolation: None,
            interval: Duration::from_secs(2),
            timeout: Duration::from_secs(10),
            keeps_going: false,
            has_erasure: false,
            tasks: Vec::new(),
            logs: None,
        };
        assert_eq!(quorate_chaos::run(&options, |text| print!("{text}")), []);
    }
}
