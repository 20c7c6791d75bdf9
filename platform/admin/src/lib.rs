//! What a service registers, so that it is administered like every other.
//!
//! | module | content |
//! |---|---|
//! | `registry` | a service's [`Registration`], and the list of all |
//! | `route` | a method of its API: the path in the JSON gateway, the right that it needs, its event |
//! | `admission` | the only way from a call to the cluster |
//! | [`protection`] | who may reach data that has a login, while authentication is off |
//! | [`pages`] | which web pages may call |
//! | [`audit`] | turns a call into an event |
//! | [`guards`] | refuses commands that would make data unavailable |
//! | [`placement`] | zones and moves, in the status |
//! | [`resources`] | a service's part in applications |
//! | [`trash`] | groups in the trash |
//! | [`console`] | serves the files of the console |
//!
//! All administration is served on the client ports, and its callers are the users of the default keyspace.
//! The service that owns those ports implements [`Gate`].
#![forbid(unsafe_code)]

mod admission;
pub mod audit;
pub mod console;
pub mod guards;
mod member;
pub mod pages;
pub mod placement;
pub mod protection;
mod registry;
pub mod resources;
mod route;
pub mod transfer;
pub mod trash;
pub mod withdrawal;

pub use admission::{Admission, Caller, Gate, Service};
pub use member::{agreed_time_us, api_error, confirm_read, propose, refusal, service, users};
pub use registry::{
    Api, BuildResult, DevClient, Flag, HttpApi, Port, ReadinessCheck, Registration, Registry,
};
pub use route::{Need, Reach, Route};
