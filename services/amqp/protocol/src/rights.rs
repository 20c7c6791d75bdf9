//! What a connection may do. The member checks each action before it proposes it.
//!
//! | privilege on the virtual host | allows |
//! |---|---|
//! | `Read` | consuming, acknowledging, and passive declarations |
//! | `Write` | also publishing, declaring, binding and unbinding |
//! | `Admin` | also purging and deleting |

use alloc::string::String;

use quorate_amqp_wire::method::{BasicPublish, ExchangeDeclare, QueueDeclare};
use quorate_amqp_wire::{Exception, Method, MethodId, ReplyCode};
use quorate_kv::application::Privilege;
use quorate_queues::Action;

#[derive(Clone, Debug)]
pub struct Rights {
    /// The name with which the client has logged in.
    pub user: String,
    pub privilege: Privilege,
}

impl Rights {
    /// # Errors
    /// Fails if the action needs a higher privilege, or is a message in another user's name.
    pub fn check(&self, action: &Action) -> Result<(), Exception> {
        match action {
            Action::Method { method, .. } => self.require(needed_for(method), method.name(), method.id()),
            Action::Publish { message, .. } => {
                self.require(Privilege::Write, "basic.publish", BasicPublish::ID)?;
                let claimed = message.properties.user_id().filter(|claimed| *claimed != self.user.as_bytes());
                claimed.map_or(Ok(()), |claimed| Err(self.impersonation(&String::from_utf8_lossy(claimed))))
            }
            _ => Ok(()),
        }
    }

    fn require(&self, needed: Privilege, name: &str, id: MethodId) -> Result<(), Exception> {
        if self.privilege >= needed {
            return Ok(());
        }
        let why = format_args!(
            "'{name}' refused for user '{}': it needs the privilege '{}' on the virtual host",
            self.user,
            needed.name()
        );
        Err(Exception::new(ReplyCode::AccessRefused, why).caused_by(id))
    }

    fn impersonation(&self, claimed: &str) -> Exception {
        let why =
            format_args!("user_id property set to '{claimed}' but authenticated user was '{}'", self.user);
        Exception::new(ReplyCode::PreconditionFailed, why).caused_by(BasicPublish::ID)
    }
}

fn needed_for(method: &Method) -> Privilege {
    match method {
        Method::QueuePurge(_) | Method::QueueDelete(_) | Method::ExchangeDelete(_) => Privilege::Admin,
        Method::QueueDeclare(QueueDeclare { passive: false, .. })
        | Method::ExchangeDeclare(ExchangeDeclare { passive: false, .. })
        | Method::QueueBind(_)
        | Method::QueueUnbind(_)
        | Method::ExchangeBind(_)
        | Method::ExchangeUnbind(_) => Privilege::Write,
        _ => Privilege::Read,
    }
}
