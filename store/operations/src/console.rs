//! The files of the console that belong to no service.

use quorate_admin::console::File;

pub const FILES: &[File] = quorate_admin::console_files! {
    "../../../web/style/": "base.css";
    "../../../web/console/":
    "api.js"
    "bytes.js"
    "console.css"
    "dom.js"
    "findings.js"
    "icon.svg"
    "index.html"
    "main.js"
    "metrics.js"
    "models/action.js"
    "models/cluster.js"
    "models/history.js"
    "models/lists.js"
    "models/placement.js"
    "models/scope.js"
    "models/session.js"
    "operations/applications.js"
    "operations/events.js"
    "operations/links.js"
    "operations/map.js"
    "operations/pages.js"
    "operations/text.js"
    "operations/trash.js"
    "ranges.js"
    "route.js"
    "sizes.js"
    "stored.js"
    "text/causes.js"
    "text/en.js"
    "text/zh.js"
    "views/cards.js"
    "views/cluster.js"
    "views/form.js"
    "views/groups.js"
    "views/login.js"
    "views/memory.js"
    "views/page.js"
    "views/parts.js"
    "views/plot.js"
    "views/verdict.js";
};
