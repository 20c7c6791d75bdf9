//! The bytes of an AMQP client, from its handshake to a virtual host and back. The server's output must be
//! well-formed, and the virtual host must equal what a restart makes of its store.

use bytes::BytesMut;
use quorate_amqp::{Connection, Handshake, Identity, Multiplexer, Step};
use quorate_amqp_wire::frame::{self, PROTOCOL_HEADER};
use quorate_amqp_wire::method::*;
use quorate_amqp_wire::{Method, Properties, ShortString, Table, Value};
use quorate_group::{Context, Kind, Now, Replicated};
use quorate_kv::{MemoryStorage, State};
use quorate_protocol::NodeId;
use quorate_queues::{VirtualHost, VirtualHostKind};

const MEMBER: NodeId = NodeId(1);
const FRAME_MAX: u32 = 4096;

pub fn run(data: &[u8]) {
    let mut input = BytesMut::from(data);
    let mut out = Vec::new();
    let mut handshake = Handshake::new(Identity::default());
    loop {
        match handshake.receive(&mut input, &mut out) {
            Step::Login(_) => handshake.accept_login(&mut out),
            Step::Open { settings, .. } => break serve(Connection::new(settings, 0), input, &mut out),
            Step::Read | Step::Close => return,
        }
    }
    let mut out = BytesMut::from(&out[..]);
    while frame::take(&mut out, u32::MAX).expect("the output is well-formed").is_some() {}
    assert!(out.is_empty());
}

fn restore(storage: MemoryStorage) -> VirtualHost<MemoryStorage> {
    VirtualHost::restore(State::restore(storage)).expect("a checkpoint can be restored")
}

fn serve(mut connection: Connection, mut input: BytesMut, out: &mut Vec<u8>) {
    let mut state = restore(MemoryStorage::new());
    let mut kind = VirtualHostKind::new(ShortString::default(), MEMBER, 1);
    let mut multiplexer = Multiplexer::new(MEMBER, 0, state.feeds(), 1);
    let number = multiplexer.add_connection();
    for index in 1..100 {
        connection.receive(&mut input);
        connection.write(out, |id| Some(state.message(id).expect("a message stays until it is written")));
        connection.on_flushed();
        multiplexer.submit(number, connection.take_actions());
        let mut context = Context {
            now: Now::default(),
            is_leader: false,
            is_established: false,
            proposals: vec![],
            outputs: vec![],
        };
        for entry in multiplexer.poll() {
            let entry =
                VirtualHostKind::<MemoryStorage>::decode(entry, u32::MAX).expect("an entry can be decoded");
            kind.apply(&mut state, index, entry, &mut context);
        }
        state.store_mut().apply_noop(index, (1, 1));
        let events =
            Vec::from_iter(context.outputs.into_iter().filter_map(|output| multiplexer.on_output(output)));
        if events.is_empty() && index > 1 {
            break;
        }
        events.into_iter().for_each(|(_, event)| connection.on_event(event));
    }
    assert!(restore(state.store().storage().clone()) == state);
}

/// Each seed builds a small topology with a consumer and messages, and then sends one more method.
pub fn seeds() -> Vec<Vec<u8>> {
    let short = ShortString::truncated;
    let nested: Table = [("n", Value::I32(1))].into_iter().collect();
    let arguments: Table =
        [("x-match", "any".into()), ("t", Value::Table(nested.fields()))].into_iter().collect();
    let login =
        ConnectionStartOk { mechanism: short("PLAIN"), response: "\0u\0p".into(), ..Default::default() };
    let start: [(u16, Method); 10] = [
        (0, login.into()),
        (0, ConnectionTuneOk { channel_max: 3, frame_max: FRAME_MAX, heartbeat: 1 }.into()),
        (0, ConnectionOpen::default().into()),
        (1, ChannelOpen::default().into()),
        (1, ConfirmSelect::default().into()),
        (1, BasicQos { prefetch_count: 1, ..Default::default() }.into()),
        (1, QueueDeclare { queue: short("q"), auto_delete: true, ..Default::default() }.into()),
        (1, ExchangeDeclare { exchange: short("x"), kind: short("topic"), ..Default::default() }.into()),
        (
            1,
            QueueBind {
                exchange: short("x"),
                routing_key: short("#.*"),
                arguments: arguments.clone(),
                ..Default::default()
            }
            .into(),
        ),
        (1, BasicConsume::default().into()),
    ];
    let mut prefix = PROTOCOL_HEADER.to_vec();
    start.iter().for_each(|(channel, method)| frame::put_method(&mut prefix, *channel, method));
    for _ in 0..2 {
        let publish = BasicPublish { exchange: short("x"), routing_key: short("a.b"), ..Default::default() };
        frame::put_method(&mut prefix, 1, &publish.into());
        frame::put_content(
            &mut prefix,
            1,
            &Properties::default().with_headers(&arguments),
            b"body",
            FRAME_MAX,
        );
    }
    let seed = |method: Method| {
        let mut seed = prefix.clone();
        frame::put_method(&mut seed, 1, &method);
        seed
    };
    Method::all().into_iter().map(seed).collect()
}
