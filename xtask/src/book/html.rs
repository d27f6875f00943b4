//! Checks that the links of a built book lead to its own files and headings, and that it loads nothing
//! from the network.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::files;
use crate::tidy::links;

pub(super) fn check_links(book: &Path) -> Result<()> {
    let mut texts = BTreeMap::new();
    for path in files::below(book)? {
        let is_page = path.extension().is_some_and(|extension| extension == "html");
        let text = if is_page { fs::read_to_string(book.join(&path))? } else { String::new() };
        texts.insert(path, text);
    }
    let dead = dead_links(&texts);
    ensure!(dead.is_empty(), "the book has dead links:\n{}", dead.join("\n"));
    Ok(())
}

/// `texts` has every file of the book, and the text of each page.
fn dead_links(texts: &BTreeMap<PathBuf, String>) -> Vec<String> {
    let ids = texts.iter().map(|(path, text)| (path, BTreeSet::from_iter(values(text, " id=\""))));
    let ids = BTreeMap::from_iter(ids);
    let mut dead = Vec::new();
    for (page, text) in texts {
        let page = page.to_string_lossy();
        let own = values(text, " href=\"").filter(|target| !target.contains(':'));
        for target in own.chain(values(text, " src=\"")) {
            let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
            let ids = ids.get(&links::resolve(&page, file));
            if !ids.is_some_and(|ids| anchor.is_empty() || ids.contains(anchor)) {
                dead.push(format!("{page}: {target}"));
            }
        }
    }
    dead
}

/// The values of an attribute. In text and code, mdBook escapes `<`, so only tags contain it.
fn values<'a>(html: &'a str, attribute: &'a str) -> impl Iterator<Item = &'a str> {
    let tags = html.split('<').skip(1).filter_map(|rest| rest.split('>').next());
    tags.filter_map(move |tag| tag.split_once(attribute)?.1.split('"').next())
}

#[test]
fn links_need_a_file_of_the_book_and_its_heading() {
    let page = r##"<h1 id="own"> href="text" <a href="#own"> <a href="../b.html#c"> <img src="../p.png">
        <a href="https://e.f"> <a href="../b.html#d"> <a href="b.html"> <a href="../../b.html">
        <script src="https://e.f/g.js">"##;
    let texts = [("a/a.html", page), ("b.html", "<h2 id=\"c\">"), ("p.png", "")];
    let dead = dead_links(&texts.map(|(path, text)| (path.into(), text.into())).into());
    let expected = ["../b.html#d", "b.html", "../../b.html", "https://e.f/g.js"];
    assert_eq!(dead, expected.map(|target| format!("a/a.html: {target}")));
}
