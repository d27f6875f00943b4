//! Runs every file in `scripts`.

use std::path::Path;

use quorate_range_cluster::Config;
use sql_cases::script::{difference, files, record_on_request, run};

use super::levels::old_program;
use super::scene::play;

fn simulate(folder: &str, configure: fn(&mut Config), record: fn(&Path, &str)) {
    let mut differences = String::new();
    for path in files(folder) {
        println!("{}", path.display());
        play(configure, |scene| {
            let found = run(scene, &path);
            record(&path, &found);
            differences.extend(difference(&path, &found));
        });
    }
    assert!(differences.is_empty(), "{differences}");
}

#[test]
fn shared_scripts_end_as_on_postgresql() {
    simulate("shared", |_| {}, |_, _| {});
}

#[test]
fn own_scripts_end_as_recorded() {
    simulate("own", |_| {}, record_on_request);
}

#[test]
fn scripts_of_level_1_end_as_recorded() {
    simulate("level_1", old_program, record_on_request);
}
