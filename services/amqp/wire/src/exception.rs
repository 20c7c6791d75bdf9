//! Errors as AMQP reports them: by closing a channel or the connection, with a reply code and a text.

use alloc::format;
use core::fmt::Display;

use crate::field::ShortString;
use crate::method::{ChannelClose, ConnectionClose, Method, MethodId};

macro_rules! reply_codes {
    ($($number:literal $Code:ident $name:literal $scope:ident,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ReplyCode {
            $($Code = $number,)*
        }

        impl ReplyCode {
            pub fn from_number(number: u16) -> Option<ReplyCode> {
                match number {
                    $($number => Some(ReplyCode::$Code),)*
                    _ => None,
                }
            }

            /// Returns the name with which RabbitMQ begins a reply text.
            pub fn name(self) -> &'static str {
                match self {
                    $(ReplyCode::$Code => $name,)*
                }
            }

            fn scope(self) -> Scope {
                match self {
                    $(ReplyCode::$Code => Scope::$scope,)*
                }
            }
        }
    };
}

#[derive(PartialEq)]
enum Scope {
    Channel,
    Connection,
}

reply_codes! {
    312 NoRoute "NO_ROUTE" Channel,
    320 ConnectionForced "CONNECTION_FORCED" Connection,
    403 AccessRefused "ACCESS_REFUSED" Channel,
    404 NotFound "NOT_FOUND" Channel,
    405 ResourceLocked "RESOURCE_LOCKED" Channel,
    406 PreconditionFailed "PRECONDITION_FAILED" Channel,
    501 FrameError "FRAME_ERROR" Connection,
    502 SyntaxError "SYNTAX_ERROR" Connection,
    503 CommandInvalid "COMMAND_INVALID" Connection,
    504 ChannelError "CHANNEL_ERROR" Connection,
    505 UnexpectedFrame "UNEXPECTED_FRAME" Connection,
    506 ResourceError "RESOURCE_ERROR" Connection,
    530 NotAllowed "NOT_ALLOWED" Connection,
    540 NotImplemented "NOT_IMPLEMENTED" Connection,
    541 InternalError "INTERNAL_ERROR" Connection,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exception {
    pub code: ReplyCode,
    pub text: ShortString,
    /// The method that has failed; the default if the cause is not a method.
    pub method: MethodId,
}

impl Exception {
    /// A text that is too long for the protocol ends with dots.
    pub fn new(code: ReplyCode, explanation: impl Display) -> Exception {
        let text = format!("{} - {explanation}", code.name());
        let abridged = || ShortString::truncated(&format!("{}...", &text[..text.floor_char_boundary(252)]));
        let text = ShortString::new(&text).unwrap_or_else(abridged);
        Exception { code, text, method: MethodId::default() }
    }

    pub fn caused_by(self, method: MethodId) -> Exception {
        Exception { method, ..self }
    }

    /// Returns true if this exception closes the whole connection when it occurs on `channel`.
    pub fn is_fatal(&self, channel: u16) -> bool {
        channel == 0 || self.code.scope() == Scope::Connection
    }

    pub fn channel_close(self) -> Method {
        let MethodId(class_id, method_id) = self.method;
        ChannelClose { reply_code: self.code as u16, reply_text: self.text, class_id, method_id }.into()
    }

    pub fn connection_close(self) -> Method {
        let MethodId(class_id, method_id) = self.method;
        ConnectionClose { reply_code: self.code as u16, reply_text: self.text, class_id, method_id }.into()
    }
}
