//! Walks the registry.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_admin::Route;
use quorate_api::schema::Schema;

use crate::REGISTRY;

fn routes() -> impl Iterator<Item = (&'static str, &'static Route)> {
    REGISTRY.apis().flat_map(|api| api.routes.iter().map(|route| (api.name, route)))
}

#[test]
fn the_routes_are_the_methods_of_the_proto_files() {
    let methods = Schema::get().methods().iter().filter(|method| !method.service.starts_with("grpc."));
    assert_eq!(
        BTreeSet::from_iter(routes().map(|(service, route)| (service, route.method))),
        methods.map(|method| (&*method.service, &*method.name)).collect()
    );
}

#[test]
fn every_method_has_a_path_of_its_own() {
    let mut without = Vec::new();
    for (_, route) in routes().filter(|(service, _)| *service != "quorate.v1.Backups") {
        match REGISTRY.method(route.path) {
            Some(method) => assert_eq!(method.name, route.method),
            None => without.push(route.method),
        }
    }
    assert_eq!(
        without,
        ["RangeStream", "TopicCopy", "VirtualHostRestore", "Join", "ApplicationSave", "ApplicationRestore"]
    );
}

#[test]
fn every_administrative_change_leaves_an_event() {
    let for_data = ["KV", "Watch", "Lease", "Lock", "Election", "Transactions"];
    let reads =
        ["List", "Get", "Head", "Status", "Read", "Save", "Plan", "Losses", "Missing", "Hash", "HashKV"];
    let silent = routes().filter(|(service, route)| {
        route.event.is_none()
            && !for_data.iter().any(|name| service.ends_with(name))
            && !reads.iter().any(|verb| route.method.ends_with(verb))
    });
    // `Join` records its event itself, once the token is verified.
    assert_eq!(
        Vec::from_iter(silent.map(|(_, route)| route.method)),
        [
            "Authenticate",
            "LogOut",
            "TopicWrite",
            "TopicCopy",
            "ConsumerGroupCopy",
            "QueuePublish",
            "QueueMove",
            "BucketHold",
            "BlobRestore",
            "RangeRestore",
            "Join"
        ]
    );
}

#[test]
fn every_file_of_the_page_is_served() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../web/console");
    let mut folders = vec![folder.clone()];
    while let Some(inner) = folders.pop() {
        for entry in std::fs::read_dir(inner).expect("a folder") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            let name = path.strip_prefix(&folder).expect("inside").to_str().expect("text");
            let name = if name == "index.html" { "" } else { name };
            let is_served = REGISTRY.console().contents.contains_key(name);
            assert!(is_served || name.ends_with(".d.ts"), "{name} is not in the table");
        }
    }
}

/// Returns the paths of the modules that a file of the console imports statically.
fn imports(path: &str) -> Vec<String> {
    let resolve = |relative: &str| {
        let mut parts = Vec::from_iter(path.split('/'));
        parts.pop();
        for part in relative.split('/') {
            match part {
                "." => {}
                ".." => _ = parts.pop(),
                name => parts.push(name),
            }
        }
        parts.join("/")
    };
    let lines = REGISTRY.console().contents[path].lines();
    let statements = lines.filter(|line| line.starts_with("import ") || line.contains("} from \"."));
    statements.filter_map(|line| line.split('"').nth(1)).map(resolve).collect()
}

#[test]
fn the_first_page_of_the_console_is_small() {
    let mut pending = Vec::from(["", "base.css", "console.css", "icon.svg", "main.js"].map(String::from));
    let mut loaded = BTreeSet::new();
    while let Some(path) = pending.pop() {
        if loaded.insert(path.clone()) {
            pending.extend(imports(&path));
        }
    }
    assert!(loaded.contains("views/cluster.js"), "the first page is not among {loaded:?}");
    let bytes: usize = loaded.iter().map(|path| REGISTRY.console().contents[path.as_str()].len()).sum();
    assert!(bytes <= 200_000, "the first page loads {bytes} bytes");
}

#[test]
fn the_pages_of_each_service_are_small_and_imported_by_no_other() {
    let contents = &REGISTRY.console().contents;
    for folder in contents.keys().filter_map(|path| path.strip_suffix("pages.js")) {
        let own = contents.iter().filter(|(path, _)| path.starts_with(folder));
        let bytes: usize = own.map(|(_, content)| content.len()).sum();
        assert!(bytes <= 75_000, "{folder} has {bytes} bytes");
        for path in contents.keys().filter(|path| !path.starts_with(folder) && **path != "services.js") {
            assert!(!imports(path).iter().any(|it| it.starts_with(folder)), "{path} imports from {folder}");
        }
    }
}
