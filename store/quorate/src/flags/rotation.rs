//! The settings for when a log file is rotated, and which old files are kept: `--log-rotation-config-json`.

use std::time::Duration;

use serde_json::Value;

const DEFAULT_MEGABYTES: u64 = 100;
const DAY: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Rotation {
    pub(crate) max_bytes: u64,
    /// Files older than this are removed. Zero means no limit.
    pub(crate) max_age: Duration,
    /// The maximum number of old files to keep. 0 means no limit.
    pub(crate) max_backups: usize,
}

impl Rotation {
    /// Reads the value of `--log-rotation-config-json`. Returns `None` if it is not an object with numbers.
    pub(crate) fn parse(json: &str) -> Option<Rotation> {
        let settings = if json.is_empty() {
            Value::Object(Default::default())
        } else {
            serde_json::from_str(json).ok()?
        };
        let number = |name: &str| settings.as_object()?.get(name).map_or(Some(0), Value::as_u64);
        let megabytes = Some(number("maxsize")?).filter(|&size| size > 0).unwrap_or(DEFAULT_MEGABYTES);
        Some(Rotation {
            max_bytes: megabytes.saturating_mul(1 << 20),
            max_age: DAY * u32::try_from(number("maxage")?).ok()?,
            max_backups: usize::try_from(number("maxbackups")?).ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_etcds() {
        let all = r#"{"maxsize": 2, "maxage": 3, "maxbackups": 4, "localtime": false, "compress": false}"#;
        let expected = Rotation { max_bytes: 2 << 20, max_age: 3 * DAY, max_backups: 4 };
        assert_eq!(Rotation::parse(all), Some(expected));
        let default = Rotation { max_bytes: 100 << 20, max_age: Duration::ZERO, max_backups: 0 };
        assert_eq!((Rotation::parse(""), Rotation::parse("{}")), (Some(default.clone()), Some(default)));
        for wrong in ["{x", "[]", r#"{"maxsize": "2"}"#, r#"{"maxage": -1}"#] {
            assert_eq!(Rotation::parse(wrong), None, "{wrong}");
        }
    }
}
