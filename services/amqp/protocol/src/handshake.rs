//! The start of a connection (specification §2.2.4): the protocol header, the login, the tuning, and the
//! choice of a virtual host. Until the login has succeeded, a client gets only small frames.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Display};

use bytes::{Buf, Bytes, BytesMut};
use quorate_amqp_wire::frame::{self, PROTOCOL_HEADER};
use quorate_amqp_wire::method::{
    ConnectionCloseOk, ConnectionOpen, ConnectionStart, ConnectionStartOk, ConnectionTune, ConnectionTuneOk,
};
use quorate_amqp_wire::{Exception, Frame, Method, ReplyCode, ShortString, Table, Value};
use quorate_protocol::layout;
use quorate_queues::short;

/// The host must close a socket whose handshake takes longer.
pub const HANDSHAKE_TIMEOUT_MS: u64 = 10_000;

/// The header of AMQP 0-9, which some clients of 0-9-1 still send.
const OLD_PROTOCOL_HEADER: [u8; 8] = *b"AMQP\x01\x01\0\x09";

/// A client is dropped after this many heartbeat intervals of silence. The specification says two, but
/// RabbitMQ can take three, and clients that send no heartbeats while they work on a message rely on that.
const SILENT_INTERVALS: u64 = 3;

const LOGIN_FRAME_MAX: u32 = 8 << 10;

/// The specification's minimum. RabbitMQ demands twice as much, and so refuses older releases of amqplib.
const MIN_FRAME_MAX: u32 = 4 << 10;

const OFFER: ConnectionTune = ConnectionTune { channel_max: 2047, frame_max: 128 << 10, heartbeat: 60 };

const CAPABILITIES: [&str; 9] = [
    "publisher_confirms",
    "exchange_exchange_bindings",
    "basic.nack",
    "consumer_cancel_notify",
    "connection.blocked",
    "authentication_failure_close",
    "per_consumer_qos",
    "consumer_priorities",
    "direct_reply_to",
];

/// Celery raises its prefetch for scheduled tasks in a way that works only if it sees RabbitMQ 3.3 to 3.x.
pub const DEFAULT_VERSION: &str = "3.13.7";

/// What the server says about itself. Its product is always `RabbitMQ`, because clients choose their
/// behaviour by product and version.
#[derive(Clone, Copy, Debug)]
pub struct Identity<'a> {
    pub version: &'a str,
    pub platform: &'a str,
}

impl Default for Identity<'_> {
    fn default() -> Self {
        Identity { version: DEFAULT_VERSION, platform: concat!("Quorate ", env!("CARGO_PKG_VERSION")) }
    }
}

#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    pub user: String,
    pub password: Vec<u8>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// What client and server have agreed on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub(crate) channel_max: u16,
    pub(crate) frame_max: u32,
    /// 0 turns heartbeats off.
    pub(crate) heartbeat_s: u16,
    pub(crate) wants_cancel: bool,
    pub(crate) wants_blocked: bool,
}

layout!(struct Settings { channel_max in short, frame_max, heartbeat_s in short; flags wants_cancel, wants_blocked });

impl Settings {
    /// Returns the silence after which the client is dropped, or `None` if heartbeats are off.
    pub fn silence_timeout_ms(&self) -> Option<u64> {
        (self.heartbeat_s != 0).then(|| SILENT_INTERVALS * u64::from(self.heartbeat_s) * 1_000)
    }
}

/// What the host must do next, after it has written the output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Read,
    /// Check the credentials, and call [`Handshake::accept_login`] or [`Handshake::refuse_login`].
    Login(Credentials),
    /// Pass the rest of the input to a [`Connection`](crate::Connection), or call
    /// [`Handshake::refuse_virtual_host`].
    Open {
        virtual_host: ShortString,
        settings: Settings,
    },
    Close,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaited {
    ProtocolHeader,
    StartOk,
    Verdict,
    TuneOk,
    Open,
    Nothing,
}

#[derive(Debug)]
pub struct Handshake {
    start: ConnectionStart,
    certificate_name: Option<String>,
    awaited: Awaited,
    mechanism: ShortString,
    settings: Settings,
}

