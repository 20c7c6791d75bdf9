//! The methods of AMQP 0-9-1 and of RabbitMQ's extensions, as one table. Arguments have the names of the
//! specification. Those named `reserved` are ignored.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::field::{Field, Reader, ShortString, SyntaxError, Writer};
use crate::table::Table;

/// The number of a class, and that of a method within it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MethodId(pub u16, pub u16);

/// The class of messages, and of the methods that carry them.
pub const BASIC_CLASS: u16 = 60;

/// The class of the methods that use channel 0.
pub const CONNECTION_CLASS: u16 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MethodError {
    Unknown(MethodId),
    /// The id is the default if the payload is too short to have one.
    Malformed(MethodId, SyntaxError),
}

macro_rules! methods {
    ($($class:literal $number:literal $name:literal $Method:ident { $($field:ident: $Type:ty),* $(,)? })*) => {
        $(
            #[derive(Clone, Debug, Default, PartialEq, Eq)]
            pub struct $Method {
                $(pub $field: $Type,)*
            }

            impl $Method {
                pub const ID: MethodId = MethodId($class, $number);
            }

            impl From<$Method> for Method {
                fn from(method: $Method) -> Method {
                    Method::$Method(method)
                }
            }
        )*

        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Method {
            $($Method($Method),)*
        }

        impl Method {
            /// Returns every method, with the defaults of its arguments.
            pub fn all() -> Vec<Method> {
                alloc::vec![$($Method::default().into(),)*]
            }

            pub fn id(&self) -> MethodId {
                match self {
                    $(Method::$Method(_) => $Method::ID,)*
                }
            }

            /// Returns the name that RabbitMQ's messages use, such as `queue.declare_ok`.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Method::$Method(_) => $name,)*
                }
            }

            /// Returns the size of the strings and tables among the arguments.
            pub fn variable_bytes(&self) -> usize {
                match self {
                    $(Method::$Method($Method { $($field),* }) => 0 $(+ $field.variable_bytes())*,)*
                }
            }

            fn read_arguments(id: MethodId, input: &mut Reader) -> Result<Option<Method>, SyntaxError> {
                Ok(Some(match id {
                    $($Method::ID => $Method { $($field: Field::read(input)?),* }.into(),)*
                    _ => return Ok(None),
                }))
            }

            fn write_arguments(&self, out: &mut Writer) {
                match self {
                    $(Method::$Method($Method { $($field),* }) => { $($field.write(out);)* })*
                }
            }
        }
    };
}

impl Method {
    /// Decodes the payload of a method frame.
    ///
    /// # Errors
    /// Fails if the method is unknown, or the payload is not exactly its arguments.
    pub fn decode(payload: &[u8]) -> Result<Method, MethodError> {
        let mut input = Reader::new(payload);
        let id = u16::read(&mut input).and_then(|class| Ok(MethodId(class, u16::read(&mut input)?)));
        let id = id.map_err(|why| MethodError::Malformed(MethodId::default(), why))?;
        let malformed = |why| MethodError::Malformed(id, why);
        let method = Method::read_arguments(id, &mut input).map_err(malformed)?;
        let method = method.ok_or(MethodError::Unknown(id))?;
        input.finish().map_err(malformed)?;
        Ok(method)
    }

    /// Appends the payload of a method frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut out = Writer::new(out);
        let MethodId(class, number) = self.id();
        class.write(&mut out);
        number.write(&mut out);
        self.write_arguments(&mut out);
    }

    /// Returns true if a message follows this method.
    pub fn has_content(&self) -> bool {
        matches!(self.id(), BasicPublish::ID | BasicReturn::ID | BasicDeliver::ID | BasicGetOk::ID)
    }
}

