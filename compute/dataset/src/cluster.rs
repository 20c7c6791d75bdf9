//! What a cluster needs to run datasets. This module is meant for `quorate-cluster`, not for users' programs.
//!
//! | process | uses |
//! |---|---|
//! | driver | [`Context::on`](crate::Context::on), whose actions hand plans to a [`Cluster`] |
//! | executor | [`Context::replay`](crate::Context::replay), which makes a job's stages again, and [`Reports`] of each task |

pub use crate::attempt::Attempt;
pub use crate::checked::checked_function;
pub use crate::engine::{configuration, environment};
pub use crate::error::SchemaMismatch;
pub use crate::escape::unescape;
pub use crate::exec::{Setting, StageExec};
pub use crate::extreme::{extreme, is_extreme};
pub use crate::output::{FileOutput, Part, commit, commit_file};
pub use crate::plan::Plan;
pub use crate::remote::{Cluster, Output};
pub use crate::report::{Report, Reports};
pub use crate::source::scan::ReadExec;
pub use crate::stage::Stage;
pub use crate::sum::{is_sum, sum};
