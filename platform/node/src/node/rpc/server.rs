//! Answers the calls of other members.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use quorate_protocol::codec::Reader;
use quorate_wire::{FrameDecoder, Kind};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::frames::{self, Frame, Incoming};
use super::{Answer, Interface, MAX_BULK, MAX_SMALL, Rpc};
use crate::node::Task;
use crate::node::peers::tunnel::{Purpose, Tunnel};

/// A request that has been decoded, but whose handler has not run yet.
pub(super) struct Accepted {
    is_bulk: bool,
    runtime: Handle,
    reply: Task<'static, io::Result<Frame>>,
}

/// Decodes a request, given its token (request id) and its bytes. Returns `None` if the request belongs to
/// another interface.
type Handler = Box<dyn Fn(u64, &Bytes) -> Option<Accepted> + Send + Sync>;

pub(super) type Handlers = RwLock<Vec<Handler>>;

impl Rpc {
    /// Answers the requests of an interface, each in a task of `runtime`. A request goes to the first
    /// registered interface that can decode it.
    pub fn serve<I: Interface, F>(
        &self,
        runtime: &Handle,
        answer: impl Fn(I::Request) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Answer<I>> + Send + 'static,
    {
        let runtime = runtime.clone();
        self.handlers.write().push(Box::new(move |token, bytes| {
            let bytes = bytes.starts_with(I::PREFIX).then(|| bytes.slice(I::PREFIX.len()..))?;
            let request: I::Request = Reader::whole(bytes).ok()?;
            let is_bulk = I::is_bulk(&request);
            let answer = answer(request);
            let reply = async move { frames::encode(Kind::Response, token, &[], &answer.await) };
            Some(Accepted { is_bulk, runtime: runtime.clone(), reply: Box::pin(reply) })
        }));
    }

    /// Accepts the tunnels that other members open, and reads their first requests in `runtime`.
    pub fn open(&self, runtime: &Handle) {
        let handlers = Arc::clone(&self.handlers);
        let runtime = runtime.clone();
        let take = move |tunnel| drop(runtime.spawn(serve(Arc::clone(&handlers), tunnel)));
        self.peers.set_tunnels(Purpose::Rpc, Some(Box::new(take)));
    }

    /// Accepts no more tunnels, and drops the handlers, which hold references to their services.
    pub fn close(&self) {
        self.peers.set_tunnels(Purpose::Rpc, None);
        let handlers = std::mem::take(&mut *self.handlers.write());
        drop(handlers);
    }
}

/// Answers the requests on a tunnel that another member has opened, until it ends. The tunnel moves to the
/// runtime of its interface, so that no request waits for the threads of another, which may have a low
/// priority.
async fn serve(handlers: Arc<Handlers>, tunnel: Tunnel) -> io::Result<()> {
    let mut decoder = FrameDecoder::default();
    let (request, tunnel) = frames::read_first(tunnel, &mut decoder).await?;
    let first = accept(&handlers, request)?;
    let runtime = first.runtime.clone();
    let served = async move {
        let (incoming, outgoing) = frames::split(tunnel, decoder)?;
        let (queue, queued) = mpsc::channel(MAX_SMALL);
        tokio::try_join!(outgoing.send_all(queued), take_requests(&handlers, first, incoming, queue))
    };
    runtime.spawn(async move {
        let ended = served.await;
        tracing::debug!("a tunnel for calls ends: {ended:?}");
    });
    Ok(())
}

fn accept(handlers: &Handlers, (token, request): (u64, Bytes)) -> io::Result<Accepted> {
    let accepted = handlers.read().iter().find_map(|handler| handler(token, &request));
    accepted.ok_or_else(|| io::Error::other("the request is unknown"))
}

async fn take_requests(
    handlers: &Handlers,
    mut next: Accepted,
    mut incoming: Incoming,
    queue: mpsc::Sender<(Frame, OwnedSemaphorePermit)>,
) -> io::Result<()> {
    let turns = Arc::new(Semaphore::new(MAX_SMALL));
    loop {
        let Accepted { is_bulk, runtime, reply } = next;
        let weight = if is_bulk { MAX_SMALL / MAX_BULK } else { 1 };
        let turn = Arc::clone(&turns).acquire_many_owned(weight as u32).await.map_err(io::Error::other)?;
        let queue = queue.clone();
        runtime.spawn(async move {
            if let Ok(frame) = reply.await {
                _ = queue.send((frame, turn)).await;
            }
        });
        next = accept(handlers, incoming.next().await?)?;
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::net::UnixStream;
    use std::time::Duration;

    use tokio::runtime::Runtime;

    use super::*;
    use crate::node::peers::any_group::peers;

    struct Echo;

    impl Interface for Echo {
        const PREFIX: &'static [u8] = b"\0echo";

        type Request = u64;
        type Response = u64;
        type Error = u64;
    }

    #[test]
    fn a_tunnel_needs_only_the_runtime_of_its_interface() {
        let [accepting, serving] = [(); 2].map(|()| Runtime::new().expect("a runtime"));
        let rpc = Rpc::new(&peers(1), Duration::ZERO);
        rpc.serve::<Echo, _>(serving.handle(), |number| async move { Ok(number) });
        let (mut caller, called) = UnixStream::pair().expect("sockets");
        called.set_nonblocking(true).expect("a socket");
        accepting.spawn(serve(Arc::clone(&rpc.handlers), Tunnel::Unix(called)));
        let mut call = |number: u64| {
            let request = frames::encode(Kind::Request, number, Echo::PREFIX, &number).expect("a frame");
            let expected = frames::encode(Kind::Response, number, &[], &Answer::<Echo>::Ok(number));
            let expected = expected.expect("a frame").concat();
            let mut reply = vec![0; expected.len()];
            caller
                .write_all(&request.concat())
                .and_then(|()| caller.read_exact(&mut reply))
                .expect("a reply");
            assert_eq!(reply, expected);
        };
        call(1);
        drop(accepting);
        call(2);
    }
}
