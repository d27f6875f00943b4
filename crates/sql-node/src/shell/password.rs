//! `\password`: sets a password that reaches neither the screen, the history nor the server.

use std::io::{self, IsTerminal as _};

use quorate_sql_scram::{ITERATIONS, Verifier, prepare};

use super::{Result, Shell, ShellError};
use crate::table::printable;

const SALT_BYTES: usize = 16;

impl Shell {
    /// Without a name, it is the password of the current role.
    pub(super) async fn change_password(&mut self, role: Option<String>) -> Result {
        if !io::stdin().is_terminal() {
            return Err(ShellError::Impossible("\\password needs a terminal: use ALTER ROLE"));
        }
        let role = match role {
            Some(role) => role,
            None => {
                let answer = self.ask("SELECT current_user").await?;
                answer.rows.into_iter().flatten().flatten().collect()
            }
        };
        self.input.release_terminal();
        let password =
            rpassword::prompt_password(format!("New password of {}: ", printable(&role)))?;
        if password.is_empty() {
            return Err(ShellError::Impossible("the password is empty, so nothing was changed"));
        }
        if rpassword::prompt_password("Repeat it: ")? != password {
            return Err(ShellError::Impossible("the passwords differ, so nothing was changed"));
        }
        let salt: [u8; SALT_BYTES] = rand::random();
        let verifier = Verifier::derive(&prepare(&password), &salt, ITERATIONS);
        let quoted = role.replace('"', "\"\"");
        self.ask(&format!("ALTER ROLE \"{quoted}\" PASSWORD '{verifier}'")).await?;
        self.confirm("The password is changed.")
    }
}
