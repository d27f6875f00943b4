//! Reads the last stage of `deploy/Containerfile`, which is the only description of the image.
//!
//! It knows only the instructions that this file uses, and refuses all others.

use anyhow::{Context, Result, bail};

pub(super) const PATH: &str = "deploy/Containerfile";
const BASE: &str = "docker.io/library/debian:";
/// Copies the program from the stage that compiles it.
const FROM_BUILD: &str = "--from=build";

#[derive(Debug, Default, PartialEq)]
pub(super) struct Stage {
    /// The release of Debian, such as `bookworm`.
    pub(super) suite: String,
    pub(super) steps: Vec<Step>,
    /// Each is `NAME=VALUE`.
    pub(super) variables: Vec<String>,
    pub(super) volumes: Vec<String>,
    pub(super) ports: Vec<u16>,
    pub(super) command: Vec<String>,
}

/// An instruction that changes the files of the image.
#[derive(Debug, PartialEq)]
pub(super) enum Step {
    Run { script: String },
    CopyProgram { to: String },
    Copy { from: String, to: String },
}

impl Stage {
    pub(super) fn parse(containerfile: &str) -> Result<Self> {
        let joined = containerfile.replace("\\\n", "");
        let (_, last) = joined.rsplit_once("\nFROM ").context("there is no FROM")?;
        let mut lines = last.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let suite = lines.next().and_then(|base| base.strip_prefix(BASE)?.strip_suffix("-slim"));
        let suite = suite.with_context(|| format!("the base must be {BASE}SUITE-slim"))?;
        let mut stage = Self { suite: suite.to_owned(), ..Self::default() };
        for line in lines {
            stage.add(line).with_context(|| format!("{PATH}: `{line}`"))?;
        }
        Ok(stage)
    }

    fn add(&mut self, line: &str) -> Result<()> {
        let (instruction, rest) = line.split_once(' ').unwrap_or((line, ""));
        match (instruction, &Vec::from_iter(rest.split_whitespace())[..]) {
            ("RUN", _) if !rest.starts_with(['-', '[']) => {
                self.steps.push(Step::Run { script: rest.to_owned() });
            }
            ("COPY", &[FROM_BUILD, _, to]) => self.steps.push(Step::CopyProgram { to: to.into() }),
            ("COPY", &[ref files @ .., folder]) if folder.ends_with('/') && is_plain(rest) => {
                self.steps.extend(files.iter().map(|&file| {
                    let name = file.rsplit('/').next().unwrap_or(file);
                    Step::Copy { from: file.to_owned(), to: format!("{folder}{name}") }
                }));
            }
            ("ENV", [_]) if is_plain(rest) => self.variables.push(rest.to_owned()),
            ("VOLUME", [_]) if is_plain(rest) => self.volumes.push(rest.to_owned()),
            ("EXPOSE", ports) => {
                for port in ports {
                    self.ports.push(port.parse()?);
                }
            }
            ("CMD", _) => self.command = serde_json::from_str(rest)?,
            _ => bail!("`cargo xtask dist` does not know this form of instruction"),
        }
        Ok(())
    }
}

/// Whether the arguments have no options, quotes, patterns or variables.
fn is_plain(arguments: &str) -> bool {
    !arguments.starts_with('-') && !arguments.contains(['"', '\'', '[', '*', '$'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_stage_describes_the_image() {
        let stage = Stage::parse(&crate::files::read(PATH).unwrap()).unwrap();
        assert_eq!(stage.command, ["quorate", "server"], "flags could open a port");
        assert_eq!(stage.ports, [2379, 2380]);
        assert!(stage.steps.contains(&Step::CopyProgram { to: "/usr/local/bin/quorate".into() }));
        let notice =
            Step::Copy { from: "NOTICE".into(), to: "/usr/share/doc/quorate/NOTICE".into() };
        assert!(stage.steps.contains(&notice));
        assert!(!format!("{stage:?}").contains("cargo build"));
    }

    #[test]
    fn no_instruction_is_ignored() {
        for line in
            ["USER 1", "ENV A=$B", "COPY --chmod=1 a /b/", "COPY a /b", "CMD a", "EXPOSE 1/udp"]
        {
            assert!(Stage::parse(&format!("\nFROM {BASE}a-slim\n{line}\n")).is_err(), "{line}");
        }
    }
}
