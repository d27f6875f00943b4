//! Packs the Helm chart with the version and image of a release. `helm package` can set no default
//! value, and records the time of packing.

use anyhow::{Result, ensure};

use super::Release;
use super::tarball::{self, Entry};
use crate::files;

pub(super) const FOLDER: &str = "deploy/chart";

pub(super) fn pack(release: &Release) -> Result<Vec<u8>> {
    let entries = entries(release)?.into_iter().chain([Entry::copied("LICENSE")?]);
    tarball::gzip(&tarball::pack(entries.map(|entry| entry.below("quorate")), release.committed)?)
}

/// The files of the chart, by their paths within it.
pub(super) fn entries(release: &Release) -> Result<Vec<Entry>> {
    let version = &release.version;
    let entry = |path: String| {
        let (name, text) = (&path[FOLDER.len() + 1..], files::read(&path)?);
        let text = match name {
            "Chart.yaml" => replace(
                &text,
                "version",
                &format!("version: {version}\nappVersion: \"{version}\""),
            )?,
            "values.yaml" => replace(&text, "image", &format!("image: {}", release.image_name()))?,
            _ => text,
        };
        Ok(Entry::new(name, text))
    };
    files::added(FOLDER)?.into_iter().map(entry).collect()
}

/// Replaces the line of a top-level key, and keeps all comments.
fn replace(yaml: &str, key: &str, replacement: &str) -> Result<String> {
    let has_key = |line: &str| line.split_once(':').is_some_and(|(own, _)| own == key);
    ensure!(yaml.lines().any(has_key), "the chart has no `{key}`");
    let lines = yaml.lines().map(|line| if has_key(line) { replacement } else { line });
    Ok(lines.flat_map(|line| [line, "\n"]).collect())
}

#[test]
fn the_chart_gets_the_version_and_image_of_the_release() {
    let version = "1.2.3".to_owned();
    let release = Release { program: "".into(), version, committed: 0, notices: String::new() };
    let entries = entries(&release).unwrap();
    let text = |path| {
        str::from_utf8(&entries.iter().find(|entry| entry.path == path).unwrap().content).unwrap()
    };
    assert!(text("Chart.yaml").contains("\nversion: 1.2.3\nappVersion: \"1.2.3\"\n"));
    assert!(text("values.yaml").contains("\nimage: localhost/quorate:1.2.3\nimagePullPolicy: "));
}
