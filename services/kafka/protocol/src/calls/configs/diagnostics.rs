//! The settings of a broker's loggers, and of subscriptions to the metrics of clients. Neither can be
//! changed.

use tracing::level_filters::LevelFilter;

use super::{Call, invalid_request};
use crate::code::{Code, Refusal};
use crate::messages::describe_configs::ResponseConfig;

pub(super) const BROKER_LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;

pub(super) const FIXED_LEVEL: &str = "the level of a member's log is set with --log-level";
pub(super) const NO_METRICS: &str = "the cluster does not collect the metrics of clients";

/// Kafka's code for the source of a logger's level.
const SET_FOR_LOGGER: i8 = 6;

impl Call<'_> {
    pub(super) fn diagnostic_configs(
        &self,
        resource_type: i8,
        name: &str,
    ) -> Result<Vec<ResponseConfig>, Refusal> {
        match resource_type {
            _ if !self.rights.is_known() => Err(Code::CLUSTER_AUTHORIZATION_FAILED.into()),
            _ if name.is_empty() => Err(invalid_request("the resource needs a name")),
            CLIENT_METRICS => Ok(Vec::new()),
            _ => Ok(vec![ResponseConfig {
                name: "root".into(),
                value: Some(LevelFilter::current().to_string().to_uppercase()),
                read_only: true,
                config_source: SET_FOR_LOGGER,
                ..ResponseConfig::default()
            }]),
        }
    }
}
