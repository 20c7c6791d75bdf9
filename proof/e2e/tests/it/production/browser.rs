//! What only a browser sends: WebSockets to the JSON gateway, and S3's POST forms.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use quorate_tls::rustls::{ClientConnection, StreamOwned};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::Result;
use super::application::{App, Kind};
use super::calls::{Grpc, Port, encode};

const HANDSHAKE: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
    Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
const TEXT: u8 = 0x81;
const SCOPE: &str = "20200101/us-east-1/s3/aws4_request";

pub struct WebSocket(BufReader<StreamOwned<ClientConnection, TcpStream>>);

impl WebSocket {
    /// Opens `/v3/PATH` with the caller's headers, and its token as a subprotocol. The error is the head of
    /// the response.
    pub fn open(port: &Port, caller: &Grpc, path: &str) -> Result<WebSocket> {
        let mut request = format!("GET /v3/{path} HTTP/1.1\r\nHost: {}\r\n{HANDSHAKE}", port.address);
        request.extend(caller.headers.iter().map(|(name, value)| match *name {
            "authorization" => format!("Sec-WebSocket-Protocol: Bearer, {value}\r\n"),
            _ => format!("{name}: {value}\r\n"),
        }));
        let mut stream = BufReader::new(port.stream());
        stream.get_mut().write_all((request + "\r\n").as_bytes()).expect("sent");
        let mut head = String::new();
        while stream.read_line(&mut head).expect("a response") > "\r\n".len() {}
        if head.starts_with("HTTP/1.1 101 ") { Ok(WebSocket(stream)) } else { Err(head) }
    }

    /// Sends a message, and returns the next one from the server.
    pub fn ask(&mut self, request: &Value) -> String {
        // With this padding, the length always takes two bytes. A mask of zeros changes nothing.
        let text = format!("{:>126}", request.to_string());
        let [high, low] = u16::try_from(text.len()).expect("a short message").to_be_bytes();
        let frame = [&[TEXT, 0x80 | 126, high, low, 0, 0, 0, 0][..], text.as_bytes()].concat();
        self.0.get_mut().write_all(&frame).expect("sent");
        let length = match self.read_pair() {
            [TEXT, 126] => u16::from_be_bytes(self.read_pair()),
            [TEXT, length @ 0..126] => u16::from(length),
            other => panic!("{request}: a frame begins with {other:?}"),
        };
        let mut answer = vec![0; usize::from(length)];
        self.0.read_exact(&mut answer).expect("a whole message");
        String::from_utf8(answer).expect("text")
    }

    fn read_pair(&mut self) -> [u8; 2] {
        let mut pair = [0; 2];
        self.0.read_exact(&mut pair).expect("a message");
        pair
    }
}

/// HMAC-SHA256 (RFC 2104), for a key of up to 64 bytes.
fn hmac(mut key: Vec<u8>, text: &str) -> Vec<u8> {
    key.resize(64, 0);
    let padded = |pad: u8| Sha256::new().chain_update(Vec::from_iter(key.iter().map(|byte| byte ^ pad)));
    padded(0x5c).chain_update(padded(0x36).chain_update(text).finalize()).finalize().to_vec()
}

/// Uploads an object to the owner's bucket. The form's policy names the bucket of `signer`.
pub fn post_form(owner: &App, signer: Option<&App>, key: &str) -> (u16, String) {
    let mut fields = vec![("key", key.to_owned())];
    if let Some(signer) = signer {
        fields.push(("x-amz-algorithm", "AWS4-HMAC-SHA256".into()));
        fields.push(("x-amz-date", "20200101T000000Z".into()));
        fields.push(("x-amz-credential", format!("{}/{SCOPE}", signer.login)));
        let mut conditions = vec![json!({ "bucket": signer.name })];
        conditions.extend(fields.iter().map(|(name, value)| Value::from_iter([(*name, value.clone())])));
        let policy = json!({ "expiration": "2100-01-01T00:00:00Z", "conditions": conditions });
        let policy = encode(&policy.to_string());
        let signing_key = SCOPE.split('/').fold(format!("AWS4{}", signer.secret).into_bytes(), hmac);
        let signature = String::from_iter(hmac(signing_key, &policy).iter().map(|it| format!("{it:02x}")));
        fields.extend([("policy", policy), ("x-amz-signature", signature)]);
    }
    fields.push(("file", "content".into()));
    let mut body = String::new();
    for (name, value) in fields {
        body += &format!("--x\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
    }
    let headers = [("content-type", "multipart/form-data; boundary=x".to_owned())];
    owner.port(Kind::Bucket).http(&format!("POST /{}", owner.name), &headers, &(body + "--x--\r\n"))
}
