//! The files of the console's pages for virtual hosts and queues.

use quorate_admin::console::File;

pub const FILES: &[File] = quorate_admin::console_files! {
    "../../../../web/console/":
    "amqp/models/hosts.js"
    "amqp/models/queue.js"
    "amqp/pages.js"
    "amqp/text.js"
    "amqp/views/forms.js"
    "amqp/views/hosts.js"
    "amqp/views/queues.js";
};
