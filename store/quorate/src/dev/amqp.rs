//! AMQP in `quorate dev`. Only the first member listens.

use quorate_server::config::Config;

/// Returns the URL of the virtual host `/`. Every login succeeds, but clients need one.
pub(super) fn url(config: &Config) -> Option<String> {
    let listener = config.listen_urls("listen-amqp-urls").first()?;
    let scheme = if listener.is_secure() { "amqps" } else { "amqp" };
    Some(format!("{scheme}://guest:guest@{}/%2F", listener.authority()))
}

pub(super) fn examples(url: &str) -> String {
    format!(
        "Queues, with any client of RabbitMQ:\n\n  \
         amqp-declare-queue -u {url} -d -q jobs\n  \
         amqp-publish -u {url} -r jobs -b hello\n  \
         amqp-get -u {url} -q jobs\n\n"
    )
}
