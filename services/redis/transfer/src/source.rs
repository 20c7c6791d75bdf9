//! The address of another server of Redis's protocol, and a blocking connection to it.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use quorate_client::ClientError;
use quorate_resp::{Frame, encode_request};
use quorate_tls::ClientSettings;
use quorate_tls::rustls::{ClientConnection, StreamOwned};

use crate::replies::{Info, Result, failure, text};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(60);
const BUFFER_BYTES: usize = 256 << 10;
const MAX_LINE_BYTES: u64 = 4096;

/// A server to copy from. It does not implement `Debug`, since it holds a password.
#[derive(Clone)]
pub struct Source {
    host: String,
    port: u16,
    /// The arguments of `AUTH`.
    credentials: Vec<Vec<u8>>,
    tls: Option<Arc<quorate_tls::Client>>,
}

impl Source {
    /// Parses `redis[s]://[[user]:password@]host[:port]`.
    ///
    /// # Errors
    /// Fails for any other text, which the error does not repeat, and if the authorities cannot be loaded.
    pub fn new(url: &str, trusted_ca_file: Option<PathBuf>) -> Result<Source> {
        let malformed = || {
            failure(
                "write the source as redis[s]://[user:password@]host:port, without a database: all are copied",
            )
        };
        let Some((scheme @ ("redis" | "rediss"), rest)) = url.split_once("://") else {
            return Err(malformed());
        };
        let (login, address) = rest.rsplit_once('@').unwrap_or(("", rest));
        let address = address.strip_suffix('/').unwrap_or(address);
        let (host, port) = match address.rsplit_once(':') {
            Some((host, port)) if !address.ends_with(']') => (host, port.parse().map_err(|_| malformed())?),
            _ => (address, 6379),
        };
        if host.is_empty() || host.contains(['/', '?']) {
            return Err(malformed());
        }
        let tls = match scheme {
            "rediss" => {
                Some(quorate_tls::Client::new(ClientSettings { trusted_ca_file, ..Default::default() }))
            }
            _ if trusted_ca_file.is_some() => return Err(failure("for TLS, write the source as rediss://")),
            _ => None,
        };
        let words = login.splitn(2, ':').skip_while(|word| word.is_empty());
        Ok(Source {
            host: host.trim_matches(['[', ']']).into(),
            port,
            credentials: words.map(|word| percent_decode_str(word).collect()).collect(),
            tls: tls.transpose().map_err(|error| failure(error.to_string()))?.map(Arc::new),
        })
    }

    pub fn has_login(&self) -> bool {
        !self.credentials.is_empty()
    }

    /// Returns another node of the same cluster, with the same login.
    pub(crate) fn at(&self, (host, port): (String, u16)) -> Source {
        Source { host, port, ..self.clone() }
    }

    pub(crate) fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    pub(crate) fn connect(&self) -> Result<Link> {
        let mut link = self.dial().map_err(broken)?;
        if !self.credentials.is_empty() {
            link.send(&[&[b"AUTH".to_vec()], &self.credentials[..]].concat())?;
            // Do not report the source's error text, which might contain the password.
            if matches!(link.receive()?, Frame::Error(_)) {
                return Err(failure("the source does not accept the user and password"));
            }
        }
        Ok(link)
    }

    fn dial(&self) -> io::Result<Link> {
        let mut socket = Err(io::ErrorKind::AddrNotAvailable.into());
        for address in (self.host.as_str(), self.port).to_socket_addrs()? {
            socket = socket.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
        }
        let socket = socket?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        let stream: Box<dyn Stream> = match &self.tls {
            None => Box::new(socket.try_clone()?),
            Some(tls) => {
                let name = self.host.clone().try_into().map_err(io::Error::other)?;
                let session = ClientConnection::new(tls.config(), name).map_err(io::Error::other)?;
                Box::new(StreamOwned::new(session, socket.try_clone()?))
            }
        };
        Ok(Link { stream: BufReader::with_capacity(BUFFER_BYTES, stream), socket })
    }
}

pub(crate) trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

pub(crate) struct Link {
    pub stream: BufReader<Box<dyn Stream>>,
    pub socket: TcpStream,
}

pub(crate) fn broken(error: impl std::fmt::Display) -> ClientError {
    failure(format!("the connection to the source has failed: {error}"))
}

impl Link {
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(bytes)?;
        self.stream.get_mut().flush()
    }

    pub fn send(&mut self, args: &[impl AsRef<[u8]>]) -> Result {
        let mut request = Vec::new();
        encode_request(args, &mut request);
        self.write(&request).map_err(broken)
    }

    pub fn receive(&mut self) -> Result<Frame> {
        let mut input = Vec::new();
        loop {
            let before = input.len();
            let more = self.stream.fill_buf().map_err(broken)?;
            if more.is_empty() {
                return Err(broken("it was closed"));
            }
            // Copy in growing steps, because most replies are much shorter than the buffer.
            input.extend_from_slice(&more[..more.len().min(before.max(512))]);
            if let Some((frame, len)) = Frame::parse(&input).map_err(broken)? {
                self.stream.consume(len.saturating_sub(before));
                return Ok(frame);
            }
            self.stream.consume(input.len() - before);
        }
    }

    /// Reads a line, and skips the empty ones with which a busy source keeps the connection alive.
    pub fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        while line.trim().is_empty() {
            line.clear();
            if (&mut self.stream).take(MAX_LINE_BYTES).read_line(&mut line).map_err(broken)? == 0 {
                return Err(broken("it was closed"));
            }
        }
        Ok(line.trim().into())
    }

    /// Returns the reply to a command, even if it is an error.
    pub fn attempt(&mut self, words: &[&str]) -> Result<Frame> {
        self.send(words)?;
        self.receive()
    }

    pub fn call(&mut self, words: &[&str]) -> Result<Frame> {
        match self.attempt(words)? {
            error @ Frame::Error(_) => {
                Err(failure(format!("the source refuses {}: {}", words[0], text(&error))))
            }
            reply => Ok(reply),
        }
    }

    pub fn info(&mut self) -> Result<Info> {
        Ok(Info(text(&self.call(&["INFO"])?)))
    }
}
