//! Reads how to reach the source from a client's properties file, with the names of Java's client or of
//! librdkafka. Properties that do not concern TLS or SASL are ignored. No message repeats a secret.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::Chars;

pub use quorate_kafka_client::{Login, Security};
use quorate_tls::{ClientSettings, KeyPair};

/// Properties whose values are certificates or keys.
const INLINE: [&str; 6] = [
    "ssl.truststore.certificates",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.ca.pem",
    "ssl.certificate.pem",
    "ssl.key.pem",
];

type Properties = BTreeMap<String, String>;

/// Parses a file in the format of `java.util.Properties`.
///
/// # Errors
/// Names the property that is missing or cannot be used.
pub fn parse(text: &str) -> Result<Security, String> {
    let all = entries(text)?;
    let protocol = all.get("security.protocol").map(|it| it.to_ascii_uppercase());
    match protocol.as_deref().unwrap_or("PLAINTEXT") {
        "PLAINTEXT" => Ok(Security::default()),
        "SSL" => Ok(Security { tls: Some(tls(&all)?), login: None }),
        "SASL_PLAINTEXT" => Ok(Security { tls: None, login: Some(login(&all)?) }),
        "SASL_SSL" => Ok(Security { tls: Some(tls(&all)?), login: Some(login(&all)?) }),
        _ => Err("security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".into()),
    }
}

fn entries(text: &str) -> Result<Properties, String> {
    let mut all = Properties::new();
    let mut lines = text.trim_start_matches('\u{feff}').lines().map(str::trim_start);
    while let Some(mut part) = lines.find(|line| !line.is_empty() && !line.starts_with(['#', '!'])) {
        let mut line = String::new();
        while (part.len() - part.trim_end_matches('\\').len()) % 2 == 1 {
            line += &part[..part.len() - 1];
            part = lines.next().unwrap_or_default();
        }
        line += part;
        let (name, rest) = line.split_at(line.find(['=', ':', ' ', '\t']).unwrap_or(line.len()));
        let rest = rest.trim();
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start();
        // Only librdkafka has these two properties, and its files have no escapes.
        let is_literal = ["sasl.username", "sasl.password"].contains(&name);
        let value = if is_literal { Some(value.into()) } else { unescape(&mut value.chars(), None) };
        all.insert(name.into(), value.ok_or_else(|| format!("{name:.100} has a malformed escape"))?);
    }
    Ok(all)
}

/// Reads up to the closing `quote`, or else to the end.
fn unescape(input: &mut Chars<'_>, quote: Option<char>) -> Option<String> {
    let mut units: Vec<u16> = Vec::new();
    loop {
        let character = match input.next() {
            next if next == quote => return String::from_utf16(&units).ok(),
            Some('\\') => match input.next().unwrap_or(' ') {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'f' => '\x0c',
                'u' if quote.is_none() => {
                    units.push(u16::from_str_radix(&String::from_iter(input.take(4)), 16).ok()?);
                    continue;
                }
                other => other,
            },
            next => next?,
        };
        units.extend_from_slice(character.encode_utf16(&mut [0; 2]));
    }
}

/// Returns the options in the configuration of a JAAS module, such as `Module required username="a";`.
fn jaas_options(mut text: &str) -> Option<Properties> {
    let mut options = Properties::new();
    while let Some((before, after)) = text.split_once('=') {
        let after = after.trim_start();
        let mut rest = after.chars();
        let (value, rest) = match rest.next()? {
            quote @ ('"' | '\'') => (unescape(&mut rest, Some(quote))?, rest.as_str()),
            _ => {
                let (word, rest) = after.split_once([' ', '\t', ';']).unwrap_or((after, ""));
                (word.into(), rest)
            }
        };
        options.insert(before.split_whitespace().next_back()?.into(), value);
        text = rest;
    }
    Some(options)
}

fn login(all: &Properties) -> Result<Login, String> {
    let asked = all.get("sasl.mechanism").or(all.get("sasl.mechanisms"));
    let mechanism = asked.and_then(|name| Login::mechanism(name));
    let mechanism = mechanism.ok_or("sasl.mechanism must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")?;
    let jaas = jaas_options(all.get("sasl.jaas.config").map_or("", String::as_str));
    let jaas = jaas.ok_or("sasl.jaas.config is malformed")?;
    let option = |name: &str| {
        let value = jaas.get(name).or(all.get(&format!("sasl.{name}")));
        value.cloned().ok_or_else(|| format!("there is no {name} in sasl.jaas.config, and no sasl.{name}"))
    };
    Ok(Login { mechanism, user: option("username")?, password: option("password")? })
}

fn tls(all: &Properties) -> Result<ClientSettings, String> {
    let path = |name: &str| all.get(name).filter(|it| !it.is_empty()).map(PathBuf::from);
    if let Some(name) = INLINE.into_iter().find(|name| all.contains_key(*name)) {
        return Err(format!(
            "{name} is not read: use ssl.ca.location, ssl.certificate.location and ssl.key.location"
        ));
    }
    let file = |name: &str, store: &str, conversion: &str| {
        let is_pem = all.get(&format!("ssl.{store}.type")).is_some_and(|it| it.eq_ignore_ascii_case("PEM"));
        match (path(name), path(&format!("ssl.{store}.location"))) {
            (None, Some(_)) if !is_pem => Err(format!(
                "ssl.{store}.location is read only with ssl.{store}.type=PEM: \
                 convert the store with `{conversion} > FILE`, and add {name}=FILE"
            )),
            (own, of_java) => Ok(own.or(of_java)),
        }
    };
    let certificate = file("ssl.certificate.location", "keystore", "openssl pkcs12 -nodes -in STORE")?;
    let pair = |cert_file: PathBuf| KeyPair {
        key_file: path("ssl.key.location").unwrap_or(cert_file.clone()),
        cert_file,
    };
    Ok(ClientSettings {
        certificate: certificate.map(pair),
        trusted_ca_file: file("ssl.ca.location", "truststore", "keytool -list -rfc -keystore STORE")?,
        crl_file: path("ssl.crl.location"),
        skips_verification: all.get("enable.ssl.certificate.verification").is_some_and(|it| it == "false"),
        ..ClientSettings::default()
    })
}
