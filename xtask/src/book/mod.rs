//! Builds the manual as a book with mdBook, which a browser reads and searches without a server.
//!
//! The links of the pages are written for the repository. So mdBook gets a copy of each page, with the
//! links that fit the book.

mod html;
mod markdown;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::program::target_directory;
use crate::run::{self, command, root};
use crate::tidy::{alerts, links};
use crate::{files, tools};
use markdown::Link;

/// The table of contents. The book has exactly the pages that it lists, also those outside `docs/`.
pub(crate) const SUMMARY: &str = "docs/SUMMARY.md";
const SETTINGS: &str = "xtask/book";
/// The licences of the scripts and fonts that mdBook adds.
const LICENSES: &str = "LICENSES.txt";

/// Writes the book to `target/book`.
pub(crate) fn run() -> Result<()> {
    build(&directory(), "The Quorate manual")?;
    println!("wrote {}", directory().join("index.html").display());
    Ok(())
}

/// Builds the book, and also checks what its search finds.
pub(crate) fn check() -> Result<()> {
    run()?;
    tools::require(&["node"])?;
    let mut node = command("node", &[&format!("{SETTINGS}/search-check.js")]);
    node.arg(directory());
    for path in files::tracked("deploy")? {
        node.args(alerts::rules(&files::read(path)?).map(|rule| rule.name));
    }
    ensure!(node.status()?.success(), "the search of the book misses something");
    Ok(())
}

/// Replaces the contents of `output` with the book. Fails if one of its links is dead.
pub(crate) fn build(output: &Path, title: &str) -> Result<()> {
    tools::require(&["mdbook"])?;
    let copy = tempfile::tempdir()?;
    let sources = copy.path().join("src");
    for name in ["book.toml", "ranking.js"] {
        files::write(&copy.path().join(name), files::read(format!("{SETTINGS}/{name}"))?)?;
    }
    let licenses = files::read(format!("{SETTINGS}/{LICENSES}"))?;
    files::write(&sources.join(LICENSES), &licenses)?;
    copy_pages(&sources)?;

    let mut mdbook = command("mdbook", &["build"]);
    mdbook.arg(copy.path()).arg("--dest-dir").arg(output);
    let ended = mdbook.env("MDBOOK_BOOK__TITLE", title).env("MDBOOK_LOG", "warn").output()?;
    // A warning means lost text, such as a `<placeholder>` that was read as HTML.
    let warnings = String::from_utf8_lossy(&ended.stderr);
    ensure!(ended.status.success() && warnings.is_empty(), "mdBook reports:\n{warnings}");
    run::all([html::check_links(output), check_licenses(output, &licenses)])
}

/// The pages in a table of contents, by their paths from the root.
pub(crate) fn pages(summary: &str) -> BTreeSet<PathBuf> {
    let targets = markdown::links(summary).into_iter().map(|link| link.target);
    targets.filter(|target| !target.is_empty()).map(|it| links::resolve(SUMMARY, it)).collect()
}

fn directory() -> PathBuf {
    target_directory().join("book")
}

fn copy_pages(sources: &Path) -> Result<()> {
    let pages = pages(&files::read(SUMMARY)?);
    for page in pages.iter().map(PathBuf::as_path).chain([Path::new(SUMMARY)]) {
        let (path, text) = (page.to_string_lossy(), files::read(page)?);
        let pictures = markdown::links(&text).into_iter().filter(|link| link.is_picture);
        for picture in pictures.map(|link| links::resolve(&path, link.target)) {
            let content = fs::read(root().join(&picture));
            let content = content.with_context(|| format!("{path}: {}", picture.display()))?;
            files::write(&sources.join(place_in_book(&picture)), content)?;
        }
        let text = markdown::replace_links(&text, |link| for_book(link, &path, &pages));
        files::write(&sources.join(place_in_book(page)), text)?;
    }
    Ok(())
}

/// `docs/` is the top of the book, and the rest of the repository is a folder in it.
fn place_in_book(path: &Path) -> PathBuf {
    let place =
        path.strip_prefix("docs").map_or(Path::new("repository").join(path), Path::to_owned);
    if place.ends_with("README.md") { place.with_file_name("index.md") } else { place }
}

/// Returns what replaces a link of this page, or `None` if the link stays.
fn for_book(link: &Link<'_>, page: &str, pages: &BTreeSet<PathBuf>) -> Option<String> {
    let Link { text, target, is_picture, .. } = *link;
    let (file, anchor) = target.split_at(target.find('#').unwrap_or(target.len()));
    if file.is_empty() || file.contains(':') {
        return None;
    }
    let file = links::resolve(page, file);
    if is_picture || pages.contains(&file) {
        let up = "../".repeat(place_in_book(Path::new(page)).iter().count() - 1);
        return Some(format!("[{text}]({up}{}{anchor})", place_in_book(&file).display()));
    }
    // The project has no web address, so a path is all that the book can give.
    let path = file.to_string_lossy();
    let repeats_path = path.ends_with(text.trim_matches('`').trim_end_matches('/'));
    Some(if repeats_path { format!("`{path}`") } else { format!("{text} (`{path}`)") })
}

/// Fails if a new version of mdBook adds a script or font whose licence we do not ship.
fn check_licenses(book: &Path, licenses: &str) -> Result<()> {
    for file in files::below(book)? {
        let file = file.to_string_lossy();
        let Some((name, kind @ ("js" | "woff2"))) = file.rsplit_once('.') else { continue };
        let name = name.split('-').next().unwrap_or(name);
        let is_listed = name == "searchindex" || licenses.contains(&format!("{name}-*.{kind}"));
        ensure!(is_listed, "add the licence of {file} to {SETTINGS}/{LICENSES}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_book(page: &str, text: &str) -> String {
        let pages =
            pages("[A](README.md)\n- [B](install/linux.md)\n- [Draft]()\n- [C](../CHANGELOG.md)\n");
        markdown::replace_links(text, |link| for_book(link, page, &pages))
    }

    #[test]
    fn links_lead_into_and_out_of_docs() {
        assert_eq!(
            in_book("docs/install/linux.md", "[c](../../CHANGELOG.md#d) [a](../README.md) [b](#e)"),
            "[c](../repository/CHANGELOG.md#d) [a](../index.md) [b](#e)"
        );
        assert_eq!(
            in_book(
                "CHANGELOG.md",
                "[b](docs/install/linux.md) ![p](docs/p.png) [w](https://e.f/g.md)"
            ),
            "[b](../install/linux.md) ![p](../p.png) [w](https://e.f/g.md)"
        );
    }

    #[test]
    fn links_to_other_files_become_paths() {
        assert_eq!(
            in_book(
                "docs/install/linux.md",
                "[The note](../../crates/c.md#d), [`e.yaml`](../../deploy/e.yaml)"
            ),
            "The note (`crates/c.md`), `deploy/e.yaml`"
        );
    }
}
