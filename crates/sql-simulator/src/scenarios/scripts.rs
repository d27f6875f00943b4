//! Runs every file in `scripts`.

use std::path::Path;

use sql_cases::script::{difference, files, record_on_request, run};

use super::scene::play;

fn simulate(folder: &str, record: fn(&Path, &str)) {
    let mut differences = String::new();
    for path in files(folder) {
        println!("{}", path.display());
        play(
            |_| {},
            |scene| {
                let found = run(scene, &path);
                record(&path, &found);
                differences.extend(difference(&path, &found));
            },
        );
    }
    assert!(differences.is_empty(), "{differences}");
}

#[test]
fn shared_scripts_end_as_on_postgresql() {
    simulate("shared", |_, _| {});
}

#[test]
fn own_scripts_end_as_recorded() {
    simulate("own", record_on_request);
}
