//! The URLs on which a member listens for clients, by the name of their flag. All use the TLS settings for
//! clients.

use super::{Config, Url};

impl Config {
    /// Returns the listeners that have a field of their own.
    pub fn client_listeners(&self) -> [(&'static str, &[Url]); 5] {
        [
            ("listen-client-urls", &self.listen_client_urls),
            ("listen-client-http-urls", &self.listen_client_http_urls),
            ("listen-metrics-urls", &self.listen_metrics_urls),
            ("listen-s3-urls", &self.files.listen_s3_urls),
            ("listen-kafka-urls", &self.kafka.listen_urls),
        ]
    }

    pub fn listeners(&self) -> Vec<(&'static str, &[Url])> {
        let others = self.other_listeners.iter().map(|(flag, urls)| (*flag, &urls[..]));
        self.client_listeners().into_iter().chain(others).collect()
    }

    pub fn listen_urls(&self, flag: &str) -> &[Url] {
        self.listeners().into_iter().find(|(name, _)| *name == flag).map_or(&[], |(_, urls)| urls)
    }

    pub fn listen_urls_mut(&mut self, flag: &'static str) -> &mut Vec<Url> {
        match flag {
            "listen-client-urls" => &mut self.listen_client_urls,
            "listen-client-http-urls" => &mut self.listen_client_http_urls,
            "listen-metrics-urls" => &mut self.listen_metrics_urls,
            "listen-s3-urls" => &mut self.files.listen_s3_urls,
            "listen-kafka-urls" => &mut self.kafka.listen_urls,
            _ => self.other_listeners.entry(flag).or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_of_any_flag_is_validated() {
        let known = Config::default().client_listeners().map(|(flag, _)| flag);
        for flag in known.into_iter().chain(["listen-example-urls"]) {
            for (url, cause) in
                [(Url::http("127.0.0.1", 2380), "which"), (Url::https("127.0.0.1", 1), "no cert")]
            {
                let mut config = Config::default();
                *config.listen_urls_mut(flag) = vec![url.clone()];
                assert_eq!(config.listen_urls(flag), [url]);
                let error = config.validate().expect_err(flag).to_string();
                assert!(error.contains(flag) && error.contains(cause), "{error}");
            }
        }
    }
}
