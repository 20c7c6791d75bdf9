//! Tests with keys in the formats that `openssl` writes. The keys were made for these tests and protect
//! nothing.

use super::*;

/// Made with `openssl genrsa -traditional 2048`.
const RSA: &str = "\
-----BEGIN RSA PRIVATE KEY-----
MIIEogIBAAKCAQEAzA5ku+474PlTsLv85kYf6aa3ozyJ9jQH19ImqbBhGW4Lnf9V
kwYUL08U8w/S6B+I3uRc25zpTOSbL4zKqU58XMAXTKI8Clt/csKsJzCRDYIkMegO
bQFAiF6JDEdft55xm9rrF65yNO/5JxX/Q/K4jsECxH1r3YlYbwACkOo7gWkzi8M6
aIxmj66E1mW0fOhG+2Z6tIgAUtQXkTRz2mFAyl9P6PupQZW/dCVXxhZfEPui0psn
wFhb+R/sqRzUQGssC2IZ25Ned5bzQkeX7Z5VSsLWn715i1HUdywm/YG0pGbukDSa
MhbMe82tojP6NN4NSPT6Y7uj9ynF7A+tQyIRXwIDAQABAoIBAAdBwpXz/X/DoWHP
wnxpmJ+L6DKVp+EwU+ngrxmDmWU4010j/cxnDKQeeSpbV2iEHC9NFy5Qo/PLmrQN
gXTIj6yrjWIsA0Jp1mj9TZEHoNXGcvh6/iEk4ie9yolVjazI8jv7atC8Fl/ilU16
DBd3Bz0KCTBCttAGOLWaqvyxwwb+Z6CU4GoR+z+VR6Ood69+IvlzanT67eEJQiUP
dRhdESguz0GSt6tayv/wxFgJsqieR3zgEs4Z9BTTLgZ7YL93ct+6Je4bKq/iUisy
dSN04a45h727cIimEF/qmwqx9j8DRqcyyvoK7DJ9fyVSP2WybZVWoU1nFKtOX1JI
zuMbkOkCgYEA6y4h5JVYsxAMiJHoZAbsMzYpQYjSnBmEgvqzsrv5zZ/YzKwaV/iZ
dqMBCnQXosMXQY4BzDI226oa+Y/5ZmwnVasSgy5MBk/p6khtsHt/Q0H14aoDj8Xe
26NQYVRuIO6MTpwQeuUueOHZrGv5TT6lBYeO8KplqEoA2Tcz4o4SbicCgYEA3h7m
stS1C22PrxR9TGxWpHkGAbxd9vi4y+wfIpChCSqu0aoKUMLM3H2lfAiyBmCdiJsl
FcRJIfthvEVp8R/6E5pKxXkVeoG+Dd9upKP/KIofe2rAAH+D7a5fc2cKk6Lh6/yM
toWViX9iShOZEY7JCpfNJk+vL5OQICjSkYuzfgkCgYBJOE+tDyJSfYipbGPh4JXh
S9eEY8jOeNNcxBj2aLfZYQ7qihqZkPiWiyFj08kYD41KB6BfprKVqVxEnqKTVNDa
Ryy4Us2wmWjGXE5qR8jTc9HNtFTvijdcQnhgFR1Ee4CLaONon7ncQNS4bdVsSzit
hArouuRzhLbG6fzpaDosuQKBgA66yd2uEVtypoabuztoK864X9eZoDmSgN61B9OI
98Td2b35orl8UY2Fn4W8JeIaYhf/AdSRsa/ZNcAAcmgVEMZgAvlZcD0xgWL2ICY2
4eLUVgYfLCBcVGlcmOPUP3VO5eB6XPJ1pVb65Y+4APyTFW3oZyhVPG7RQEuBqYUR
WJPRAoGAZQ1AIE03pfr+2OD56Fn+XH7GUvfWnpOG/2prsy6vuu71Eg3v/+eVwfrK
7xCmuwpWdxRVC1Si8todGN+8N6VjT7bgNMwhOCokl+5WaU17OiWzBh92MShQm/Vq
ckIk9UjSCr2HP3rDQyGYqmYIN3hKN+WVz/NrMQKdCVPAiHyZ6yc=
-----END RSA PRIVATE KEY-----
";

