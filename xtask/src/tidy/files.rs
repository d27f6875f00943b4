//! Checks the lengths of files, and that each dependency has a reason. Clippy checks the lengths of
//! functions.

use anyhow::Result;

use super::{Finding, Source, production};

/// The maximum number of lines without unit tests. Longer files have more than one concern.
const PRODUCTION_LINES_MAX: usize = 600;
/// No person writes this file.
const GENERATED: &str = "crates/net/proto/quorate.peer.rs";
/// The maximum size of a file. Larger files are data, which does not belong here.
const BYTES_MAX: usize = 512 * 1024;

pub(crate) fn check(sources: &[Source], findings: &mut Vec<Finding>) -> Result<()> {
    for (path, lines) in production::lines(sources)? {
        // The programs of a release stay as they are.
        let is_exempt = path.starts_with("released/") || path == GENERATED;
        if lines > PRODUCTION_LINES_MAX && !is_exempt {
            findings.push(Finding {
                place: path.to_owned(),
                what: format!(
                    "{lines} production lines; the limit is {PRODUCTION_LINES_MAX}: split it by \
                     role or concern"
                ),
            });
        }
    }
    for source in sources {
        if source.text.len() > BYTES_MAX {
            findings.push(Finding {
                place: source.path.clone(),
                what: format!("{} bytes; the limit is {BYTES_MAX}", source.text.len()),
            });
        }
        if source.path == "Cargo.toml" {
            unexplained_dependencies(source, findings);
        }
    }
    Ok(())
}

/// Reports third-party dependencies without a comment that says why they are needed.
fn unexplained_dependencies(manifest: &Source, findings: &mut Vec<Finding>) {
    let lines = manifest.text.lines().enumerate();
    let section = lines
        .skip_while(|(_, line)| *line != "[workspace.dependencies]")
        .skip(1)
        .take_while(|(_, line)| !line.starts_with('['));
    for (number, line) in section {
        let ours = line.contains("path = ");
        if line.contains('=') && !ours && !line.starts_with('#') && !line.contains(" # ") {
            findings.push(Finding {
                place: format!("{}:{}", manifest.path, number + 1),
                what: "add a comment that says why this dependency is needed".to_owned(),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_files_and_bare_dependencies_are_found() {
        let long = Source { path: "a.rs".into(), text: "x\n".repeat(601) };
        let tests = format!("#[cfg(test)]\nmod tests {{\n{}}}\n", "fn f() {}\n".repeat(601));
        let tests = Source { path: "b.rs".into(), text: tests };
        let manifest = Source {
            path: "Cargo.toml".into(),
            text: "[workspace.dependencies]\na = \"1\" # because\nb = \"1\"\n".into(),
        };
        let mut findings = Vec::new();
        check(&[long, tests, manifest], &mut findings).unwrap();
        let places: Vec<_> = findings.iter().map(|finding| finding.place.as_str()).collect();
        assert_eq!(places, ["a.rs", "Cargo.toml:3"]);
    }
}
