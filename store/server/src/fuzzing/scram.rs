//! Fuzzes SCRAM. The input is a client's two messages with a zero byte between them. It is also read as a
//! server's message, and as a stored password.

use quorate_kv::Secret;
use quorate_scram::{Client, ClientFirst, Mechanism, Verifier, verifiers, with_verifiers};

fn verifier() -> Verifier {
    Verifier::of_salted(Mechanism::Sha256, b"unknown to the fuzzer", b"salt", 4096)
}

pub fn run(data: &[u8]) {
    let mut messages = data.splitn(2, |byte| *byte == 0);
    if let Some(Ok(first)) = messages.next().map(ClientFirst::parse) {
        let (challenge, _) = first.challenge(b"salt", 4096, "server");
        assert!(challenge.verify(messages.next().unwrap_or_default(), Some(&verifier())).is_err());
    }
    let mut client = Client::new(Mechanism::Sha256, "user", "password").expect("a nonce");
    let nonce = client.first().replace("n,,n=user,", "");
    _ = client.respond(&[nonce.as_bytes(), data].concat());
    assert!(client.finish(data).is_err());
    let stored = Secret(data.to_vec().into());
    let written = with_verifiers(&stored, &verifiers(&stored));
    assert_eq!(with_verifiers(&written, &verifiers(&written)), written);
}

pub fn seeds() -> Vec<Vec<u8>> {
    vec![
        format!("n,,n=a=2Cb,r=client\0c=biws,r=clientserver,p={}=", "A".repeat(43)).into(),
        "server,s=c2FsdA==,i=4096".into(),
        with_verifiers(&Secret::LOCKED, &[verifier()]).0.to_vec(),
    ]
}