impl Handshake {
    pub fn new(identity: Identity) -> Self {
        let capabilities: Table = CAPABILITIES.into_iter().map(|name| (name, Value::Bool(true))).collect();
        let properties = [
            ("capabilities", Value::Table(capabilities.fields())),
            ("platform", identity.platform.into()),
            ("product", "RabbitMQ".into()),
            ("version", identity.version.into()),
        ];
        let start = ConnectionStart {
            version_major: 0,
            version_minor: 9,
            server_properties: properties.into_iter().collect(),
            mechanisms: Bytes::from_static(b"PLAIN AMQPLAIN"),
            locales: Bytes::from_static(b"en_US"),
        };
        Handshake {
            start,
            certificate_name: None,
            awaited: Awaited::ProtocolHeader,
            mechanism: ShortString::default(),
            settings: Settings { frame_max: LOGIN_FRAME_MAX, ..Settings::default() },
        }
    }

    /// Offers the mechanism EXTERNAL, which logs in as the user that the client's certificate names.
    pub fn offer_certificate(&mut self, name: String) {
        self.start.mechanisms = Bytes::from_static(b"PLAIN AMQPLAIN EXTERNAL");
        self.certificate_name = Some(name);
    }

    /// Returns true if the user of [`Step::Login`] is that of the certificate, and so needs no password.
    pub fn uses_certificate(&self) -> bool {
        &*self.mechanism == "EXTERNAL"
    }

    /// Consumes input up to the next step, and appends the answers to `out`.
    pub fn receive(&mut self, input: &mut BytesMut, out: &mut Vec<u8>) -> Step {
        loop {
            let result = match self.awaited {
                Awaited::Nothing => return Step::Close,
                Awaited::Verdict => return Step::Read,
                Awaited::ProtocolHeader => Ok(self.take_protocol_header(input, out)),
                _ => self.take_frame(input, out),
            };
            match result {
                Ok(None) => {}
                Ok(Some(step)) => return step,
                Err(exception) => self.fail(exception, out),
            }
        }
    }

    /// Call [`receive`](Self::receive) again afterwards.
    pub fn accept_login(&mut self, out: &mut Vec<u8>) {
        if self.awaited == Awaited::Verdict {
            self.awaited = Awaited::TuneOk;
            frame::put_method(out, 0, &OFFER.into());
        }
    }

    pub fn refuse_login(&mut self, out: &mut Vec<u8>) {
        let why = format!("Login was refused using authentication mechanism {}.", self.mechanism);
        self.fail(Exception::new(ReplyCode::AccessRefused, why), out);
    }

    pub fn refuse_virtual_host(&mut self, why: impl Display, out: &mut Vec<u8>) {
        self.fail(Exception::new(ReplyCode::NotAllowed, why).caused_by(ConnectionOpen::ID), out);
    }

    /// Refuses a client that may try again, or try another member.
    pub fn refuse_for_now(&mut self, why: impl Display, out: &mut Vec<u8>) {
        self.fail(Exception::new(ReplyCode::InternalError, why), out);
    }

    fn fail(&mut self, exception: Exception, out: &mut Vec<u8>) {
        self.awaited = Awaited::Nothing;
        frame::put_method(out, 0, &exception.connection_close());
    }

    /// A client of another protocol is told which one is spoken here.
    fn take_protocol_header(&mut self, input: &mut BytesMut, out: &mut Vec<u8>) -> Option<Step> {
        let Some(header) = input.first_chunk() else { return Some(Step::Read) };
        if [PROTOCOL_HEADER, OLD_PROTOCOL_HEADER].contains(header) {
            input.advance(PROTOCOL_HEADER.len());
            frame::put_method(out, 0, &self.start.clone().into());
            self.awaited = Awaited::StartOk;
        } else {
            out.extend_from_slice(&PROTOCOL_HEADER);
            self.awaited = Awaited::Nothing;
        }
        None
    }

    fn take_frame(&mut self, input: &mut BytesMut, out: &mut Vec<u8>) -> Result<Option<Step>, Exception> {
        let method = match frame::take(input, self.settings.frame_max)? {
            None => return Ok(Some(Step::Read)),
            Some((0, Frame::Heartbeat)) => return Ok(None),
            Some((0, Frame::Method(method))) => method,
            Some(_) => {
                return Err(Exception::new(ReplyCode::UnexpectedFrame, "the connection is not open yet"));
            }
        };
        let id = method.id();
        self.take_method(method, out).map_err(|exception| exception.caused_by(id))
    }

