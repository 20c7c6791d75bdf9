//! The order in which the commands of a member's connections enter its feed.

use quorate_amqp::Multiplexer;
use quorate_feed::{Entry, Feeds, Outcome};
use quorate_protocol::NodeId;
use quorate_protocol::codec::Reader;
use quorate_queues::{Action, Command, Message, Output};

const CONNECT: Action = Action::Connect { wants_cancel: false };

/// Applies entries until none is left. Returns their commands, except publishes.
fn commit_all(multiplexer: &mut Multiplexer, feeds: &mut Feeds) -> Vec<(u64, Action)> {
    let mut executed = Vec::new();
    while let entries @ [_, ..] = &multiplexer.poll()[..] {
        for entry in entries {
            let (feed, outcome) =
                feeds.apply(Reader::whole::<Entry<Command>>(entry.clone()).unwrap()).unwrap();
            multiplexer.on_output(Output::Feed(feed));
            if let Outcome::Execute(commands) = outcome {
                executed.extend(commands.into_iter().map(|it| (it.connection, it.action)));
            }
        }
    }
    executed.retain(|(_, action)| !matches!(action, Action::Publish { .. }));
    executed
}

#[test]
fn an_open_connection_passes_a_backlog_but_a_new_one_does_not() {
    let mut feeds = Feeds::default();
    let mut multiplexer = Multiplexer::new(NodeId(1), 1, &feeds, 10);
    let [former, modest, reconnected] = [(); 3].map(|()| multiplexer.add_connection());
    [former, modest].into_iter().for_each(|key| multiplexer.submit(key, [CONNECT]));
    commit_all(&mut multiplexer, &mut feeds);

    let message = Message { body: vec![0; 100_000].into(), ..Message::default() };
    multiplexer.submit(former, vec![Action::Publish { channel: 1, is_mandatory: false, message }; 30]);
    multiplexer.remove_connection(former);
    multiplexer.submit(reconnected, [CONNECT]);
    let credit = Action::Credit { deliveries: 1 };
    multiplexer.submit(modest, [credit.clone()]);
    assert_eq!(
        commit_all(&mut multiplexer, &mut feeds),
        [(2, credit), (1, Action::Disconnect), (3, CONNECT)]
    );
}
