//! Compares the guide with the example `counter`. Each edit of the manual repeats this module, so it
//! starts no process.

use std::path::Path;

const SOURCE: &str = include_str!("../../examples/counter.rs");

#[test]
fn the_example_is_short_and_the_guide_shows_it() {
    let code = SOURCE.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with("//"));
    assert!(code.count() <= 40);
    let guide = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/embedding/guide.md");
    let program = &SOURCE[SOURCE.find("use std").unwrap()..];
    assert!(std::fs::read_to_string(guide).unwrap().contains(program));
}
