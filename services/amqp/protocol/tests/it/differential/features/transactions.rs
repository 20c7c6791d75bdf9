//! Transactions that RabbitMQ, too, applies whole.

use quorate_amqp_wire::Properties;
use quorate_amqp_wire::method::*;

use super::{Case, Script};
use crate::client::{ack, reject, to};

pub const CASES: &[Case] = &[
    ("commit and rollback", |s| {
        s.act(TxSelect {});
        s.publish("q0", &["forgotten"]);
        s.act(TxRollback {});
        s.publish("q0", &["1"]);
        s.act(TxSelect {});
        s.publish("q0", &["2"]);
        s.drain("q0");
        s.act(TxCommit {});
        s.act(TxCommit {});
        s.drain("q0");
    }),
    ("settlements in a transaction", |s| {
        hold_three(s);
        s.act(ack(1));
        s.act(TxRollback {});
        s.act(reject(1, false));
        s.act(reject(2, true));
        s.act(ack(3));
        s.drain_both();
        s.act(TxCommit {});
        close_and_drain(s);
    }),
    ("acknowledging all spares later deliveries", |s| {
        hold_three(s);
        s.act(BasicAck { delivery_tag: 0, multiple: true });
        s.take("q1");
        s.act(TxCommit {});
        close_and_drain(s);
    }),
    ("a closed channel forgets its transaction", |s| {
        hold_three(s);
        s.act(BasicAck { delivery_tag: 2, multiple: true });
        s.publish("q0", &["forgotten"]);
        close_and_drain(s);
        s.publish("q0", &["at once"]);
        s.drain("q0");
    }),
    ("a return waits for the commit", |s| {
        s.act(TxSelect {});
        s.publish_with(BasicPublish { mandatory: true, ..to("", "q2") }, &Properties::default(), "m");
        s.poll(0, 1, "q0");
        s.act(TxCommit {});
    }),
    ("rollback without a transaction", |s| s.act(TxRollback {})),
    ("confirms after transactions", |s| {
        s.act(TxSelect {});
        s.act(ConfirmSelect::default());
    }),
    ("transactions after confirms", |s| {
        s.act(ConfirmSelect::default());
        s.act(TxSelect {});
        s.act(ChannelCloseOk {});
        s.act(ChannelOpen::default());
        s.publish("q0", &["at once"]);
        s.drain("q0");
    }),
];

fn hold_three(s: &mut Script) {
    s.declare_source(&[]);
    s.publish("q1", &["1", "2", "3", "4"]);
    (0..3).for_each(|_| s.take("q1"));
    s.act(TxSelect {});
}

fn close_and_drain(s: &mut Script) {
    s.act(ChannelClose::default());
    s.act(ChannelOpen::default());
    s.drain_both();
}
