//! What a queue does in the release of RabbitMQ that has written the file, and would not do here.
//!
//! | release | a quorum queue |
//! |---|---|
//! | up to 3.13 | has no delivery limit unless it declares one |
//! | from 4.0 | has a limit of 20, and priorities without `x-max-priority` |
//! | from 4.3 | does not count `basic.nack` towards its limit, and can delay its retries |

use serde_json::{Map, Value};

/// The major and the minor version; (0, 0) if the file names none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(u32, u32);

impl Release {
    pub fn of(file: &Value) -> Release {
        let version = file["rabbit_version"].as_str().or(file["rabbitmq_version"].as_str());
        let mut numbers = version.unwrap_or_default().split('.').map_while(|it| it.parse().ok());
        numbers.next().zip(numbers.next()).map(|(major, minor)| Release(major, minor)).unwrap_or_default()
    }

    /// Changes the arguments of a queue so that it drops no message which it would keep there. Returns what
    /// it then still lacks.
    pub fn adapt(self, arguments: &mut Map<String, Value>, is_quorum: bool) -> Vec<&'static str> {
        let mut lacking = Vec::new();
        if arguments.get("x-delayed-retry-type").is_some_and(|it| it != "disabled") {
            arguments.retain(|name, _| !name.starts_with("x-delayed-retry-"));
            lacking.push("its delayed retries (x-delayed-retry-*)");
        }
        if arguments.get("x-message-deduplication").is_some_and(|it| it == true || it == "true") {
            arguments.remove("x-message-deduplication");
            lacking.push("its deduplication (x-message-deduplication)");
        }
        if !is_quorum {
            return lacking;
        }
        match arguments.get("x-delivery-limit") {
            None if !(Release(4, 0)..Release(4, 3)).contains(&self) => {
                arguments.insert("x-implied-delivery-limit".into(), (-1).into());
            }
            Some(limit) if self >= Release(4, 3) && limit.is_u64() => {
                lacking.push("the exemption of basic.nack from its x-delivery-limit");
            }
            _ => {}
        }
        if self >= Release(4, 0) && !arguments.contains_key("x-max-priority") {
            lacking.push("priorities without x-max-priority");
        }
        lacking
    }
}
