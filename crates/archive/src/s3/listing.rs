//! Removes the objects of other programs from a listing, if the library cannot read their names.
//!
//! S3 permits any key, but one with `//`, `..` or a control character makes the library fail the
//! whole page. No backup has such a name.

use http::Uri;
use object_store::path::Path;

/// A page has at most 1,000 keys of 1 KiB, which escapes can lengthen sixfold.
pub(super) const PAGE_BYTES_MAX: usize = 16 << 20;

pub(super) fn is_listing(uri: &Uri) -> bool {
    uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "list-type=2"))
}

/// XML escapes each `<` in a key, so a search for tags cannot be misled.
pub(super) fn without_strays(page: &[u8]) -> String {
    let files = retain(&String::from_utf8_lossy(page), "Contents", "Key");
    retain(&files, "CommonPrefixes", "Prefix")
}

fn retain(page: &str, element: &str, name_field: &str) -> String {
    let (opening, closing) = (format!("<{element}>"), format!("</{element}>"));
    let (name_opening, mut kept) = (format!("<{name_field}>"), String::new());
    for piece in page.split_inclusive(&closing) {
        let stray = piece.split_once(&opening).filter(|(_, entry)| {
            let name = entry.split_once(&name_opening).and_then(|(_, rest)| rest.split_once('<'));
            entry.ends_with(&closing) && name.is_some_and(|(name, _)| !is_readable(name))
        });
        kept.push_str(stray.map_or(piece, |(before, _)| before));
    }
    kept
}

fn is_readable(escaped: &str) -> bool {
    let mut references = escaped.split("&#").skip(1).filter_map(|rest| {
        let (number, _) = rest.split_once(';')?;
        match number.strip_prefix('x') {
            Some(digits) => u8::from_str_radix(digits, 16).ok(),
            None => number.parse().ok(),
        }
    });
    // The library would drop a leading slash, and so report the name of another object.
    !escaped.starts_with('/')
        && Path::parse(escaped).is_ok()
        && !references.any(|byte| byte.is_ascii_control())
}
