//! A helper that runs `quorate-compute` in a temporary folder of files, as a user would from a shell.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

pub struct Shell(TempDir);

/// The output of a command.
#[derive(Debug)]
pub struct Said {
    pub is_success: bool,
    pub output: String,
    pub errors: String,
}

impl Shell {
    pub fn new(files: &[(&str, &str)]) -> Self {
        let shell = Shell(tempfile::tempdir().unwrap());
        files.iter().for_each(|(name, text)| shell.write(name, text));
        shell
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), content).unwrap();
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub fn run(&self, arguments: &[&str]) -> Said {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate-compute"));
        command.env("XDG_STATE_HOME", self.path(".state"));
        let result = command.args(arguments).current_dir(self.0.path()).output().unwrap();
        let (output, errors) =
            (String::from_utf8(result.stdout).unwrap(), String::from_utf8(result.stderr).unwrap());
        Said { is_success: result.status.success(), output, errors }
    }

    /// Runs a query. Unless `pattern` is empty, its first word names the files of the table `t`, and each
    /// further word is passed as a `--read` option.
    pub fn sql(&self, pattern: &str, query: &str) -> Said {
        let mut words = pattern.split_whitespace();
        let table = words.next().map(|pattern| format!("--table=t={pattern}"));
        let flags: Vec<String> =
            table.into_iter().chain(words.map(|option| format!("--read={option}"))).collect();
        self.run(
            &["sql", query, "--format", "csv"]
                .into_iter()
                .chain(flags.iter().map(String::as_str))
                .collect::<Vec<_>>(),
        )
    }

    /// Runs `query` on the files that match `pattern`, and returns its output. It must succeed without
    /// warnings.
    #[track_caller]
    pub fn answer(&self, pattern: &str, query: &str) -> String {
        let said = self.sql(pattern, query);
        assert!(said.is_success && said.errors.is_empty(), "{query}: {said:?}");
        said.output
    }

    /// Runs `query` on the files that match `pattern`, and returns its output. It must succeed with
    /// `warning`.
    #[track_caller]
    pub fn warned(&self, pattern: &str, query: &str, warning: &str) -> String {
        let said = self.sql(pattern, query);
        assert!(
            said.is_success && said.errors.starts_with("warning: ") && said.errors.contains(warning),
            "{query}: {said:?}"
        );
        said.output
    }

    #[track_caller]
    pub fn refused(&self, pattern: &str, query: &str, cause: &str) {
        let said = self.sql(pattern, query);
        assert!(!said.is_success && said.errors.contains(cause), "{query}: {said:?}");
    }
}