methods! {
    10 10 "connection.start" ConnectionStart {
        version_major: u8, version_minor: u8, server_properties: Table, mechanisms: Bytes, locales: Bytes,
    }
    10 11 "connection.start_ok" ConnectionStartOk {
        client_properties: Table, mechanism: ShortString, response: Bytes, locale: ShortString,
    }
    10 20 "connection.secure" ConnectionSecure { challenge: Bytes }
    10 21 "connection.secure_ok" ConnectionSecureOk { response: Bytes }
    10 30 "connection.tune" ConnectionTune { channel_max: u16, frame_max: u32, heartbeat: u16 }
    10 31 "connection.tune_ok" ConnectionTuneOk { channel_max: u16, frame_max: u32, heartbeat: u16 }
    10 40 "connection.open" ConnectionOpen {
        virtual_host: ShortString, reserved_1: ShortString, reserved_2: bool,
    }
    10 41 "connection.open_ok" ConnectionOpenOk { reserved: ShortString }
    10 50 "connection.close" ConnectionClose {
        reply_code: u16, reply_text: ShortString, class_id: u16, method_id: u16,
    }
    10 51 "connection.close_ok" ConnectionCloseOk {}
    10 60 "connection.blocked" ConnectionBlocked { reason: ShortString }
    10 61 "connection.unblocked" ConnectionUnblocked {}
    10 70 "connection.update_secret" ConnectionUpdateSecret { new_secret: Bytes, reason: ShortString }
    10 71 "connection.update_secret_ok" ConnectionUpdateSecretOk {}

    20 10 "channel.open" ChannelOpen { reserved: ShortString }
    20 11 "channel.open_ok" ChannelOpenOk { reserved: Bytes }
    20 20 "channel.flow" ChannelFlow { active: bool }
    20 21 "channel.flow_ok" ChannelFlowOk { active: bool }
    20 40 "channel.close" ChannelClose {
        reply_code: u16, reply_text: ShortString, class_id: u16, method_id: u16,
    }
    20 41 "channel.close_ok" ChannelCloseOk {}

    30 10 "access.request" AccessRequest {
        realm: ShortString, exclusive: bool, passive: bool, active: bool, write: bool, read: bool,
    }
    30 11 "access.request_ok" AccessRequestOk { ticket: u16 }

    40 10 "exchange.declare" ExchangeDeclare {
        reserved: u16, exchange: ShortString, kind: ShortString,
        passive: bool, durable: bool, auto_delete: bool, internal: bool, no_wait: bool, arguments: Table,
    }
    40 11 "exchange.declare_ok" ExchangeDeclareOk {}
    40 20 "exchange.delete" ExchangeDelete {
        reserved: u16, exchange: ShortString, if_unused: bool, no_wait: bool,
    }
    40 21 "exchange.delete_ok" ExchangeDeleteOk {}
    40 30 "exchange.bind" ExchangeBind {
        reserved: u16, destination: ShortString, source: ShortString, routing_key: ShortString,
        no_wait: bool, arguments: Table,
    }
    40 31 "exchange.bind_ok" ExchangeBindOk {}
    40 40 "exchange.unbind" ExchangeUnbind {
        reserved: u16, destination: ShortString, source: ShortString, routing_key: ShortString,
        no_wait: bool, arguments: Table,
    }
    40 51 "exchange.unbind_ok" ExchangeUnbindOk {}

    50 10 "queue.declare" QueueDeclare {
        reserved: u16, queue: ShortString,
        passive: bool, durable: bool, exclusive: bool, auto_delete: bool, no_wait: bool, arguments: Table,
    }
    50 11 "queue.declare_ok" QueueDeclareOk { queue: ShortString, message_count: u32, consumer_count: u32 }
    50 20 "queue.bind" QueueBind {
        reserved: u16, queue: ShortString, exchange: ShortString, routing_key: ShortString,
        no_wait: bool, arguments: Table,
    }
    50 21 "queue.bind_ok" QueueBindOk {}
    50 30 "queue.purge" QueuePurge { reserved: u16, queue: ShortString, no_wait: bool }
    50 31 "queue.purge_ok" QueuePurgeOk { message_count: u32 }
    50 40 "queue.delete" QueueDelete {
        reserved: u16, queue: ShortString, if_unused: bool, if_empty: bool, no_wait: bool,
    }
    50 41 "queue.delete_ok" QueueDeleteOk { message_count: u32 }
    50 50 "queue.unbind" QueueUnbind {
        reserved: u16, queue: ShortString, exchange: ShortString, routing_key: ShortString, arguments: Table,
    }
    50 51 "queue.unbind_ok" QueueUnbindOk {}

    60 10 "basic.qos" BasicQos { prefetch_size: u32, prefetch_count: u16, global: bool }
    60 11 "basic.qos_ok" BasicQosOk {}
    60 20 "basic.consume" BasicConsume {
        reserved: u16, queue: ShortString, consumer_tag: ShortString,
        no_local: bool, no_ack: bool, exclusive: bool, no_wait: bool, arguments: Table,
    }
    60 21 "basic.consume_ok" BasicConsumeOk { consumer_tag: ShortString }
    60 30 "basic.cancel" BasicCancel { consumer_tag: ShortString, no_wait: bool }
    60 31 "basic.cancel_ok" BasicCancelOk { consumer_tag: ShortString }
    60 40 "basic.publish" BasicPublish {
        reserved: u16, exchange: ShortString, routing_key: ShortString, mandatory: bool, immediate: bool,
    }
    60 50 "basic.return" BasicReturn {
        reply_code: u16, reply_text: ShortString, exchange: ShortString, routing_key: ShortString,
    }
    60 60 "basic.deliver" BasicDeliver {
        consumer_tag: ShortString, delivery_tag: u64, redelivered: bool,
        exchange: ShortString, routing_key: ShortString,
    }
    60 70 "basic.get" BasicGet { reserved: u16, queue: ShortString, no_ack: bool }
    60 71 "basic.get_ok" BasicGetOk {
        delivery_tag: u64, redelivered: bool, exchange: ShortString, routing_key: ShortString,
        message_count: u32,
    }
    60 72 "basic.get_empty" BasicGetEmpty { reserved: ShortString }
    60 80 "basic.ack" BasicAck { delivery_tag: u64, multiple: bool }
    60 90 "basic.reject" BasicReject { delivery_tag: u64, requeue: bool }
    60 100 "basic.recover_async" BasicRecoverAsync { requeue: bool }
    60 110 "basic.recover" BasicRecover { requeue: bool }
    60 111 "basic.recover_ok" BasicRecoverOk {}
    60 120 "basic.nack" BasicNack { delivery_tag: u64, multiple: bool, requeue: bool }

    85 10 "confirm.select" ConfirmSelect { no_wait: bool }
    85 11 "confirm.select_ok" ConfirmSelectOk {}

    90 10 "tx.select" TxSelect {}
    90 11 "tx.select_ok" TxSelectOk {}
    90 20 "tx.commit" TxCommit {}
    90 21 "tx.commit_ok" TxCommitOk {}
    90 30 "tx.rollback" TxRollback {}
    90 31 "tx.rollback_ok" TxRollbackOk {}
}
