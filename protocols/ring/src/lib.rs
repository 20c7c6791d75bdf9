//! Placement as pure values: which nodes are responsible for a key.
//!
//! There are four methods of placement. All implement one trait ([`Placement`]), so that one test suite
//! covers them:
//!
//! | type | source | lookup | weights | keys that move between the other nodes when one joins or leaves |
//! |---|---|---|---|---|
//! | [`Ring`] | Karger and others, "Consistent Hashing and Random Trees" (STOC 1997); virtual nodes as in Stoica and others (2001) and Dynamo (DeCandia and others, SOSP 2007) | one step, on average | yes | none |
//! | [`Rendezvous`] | Thaler and Ravishankar, "Using Name-Based Mappings to Increase Hit Rates" (1998) | O(nodes) | yes | none |
//! | [`Jump`] | Lamping and Veach, "A Fast, Minimal Memory, Consistent Hash Algorithm" (2014) | O(log nodes) | no | none, except that the last node's keys move when any other node leaves |
//! | [`Maglev`] | Eisenbud and others, "Maglev: A Fast and Reliable Software Network Load Balancer" (NSDI 2016) | one table access | yes | a few |
//!
//! In addition, [`Bounded`] implements consistent hashing with bounded loads (Mirrokni, Thorup,
//! Zadimoghaddam, SODA 2018): it places a known set of keys so that no node has much more than its share.
//! [`rebalance`], [`equalize`] and [`leaders`] do the same for the replicas of many groups.
//!
//! | module | content |
//! |---|---|
//! | `hash` | the hash function, which never changes |
//! | `placement` | nodes, keys, zones, the trait, and preference lists spread over zones |
//! | `ring`, `rendezvous`, `jump`, `maglev` | the methods |
//! | `bounded` | bounded loads over the ring |
//! | `replicas` | several nodes for each key, with bounded loads, and as few moves as possible |
//!
//! # Invariants
//!
//! 1. The result is a function of the key and the *set* of nodes. The order of the nodes matters only to
//!    [`Jump`], whose nodes are numbered. The result of [`Bounded`] does not depend on the order of earlier
//!    changes either.
//! 2. Only integers and IEEE 754's basic operations are used, and the standard defines their results to the
//!    last bit. So every platform returns the same results, in this version and later ones. Golden vectors in
//!    the tests verify it.
//! 3. A preference list (the nodes that should store a key, in order) has no node twice, and has as many
//!    nodes as requested if there are enough. It uses the zones evenly: it takes a second node from a zone
//!    only after it has taken one from every other zone, and so on. Zones that have no nodes left are
//!    skipped.
//!
//! # Caveats
//!
//! * The hash is public. An attacker can choose keys that all fall on one node.
//! * `f64` must be IEEE 754 without excess precision, as it is on every target but 32-bit x86 without SSE2.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod bounded;
mod hash;
mod jump;
mod maglev;
mod placement;
mod rendezvous;
mod replicas;
mod ring;

pub use bounded::{Bounded, Factor, Move};
pub use hash::{mix, xxh64};
pub use jump::{Jump, jump};
pub use maglev::{Maglev, fill};
pub use placement::{Key, Node, Placement, Refused, Zone};
pub use rendezvous::Rendezvous;
pub use replicas::{Constraints, Evenness, Group, Suitability, equalize, leaders, place_replicas, rebalance};
pub use ring::{Ring, token};
