//! Tests both sides with the example of RFC 7677, section 3.

use super::*;

const FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const FINAL: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                     p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
const SIGNATURE: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

fn verifier(password: &str) -> Verifier {
    let salt = BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
    Verifier::of_password(Mechanism::Sha256, password.as_bytes(), &salt, 4096)
}

fn challenge(server_nonce: &str) -> (Challenge, String) {
    ClientFirst::parse(FIRST.as_bytes()).unwrap().challenge(&verifier("").salt, 4096, server_nonce)
}

#[test]
fn the_messages_are_those_of_the_rfc() {
    let mut client = Client::new(Mechanism::Sha256, "user", "pencil").unwrap();
    client.nonce = "rOprNGfwEbeRWgbNEkqO".into();
    assert_eq!(client.first(), FIRST);
    let (server, message) = challenge(SERVER_NONCE);
    assert_eq!(client.respond(message.as_bytes()).unwrap(), FINAL);
    assert_eq!(server.verify(FINAL.as_bytes(), Some(&verifier("pencil"))).unwrap(), SIGNATURE);
    assert_eq!(client.finish(SIGNATURE.as_bytes()), Ok(()));
    assert_eq!(client.finish(SIGNATURE.replace('6', "7").as_bytes()), Err(Error::WrongSignature));
}

#[test]
fn a_proof_holds_for_one_password_and_one_exchange() {
    let right = verifier("pencil");
    let (server, _) = challenge(SERVER_NONCE);
    assert_eq!(server.verify(FINAL.as_bytes(), Some(&verifier("pen"))), Err(Error::WrongProof));
    assert_eq!(server.verify(FINAL.as_bytes(), None), Err(Error::WrongProof));
    assert_eq!(challenge("other").0.verify(FINAL.as_bytes(), Some(&right)), Err(Error::Malformed("nonce")));
    for at in 0..FINAL.len() {
        let mut damaged = FINAL.as_bytes().to_vec();
        damaged[at] ^= 1;
        assert!(server.verify(&damaged, Some(&right)).is_err(), "{at}");
        assert!(server.verify(&damaged[..at], Some(&right)).is_err(), "{at}");
    }
}

#[test]
fn a_refused_first_message_names_its_cause() {
    assert_eq!(ClientFirst::parse(b"y,,n=a=2Cb=3D2C,r=x,other=1").unwrap().user, "a,b=2C");
    for (message, cause) in [
        ("", "GS2 header"),
        ("p=tls-unique,,n=a,r=x", "channel binding"),
        ("n,a=root,n=a,r=x", "another user"),
        ("n,,n=a=b,r=x", "user name"),
        ("n,,n=a,r=", "nonce"),
        ("n,,n=a,r=x,tokenauth=true", "delegation token"),
        (&"n".repeat(5000), "4 KiB"),
    ] {
        assert!(
            ClientFirst::parse(message.as_bytes()).is_err_and(|it| it.to_string().contains(cause)),
            "{cause}"
        );
    }
}

#[test]
fn the_stored_form_stays_the_same() {
    let stored = "hash\nSCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==\
                  $WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=";
    assert_eq!(with_verifiers(&Secret("hash".into()), &[verifier("pencil")]).0, stored);
    let derived = derive_verifiers(&Secret(stored.into()), b"new").unwrap();
    assert_eq!(derived.without_verifiers().0, "hash");
    let read = verifiers(&derived);
    assert!(read.len() == 2 && read.iter().all(|it| it.is_password(b"new") && !it.is_password(b"pencil")));
}
