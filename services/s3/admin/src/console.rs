//! The files of the console's pages for the object store.

use quorate_admin::console::File;

pub const FILES: &[File] = quorate_admin::console_files! {
    "../../../../web/console/":
    "s3/models/lists.js"
    "s3/models/objects.js"
    "s3/models/versions.js"
    "s3/pages.js"
    "s3/presign.js"
    "s3/text.js"
    "s3/views/buckets.js"
    "s3/views/objects.js"
    "s3/views/repairs.js"
    "s3/views/versions.js";
};
