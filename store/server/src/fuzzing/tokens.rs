//! Fuzzes the checks of authentication tokens. An input's first byte says what the rest is:
//!
//! | byte | what follows |
//! |---|---|
//! | 0 | a token, exactly as a client would send it |
//! | 1 | a JWT's header and claims in JSON, with a zero byte between them; this module signs them |

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use quorate_kv::Auth;
use ring::hmac;

use quorate_config::{JwtOptions, SignMethod};
use quorate_etcd_host::jwt::Jwt;
use quorate_etcd_host::keyspace::authenticator::Tokens;
use quorate_node::groups::FIRST_GROUP;

const SECRET: &[u8] = b"secret";

static JWT: LazyLock<Arc<Jwt>> = LazyLock::new(|| {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, SECRET).expect("written");
    let private_key = Some(file.path().to_owned());
    let options =
        JwtOptions { method: SignMethod::Hs256, public_key: None, private_key, ttl: Duration::from_secs(60) };
    Arc::new(Jwt::load(&options).expect("a key"))
});

pub fn run(data: &[u8]) {
    match data.split_first() {
        Some((0, token)) => {
            let simple = Tokens::simple(Duration::from_secs(1));
            let _ = (simple.issued_by(token), simple.identify(token, &Auth::default(), 1));
            let _ = Tokens::signed(Arc::clone(&JWT), FIRST_GROUP, Duration::from_secs(1)).identify(
                token,
                &Auth::default(),
                1,
            );
        }
        Some((1, content)) => {
            let mut parts = content.splitn(2, |byte| *byte == 0);
            let (header, claims) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
            let _ = Tokens::signed(Arc::clone(&JWT), FIRST_GROUP, Duration::from_secs(1)).identify(
                sign(header, claims).as_bytes(),
                &Auth::default(),
                1,
            );
        }
        _ => {}
    }
}

fn sign(header: &[u8], claims: &[u8]) -> String {
    let signed = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET), signed.as_bytes());
    format!("{signed}.{}", BASE64.encode(signature))
}

pub fn seeds() -> Vec<Vec<u8>> {
    let (header, claims) =
        (r#"{"alg":"HS256","typ":"JWT"}"#, r#"{"exp":1e12,"nbf":0,"revision":7,"username":"u"}"#);
    assert!(JWT.verify(sign(header.as_bytes(), claims.as_bytes()).as_bytes(), 1).is_some(), "it is valid");
    let token = sign(header.as_bytes(), claims.as_bytes());
    vec![
        b"\0abcdefghijklmnop.7".to_vec(),
        [b"\0", token.as_bytes()].concat(),
        [b"\x01", header.as_bytes(), b"\0", claims.as_bytes()].concat(),
    ]
}
