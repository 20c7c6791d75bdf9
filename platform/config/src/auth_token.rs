//! `--auth-token`: what kind of tokens authenticated clients get. Syntax, options and defaults are etcd's.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use quorate_duration::parse_duration;

use super::ConfigError;

/// The lifetime of a signed token if the option `ttl` is not given.
const DEFAULT_TTL: Duration = Duration::from_secs(300);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum AuthToken {
    /// Random tokens, which the members remember.
    #[default]
    Simple,
    /// JSON Web Tokens, signed and verified by a key.
    Jwt(JwtOptions),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtOptions {
    pub method: SignMethod,
    /// The public key's file. Both key files are in PEM format. A member that has only the public key can
    /// verify tokens, but cannot issue them.
    pub public_key: Option<PathBuf>,
    /// The private key's file. For [`SignMethod::Hs256`] and the other HMAC methods, it holds the secret
    /// itself.
    pub private_key: Option<PathBuf>,
    pub ttl: Duration,
}

/// The algorithms of RFC 7518 and RFC 8037, apart from ES512.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SignMethod {
    Hs256,
    Hs384,
    Hs512,
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    EdDsa,
}

impl SignMethod {
    const ALL: [SignMethod; 12] = {
        use SignMethod::*;
        [Hs256, Hs384, Hs512, Rs256, Rs384, Rs512, Ps256, Ps384, Ps512, Es256, Es384, EdDsa]
    };

    /// Returns the algorithm's name, as it is written in a token's header.
    pub fn name(self) -> &'static str {
        match self {
            SignMethod::Hs256 => "HS256",
            SignMethod::Hs384 => "HS384",
            SignMethod::Hs512 => "HS512",
            SignMethod::Rs256 => "RS256",
            SignMethod::Rs384 => "RS384",
            SignMethod::Rs512 => "RS512",
            SignMethod::Ps256 => "PS256",
            SignMethod::Ps384 => "PS384",
            SignMethod::Ps512 => "PS512",
            SignMethod::Es256 => "ES256",
            SignMethod::Es384 => "ES384",
            SignMethod::EdDsa => "EdDSA",
        }
    }
}

impl FromStr for AuthToken {
    type Err = ConfigError;

    /// Parses `simple` or `jwt,sign-method=…,…`.
    fn from_str(text: &str) -> Result<AuthToken, ConfigError> {
        let refuse = |why: String| ConfigError::AuthToken { why };
        let mut parts = text.split(',');
        match parts.next() {
            Some("simple") => return Ok(AuthToken::Simple),
            Some("jwt") => {}
            _ => return Err(refuse(format!("\"{text}\" is not known: use simple or jwt,…"))),
        }
        let mut options: Vec<(&str, &str)> = Vec::new();
        for part in parts {
            let option = part.split_once('=').filter(|(_, value)| !value.contains('='));
            let option = option.ok_or_else(|| refuse(format!("\"{part}\" is not option=value")))?;
            if options.iter().any(|(name, _)| *name == option.0) {
                return Err(refuse(format!("{} is given twice", option.0)));
            }
            options.push(option);
        }
        let get = |wanted: &str| {
            let found = options.iter().find(|(name, _)| *name == wanted);
            found.map(|(_, value)| *value).filter(|value| !value.is_empty())
        };
        let method = get("sign-method").unwrap_or_default();
        let method = SignMethod::ALL.into_iter().find(|known| known.name() == method).ok_or_else(|| {
            let names = SignMethod::ALL.map(SignMethod::name).join(", ");
            refuse(format!("sign-method \"{method}\" is not one of {names}"))
        })?;
        let ttl = get("ttl").map_or(Some(DEFAULT_TTL), parse_duration);
        Ok(AuthToken::Jwt(JwtOptions {
            method,
            public_key: get("pub-key").map(PathBuf::from),
            private_key: get("priv-key").map(PathBuf::from),
            ttl: ttl.ok_or_else(|| refuse("ttl is not a duration such as 10m".into()))?,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcds_syntax_is_read() {
        assert_eq!("simple".parse(), Ok(AuthToken::Simple));
        let all = "jwt,pub-key=a.pub,priv-key=a.pem,sign-method=RS256,ttl=10m".parse();
        let expected = JwtOptions {
            method: SignMethod::Rs256,
            public_key: Some("a.pub".into()),
            private_key: Some("a.pem".into()),
            ttl: Duration::from_secs(600),
        };
        assert_eq!(all, Ok(AuthToken::Jwt(expected)));
        let Ok(AuthToken::Jwt(short)) = "jwt,priv-key=secret,sign-method=HS256".parse() else {
            panic!("refused")
        };
        assert_eq!((short.ttl, short.public_key), (DEFAULT_TTL, None));
        for (text, why) in [
            ("", "use simple or jwt"),
            ("bearer", "use simple or jwt"),
            ("jwt", "sign-method"),
            ("jwt,sign-method=none", "sign-method"),
            ("jwt,sign-method=ES512", "sign-method"),
            ("jwt,sign-method=RS256,sign-method=RS256", "twice"),
            ("jwt,sign-method", "option=value"),
            ("jwt,sign-method=RS256,ttl=soon", "ttl"),
        ] {
            let refused = text.parse::<AuthToken>().expect_err(text).to_string();
            assert!(refused.starts_with("--auth-token") && refused.contains(why), "{text}: {refused}");
        }
    }
}