/// Made with `openssl rsa -pubout`.
const RSA_PUBLIC: &str = "\
-----BEGIN PUBLIC KEY-----
MIIBIjANBgkqhkiG9w0BAQEFAAOCAQ8AMIIBCgKCAQEAzA5ku+474PlTsLv85kYf
6aa3ozyJ9jQH19ImqbBhGW4Lnf9VkwYUL08U8w/S6B+I3uRc25zpTOSbL4zKqU58
XMAXTKI8Clt/csKsJzCRDYIkMegObQFAiF6JDEdft55xm9rrF65yNO/5JxX/Q/K4
jsECxH1r3YlYbwACkOo7gWkzi8M6aIxmj66E1mW0fOhG+2Z6tIgAUtQXkTRz2mFA
yl9P6PupQZW/dCVXxhZfEPui0psnwFhb+R/sqRzUQGssC2IZ25Ned5bzQkeX7Z5V
SsLWn715i1HUdywm/YG0pGbukDSaMhbMe82tojP6NN4NSPT6Y7uj9ynF7A+tQyIR
XwIDAQAB
-----END PUBLIC KEY-----
";

/// Made with `openssl ecparam -name prime256v1 -genkey`, which writes the curve's parameters before the key.
const EC: &str = "\
-----BEGIN EC PARAMETERS-----
BggqhkjOPQMBBw==
-----END EC PARAMETERS-----
-----BEGIN EC PRIVATE KEY-----
MHcCAQEEIIAvADYqsvEIvp5hq2qlv4IpCQISpUW6cayUv+Z9jlUtoAoGCCqGSM49
AwEHoUQDQgAE6RGiMIUYiXlsx7kXbGhpflZVmUdsI3CHg4/ir9Z2QrxvBfo5H00z
lPCkzJOe+YmF6eSkGM4gd7RR6LfMUt3BTw==
-----END EC PRIVATE KEY-----
";

const EC_PUBLIC: &str = "\
-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE6RGiMIUYiXlsx7kXbGhpflZVmUds
I3CHg4/ir9Z2QrxvBfo5H00zlPCkzJOe+YmF6eSkGM4gd7RR6LfMUt3BTw==
-----END PUBLIC KEY-----
";

/// Made with `openssl pkcs8 -topk8 -nocrypt`.
const EC_384: &str = "\
-----BEGIN PRIVATE KEY-----
MIG2AgEAMBAGByqGSM49AgEGBSuBBAAiBIGeMIGbAgEBBDAbBP+vxG9VP3JPlEgo
G5GmgtGh9ZD5WTDE/U6YHvY+dwwqMTAaLCK8vP/GnxZxPQ+hZANiAAQeKKJM2d5F
d3Mcd/93nEUQbB2AuDbClhbC1tMl98RzVnfJvv9fIqckBUz2Zy9Ljwydxj/8nmn6
N6HU50onBwgEutKv7oMXtRLtU9ntQNXzGx+KLDb/9YbnV/jYF6OEP44=
-----END PRIVATE KEY-----
";

/// Made with `openssl genpkey -algorithm ed25519`.
const ED25519: &str = "\
-----BEGIN PRIVATE KEY-----
MC4CAQAwBQYDK2VwBCIEIH2xSuMq1YWv+dumUomKf60CZhwYMggonVrIBkFU5T4c
-----END PRIVATE KEY-----
";

const ED25519_PUBLIC: &str = "\
-----BEGIN PUBLIC KEY-----
MCowBQYDK2VwAyEAxkr0278T1yJoZJdSpOSfAwF2rntgx8g7ocJkZ7CB3dQ=
-----END PUBLIC KEY-----
";

