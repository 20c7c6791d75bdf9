//! A queue for one task, which is woken only if it is not running anyway.

use std::task::{Context, Waker};

use parking_lot::Mutex;

pub struct Mailbox<T>(Mutex<(Vec<T>, Option<Waker>)>);

impl<T> Default for Mailbox<T> {
    fn default() -> Self {
        Mailbox(Mutex::default())
    }
}

impl<T> Mailbox<T> {
    pub fn post(&self, mail: T) {
        let mut inner = self.0.lock();
        inner.0.push(mail);
        if let Some(waker) = inner.1.take() {
            drop(inner);
            waker.wake();
        }
    }

    pub fn len(&self) -> usize {
        self.0.lock().0.len()
    }

    /// Moves all mail to `taken`. Further mail wakes nobody until the task [parks](Self::park).
    pub fn take(&self, taken: &mut Vec<T>) {
        let (mail, waker) = &mut *self.0.lock();
        *waker = None;
        taken.append(mail);
    }

    /// Makes the next mail wake the task. Returns false if there is mail already.
    pub fn park(&self, context: &Context<'_>) -> bool {
        let (mail, waker) = &mut *self.0.lock();
        *waker = Some(context.waker().clone());
        mail.is_empty()
    }
}
