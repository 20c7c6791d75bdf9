//! The files of the console's pages for caches.

use quorate_admin::console::File;

pub const FILES: &[File] = quorate_admin::console_files! {
    "../../../../web/console/":
    "redis/models/caches.js"
    "redis/models/changes.js"
    "redis/pages.js"
    "redis/resp.js"
    "redis/text.js"
    "redis/views/caches.js"
    "redis/views/forms.js";
};
