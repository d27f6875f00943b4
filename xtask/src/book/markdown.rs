//! Finds and replaces the inline links of a page, outside its code.

use std::ops::Range;

pub(super) struct Link<'a> {
    pub(super) text: &'a str,
    pub(super) target: &'a str,
    pub(super) is_picture: bool,
    /// From the opening bracket to the closing parenthesis.
    range: Range<usize>,
}

/// Of a picture within a link, only the picture counts.
pub(super) fn links(page: &str) -> Vec<Link<'_>> {
    let mut links = Vec::new();
    let mut brackets = Vec::new();
    let mut next = 0;
    while let Some(offset) = page[next..].find(['\\', '`', '[', ']']) {
        let at = next + offset;
        next = at + 1;
        match page.as_bytes()[at] {
            b'\\' if page[next..].starts_with(['\\', '`', '[', ']']) => next += 1,
            b'`' => next = end_of_code(page, at),
            b'[' => brackets.push(at),
            b']' => {
                let rest = page[next..].strip_prefix('(').and_then(|rest| rest.split_once(')'));
                let (Some(start), Some((target, _))) = (brackets.pop(), rest) else { continue };
                next += target.len() + "()".len();
                let (text, is_picture) = (&page[start + 1..at], page[..start].ends_with('!'));
                links.push(Link { text, target, is_picture, range: start..next });
                brackets.clear();
            }
            _ => {}
        }
    }
    links
}

/// Replaces each link for which `replacement` returns a text.
pub(super) fn replace_links(
    page: &str,
    replacement: impl Fn(&Link<'_>) -> Option<String>,
) -> String {
    let mut page_after = page.to_owned();
    for link in links(page).into_iter().rev() {
        if let Some(text) = replacement(&link) {
            page_after.replace_range(link.range, &text);
        }
    }
    page_after
}

/// A span or block of code ends with as many backquotes as begin it.
fn end_of_code(page: &str, start: usize) -> usize {
    let end_of_quotes = |at: usize| page.len() - page[at..].trim_start_matches('`').len();
    let opened = end_of_quotes(start);
    let mut next = opened;
    while let Some(at) = page[next..].find('`').map(|offset| next + offset) {
        next = end_of_quotes(at);
        if next - at == opened - start {
            return next;
        }
    }
    opened
}

#[test]
fn code_has_no_links() {
    let page =
        "[a `[0]`\nb](one) `c[0](d)` [e] \\[f](g)\n```sh\n` h[1](i)\n```\n``j`[k](l)`` ![m](two)";
    let replaced = replace_links(page, |link| Some(format!("<{}>", link.target)));
    assert_eq!(replaced, page.replace("[a `[0]`\nb](one)", "<one>").replace("[m](two)", "<two>"));
    assert_eq!(Vec::from_iter(links(page).iter().map(|link| link.is_picture)), [false, true]);
}
