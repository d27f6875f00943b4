//! Keeps the agent's registrations in the data directory: all of them in one file, and the changes
//! since then in a journal.
//!
//! ```text
//!   consul-agent           1 checksum \n JSON
//!   consul-agent.changes   the first line of that file \n, then for each change: 1 checksum JSON \n
//! ```
//!
//! A journal counts only beside the file that it names, so replacing the file ends it atomically.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use quorate_consul_catalog::formats::json;

use super::holdings::{Difference, Holdings};
use crate::files::{self, StateError, disk_error, seal};
use crate::registrations::Registrations;

const NAME: &str = "consul-agent";
const JOURNAL_NAME: &str = "consul-agent.changes";
/// The journal may grow by this beyond the size of the registrations.
const JOURNAL_EXTRA_BYTES: usize = 64 << 10;

/// Whether an agent has ever stored a change in this data directory.
pub(crate) fn has_file(directory: &Path) -> bool {
    directory.join(NAME).exists()
}

/// Reads the registrations in a data directory; none if it has no such file. Blocks.
pub fn load(directory: &Path) -> Result<Registrations, StateError> {
    let Some((stored, first_line)) = files::load(&directory.join(NAME))? else {
        return Ok(Registrations::default());
    };
    let path = directory.join(JOURNAL_NAME);
    let text = files::read(&path)?.unwrap_or_default();
    let mut lines = text.split_inclusive('\n');
    if lines.next() != Some(&format!("{first_line}\n")) {
        return Ok(stored);
    }
    let (mut holdings, mut lines) = (Holdings::new(&stored), lines.peekable());
    while let Some(line) = lines.next() {
        match decode(line) {
            Some(difference) => _ = holdings.apply(&difference),
            // A crash can tear the last change, which was not acknowledged.
            None if lines.peek().is_none() => {}
            None => return Err(StateError::Unreadable(path)),
        }
    }
    Ok(Registrations::clone(&holdings))
}

fn decode(line: &str) -> Option<Difference> {
    let (head, body) = line.strip_suffix('\n')?.split_at(line.find('{')?);
    serde_json::from_str(body).ok().filter(|_| head.trim_end() == seal(body.as_bytes()))
}

/// Writes the files. Its methods block.
pub(super) struct Writer {
    directory: PathBuf,
    /// With its size. `None` before the first change, and after an error, which can tear its end.
    journal: Option<(File, usize)>,
}

impl Writer {
    pub(super) fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), journal: None }
    }

    /// Stores a change of these holdings durably.
    pub(super) fn store(
        &mut self,
        before: &Holdings,
        change: &Difference,
    ) -> Result<(), StateError> {
        let path = self.directory.join(JOURNAL_NAME);
        let (mut journal, bytes) = match self.journal.take() {
            Some((journal, bytes)) if bytes <= before.bytes() + JOURNAL_EXTRA_BYTES => {
                (journal, bytes)
            }
            _ => {
                let first_line = files::store(&self.directory.join(NAME), &**before)?;
                let begin = || {
                    let mut journal = files::create(&path)?;
                    journal.write_all(format!("{first_line}\n").as_bytes())?;
                    journal.sync_all()?;
                    files::sync_name(&path).map(|()| journal)
                };
                (begin().map_err(disk_error(&path))?, 0)
            }
        };
        let body = json::encode(change);
        let line = format!("{} {body}\n", seal(body.as_bytes()));
        let written = journal.write_all(line.as_bytes()).and_then(|()| journal.sync_data());
        written.map_err(disk_error(&path))?;
        self.journal = Some((journal, bytes + line.len()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// The first formats, which later builds must read.
    const SAMPLE: &str = r#"{"services":{"web":{"Id":"web","Name":"web","Port":80}},"checks":{"c":{"CheckId":"c","Name":"c","Ttl":"10s","ServiceId":"web"}},"configured":[[],[]]}"#;
    const CHANGE: &str = r#"{"services":{"db":{"definition":{"Id":"db","Name":"db"},"is_configured":false}},"checks":{"c":null}}"#;

    fn directory_with_samples(journal_end: &str) -> tempfile::TempDir {
        let (directory, first_line) = (tempfile::tempdir().unwrap(), seal(SAMPLE.as_bytes()));
        fs::write(directory.path().join(NAME), format!("{first_line}\n{SAMPLE}")).unwrap();
        let journal = format!("{first_line}\n{} {CHANGE}\n{journal_end}", seal(CHANGE.as_bytes()));
        fs::write(directory.path().join(JOURNAL_NAME), journal).unwrap();
        directory
    }

    #[test]
    fn registrations_survive_and_damage_is_refused() {
        let directory = directory_with_samples("1 0123 {\"torn");
        let (directory, path) = (directory.path(), directory.path().join(NAME));
        let loaded = load(directory).unwrap();
        assert_eq!(
            (loaded.services["web"].port, loaded.services.len(), loaded.checks.len()),
            (80, 2, 0)
        );

        files::store(&path, &loaded).unwrap();
        assert_eq!(files::load::<Registrations>(&path).unwrap().unwrap().0, loaded);
        assert!(fs::read_to_string(&path).unwrap().contains(r#""configured":[[],[]]"#));

        fs::write(&path, fs::read_to_string(&path).unwrap().replace(":80", ":81")).unwrap();
        assert!(matches!(load(directory), Err(StateError::Unreadable(_))));
        let damaged = directory_with_samples("1 0123 {}\n1 0123 {}\n");
        assert!(matches!(load(damaged.path()), Err(StateError::Unreadable(_))));
    }

    #[test]
    fn sidecars_and_checks_in_containers_keep_their_form() {
        let sample = r#"{"services":{"s":{"Id":"web-sidecar-proxy","IsSidecar":true}},"checks":{"c":{"DockerContainerId":"d","ContainerArgs":["x"]}},"configured":[[],[]]}"#;
        let all: Registrations = serde_json::from_str(sample).unwrap();
        assert_eq!(all.services["s"].parent_id(), Some("web"));
        assert_eq!(all.checks["c"].command(), ["x"]);
    }

    #[test]
    fn every_change_is_found_again_and_the_journal_stays_short() {
        let directory = directory_with_samples("");
        let (mut writer, mut holdings) =
            (Writer::new(directory.path()), Holdings::new(&load(directory.path()).unwrap()));
        for port in 0..400 {
            let mut after = Registrations::clone(&holdings);
            std::sync::Arc::make_mut(after.services.get_mut("web").unwrap()).port = port;
            let Some(change) = Difference::between(&holdings, &after) else { continue };
            writer.store(&holdings, &change).unwrap();
            holdings.apply(&change);
            if port % 50 == 0 {
                assert_eq!(load(directory.path()).unwrap(), after);
            }
        }
        let bytes = fs::metadata(directory.path().join(JOURNAL_NAME)).unwrap().len();
        assert!(bytes < JOURNAL_EXTRA_BYTES as u64 + 2000, "{bytes}");
    }
}