    fn take_method(&mut self, method: Method, out: &mut Vec<u8>) -> Result<Option<Step>, Exception> {
        match (self.awaited, method) {
            (Awaited::StartOk, Method::ConnectionStartOk(start)) => {
                let credentials = credentials(&start, self.certificate_name.as_deref())?;
                self.settings.wants_cancel = has_capability(&start, "consumer_cancel_notify");
                self.settings.wants_blocked = has_capability(&start, "connection.blocked");
                self.mechanism = start.mechanism;
                self.awaited = Awaited::Verdict;
                Ok(Some(Step::Login(credentials)))
            }
            (Awaited::TuneOk, Method::ConnectionTuneOk(tune)) => {
                let ConnectionTuneOk { channel_max, frame_max, heartbeat: heartbeat_s } = tune;
                check_range("frame_max", frame_max, MIN_FRAME_MAX, OFFER.frame_max)?;
                check_range("channel_max", channel_max.into(), 1, OFFER.channel_max.into())?;
                self.settings = Settings { channel_max, frame_max, heartbeat_s, ..self.settings };
                self.awaited = Awaited::Open;
                Ok(None)
            }
            (Awaited::Open, Method::ConnectionOpen(open)) => {
                self.awaited = Awaited::Nothing;
                Ok(Some(Step::Open { virtual_host: open.virtual_host, settings: self.settings }))
            }
            (_, Method::ConnectionClose(_)) => {
                frame::put_method(out, 0, &ConnectionCloseOk {}.into());
                self.awaited = Awaited::Nothing;
                Ok(None)
            }
            (_, method) => {
                let why =
                    format_args!("unexpected method '{}' while the connection is opened", method.name());
                Err(Exception::new(ReplyCode::CommandInvalid, why))
            }
        }
    }
}

fn has_capability(start: &ConnectionStartOk, name: &str) -> bool {
    let Some(Value::Table(capabilities)) = start.client_properties.get("capabilities") else { return false };
    capabilities.get(name) == Some(Value::Bool(true))
}

fn credentials(start: &ConnectionStartOk, certificate_name: Option<&str>) -> Result<Credentials, Exception> {
    let mechanism = &*start.mechanism;
    let found = match mechanism {
        "PLAIN" => plain(&start.response),
        "AMQPLAIN" => amqplain(&start.response),
        "EXTERNAL" if certificate_name.is_some() => {
            certificate_name.map(|user| Credentials { user: user.into(), password: Vec::new() })
        }
        _ => {
            let why = format_args!("unknown authentication mechanism '{mechanism}'");
            return Err(Exception::new(ReplyCode::CommandInvalid, why));
        }
    };
    found.ok_or_else(|| {
        Exception::new(ReplyCode::SyntaxError, format!("the response for {mechanism} is invalid"))
    })
}

/// RFC 4616. A client may name the identity as which it acts, but only its own.
fn plain(response: &[u8]) -> Option<Credentials> {
    let parts: Vec<&[u8]> = response.split(|byte| *byte == 0).collect();
    let &[identity, user, password] = &parts[..] else { return None };
    let user = str::from_utf8(user).ok().filter(|_| identity.is_empty() || identity == user)?;
    Some(Credentials { user: user.into(), password: password.into() })
}

fn amqplain(response: &[u8]) -> Option<Credentials> {
    let table = Table::decode(response).ok()?;
    let Value::String(password) = table.get("PASSWORD")? else { return None };
    Some(Credentials { user: table.get("LOGIN")?.as_str()?.into(), password: password.into() })
}

/// On the wire, 0 means that there is no limit.
fn check_range(name: &str, value: u32, min: u32, max: u32) -> Result<(), Exception> {
    let why = match value {
        0 => format!("0 (no limit) is higher than the maximum allowed value ({max})"),
        _ if value > max => format!("{value} is higher than the maximum allowed value ({max})"),
        _ if value < min => format!("{value} is lower than the minimum allowed value ({min})"),
        _ => return Ok(()),
    };
    Err(Exception::new(ReplyCode::NotAllowed, format_args!("negotiated {name} = {why}")))
}
