//! Password input. Passwords are never shown, and need not be given on the command line, where every process
//! can read them.

use std::fmt;
use std::io::{BufRead, IsTerminal};
use std::path::Path;
use std::str::FromStr;

use crate::ClientError;

/// A string, such as a password, whose content is hidden in `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl FromStr for Secret {
    type Err = std::convert::Infallible;

    fn from_str(text: &str) -> Result<Secret, Self::Err> {
        Ok(Secret(text.to_owned()))
    }
}

/// Prompts for a password on the terminal, without echo.
pub(crate) fn ask(prompt: &str) -> Result<String, ClientError> {
    rpassword::prompt_password(prompt).map_err(|error| {
        ClientError::Input(format!(
            "cannot ask for the password: {error}; give it in ETCDCTL_PASSWORD or with --password-file"
        ))
    })
}

/// Reads the first line of a file.
pub(crate) fn from_file(file: &Path) -> Result<String, ClientError> {
    let text = std::fs::read_to_string(file);
    let text = text.map_err(|error| ClientError::Io { what: file.display().to_string(), error })?;
    Ok(text.lines().next().unwrap_or("").to_owned())
}

/// Returns a user's new password: the next line of standard input or, on a terminal, a password that is typed
/// twice.
pub fn choose(name: &str, is_interactive: bool) -> Result<Secret, ClientError> {
    let stdin = std::io::stdin();
    if !is_interactive || !stdin.is_terminal() {
        let mut line = String::new();
        let read = stdin.lock().read_line(&mut line);
        read.map_err(|error| ClientError::Io { what: "reading the password".into(), error })?;
        let password = line.trim_end_matches(['\r', '\n']);
        if password.is_empty() {
            return Err(ClientError::Input(
                "there is no terminal to ask for the password, and standard input has none: write it in the first \
                 line, as in `echo PASSWORD | quorate user add NAME`, or give `user add` a --new-user-password"
                    .into(),
            ));
        }
        return Ok(Secret(password.to_owned()));
    }
    let password = ask(&format!("Password of {name}: "))?;
    if ask(&format!("Type password of {name} again for confirmation: "))? != password {
        return Err(ClientError::Input("the passwords differ; nothing was changed".into()));
    }
    Ok(Secret(password))
}
