//! Checks that the platform depends on no service, and that no service depends on another.
//!
//! | a crate in | may not depend on a crate in |
//! |---|---|
//! | `protocols/`, `platform/` | `services/`, `store/` |
//! | the folder of a service | the folder of another service, `store/` |
//!
//! The rules are based on folders, so no entry in the table of [`super::dependencies`] can override them.
//! They hold for dev-dependencies, too. Caveat: only direct dependencies are checked.

use super::dependencies::dependencies;
use crate::finding::Finding;
use crate::tree::Tree;

pub fn check(tree: &Tree) -> Vec<Finding> {
    let packages = tree.packages();
    let mut findings = Vec::new();
    for package in &packages {
        dependencies(package.manifest, |line, _, name, _| {
            let name = name.trim_end_matches(".workspace");
            let is_ours = name == "quorate" || name.starts_with("quorate-");
            let name = name.trim_start_matches("quorate-");
            let Some(other) = packages.iter().find(|other| is_ours && other.name == name) else { return };
            if let Some(remedy) = violation(package.folder, other.folder) {
                let what = format!("{} may not depend on {}", package.folder, other.folder);
                findings.push(Finding::new(&package.manifest_path(), line, what, remedy));
            }
        });
    }
    findings
}

/// If a crate in the folder `from` may not depend on a crate in the folder `to`, returns advice on how to
/// avoid the dependency.
fn violation(from: &str, to: &str) -> Option<&'static str> {
    if from.starts_with("platform/") || from.starts_with("protocols/") {
        let is_above = to.starts_with("services/") || to.starts_with("store/");
        return is_above.then_some("define a trait here, and let the crate above implement it");
    }
    let own = service(from)?;
    let is_foreign = to.starts_with("store/") || service(to).is_some_and(|other| other != own);
    is_foreign.then_some("move what both need into the platform")
}

/// Returns the name of the service to which a crate's folder belongs.
fn service(folder: &str) -> Option<&str> {
    folder.strip_prefix("services/")?.split('/').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the findings for a new crate in `folder` that has one dependency.
    fn found(folder: &str, table: &str, dependency: &str) -> Vec<Finding> {
        check(&Tree::planted(&[
            (&format!("{folder}/Cargo.toml"), &format!("[{table}]\n{dependency} = {{ workspace = true }}\n")),
            ("platform/kv/Cargo.toml", ""),
            ("proof/golden/Cargo.toml", ""),
            ("services/etcd/api/Cargo.toml", ""),
            ("services/s3/protocol/Cargo.toml", "[package]\nname = \"quorate-s3\"\n"),
            ("store/client/Cargo.toml", ""),
            ("store/server/Cargo.toml", ""),
        ]))
    }

    #[test]
    fn a_dependency_upward_or_on_another_service_is_found() {
        for (folder, dependency) in [
            ("platform/new", "quorate-s3"),
            ("platform/new", "quorate-client"),
            ("protocols/new", "quorate-api"),
            ("protocols/new", "quorate-server"),
            ("services/etcd/new", "quorate-s3"),
            ("services/s3/new", "quorate-api"),
            ("services/s3/new", "quorate-server"),
            ("services/s3/new", "quorate-client"),
        ] {
            for table in ["dependencies", "dev-dependencies", "target.'cfg(unix)'.dependencies"] {
                let found = found(folder, table, dependency);
                assert!(found.len() == 1 && found[0].line == 2, "{folder}, {table}, {dependency}: {found:?}");
            }
        }
    }

    #[test]
    fn a_dependency_in_a_table_of_its_own_is_found() {
        let found = found("platform/new", "dev-dependencies.quorate-s3", "features");
        assert!(found.len() == 1 && found[0].line == 1, "{found:?}");
    }

    #[test]
    fn a_dependency_downward_or_inside_a_service_is_fine() {
        for (folder, dependency) in [
            ("platform/new", "quorate-kv"),
            ("platform/new", "quorate-golden"),
            ("platform/new", "s3"),
            ("services/s3/new", "quorate-s3"),
            ("services/s3/new", "quorate-kv"),
            ("store/new", "quorate-s3"),
        ] {
            assert_eq!(found(folder, "dev-dependencies", dependency), [], "{folder}, {dependency}");
        }
    }
}
