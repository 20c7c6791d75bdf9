//! The AMQP port: its flags, and the URLs under which clients reach it.

use quorate_admin::{DevClient, Flag, Port};
use quorate_amqp_host::directory::DEFAULT_NAME;
use quorate_amqp_host::{DEFAULT_VERSION, LISTEN_FLAG};
use quorate_config::{Config, Url};

pub const PORT: Port = Port {
    flag: LISTEN_FLAG,
    help: "where AMQP 0-9-1, RabbitMQ's protocol, is served; https:// means TLS",
    usual: 5672,
    dev_offset: 6,
    dev_client: Some(DevClient {
        protocol: "AMQP",
        variable: "AMQP_URL",
        // Every login succeeds, but clients need one.
        url: |listener| url(listener, "guest:guest@", DEFAULT_NAME),
        examples,
    }),
};

pub const ANNOUNCED_VERSION: Flag = Flag {
    name: "amqp-announced-version",
    default: DEFAULT_VERSION,
    help: "the version of RabbitMQ that AMQP's clients are told; it changes no feature",
    check: check_version,
};

/// Clients parse the version, and some fail on anything but three numbers.
fn check_version(version: &str) -> Result<(), &'static str> {
    let is_number = |part: &str| (1..=5).contains(&part.len()) && part.bytes().all(|it| it.is_ascii_digit());
    let is_valid = version.split('.').count() == 3 && version.split('.').all(is_number);
    is_valid.then_some(()).ok_or("expected three numbers, such as 4.2.5")
}

fn examples(url: &str) -> String {
    format!(
        "Queues, with any client of RabbitMQ:\n\n  \
         amqp-declare-queue -u {url} -d -q jobs\n  \
         amqp-publish -u {url} -r jobs -b hello\n  \
         amqp-get -u {url} -q jobs\n\n"
    )
}

/// Returns the URL of a virtual host at a listener. `credentials` is empty, or ends with `@`.
pub fn url(listener: &Url, credentials: &str, name: &str) -> String {
    let scheme = if listener.is_secure() { "amqps" } else { "amqp" };
    let path = if name == DEFAULT_NAME { "%2F" } else { name };
    format!("{scheme}://{credentials}{}/{path}", listener.authority())
}

/// Returns the member's AMQP listeners, with the host under which clients reach it.
pub fn advertised_urls(config: &Config) -> impl Iterator<Item = Url> {
    let is_tcp = |url: &&Url| url.socket_path().is_none();
    let host = config.advertise_client_urls.iter().find(is_tcp).map(Url::host);
    let listeners = config.listen_urls(LISTEN_FLAG).iter().filter(is_tcp);
    listeners.map(move |url| host.map_or_else(|| url.clone(), |host| url.with_host(host)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_has_three_numbers() {
        assert_eq!([DEFAULT_VERSION, "4.2.5"].map(check_version), [Ok(()), Ok(())]);
        for version in ["", "4", "4.2", "4.2.", "4.2.5.1", "v4.2.5", "4.2.5-rc", "4.2.123456"] {
            assert!(check_version(version).is_err(), "{version}");
        }
    }
}
