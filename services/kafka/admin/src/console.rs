//! The files of the console's pages for topics.

use quorate_admin::console::File;

pub const FILES: &[File] = quorate_admin::console_files! {
    "../../../../web/console/":
    "kafka/models/search.js"
    "kafka/models/topics.js"
    "kafka/pages.js"
    "kafka/text.js"
    "kafka/views/forms.js"
    "kafka/views/topics.js";
};
