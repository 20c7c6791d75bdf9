//! The items that a compute cluster needs to run jobs on datasets. This module is meant for
//! `quorate-cluster`, not for users' programs.
//!
//! | process | uses |
//! |---|---|
//! | the driver, which builds a job | [`Context::on`](crate::Context::on), which creates a context that sends its query plans to a [`Cluster`] |
//! | an executor, which runs the job's tasks | [`Context::replay`](crate::Context::replay), to rebuild the job's stages; and the [`Reports`] of each task |

pub use crate::attempt::Attempt;
pub use crate::checked::checked_function;
pub use crate::engine::{configuration, environment};
pub use crate::error::SchemaMismatch;
pub use crate::escape::unescape;
pub use crate::exec::{Setting, StageExec};
pub use crate::extreme::{extreme, is_extreme};
pub use crate::optimizer::fence::FenceExec;
pub use crate::output::{FileOutput, Part, commit, commit_file};
pub use crate::plan::Plan;
pub use crate::remote::{Cluster, Output};
pub use crate::report::{Report, Reports};
pub use crate::source::file_scan::ReadExec;
pub use crate::source::scan_codec::{decode_scan, encode_scan};
pub use crate::stage::Stage;
pub use crate::sum::{is_sum, mean_of_durations, sum};
