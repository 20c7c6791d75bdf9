//! The description of one gRPC method. A method without a [`Route`] is not served.

use std::any::Any;

use quorate_node::Cluster;

/// Who may call a method while authentication is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The method is public.
    Nothing,
    /// Any user or application. The handler checks the rights to what the request names.
    User,
    Root,
}

/// Which data with a login a method can reach. That decides who may call it while authentication is off: see
/// [`protection`](crate::protection).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    Nothing,
    /// The groups that the request names. The handler calls
    /// [`Caller::check_login`](crate::Caller::check_login).
    Named,
    /// Any that the cluster has now.
    Any,
    /// Also data that does not exist yet, because the method creates logins, or takes a stream of requests.
    Logins,
}

/// What a method can take away from clients. Its call succeeds only once that is in effect on all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Withdrawal {
    /// A login or a right, which concerns all groups.
    Rights,
    /// A group, or its port or quota.
    Groups,
}

/// Returns the detail of a request's event, or `None` if this request changes nothing.
pub type Describe = fn(&dyn Any, &Cluster) -> Option<String>;

#[derive(Clone, Copy)]
pub struct Route {
    pub method: &'static str,
    /// The path in the JSON gateway, after `/v3/`; empty for none.
    pub path: &'static str,
    pub need: Need,
    pub reach: Reach,
    /// True if the request must fit into a log entry.
    pub is_write: bool,
    /// True if a learner, and a member that has dropped out, serve the method.
    pub is_for_learners: bool,
    /// True if only the end of the stream of responses shows whether a call has succeeded.
    pub has_late_outcome: bool,
    pub withdrawal: Option<Withdrawal>,
    /// The action and the detail of the event that a call leaves.
    pub event: Option<(&'static str, Describe)>,
}

impl Route {
    /// Returns a route that needs the role `root`, can reach any data, and leaves no event.
    pub const fn new(method: &'static str, path: &'static str) -> Route {
        Route {
            method,
            path,
            need: Need::Root,
            reach: Reach::Any,
            is_write: false,
            is_for_learners: false,
            has_late_outcome: false,
            withdrawal: None,
            event: None,
        }
    }

    /// Admits others than `root`, to a method that reaches no data with a login.
    pub const fn need(self, need: Need) -> Route {
        Route { need, ..self.open() }
    }

    pub const fn reach(self, reach: Reach) -> Route {
        Route { reach, ..self }
    }

    /// Serves everybody while authentication is off.
    pub const fn open(self) -> Route {
        self.reach(Reach::Nothing)
    }

    pub const fn write(self) -> Route {
        Route { is_write: true, ..self }
    }

    pub const fn for_learners(self) -> Route {
        Route { is_for_learners: true, ..self }
    }

    pub const fn late_outcome(self) -> Route {
        Route { has_late_outcome: true, ..self }
    }

    pub const fn withdraws_rights(self) -> Route {
        Route { withdrawal: Some(Withdrawal::Rights), ..self }
    }

    pub const fn withdraws_groups(self) -> Route {
        Route { withdrawal: Some(Withdrawal::Groups), ..self }
    }

    /// Makes each call leave an event. Write `describe` with [`detail!`](crate::detail).
    pub const fn event(self, action: &'static str, describe: Describe) -> Route {
        Route { event: Some((action, describe)), ..self }
    }
}

/// Turns a closure over a request, and optionally the cluster, into the detail of an event. The closure
/// returns a `String` or an `Option` of one. It names each field that it shows, so that a secret is never
/// recorded by default.
#[macro_export]
macro_rules! detail {
    () => {
        |_, _| Some(String::new())
    };
    (|$request:ident: $type:ty| $text:expr) => {
        $crate::detail!(|$request: $type, _cluster| $text)
    };
    (|$request:ident: $type:ty, $cluster:ident| $text:expr) => {
        |request, $cluster| match request.downcast_ref::<$type>() {
            Some($request) => Option::<String>::from($text),
            None => unreachable!("the route names the request of another method"),
        }
    };
}
