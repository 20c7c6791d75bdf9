//! Connections that report why a server refuses them.
//!
//! A server that rejects a client sends the reason and closes the connection. TLS 1.3 checks the client's
//! certificate only after the client considers the handshake done, so the client may already be sending
//! requests when the refusal arrives. Whether a write fails first or the refusal is read first is a race. Two
//! layers remove that race:
//!
//! | layer | place | effect |
//! |---|---|---|
//! | [`ReadToEnd`] | under TLS | writes do not fail once the server has closed; the server's last message is read first |
//! | [`Greeted`] | above TLS | reports the server's first bytes: only these bytes prove that the server has accepted the client |

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

/// A bidirectional byte stream over any transport.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A socket that reports a closed connection only to the reader, after all data that has arrived. Writes to a
/// closed connection are dropped.
pub(crate) struct ReadToEnd<S>(pub(crate) S);

impl<S: AsyncRead + Unpin> AsyncRead for ReadToEnd<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match ready!(Pin::new(&mut self.0).poll_read(cx, buf)) {
            // Treat a reset like a normal end of the stream. When a server closes, the client sees a reset or
            // a normal end depending only on what data was in flight.
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => Poll::Ready(Ok(())),
            result => Poll::Ready(result),
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadToEnd<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match ready!(Pin::new(&mut self.0).poll_write(cx, bytes)) {
            Err(error)
                if matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) =>
            {
                Poll::Ready(Ok(bytes.len()))
            }
            result => Poll::Ready(result),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// The type of the frame that ends an HTTP/2 connection.
const GOAWAY: u8 = 7;

/// The classification of the first bytes that a server sends.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Greeting {
    Http2,
    /// An immediate HTTP/2 GOAWAY, with this reason.
    Refusal(String),
    /// The server has answered with a TLS record, although this client connected without TLS.
    Tls,
    Other,
    /// The connection has ended, with this error if there was one.
    End(Option<String>),
}

impl Greeting {
    fn of(read: &io::Result<()>, bytes: &[u8]) -> Greeting {
        match (read, bytes) {
            (Err(error), _) => Greeting::End(Some(error.to_string())),
            (Ok(()), []) => Greeting::End(None),
            // HTTP/2 begins with a SETTINGS frame. Every frame begins with its length in three bytes, and a
            // SETTINGS frame is short, so the first byte is 0.
            (Ok(()), [0, ..]) => refusal(bytes).map_or(Greeting::Http2, Greeting::Refusal),
            (Ok(()), [0x14..=0x17, ..]) => Greeting::Tls,
            (Ok(()), _) => Greeting::Other,
        }
    }
}

/// Looks for a GOAWAY frame among the first frames, and returns the reason that it gives.
fn refusal(mut bytes: &[u8]) -> Option<String> {
    while let [a, b, c, kind, _, _, _, _, _, rest @ ..] = bytes {
        let length = u32::from_be_bytes([0, *a, *b, *c]) as usize;
        let (payload, after) = rest.split_at_checked(length)?;
        if *kind == GOAWAY {
            // In a GOAWAY payload, the reason follows 8 bytes: the last stream id and the error code.
            return payload.get(8..).map(|reason| String::from_utf8_lossy(reason).into_owned());
        }
        bytes = after;
    }
    None
}

/// Wraps a connection, classifies the first bytes that the server sends, and passes that `Greeting` to
/// `report`.
pub(crate) struct Greeted<S> {
    stream: S,
    report: Option<oneshot::Sender<Greeting>>,
}

impl<S> Greeted<S> {
    pub(crate) fn new(stream: S, report: Option<oneshot::Sender<Greeting>>) -> Greeted<S> {
        Greeted { stream, report }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Greeted<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buf));
        if let Some(report) = self.report.take() {
            let _ = report.send(Greeting::of(&read, &buf.filled()[before..]));
        }
        Poll::Ready(read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Greeted<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// The server answers and closes. Its kernel resets the connection when more data arrives, so the next
    /// write would fail; the answer must be read nevertheless.
    #[tokio::test]
    async fn the_last_words_are_read_however_much_was_written() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let socket = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("connected");
        let (report, greeting) = oneshot::channel();
        let mut client = Greeted::new(ReadToEnd(socket), Some(report));
        let (mut server, _) = listener.accept().await.expect("accepted");
        server.write_all(b"\x15refused").await.expect("written");
        drop(server);
        for _ in 0..50 {
            client.write_all(b"request").await.expect("no failure");
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        let mut said = Vec::new();
        client.read_to_end(&mut said).await.expect("an end");
        assert_eq!((said.as_slice(), greeting.await), (&b"\x15refused"[..], Ok(Greeting::Tls)));
    }

    #[test]
    fn greetings_are_told_apart() {
        for (bytes, greeting) in [
            (&b"\0\0\x06\x04\0"[..], Greeting::Http2),
            (
                b"\0\0\0\x04\0\0\0\0\0\0\0\x0a\x07\0\0\0\0\0\0\0\0\0\0\0\0\x0cno",
                Greeting::Refusal("no".into()),
            ),
            (b"\x15\x03\x03\0\x02", Greeting::Tls),
            (b"HTTP/1.1 400", Greeting::Other),
            (b"", Greeting::End(None)),
        ] {
            assert_eq!(Greeting::of(&Ok(()), bytes), greeting);
        }
        let error = Err(io::Error::other("x"));
        assert_eq!(Greeting::of(&error, b""), Greeting::End(Some("x".into())));
    }
}