fn load(method: SignMethod, private: Option<&str>, public: Option<&str>) -> Result<SigningKey, KeyError> {
    let directory = tempfile::tempdir().expect("a directory");
    let file = |name: &str, text: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).expect("a file");
        path
    };
    SigningKey::load(&JwtOptions {
        method,
        public_key: public.map(|text| file("public", text)),
        private_key: private.map(|text| file("private", text)),
        ttl: std::time::Duration::ZERO,
    })
}

#[test]
fn what_one_half_signs_the_other_verifies() {
    use SignMethod::*;
    let rsa = [Rs256, Rs384, Rs512, Ps256, Ps384, Ps512].map(|method| (method, RSA, Some(RSA_PUBLIC)));
    let others = [
        (Es256, EC, Some(EC_PUBLIC)),
        (Es384, EC_384, None),
        (EdDsa, ED25519, Some(ED25519_PUBLIC)),
        (Hs256, "secret", None),
        (Hs384, "secret", None),
        (Hs512, "secret", None),
    ];
    for (method, private, public) in rsa.into_iter().chain(others) {
        let key = load(method, Some(private), public).unwrap_or_else(|error| panic!("{method:?}: {error}"));
        let signature = key.sign(b"message").expect("a private key");
        assert!(key.is_signed(b"message", &signature), "{method:?}");
        assert!(!key.is_signed(b"massage", &signature), "{method:?}");
        let Some(public) = public else { continue };
        let verifier = load(method, None, Some(public)).expect("a public key");
        assert!(verifier.sign(b"message").is_none(), "{method:?}");
        assert!(verifier.is_signed(b"message", &signature), "{method:?}");
    }
}

#[test]
fn a_certificate_has_a_public_key() {
    let directory = tempfile::tempdir().expect("a directory");
    let pair = quorate_tls::issue::self_signed(directory.path(), &["localhost"], 1).expect("a certificate");
    let read = |path: &Path| std::fs::read_to_string(path).expect("a file");
    let key = load(SignMethod::Es256, Some(&read(&pair.key_file)), Some(&read(&pair.cert_file)));
    let signature = key.expect("two halves of one key").sign(b"message").expect("a private key");
    let verifier = load(SignMethod::Es256, None, Some(&read(&pair.cert_file))).expect("a public key");
    assert!(verifier.is_signed(b"message", &signature));
}

#[test]
fn keys_that_do_not_fit_are_refused() {
    let refused = |method, private, public| match load(method, private, public) {
        Ok(_) => panic!("accepted"),
        Err(error) => error,
    };
    use SignMethod::*;
    assert!(matches!(refused(Rs256, None, None), KeyError::Missing { .. }));
    assert!(matches!(refused(Hs256, None, Some("secret")), KeyError::Missing { .. }));
    assert!(matches!(refused(Hs256, Some(""), None), KeyError::Unusable { .. }));
    assert!(matches!(refused(Rs256, Some(EC), None), KeyError::Unusable { .. }));
    assert!(matches!(refused(Es256, Some(EC_384), None), KeyError::Unusable { .. }));
    assert!(matches!(refused(Es256, Some("no key"), None), KeyError::Unusable { .. }));
    assert!(matches!(refused(Es256, Some(EC), Some(RSA_PUBLIC)), KeyError::Mismatch));
    assert!(matches!(refused(EdDsa, Some(ED25519), Some("no key")), KeyError::Unusable { .. }));
}

/// Every truncated key is refused without a panic.
#[test]
fn malformed_keys_never_panic() {
    for pem in [EC, EC_PUBLIC] {
        for (_, der) in <(SectionKind, Vec<u8>)>::pem_slice_iter(pem.as_bytes()).filter_map(Result::ok) {
            for len in 0..der.len() {
                assert!(sec1(&der[..len]).is_none());
                assert!(Der(&der[..len]).take(SEQUENCE).is_none());
            }
        }
    }
}
