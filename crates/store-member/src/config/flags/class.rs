//! What happens to a setting of etcd or its tools. A setting that limits access, chooses a target or
//! changes answers is obeyed or refused.

/// Width at which the help text wraps lists of flags.
const HELP_COLUMNS: usize = 96;

/// How this program treats a setting of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Has the same effect as in etcd.
    Obeyed,
    /// Accepted without effect: it tunes something that this program does not have.
    Tunes,
    /// An error, unless it is empty or off.
    Refused,
}

/// The sections of a help text that list the flags which are not obeyed. `cargo xtask reference`
/// copies them into the manual.
pub fn class_help(flags: &[(String, Class)]) -> String {
    let mut text = String::new();
    for (listed, heading) in [
        (Class::Tunes, "Accepted for compatibility with etcd, without effect"),
        (Class::Refused, "Refused, unless empty or off"),
    ] {
        let mut lines: Vec<String> = Vec::new();
        for (name, _) in flags.iter().filter(|(_, class)| *class == listed) {
            match lines.last_mut().filter(|line| line.len() + name.len() <= HELP_COLUMNS) {
                Some(line) => line.push_str(&format!(" --{name}")),
                None => lines.push(format!("  --{name}")),
            }
        }
        if !lines.is_empty() {
            text.push_str(&format!("\n{heading}:\n{}\n", lines.join("\n")));
        }
    }
    text
}
