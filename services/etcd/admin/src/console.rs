//! The files of the console's pages for keyspaces.

use quorate_admin::console::File;

pub const FILES: &[File] = quorate_admin::console_files! {
    "../../../../web/console/":
    "etcd/models/follow.js"
    "etcd/models/keys.js"
    "etcd/models/lists.js"
    "etcd/models/live.js"
    "etcd/models/record.js"
    "etcd/models/tree.js"
    "etcd/pages.js"
    "etcd/text.js"
    "etcd/views/keys.js"
    "etcd/views/keyspaces.js"
    "etcd/views/leases.js"
    "etcd/views/live.js"
    "etcd/views/record.js"
    "etcd/views/users.js";
};
