//! Finds the brokers and the login in the environment. The variables are those of an application's env file.

use std::path::PathBuf;

use quorate_kafka_client::{Address, Login, Security, addresses};
use quorate_tls::{ClientSettings, KeyPair};

/// The port of `quorate dev`.
const DEFAULT_SERVER: &str = "127.0.0.1:9092";

/// Returns an environment variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns a topic's name with the application's `KAFKA_PREFIX`. A name with a dot is complete, since it may
/// be another application's, and so is one that begins with the application's name.
pub fn full_name(name: &str) -> String {
    let is_complete = |prefix: &str| {
        let rest = name.strip_prefix(prefix.trim_end_matches('.'));
        name.contains('.') || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '_']))
    };
    variable("KAFKA_PREFIX").filter(|prefix| !is_complete(prefix)).unwrap_or_default() + name
}

pub fn read(variable: impl Fn(&str) -> Option<String>) -> Result<(Vec<Address>, Security), String> {
    let servers = variable("KAFKA_BOOTSTRAP_SERVERS").or_else(|| variable("QUORATE_KAFKA_SERVER"));
    let servers = addresses(servers.as_deref().unwrap_or(DEFAULT_SERVER))
        .ok_or("KAFKA_BOOTSTRAP_SERVERS must be HOST:PORT[,HOST:PORT...]")?;
    let protocol = variable("KAFKA_SECURITY_PROTOCOL").map(|it| it.to_ascii_uppercase());
    let (has_tls, has_login) = match protocol.as_deref().unwrap_or("PLAINTEXT") {
        "PLAINTEXT" => (false, false),
        "SSL" => (true, false),
        "SASL_PLAINTEXT" => (false, true),
        "SASL_SSL" => (true, true),
        _ => return Err("KAFKA_SECURITY_PROTOCOL must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".into()),
    };
    let login = has_login.then(|| login(&variable)).transpose()?;
    Ok((servers, Security { tls: has_tls.then(|| tls(&variable)), login }))
}

fn login(variable: impl Fn(&str) -> Option<String>) -> Result<Login, String> {
    let required = |name: &str| variable(name).ok_or_else(|| format!("a login with SASL needs {name}"));
    let mechanism = Login::mechanism(variable("KAFKA_SASL_MECHANISM").as_deref().unwrap_or("PLAIN"));
    Ok(Login {
        mechanism: mechanism.ok_or("KAFKA_SASL_MECHANISM must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")?,
        user: required("KAFKA_SASL_USERNAME")?,
        password: required("KAFKA_SASL_PASSWORD")?,
    })
}

/// An application has one certificate for all protocols, under etcdctl's names.
fn tls(variable: impl Fn(&str) -> Option<String>) -> ClientSettings {
    let path = |name: &str| variable(name).map(PathBuf::from);
    let pair = path("ETCDCTL_CERT").zip(path("ETCDCTL_KEY"));
    ClientSettings {
        certificate: pair.map(|(cert_file, key_file)| KeyPair { cert_file, key_file }),
        trusted_ca_file: path("KAFKA_SSL_CA_LOCATION"),
        ..ClientSettings::default()
    }
}

#[cfg(test)]
mod tests {
    use super::read;

    #[test]
    fn bad_values_name_their_variable() {
        let sasl = [
            ("KAFKA_SECURITY_PROTOCOL", "sasl_ssl"),
            ("KAFKA_SASL_USERNAME", "shop"),
            ("KAFKA_SASL_PASSWORD", "secret"),
        ];
        for (name, value) in [
            ("KAFKA_BOOTSTRAP_SERVERS", Some("http://127.0.0.1:1")),
            ("KAFKA_SECURITY_PROTOCOL", Some("TLS")),
            ("KAFKA_SASL_MECHANISM", Some("GSSAPI")),
            ("KAFKA_SASL_PASSWORD", None),
        ] {
            let usual = |asked: &str| sasl.iter().find(|(set, _)| *set == asked).map(|(_, value)| *value);
            let variable = |asked: &str| if asked == name { value } else { usual(asked) }.map(String::from);
            let error = read(variable).err().unwrap();
            assert!(error.contains(name), "{error}");
        }
    }
}
