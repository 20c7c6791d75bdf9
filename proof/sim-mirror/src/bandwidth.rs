//! How transfers share the links of their senders and receivers.

/// The number of rounds in which `share` divides the links' bandwidth among the flows. Three come close to
/// max-min fairness, and bandwidth that stays unused only makes transfers slower.
const ROUNDS: usize = 3;

pub struct Flow {
    /// The indices of the sender's uplink and of the receiver's downlink.
    pub links: [usize; 2],
    pub wanted: u64,
    pub granted: u64,
}

/// Divides the bytes that each link can carry among the flows. In each round, a flow gets an equal part of
/// what is left of the tighter of its links.
pub fn share(mut capacities: Vec<u64>, flows: &mut [Flow]) {
    for _ in 0..ROUNDS {
        let mut users = vec![0; capacities.len()];
        let left = capacities.clone();
        let can_grow =
            |flow: &Flow| flow.granted < flow.wanted && flow.links.iter().all(|link| left[*link] > 0);
        flows
            .iter()
            .filter(|flow| can_grow(flow))
            .flat_map(|flow| flow.links)
            .for_each(|link| users[link] += 1);
        for flow in flows.iter_mut().filter(|flow| can_grow(flow)) {
            let [up, down] = flow.links.map(|link| left[link].div_ceil(users[link]).min(capacities[link]));
            let bytes = up.min(down).min(flow.wanted - flow.granted);
            flow.granted += bytes;
            flow.links.iter().for_each(|link| capacities[*link] -= bytes);
        }
    }
}
