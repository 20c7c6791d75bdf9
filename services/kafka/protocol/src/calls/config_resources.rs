//! `ListConfigResources` (KIP-1142): everything whose settings the caller can describe.

use super::Call;
use super::lookup::code_of;
use crate::code::Code;
use crate::messages::list_config_resources::{Request, Response, ResponseResource};
use crate::rights::Right;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;
const TYPES: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

impl Call<'_> {
    pub(super) async fn list_config_resources(&self, request: Request) -> Response {
        let types: &[i8] = match &request.resource_types[..] {
            _ if self.version() == 0 => &[CLIENT_METRICS],
            [] => &TYPES,
            types => types,
        };
        let listed = self.config_resources(types).await;
        Response { error: code_of(&listed), resources: listed.unwrap_or_default(), throttle_ms: 0 }
    }

    async fn config_resources(&self, types: &[i8]) -> Result<Vec<ResponseResource>, Code> {
        if !self.rights.is_known() {
            return Err(Code::CLUSTER_AUTHORIZATION_FAILED);
        }
        if !types.iter().all(|it| TYPES.contains(it)) {
            return Err(Code::UNSUPPORTED_VERSION);
        }
        let catalog = self.recent_topics().await.catalog;
        let brokers = self.brokers(&catalog).await;
        let mut listed = Vec::new();
        for resource_type in TYPES {
            let names: Vec<String> = match resource_type {
                _ if !types.contains(&resource_type) => continue,
                TOPIC => {
                    let visible = catalog.topics().filter(|it| self.rights.has(Right::Describe, &it.name));
                    visible.map(|topic| topic.name.clone()).collect()
                }
                BROKER | BROKER_LOGGER => brokers.alive.keys().map(i32::to_string).collect(),
                GROUP if self.service.streams.has_shards() => {
                    let all = self.service.streams.configured_groups().await.map_err(Code::of_group)?;
                    all.into_iter().filter(|name| self.rights.has(Right::DescribeGroup, name)).collect()
                }
                _ => continue,
            };
            listed.extend(
                names.into_iter().map(|resource_name| ResponseResource { resource_name, resource_type }),
            );
        }
        Ok(listed)
    }
}
