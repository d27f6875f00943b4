//! Finds the modules of xtask that a step runs, so that an edit of one outdates only its own steps.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::{TokenStream, TokenTree};

/// The modules at the top of xtask, each with the names that its code uses as modules.
#[derive(Default)]
pub(super) struct Parts(BTreeMap<String, BTreeSet<String>>);

/// The module at the top of xtask that has this file: `xtask/src/NAME.rs`, a file below
/// `xtask/src/NAME`, or data below `xtask/NAME`.
pub(super) fn part_of(path: &str) -> Option<&str> {
    let path = path.strip_prefix("xtask/")?;
    let path = path.strip_prefix("src/").unwrap_or(path);
    path.split_once('/').map(|(folder, _)| folder).or(path.strip_suffix(".rs"))
}

impl Parts {
    pub(super) fn add(&mut self, part: &str, code: &str) {
        self.0.entry(part.to_owned()).or_default().extend(modules_named_by(code));
    }

    /// The parts that this code uses, also through other parts.
    pub(super) fn used_by(&self, code: &str) -> BTreeSet<&str> {
        let named = modules_named_by(code);
        let mut unvisited = Vec::from_iter(&named);
        let mut used = BTreeSet::new();
        while let Some(name) = unvisited.pop() {
            if let Some((part, names)) = self.0.get_key_value(name)
                && used.insert(part.as_str())
            {
                unvisited.extend(names);
            }
        }
        used
    }
}

/// Each name before `::` or `as`. A name too many only outdates a step too often. Code that cannot be
/// split into tokens names nothing, but it does not compile either.
fn modules_named_by(code: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let mut streams = Vec::from_iter(code.parse::<TokenStream>());
    while let Some(stream) = streams.pop() {
        let tokens = Vec::from_iter(stream);
        for (index, token) in tokens.iter().enumerate() {
            match (token, &tokens[index + 1..]) {
                (TokenTree::Group(group), _) => streams.push(group.stream()),
                (TokenTree::Ident(name), [TokenTree::Punct(one), TokenTree::Punct(two), ..])
                    if [one.as_char(), two.as_char()] == [':', ':'] =>
                {
                    names.insert(name.to_string());
                }
                (TokenTree::Ident(name), [TokenTree::Ident(next), ..]) if next == "as" => {
                    names.insert(name.to_string());
                }
                _ => {}
            }
        }
    }
    names
}

#[test]
fn a_part_is_used_directly_or_through_others() {
    let mut parts = Parts::default();
    parts.add("a", "use crate::{b as other}; fn f() { c::g(\"d::\"); let d: u8; }");
    parts.add("b", "use crate::a::f;");
    parts.add("c", "");
    parts.add("d", "");
    assert_eq!(Vec::from_iter(parts.used_by("|| b::f()")), ["a", "b", "c"]);
    assert_eq!(Vec::from_iter(parts.used_by("c::g")), ["c"]);
}
